"""Select the victim with the host's rules.

The eviction manager ranks the workloads, and gives each a verdict. `relations` finds those that
stop together, and `groups` applies that to the ranking. A policy then chooses: `cause` for memory
and PIDs, `disk_writer` for disks, or `covering` where growth is not attributed.

A *verdict* says whether a workload may be evicted. Read `victim` first, which selects the policy
for a threshold.
"""

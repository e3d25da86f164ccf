"""Select the victim with the host's rules.

The eviction manager ranks the workloads, and gives each a verdict. `relations` finds those that
stop together, and `groups` applies that to the ranking. One of the `policies` then chooses.

Read `victim` first, which selects the policy for a threshold.
"""

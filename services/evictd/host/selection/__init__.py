"""Rank workloads, decide which are eligible and select the victim.

`ranking` orders the workloads, and `candidates` gives each a verdict. `relations` finds those that
stop together, and `groups` applies that to the ranking. One of the `policies` then chooses.

Read `victim` first, which selects the policy for a threshold.
"""

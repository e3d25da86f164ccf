"""Rank workloads, decide which are eligible and select the victim."""

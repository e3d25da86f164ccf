"""Respond to a threshold breach. `eviction_pass` reclaims or selects the victim."""

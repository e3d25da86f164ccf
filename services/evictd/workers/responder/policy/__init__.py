"""Decide when to stop or restart a workload being evicted and what to report, without any I/O."""

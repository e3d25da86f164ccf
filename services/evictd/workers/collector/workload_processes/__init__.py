"""Find the runaway process inside a workload, for `evictProcesses`."""

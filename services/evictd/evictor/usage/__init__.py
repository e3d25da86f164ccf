"""Record memory and PID usage, look up its causes, verify evictions and warn of leaks."""

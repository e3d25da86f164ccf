"""Record memory and PID usage, look up its causes and verify evictions."""

"""Find the cause of memory and PID pressure, and whether an eviction would relieve it."""

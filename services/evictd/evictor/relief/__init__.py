"""Act on the cause of memory and PID pressure: choose, time, verify, steer and warn."""

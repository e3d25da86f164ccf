"""Select the victim of memory or PID pressure by its cause. Start reading at `policy`."""

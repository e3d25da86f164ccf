"""Time from a memory threshold breach to SIGTERM, for evictd and earlyoom in the same run."""

"""Restart workloads that stay above their `restartAbove` level."""

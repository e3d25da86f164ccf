"""Reclaim disk space, and select the writers to stop."""

"""Persist each worker's state and pending actions so that they survive a crash."""

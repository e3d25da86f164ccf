"""Warn of leaks, reached limits and coming pressure. Nothing here stops a workload."""

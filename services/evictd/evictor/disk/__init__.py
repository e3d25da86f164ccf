"""Reclaim disk space and find the workloads that fill a file system."""

"""Measure how disk usage has grown, and find the workloads that fill a file system."""

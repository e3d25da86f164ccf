"""Readers for the host's memory, disk, PID and PSI statistics.

Sources are blocking functions that the collector runs in threads with a deadline. They return None
for missing data, and raise `HostError` for unreadable or malformed data.
"""

"""Past evictions and incidents, read from the journals and logs."""

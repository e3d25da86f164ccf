"""What evictd adds."""

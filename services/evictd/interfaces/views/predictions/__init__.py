"""What evictd would evict or admit next, and why."""

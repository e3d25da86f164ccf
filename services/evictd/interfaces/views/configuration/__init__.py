"""What a configuration permits, and what `evictd init` writes."""

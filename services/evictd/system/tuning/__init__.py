"""Keep evictd's own process small, and alive while the host thrashes."""

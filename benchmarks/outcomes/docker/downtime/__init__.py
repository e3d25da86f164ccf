"""How many requests to real servers fail in memory incidents. See docs/benchmarks/downtime.md."""

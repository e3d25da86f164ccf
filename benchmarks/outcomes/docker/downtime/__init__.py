"""How many requests to real servers fail during memory incidents. See docs/downtime.md."""

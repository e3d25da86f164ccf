"""How long the services of a Compose project are unavailable. See docs/downtime.md."""

"""Memory incidents on a real Docker engine, under the shipped Compose file."""

"""Notify the operator about evictions, restores and problems through Apprise."""

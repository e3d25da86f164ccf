"""Publish EvictionRequests and follow them until they end."""

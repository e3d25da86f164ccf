"""Build the EvictionRequests of a pass, and follow them until they end."""

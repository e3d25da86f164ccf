"""Build the Decision and the events with which the evictor explains itself."""

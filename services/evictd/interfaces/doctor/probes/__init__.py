"""Gather facts about the host, engine and broker without changing anything."""

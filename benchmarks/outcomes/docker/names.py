"""The names that the benchmarks' Compose projects share."""

PROJECT = "shop"
DB, APP, WORKER = "db", "app", "worker"
FAULTS = "faults"
"""The project's subdirectory in which a file orders a service to misbehave."""

"""Score eviction policies on seeded incidents. See benchmarks/incident-benchmark.md."""

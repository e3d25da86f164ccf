"""Score eviction policies on seeded incidents. See docs/benchmarks/incident-benchmark.md."""

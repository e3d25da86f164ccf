"""Whether a database keeps writing while its disk fills. See docs/benchmarks/downtime.md."""

"""The harnesses that tests and benchmarks share. It imports neither, and has no pytest fixtures."""

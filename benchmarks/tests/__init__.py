"""Tests of the benchmarks' own accounting. `./test` runs them."""

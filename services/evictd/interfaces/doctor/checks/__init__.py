"""Evaluate the data gathered by `evictd doctor` as ok, a note or a problem, without I/O."""

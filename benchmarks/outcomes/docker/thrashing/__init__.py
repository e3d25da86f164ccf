"""The thrashing benchmark: a batch job pushes the files of a real database out of memory."""

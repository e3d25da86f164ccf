"""Demo nodes, whose observations are published by hand."""

"""Run real programs into memory incidents, and record which of them survive."""

"""Measure how usage has grown, and find the consumers that cause pressure."""

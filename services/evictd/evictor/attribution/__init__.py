"""Measure how memory and PID usage has grown, and find the consumers that cause pressure."""

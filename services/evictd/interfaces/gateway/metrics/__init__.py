"""Prometheus metrics: gauges from the retained messages, and counters from the events."""

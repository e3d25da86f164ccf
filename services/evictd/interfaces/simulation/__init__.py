"""Simulated hosts, scenarios and replay for the CLI and the tests.

This package supplies observations and simulated workloads. Every eviction decision is made by the
production code.
"""

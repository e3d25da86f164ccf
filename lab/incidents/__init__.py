"""Seeded incidents on simulated hosts, the policies that respond to them, and their scores."""

"""Operator actions over MQTT: request, withdraw or pause evictions, and restore workloads."""

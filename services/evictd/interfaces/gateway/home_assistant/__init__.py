"""Publish nodes as Home Assistant devices through MQTT discovery."""

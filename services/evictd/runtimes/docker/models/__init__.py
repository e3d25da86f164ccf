"""Typed Docker Engine API responses, limited to the fields that evictd reads.

Podman and older Docker versions omit many fields, so most are optional.
"""

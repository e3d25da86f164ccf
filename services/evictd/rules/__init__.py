"""The rules by which the workers decide, as pure functions.

`eviction_manager` and `eviction_requests` implement the two Kubernetes specifications. `host` has
what evictd adds for a single host.
"""

"""Connect the `evictd.io` custom resources of a cluster to one node's bus.

The adapter is an ordinary bus client and makes no eviction decisions. Start reading at `service`.
"""

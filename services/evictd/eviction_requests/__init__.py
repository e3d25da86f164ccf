"""The rules of the Kubernetes EvictionRequest API (KEP-4563), without I/O.

A *target* is one instance of a workload. Each *requester* has its own request for it, and these
share an *Eviction*. Its *chain* lists the responders, of which the built-in one is the last. The
*Active* responder sends *reports*, which also serve as its heartbeats.

Read `reconcile` first, then `state`, `request_sync` and `eviction_sync`.
"""

"""The controller turns EvictionRequests into Evictions, and activates their responders in order.

1. `message_routing` assigns each request, report and observation to the targets that it affects,
   and `state_updates` records it there.
2. `request_sync` accepts or refuses a request, and gives it an Eviction.
3. `eviction_sync` activates one responder at a time. It moves on when that responder completes
   (`progress_report_merging`) or misses a deadline (`heartbeat_deadlines`).
4. `events` turns each change into messages, which `service` journals and then publishes.
5. `request_expiry` and `garbage_collection` end what is no longer needed.

A *target* is one instance of a workload. Each *requester* has its own request for it, and these
share an *Eviction*. Its *chain* lists the responders, of which the built-in one is the last. The
*Active* responder sends *reports*, which also serve as its heartbeats.

Read `reconcile` first, then `state` and the two sync modules. The rules that come from the
Kubernetes API are in `core.protocol`.
"""

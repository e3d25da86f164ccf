"""The controller turns EvictionRequests into Evictions, and activates their responders in order.

The decisions are in `rules.eviction_requests`. This package connects them to MQTT and the journal:

1. `service` subscribes. `recovery` then merges the journal with the broker's retained messages,
   using `previous_run` and `snapshot_buffer`.
2. `request_intake` validates each request. `rejected_requests` answers an invalid one, and
   `request_retention` keeps the broker's requests equal to the accepted ones, using `withdrawals`.
3. `message_routing` assigns each request, report and observation to the targets that it affects,
   using `target_index`, `observation_cache` and `responder_registry`. `target_queue` keeps them in
   order.
4. `service` calls `reconcile` for each of them, then journals and publishes the result.

`ignored_input` explains hand-written messages that have no effect, and `demo` simulates the
built-in responder on demo nodes.

A target is the workload instance that a request asks to evict. The controller keeps one state per
target, under the key `node/namespace/name/uid`.
"""

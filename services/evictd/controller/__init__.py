"""The controller turns EvictionRequests into Evictions, and activates their responders in order.

The decisions are in `evictd.eviction_requests`. This package connects them to MQTT and the journal:

1. `service` subscribes, and restores the previous run's state.
2. `request_retention` keeps the broker's retained requests equal to the accepted ones, and uses
   `withdrawals` to hold back outdated copies.
3. `message_routing` assigns each request, report and observation to the targets that it affects.
4. `service` calls `reconcile` for each of them, then journals and publishes the result.

`ignored_input` explains hand-written messages that have no effect, and `demo` simulates the
built-in responder on demo nodes.
"""

"""The rules of the Kubernetes EvictionRequest API (KEP-4563), without I/O.

A *target* is one instance of a workload. Each *requester* has its own EvictionRequest for it, and
these share an *Eviction*. Its *chain* (`status.targetResponders`) lists the *responders*, of which
the built-in one is the last. The *Active* responder sends *reports*, which are also its heartbeats.

Start with `reconcile`, which the controller calls for one target after each message or timer. It
works on the `TargetState` of `state`, and a request passes through the modules in this order:

1. `validation` rejects a malformed message, as the API server's admission does.
2. `state_updates` records the message. `progress_report_merging` does so for a report.
3. `request_sync` accepts or refuses the request, and gives it an Eviction.
4. `eviction_sync` merges the requests, and activates one responder at a time. It moves on when
   that responder completes or misses a deadline (`heartbeat_deadlines`), and cancels the Eviction
   when no request remains.
5. `events` turns each change into messages.
6. `garbage_collection` deletes the Evictions that are no longer needed.

The syncs are built from `responders` (the chain and its state machine), `conditions` (Failed,
TargetEvicted and the requester list), `metadata` (names, labels and owners) and `targets` (facts
about the pod). These correspond to upstream's `pkg/controller/evictionrequest`, and
`kubernetes_default_responder` to `pkg/controller/imperativeevictionresponder`.

`request_expiry`, `unlisted_targets`, `clock_jumps`, `outcomes` and `responder_chain_preview` have
no upstream counterpart. Elsewhere, a note that starts with "Unlike upstream" marks a deliberate
difference, and one that starts with "Extension" a feature that upstream lacks. A difference that
would change the result of an upstream test is a field of `Policy` in `core.protocol.constants`, so
the vectors in `tests/vectors/evictionrequest` run against this same code.
"""

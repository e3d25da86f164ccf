"""The kubelet's eviction manager (`pkg/kubelet/eviction`), as pure functions.

The kubelet's `synchronize` is one function. Here two workers run one half of it each:

1. The evaluator calls `evaluation`, which compares an Observation with the thresholds, applies the
   grace periods, and derives the node conditions. The result is the node's Pressure.
2. The evictor calls `manager`, which runs one *pass* for that Pressure. `eviction_pass.synchronize`
   enforces the `storage_limits`, orders a `reclaim`, or requests the eviction of the pod that
   `ranking` and `selection` put first.

`admission` decides which pods a node condition keeps out.

evictd differs from the kubelet in three ways, whatever the profile:

- It stops nothing itself. `requests` builds an EvictionRequest, and follows it to its end.
- It never blocks. A pass that needs a reclaim is suspended, and `reclaim_recheck` resumes it.
- It explains itself, in a `decision` and in `events`, and has a `mode` in which it only does that.

Every other difference is behind a field of `Profile`, or in a subclass of `policy.PassPolicy`.
Start reading at `evaluation.thresholds.evaluate_thresholds` and `eviction_pass.synchronize`.
"""

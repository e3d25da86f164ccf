"""What evictd adds to the kubelet's eviction manager, for a host that has no scheduler.

The kubelet evicts by requests and priorities, and a scheduler replaces the pod. On a single host,
few workloads have requests, and nothing else starts a victim again. So, in each pass:

1. `usage` records the sample in the history, from which `attribution` measures growth.
2. `selection` chooses the victim by that growth, and `disk` by what each workload writes.
3. `requests` evicts the victim's followers, and `pressure` checks whether the stop has helped.
4. `restore` orders the start of a stopped workload that fits again.

`restart_requests` applies `restartAbove`, `warnings` reports leaks and coming pressure, and
`operator_commands` tracks holds, restores and forgets. `policy` connects all this to the kubelet's
pass, and `state` has what it remembers. Like the eviction manager, the package is pure.

- A *candidate* is a workload that may be evicted, and the *victim* is the one that is chosen.
- *Growth* is usage above a *baseline*, and the *cause* is the consumer whose growth explains the
  pressure. A less important victim can *yield* to it, which means being stopped in its place.
- A *unit* is a victim with the *followers* that must stop together with it.
- *Relief* is what an eviction frees.

Start reading at `policy`, and then at `selection.cause.rules`.
"""

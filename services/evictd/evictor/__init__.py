"""The evictor decides what to do about pressure: what to reclaim, to evict and to restore.

It receives each Pressure with its Observation, and runs one *pass*:

1. `requests` follows its earlier EvictionRequests, and withdraws those that are no longer needed.
2. `usage` records the sample in the history, from which `attribution` measures growth.
3. `restarts` applies `restartAbove`. For a due threshold, `pressure` orders a reclaim from `disk`,
   or requests the eviction of the victim that `selection` chooses.
4. `restore` orders the start of a stopped workload that fits again.

Along the way, `warnings` reports leaks and coming pressure, and `reporting` explains the pass in
the Decision. `commands` tracks the operator's holds, restores and forgets. The evictor itself stops
nothing: requests go to the controller, and orders to the responder.

- A *candidate* is a workload that may be evicted, and the *victim* is the one that is chosen.
- *Growth* is usage above a *baseline*, and the *cause* is the consumer whose growth explains the
  pressure. A less important victim can *yield* to it.
- A *unit* is a victim with the *followers* that must stop together with it.
- *Relief* is what an eviction frees.

Read `phases.run_phases` first, then `pressure.eviction_pass` and `selection.policies.cause.rules`.
`step.decide` is the entry for all `inputs`, and `service` connects it to the bus. `state` has all
that the evictor remembers, and `recovery` rebuilds that after a restart.
"""

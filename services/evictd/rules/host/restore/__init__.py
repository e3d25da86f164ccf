"""Start the workloads that evictd has stopped, once they fit again.

1. When an eviction is requested, `plans` records how long the workload will wait, by the rule in
   `waits`.
2. After the stop, the responder publishes a `Stopped` record, which `orders` tracks.
3. In each pass, `conditions` lists the blockers of every stopped workload. It consults `headroom`
   for memory and PIDs, `disks` for disk space, and `dependencies`.
4. `start_order` chooses among the workloads without a blocker, and `orders` asks the responder to
   start it. Only one such order is open at a time.

A *plan* is what was decided at the eviction, and a *blocker* is a reason not to start now.
*Headroom* is what is available above the level that a restore must leave free. A *back-off* is a
wait that doubles with each repetition. In the state, `stopped` has the stopped workloads, and
`pending_order` the open order.

Read `waits` first, then `conditions.check_restores` and `orders.reconcile_restores`.
"""

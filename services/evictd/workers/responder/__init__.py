"""The built-in responder, which stops and restores workloads through a runtime.

It is the last responder of every Eviction:

1. `service` passes the Eviction to `policy`, the pure state machine that decides each step.
2. Once the responder is Active, `policy` asks for a lookup, checks protection, budgets and holds
   (`hold_file`), and then asks for the stop.
3. `background_tasks` runs those calls through `runtime_executor`, and feeds their results back.
4. `policy` reports to the controller, and keeps a `Stopped` record for the restore.

An *order* comes directly from the evictor; `disk_reclaim` and `restore` execute them. A *lookup*
reads a workload's present state from its runtime. After the *point of no return*, a withdrawal no
longer cancels the stop. A *hold* is an operator's pause on evictions.

Beside this flow, `steering` guides the kernel's OOM killer, `image_gc` removes unused images, and
`outage_monitor` and `address_monitor` follow what becomes of a workload. `hooks` has the responders
that users configure. On Kubernetes, `native_requester` reaches a pod's native responders.

Read `policy.stop_state_machine` first, then `service`.
"""

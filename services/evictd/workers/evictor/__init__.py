"""The evictor decides what to do about pressure: what to reclaim, to evict and to restore.

`service` connects it to the bus, and `step.decide` handles each of the `inputs`. For a Pressure,
`phases.run_phases` runs the kubelet's pass from `rules.eviction_manager`, between the phases that
`rules.host` adds. The evictor itself stops nothing: its requests go to the controller, and its
orders to the responder.

`recovery` rebuilds the state after a restart. `holds` and `hold_store` keep the operator's holds.

An order tells the responder to reclaim disk space or to restore a workload. A hold is an operator's
command that pauses evictions and restores.
"""

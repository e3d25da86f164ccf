"""The evaluator compares each Observation with the thresholds, and publishes the node's Pressure.

`service` connects it to the bus, and `step.evaluate` handles each input. The rules themselves are
in `rules.eviction_manager.evaluation`. After a restart, `restart_recovery` rebuilds the state from
the retained Pressure. `ignored_input` reports the parts of a message that have no effect, and
`demo` completes the observations of demo nodes.
"""

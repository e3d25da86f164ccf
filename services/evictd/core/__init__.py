"""Pure types and logic shared by the workers.

Each worker decides in a function `step(rules, state, input, now) -> (state, effects)` built on this
package. Nothing here reads a clock, performs I/O, logs, waits or uses randomness. Live workers, dry
runs, replay, simulation and conformance tests can therefore run the same code.

- `signals`: signal names, quantities and thresholds
- `workloads`: a workload's identity, resources and settings
- `workload_rules`: its role, what may be done to it, and when it may be restored
- `usage`: usage over time
- `disk`: disk items, and what a reclaim keeps
- `protocol`: the constants of the eviction protocol, and the rules for orders and holds
- `text`: shared sentences and formats
- `network`: addresses, certificates and bridges

A step reads `compiled_config` and `time`, and returns `effects`. The remaining modules are small
utilities.
"""

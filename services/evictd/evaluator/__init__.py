"""The evaluator compares each Observation with the thresholds, and publishes the node's Pressure.

1. `reading_plausibility` and `stalls` discard the readings that are no evidence of pressure.
2. `thresholds` finds the thresholds that are met, and the node conditions that follow.
3. `soft_grace_periods` decides which of them are due. `hard_threshold_forecast` can end a grace
   period early.
4. `pressure` builds the message for the evictor. It includes the `sampling_interval` that the
   collector should use next.

A threshold is *met* once its signal is below it, and until the minimum reclaim is reached. It is
*due* when its grace period has also passed, which for a *hard* threshold is at once. A *condition*,
such as `MemoryPressure`, outlasts its thresholds by a transition period.

Read `step.evaluate` first, then `thresholds`. Only `service` does I/O. After a restart,
`restart_recovery` rebuilds the `state` from the retained Pressure.
"""

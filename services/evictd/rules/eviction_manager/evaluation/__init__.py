"""The first half of `synchronize`: from an Observation to the node's Pressure.

`observations` calls these in order:

1. `thresholds` finds the thresholds that are met, and the node conditions that follow.
2. `soft_grace_periods` decides which of them are due.
3. `pressure` builds the message for the evictor.

A threshold is *met* once its signal is below it, and until the minimum reclaim is reached. It is
*due* when its grace period has also passed, which for a *hard* threshold is at once. A *condition*,
such as `MemoryPressure`, outlasts its thresholds by a transition period.

The kubelet has no counterpart to the other modules. `reading_plausibility`, `stalls` and `decline`
discard readings that are no evidence of pressure, `hard_threshold_forecast` can end a grace period
early, and `sampling_interval` sets the time of the collector's next sample.
"""

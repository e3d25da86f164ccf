"""Name the rules that choose a victim, as the evictor publishes them in `Shortfall.rule`.

A *cause* is a workload or host process whose growth explains the pressure. A *candidate* is a
workload that may be evicted. A workload *yields* to a cause if it is stopped in the cause's place.
A workload is *held* if an operator has paused its eviction, and *starved* if it keeps waiting for
pages that were pushed out of memory.
"""

from enum import StrEnum


class Rule(StrEnum):
    """The rules that select a victim, as published in a Shortfall."""

    CAUSE = "Cause"
    """The cause is a candidate, and is evicted."""
    HELD = "HeldCause"
    """The cause is held, so the eviction waits for a hard threshold."""
    EXEMPT = "ExemptCause"
    """The cause cannot be evicted. Only less important workloads yield to it."""
    SETTLED = "Settled"
    """The cause has been evicted, and usage has stopped growing. Nothing else is evicted."""
    FULL = "Full"
    """There is no cause, so priority and the excess over the usual usage decide."""
    STARVED = "Starved"
    """A workload is starved, and no candidate is its cause. Nothing is evicted."""
    COVERING = "Covering"
    """The ranking decides among the pods that can cover the shortfall."""

"""Define orders, with which the evictor asks the responder to do something other than evict.

An order reclaims disk space, or restores or forgets a stopped workload.
"""

from enum import StrEnum

DANGLING_IMAGES = "danglingImages"
BUILD_CACHE = "buildCache"
UNUSED_IMAGES = "unusedImages"
DEAD_CONTAINERS = "deadContainers"
TRUNCATE_LOGS = "truncateLogs"
HOST_RECLAIM_STEPS = (DANGLING_IMAGES, BUILD_CACHE)
"""Default disk cleanup before any eviction. It removes only unused data that can be rebuilt."""
OPT_IN_RECLAIM_STEPS = (UNUSED_IMAGES, DEAD_CONTAINERS, TRUNCATE_LOGS)
"""Opt-in disk cleanup steps, run after the defaults, from least to most destructive."""
TAKEN_NAMES_MAX = 20
"""Maximum item names in a step's outcome, to bound the payload. The total is also reported."""


class OrderKind(StrEnum):
    """What an order asks the responder to do."""

    RECLAIM = "Reclaim"
    RESTORE = "Restore"
    FORGET = "Forget"
    """Delete a workload's `Stopped` record so that it is never restored."""


class OrderState(StrEnum):
    """The responder's progress on an order. All but Running are final."""

    RUNNING = "Running"
    FINISHED = "Finished"
    FAILED = "Failed"
    REFUSED = "Refused"

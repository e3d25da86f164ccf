"""Define orders, with which the evictor asks the responder to do something other than evict.

An order reclaims disk space, or restores or forgets a stopped workload.
"""

from evictd_schemas.values.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)

HOST_RECLAIM_STEPS = (DANGLING_IMAGES, BUILD_CACHE)
"""Default disk cleanup before any eviction. It removes only unused data that can be rebuilt."""
OPT_IN_RECLAIM_STEPS = (UNUSED_IMAGES, DEAD_CONTAINERS, TRUNCATE_LOGS)
"""Opt-in disk cleanup steps, run after the defaults, from least to most destructive."""
TAKEN_NAMES_MAX = 20
"""Maximum item names in a step's outcome, to bound the payload. The total is also reported."""

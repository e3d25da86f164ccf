"""The periods from which the baseline of a workload, and of its processes, is taken.

A *baseline* is the usual peak of the usage. Only usage above it counts as growth.
"""

from evictd.core.usage.history import DAY_SECONDS

BASELINE_DAYS = 3
"""The baseline comes from this many days before the last 24 hours.

The lowest of three peaks ignores two rare ones. More days would let more drift compete with a leak.
"""
WINDOW_SECONDS = (BASELINE_DAYS + 1) * DAY_SECONDS
YOUNG_PERIODS = 5
"""Until two such days are known, the consumer's history is divided into this many periods instead.

The first fifth covers a warm-up. In return, a leak that began at the start is measured a fifth too
small.
"""

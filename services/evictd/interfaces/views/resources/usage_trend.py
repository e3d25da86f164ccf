"""Say in one word how a workload's memory usage has developed since its last start."""

import math
from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum

CHANGE_BYTES_MIN = 8 << 20
CHANGE_SHARE_MIN = 0.05
"""A change that is smaller than either of these is noise."""
START_MARGIN_SECONDS = 15
"""Records this soon after a start can still contain the peak of the previous instance."""
STEPS_MIN = 3


class UsageTrend(StrEnum):
    """How the latest usage compares with the median. With `started`, it is too early to say."""

    STARTED = "started"
    STEADY = "steady"
    RISING = "rising"
    FALLING = "falling"


def find_usage_trend(
    values: Sequence[int | None],
    latest: int,
    *,
    start_seconds: int,
    step_seconds: int,
    started: datetime | None,
) -> UsageTrend:
    """Compare the latest usage with the median since the last start.

    Unlike a mean, the median is not distorted by the workload's start-up.

    `values` has the bytes per step from the Unix time `start_seconds`: 0 while the workload was
    stopped, and None without a record. A quick restart leaves no 0, so only `started` reveals it.
    """
    # The index of the first step that belongs to the running instance.
    first = max((index + 1 for index, value in enumerate(values) if value == 0), default=0)
    if started is not None:
        settled_seconds = started.timestamp() + START_MARGIN_SECONDS
        first_settled = math.ceil((settled_seconds - start_seconds) / step_seconds)
        if len(values) - first_settled < STEPS_MIN:
            return UsageTrend.STARTED
        first = max(first, first_settled)
    recorded = sorted(filter(None, values[first:]))
    median = recorded[len(recorded) // 2] if recorded else latest
    if latest == 0 or abs(latest - median) < max(CHANGE_BYTES_MIN, median * CHANGE_SHARE_MIN):
        return UsageTrend.STEADY
    return UsageTrend.RISING if latest > median else UsageTrend.FALLING

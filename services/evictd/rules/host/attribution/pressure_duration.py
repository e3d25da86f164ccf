"""Find how long a resource has been under pressure, which can begin before a threshold is met.

Swap absorbs a rise until its pages are needed again, and the average of stalls follows them slowly.
Growth counts less as a cause once it has lasted for a while without pressure. The time by which a
threshold lags must therefore count as pressure.
"""

from collections.abc import Sequence

from evictd.core.signals.names import PSI_STARVED, STALL_SIGNALS
from evictd.core.time import elapsed_seconds
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd_schemas import Moment, ThresholdStatus

SWAP_DELAY_SECONDS_MAX = 300.0
"""A rise into swap has fitted if no threshold is met within this time."""
STALL_DELAY_SECONDS = 30.0
"""The time that the kernel's 10 s average takes to reach 95% of the actual stalls."""


def measure_pressure_seconds(
    thresholds: Sequence[ThresholdStatus], now: Moment, continued_seconds: float
) -> float | None:
    """Return how long the thresholds' resource has been under pressure, or None if it is not.

    `continued_seconds` is the duration if the previous sample already showed pressure, or else 0. A
    threshold that only predicts pressure does not count.
    """
    durations = [
        elapsed_seconds(item.first_observed or now, now)
        + (STALL_DELAY_SECONDS if item.signal in STALL_SIGNALS else 0)
        for item in thresholds
        # Starvation is left to the check below, since a database that is larger than memory can be
        # starved for months.
        if item.met and item.lead_seconds is None and item.signal != PSI_STARVED
    ]
    if durations:
        return max(continued_seconds, *durations)

    # The signal may be low while the threshold's other conditions, such as swap, lag behind.
    hard = (item for item in filter(is_hard_threshold, thresholds) if item.available is not None)
    is_low = any((item.available or 0) < (item.quantity or 0) for item in hard)
    return min(continued_seconds, SWAP_DELAY_SECONDS_MAX) if is_low else None

"""Find when memory pressure began, which can be well before a threshold is met.

Swap absorbs a rise until its pages are needed again, and the average of stalls follows them slowly.
A rise that ended in the meantime can still be the cause of the pressure.
"""

from msgspec import structs

from evictd.core.signals.names import MEMORY_AVAILABLE, STALL_SIGNALS
from evictd.core.time import elapsed_seconds
from evictd.evictor.inputs import is_hard_threshold
from evictd.evictor.relief.samples import gauge_of
from evictd.evictor.state import EvictorState
from evictd_schemas import Moment, Pressure

SWAP_DELAY_SECONDS_MAX = 300.0
"""A rise into swap is no longer a cause if no threshold is met within this time."""
STALL_DELAY_SECONDS = 30.0
"""The time that the kernel's 10 s average takes to reach 95% of the actual stalls."""


def track_low_memory(state: EvictorState, pressure: Pressure) -> EvictorState:
    """Record since when memory has been below a hard threshold, whatever its other conditions."""
    is_low = any(
        item.available < item.quantity
        for item in pressure.thresholds
        if item.signal == MEMORY_AVAILABLE and is_hard_threshold(item)
        if item.available is not None and item.quantity is not None
    )
    since = (state.memory_low_since or state.observed) if is_low else None
    return structs.replace(state, memory_low_since=since)


def estimate_delay(state: EvictorState, signal: str, met: Moment) -> float:
    """Return the seconds between the start of the pressure and the time a threshold was `met`."""
    delay = STALL_DELAY_SECONDS if signal in STALL_SIGNALS else 0.0
    if state.memory_low_since is None or gauge_of(signal) != MEMORY_AVAILABLE:
        return delay
    return max(delay, min(elapsed_seconds(state.memory_low_since, met), SWAP_DELAY_SECONDS_MAX))

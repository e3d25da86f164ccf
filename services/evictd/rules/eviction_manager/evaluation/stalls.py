"""Decide whether memory stalls are evidence of current, host-wide pressure.

PSI's `avg10` stays high for many seconds after a stall ends, and includes tasks that stall only
because their own cgroup is full. An eviction helps in neither case.
"""

from collections.abc import Iterable
from math import exp

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.names import MEMORY_AVAILABLE, PSI_MEMORY_FULL, PSI_MEMORY_SOME
from evictd.core.signals.thresholds import Readings
from evictd.core.time import elapsed_seconds
from evictd.core.usage.starvation import is_at_own_limit
from evictd.core.workloads.pods import is_active
from evictd_schemas import MemoryStatistics, Moment, Pod, SignalReading

MEMORY_STALL_SIGNALS = frozenset({PSI_MEMORY_SOME, PSI_MEMORY_FULL})
AVERAGE_SECONDS = 10.0
"""The time constant of `avg10`."""
UPDATE_SECONDS = 2.0
"""The kernel updates the averages this often."""
WINDOWS_SECONDS = (1.0, UPDATE_SECONDS)
"""The intervals over which current stalls are measured. The longer one spans a kernel update."""
SAMPLES_MAX = 32
"""Covers the longest window at ten samples per second."""
SIGNIFICANT_STALL_FRACTION = 0.5
"""A workload takes part in the host's stalls if it stalls for at least this fraction of them."""
HOST_RECLAIM_FRACTION = 0.05
HOST_RECLAIM_BYTES_MAX = 4 << 30
"""With less memory available than both of these, stalls are always attributed to the host."""


class StallSample(Struct, frozen=True, kw_only=True):
    """The memory PSI readings of one observation."""

    at: Moment
    readings: dict[str, SignalReading]


def record_stalls(
    history: tuple[StallSample, ...], readings: Readings, now: Moment
) -> tuple[StallSample, ...]:
    """Append the current PSI readings, and drop the samples that no window needs."""
    stalls = {name: reading for name, reading in readings.items() if name in MEMORY_STALL_SIGNALS}
    if not stalls:
        return ()
    while len(history) > 1 and elapsed_seconds(history[1].at, now) >= max(WINDOWS_SECONDS):
        history = history[1:]
    return (*history, StallSample(at=now, readings=stalls))[-SAMPLES_MAX:]


def with_current_stalls(
    readings: Readings, history: tuple[StallSample, ...], now: Moment
) -> Readings:
    """Replace each PSI average with the current stall time, where that is known and lower."""
    current = dict(readings)
    for window in WINDOWS_SECONDS:
        older = [sample for sample in history if elapsed_seconds(sample.at, now) >= window]
        if not older:
            continue

        baseline = older[-1]
        for signal in baseline.readings.keys() & readings.keys():
            reading = readings[signal]
            stalled = _stalled_fraction(
                baseline.readings[signal], reading, elapsed_seconds(baseline.at, now)
            )
            available = max(current[signal].available, reading.capacity * (1 - stalled))
            current[signal] = structs.replace(reading, available=available)
    return current


def _stalled_fraction(before: SignalReading, after: SignalReading, seconds: float) -> float:
    """Return the fraction of time stalled between two readings.

    Uses the cumulative counter unless it is missing, was reset, or is frozen: unchanged although
    the average did not decay. Otherwise inverts `after = before * decay + stalled * (1 - decay)`.
    """
    if before.stall_seconds is not None and after.stall_seconds is not None:
        stalled = after.stall_seconds - before.stall_seconds
        is_average_sustained = seconds > UPDATE_SECONDS and after.available <= before.available
        if stalled > 0 or (stalled == 0 and not is_average_sustained):
            return stalled / seconds
    decay = exp(-seconds / AVERAGE_SECONDS)
    return (_average_fraction(after) - _average_fraction(before) * decay) / (1 - decay)


def _average_fraction(reading: SignalReading) -> float:
    return 1 - reading.available / reading.capacity


def has_spare_memory(readings: Readings) -> bool:
    """Whether the host has so much free memory that PSI stalls may stem from a cgroup limit."""
    host = readings.get(MEMORY_AVAILABLE)
    if host is None:
        return False
    return host.available >= min(host.capacity * HOST_RECLAIM_FRACTION, HOST_RECLAIM_BYTES_MAX)


def are_stalls_local(readings: Readings, pods: Iterable[Pod]) -> bool:
    """Whether only workloads at their own memory limit are stalling.

    A workload without PSI statistics is assumed to stall if its working set fills its limit.
    """
    stalls = readings.get(PSI_MEMORY_FULL)
    if stalls is None:
        return False

    significant_percent = 100 * _average_fraction(stalls) * SIGNIFICANT_STALL_FRACTION
    explained = False
    for pod in filter(is_active, pods):
        memory = (pod.stats and pod.stats.memory) or MemoryStatistics()
        if memory.stall_percent is None:
            explained |= is_at_own_limit(pod)
        elif memory.stall_percent > significant_percent:
            if not is_at_own_limit(pod):
                return False
            explained = True
    return explained

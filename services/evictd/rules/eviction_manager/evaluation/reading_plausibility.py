"""Discard impossible signal readings, and track PSI and usage trends to avoid false evictions.

PSI is the kernel's pressure stall information. Stalls are *local* if they come from workloads at
their own memory limit, in which case no eviction would help.
"""

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import SIGNALS
from evictd.core.signals.thresholds import Readings, ThresholdComparator
from evictd.core.time import in_utc, observation_moment
from evictd.rules.eviction_manager.evaluation.decline import LowWaterMark, update_low_water_marks
from evictd.rules.eviction_manager.evaluation.stalls import (
    MEMORY_STALL_SIGNALS,
    StallSample,
    are_stalls_local,
    has_spare_memory,
    record_stalls,
)
from evictd_schemas import Observation, SignalReading


class Evidence(Struct, frozen=True, kw_only=True):
    """Recent PSI and usage history, used to tell real node pressure from misleading readings.

    - `impossible`: signals whose latest reading was discarded.
    - `local_stalls`: whether workloads at their own memory limit explain the host's stalls.
    """

    impossible: tuple[str, ...] = ()
    local_stalls: bool = False
    stalls: tuple[StallSample, ...] = ()
    low_water: dict[str, LowWaterMark] = {}

    def apply_to(self, comparator: ThresholdComparator) -> ThresholdComparator:
        """Give a threshold comparator each signal's rate of decline and the signals to ignore."""
        local = MEMORY_STALL_SIGNALS if self.local_stalls else frozenset()
        return structs.replace(
            comparator,
            untrusted=local.union(self.impossible),
            declines={name: mark.decline for name, mark in self.low_water.items() if mark.decline},
        )


def gather_evidence(
    rules: Rules, earlier: Evidence, observation: Observation, readings: Readings
) -> Evidence:
    """Update a node's PSI history, signal trends and discarded readings from a new observation.

    Pass an empty `earlier` after a sampling gap or reboot.
    """
    if not rules.profile.verifies_readings:
        return earlier

    impossible = tuple(
        signal
        for signal, reading in observation.signals.items()
        if signal not in readings and not _is_absent(signal, reading)
    )

    # A sample without pods says nothing new about whose stalls these are.
    are_local = earlier.local_stalls
    if observation.pods is not None:
        are_local = are_stalls_local(readings, observation.pods)

    now = observation_moment(observation)
    return Evidence(
        impossible=impossible,
        local_stalls=are_local and has_spare_memory(readings),
        stalls=record_stalls(earlier.stalls, readings, now),
        low_water=update_low_water_marks(earlier.low_water, rules.thresholds, readings, now),
    )


def effective_readings(rules: Rules, observation: Observation) -> dict[str, SignalReading]:
    """Return the signal readings to compare with thresholds, with timestamps in UTC.

    The profile selects how available memory is measured (MemAvailable or the kubelet's formula),
    and whether impossible values are dropped.
    """
    view = rules.profile.memory_view
    readings = {}
    for signal, reading in observation.signals.items():
        available = (
            reading.available if view is None else reading.views.get(view, reading.available)
        )
        time = None if reading.time_unknown else in_utc(reading.time or observation.time)
        readings[signal] = structs.replace(reading, available=available, time=time)

    if not rules.profile.verifies_readings:
        return readings
    return {name: reading for name, reading in readings.items() if _is_possible(name, reading)}


def _is_possible(signal: str, reading: SignalReading) -> bool:
    if reading.capacity <= 0 or reading.available > reading.capacity:
        return False
    return reading.available >= 0 or (signal in SIGNALS and SIGNALS[signal].may_be_negative)


def _is_absent(signal: str, reading: SignalReading) -> bool:
    """Whether the reading is the 0 of 0 that stands for no swap or no inode limit."""
    is_optional = signal in SIGNALS and SIGNALS[signal].may_be_absent
    return is_optional and reading.capacity == reading.available == 0

"""Keep recent memory and PID usage, and work out which consumers are growing."""

from collections.abc import Collection, Sequence
from itertools import pairwise
from statistics import median_low

from msgspec import Struct

from evictd.core import pods
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    MEMORY_AVAILABLE,
    PID_AVAILABLE,
    SWAP_AVAILABLE,
    Resource,
    resource_of,
)
from evictd.core.time import elapsed_seconds, has_rebooted
from evictd_schemas import Moment, Observation, Pod

GAUGES = (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE, PID_AVAILABLE)
"""The signals that rise by a workload's usage when it stops."""
WINDOW_SECONDS = 30.0
SPACING_SECONDS = 1.0
"""The minimum time between stored samples, which bounds their number."""
NOISE_SECONDS = 3_600.0
"""Growth that would take longer than this to use up what is free counts as none."""
TREND_SAMPLES = 5
"""The number of latest samples from which a sustained growth rate is taken."""
ARCHIVE_SPACING_SECONDS = 300.0
ARCHIVE_SAMPLES = 72
"""Six hours of samples."""


class UsageSample(Struct, frozen=True, kw_only=True):
    """A node's memory or PID usage at one time, with each workload's by UID (None if unmeasured).

    `free` and `used` include swap, as workload usage does, so that paging is not taken for growth.
    """

    moment: Moment
    capacity: int
    free: int
    used: int
    usage: dict[str, int | None]

    @property
    def outside(self) -> int:
        """The memory or PIDs used outside all measured workloads, as by host processes."""
        return self.used - sum(filter(None, self.usage.values()))


UsageHistory = dict[str, tuple[UsageSample, ...]]
"""Recent memory and PID usage samples by signal name, oldest first."""


def gauge_of(signal: str) -> str:
    """Return the signal that shows how much an eviction for `signal` has freed.

    That is `memory.available` for swap and memory PSI signals, and otherwise `signal` itself.
    """
    is_indirect = signal not in GAUGES and resource_of(signal) is Resource.MEMORY
    return MEMORY_AVAILABLE if is_indirect else signal


def usage_of(pod: Pod, gauge: str) -> int | None:
    """Return the memory or PIDs that stopping the pod would free, or None if it is unmeasured."""
    if pod.stats is None:
        return None
    if gauge == PID_AVAILABLE:
        return pods.process_count(pod.stats) or None
    memory = pod.stats.memory
    if memory is None or (memory.rss_bytes is None and memory.working_set_bytes is None):
        return None
    return pods.reclaimable_bytes(pod.stats)


def take_sample(
    rules: Rules, observation: Observation, gauge: str, moment: Moment
) -> UsageSample | None:
    """Extract node and per-pod usage for the memory or PID signal `gauge`; None if not reported."""
    reading = observation.signals.get(gauge)
    if reading is None or gauge not in GAUGES:
        return None
    free = reading.views.get(rules.profile.memory_view or "", reading.available)
    total = reading.capacity
    if gauge != PID_AVAILABLE and (swap := observation.signals.get(SWAP_AVAILABLE)):
        free, total = free + swap.available, total + swap.capacity
    active = filter(pods.is_active, observation.pods or ())
    return UsageSample(
        moment=moment,
        capacity=int(reading.capacity),
        free=int(free),
        used=int(total - free),
        usage={pod.uid: usage_of(pod, gauge) for pod in active},
    )


def record_observation(
    rules: Rules, history: UsageHistory, observation: Observation, moment: Moment
) -> UsageHistory:
    """Add the latest memory and PID usage to the history, dropping signals no longer reported."""
    return {
        gauge: _append(history.get(gauge, ()), sample)
        for gauge in GAUGES
        if (sample := take_sample(rules, observation, gauge, moment)) is not None
    }


def _append(samples: Sequence[UsageSample], sample: UsageSample) -> tuple[UsageSample, ...]:
    """Append a usage sample, and drop those not needed to cover the last `WINDOW_SECONDS`."""
    kept = [
        earlier
        for earlier in samples
        if seconds_between(earlier, sample) > 0 and not has_rebooted(earlier.moment, sample.moment)
    ]
    if len(kept) > 1 and seconds_between(kept[-2], kept[-1]) < SPACING_SECONDS:
        kept.pop()
    while len(kept) > 1 and seconds_between(kept[1], sample) >= WINDOW_SECONDS:
        del kept[0]
    return (*kept, sample)


def update_archive(archive: UsageHistory, history: UsageHistory) -> UsageHistory:
    """Archive each gauge's latest sample if the last archived one is old enough."""
    updated = dict(archive)
    for gauge, samples in history.items():
        kept, latest = archive.get(gauge), samples[-1]
        if not kept or has_rebooted(kept[-1].moment, latest.moment):
            updated[gauge] = (latest,)
        elif seconds_between(kept[-1], latest) >= ARCHIVE_SPACING_SECONDS:
            updated[gauge] = (*kept, latest)[-ARCHIVE_SAMPLES:]
    return updated


def seconds_between(earlier: UsageSample, later: UsageSample) -> float:
    return elapsed_seconds(earlier.moment, later.moment)


def growth_by_workload(earlier: UsageSample, later: UsageSample) -> dict[str, int]:
    """Return each workload's memory or PID growth between two samples. New ones start from zero."""
    return _growth_of(later.usage, earlier, later)


def _growth_of(uids: Collection[str], earlier: UsageSample, later: UsageSample) -> dict[str, int]:
    return {
        uid: usage - before
        for uid in uids
        if (usage := later.usage.get(uid)) is not None
        and (before := earlier.usage.get(uid, 0)) is not None
    }


def sustained_growth(samples: Sequence[UsageSample], excluded: Collection[str] = ()) -> float:
    """Return the node's median memory or PID growth per second, minus `excluded` and exited pods.

    The median ignores a single jump, which says nothing about what comes next.
    """
    running = samples[-1].usage.keys() - set(excluded)
    rates = []
    for earlier, later in pairwise(samples[-TREND_SAMPLES:]):
        changed = {uid for uid, _ in earlier.usage.items() ^ later.usage.items()}
        ignored = sum(_growth_of(changed - running, earlier, later).values())
        rates.append((later.used - earlier.used - ignored) / seconds_between(earlier, later))
    rate = median_low(rates) if len(rates) > 1 else 0.0
    return rate if rate * NOISE_SECONDS > max(0, samples[-1].free) else 0.0

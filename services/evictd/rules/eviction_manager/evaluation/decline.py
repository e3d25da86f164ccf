"""Tell a leak from a steadily full host by following each signal's low-water mark.

Noise, garbage collection cycles and single allocations soon stop setting new lows. A leak keeps
setting them, even if it is noisy or grows in steps.

The *low-water mark* is the signal's lowest value so far, and a *checkpoint* is a copy of it from an
earlier time. A decline is sustained if the mark fell between several checkpoints in a row.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise

from msgspec import Struct

from evictd.core.signals.thresholds import Decline, Readings, Threshold
from evictd.core.time import elapsed_seconds
from evictd.rules.eviction_manager.evaluation.hard_threshold_forecast import Sample
from evictd_schemas import Moment, Number

SPACINGS_SECONDS = (4.0, 30.0, 300.0)
"""Intervals between checkpoints. Short ones detect a fast leak, long ones a slow leak in noise."""
INTERVALS = 3
"""Consecutive intervals that must each set a new low."""
RECOVERY_RATIO = 2
"""The history restarts once the signal has recovered to this multiple of its low-water mark."""
LEAD_SAMPLES = 3
"""A forecast covers at least this many samples, so that sparse sampling leaves time to act."""


class LowWaterMark(Struct, frozen=True, kw_only=True):
    """A signal's lowest value so far, with its earlier values at each of `SPACINGS_SECONDS`.

    `decline` is None unless the signal is in a sustained decline.
    """

    latest: Sample
    checkpoints: tuple[tuple[Sample, ...], ...]
    decline: Decline | None = None


def update_low_water_marks(
    marks: Mapping[str, LowWaterMark],
    thresholds: Iterable[Threshold],
    readings: Readings,
    now: Moment,
) -> dict[str, LowWaterMark]:
    """Update the lowest value and rate of decline of each signal that a threshold forecasts.

    These are the signals with a `within` condition: predicted to run low within a given time.
    """
    return {
        part.signal: _advance(marks.get(part.signal), readings[part.signal].available, now)
        for threshold in thresholds
        for part in (*threshold.all_of, *threshold.any_of)
        if part.within_seconds is not None and part.signal in readings
    }


def _advance(mark: LowWaterMark | None, available: Number, now: Moment) -> LowWaterMark:
    current = Sample(at=now, available=available)
    if mark is None or available > mark.latest.available * RECOVERY_RATIO:
        return LowWaterMark(latest=current, checkpoints=((current,),) * len(SPACINGS_SECONDS))

    low = Sample(at=now, available=min(available, mark.latest.available))
    rate = 0.0
    latest_rate = 0.0
    checkpoints = []
    for spacing, series in zip(SPACINGS_SECONDS, mark.checkpoints, strict=True):
        # Until a full interval has passed, the newest checkpoint is too recent to compare with.
        is_complete = elapsed_seconds(series[-1].at, now) >= spacing
        earlier = (series if is_complete else series[:-1])[-INTERVALS:]
        checkpoints.append((*earlier, low) if is_complete else series)

        if earlier and spacing == SPACINGS_SECONDS[0]:
            latest_rate = _slowest_decline((earlier[-1], current), spacing)
        if len(earlier) == INTERVALS:
            # Ending on the current value lets a recovery cancel the decline at once.
            rate = max(rate, _slowest_decline((*earlier, current), spacing))

    decline = Decline(
        low=low.available,
        per_second=rate,
        latest_per_second=latest_rate,
        horizon_seconds_min=LEAD_SAMPLES * elapsed_seconds(mark.latest.at, now),
    )
    return LowWaterMark(
        latest=low, checkpoints=tuple(checkpoints), decline=decline if rate > 0 else None
    )


def _slowest_decline(samples: Iterable[Sample], spacing: float) -> float:
    return min(
        (before.available - after.available) / max(spacing, elapsed_seconds(before.at, after.at))
        for before, after in pairwise(samples)
    )

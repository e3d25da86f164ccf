"""Threshold types and their comparison with signal readings.

Comparisons are stateless. The evaluator tracks grace periods and node conditions over time.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from fractions import Fraction
from functools import lru_cache
from math import isnan

from msgspec import Struct

from evictd.core.signals.quantities import format_exact
from evictd_schemas import Number, SignalReading

LESS_THAN = "LessThan"
"""The only supported threshold operator."""
NEVER_MET_AMOUNT = -(2**63)
"""The absolute amount of a NaN percentage. No reading is below it."""
CUTOFF_THRESHOLD_FRACTION = 0.5
"""A victim's grace period ends when the signal drops below this fraction of its hard threshold.

A node that declines this far during termination is not going to recover by waiting.
"""


class Amount(Struct, frozen=True, kw_only=True, tag=True, cache_hash=True):
    """An absolute threshold value in bytes, inodes or PIDs. `text` is its configured spelling."""

    quantity: int | Fraction
    text: str = ""


class Share(Struct, frozen=True, kw_only=True, tag=True, cache_hash=True):
    """A threshold value given as a percentage of capacity.

    `fraction` is the 32-bit float that the kubelet stores. `percent` is the configured number in
    double precision.
    """

    fraction: float
    text: str = ""
    percent: float | None = None


class Largest(Struct, frozen=True, kw_only=True, tag=True, cache_hash=True):
    """A threshold value that is the largest of several, such as `max(5%,100Mi)`."""

    of: tuple[Value, ...]
    text: str = ""


class Smallest(Struct, frozen=True, kw_only=True, tag=True, cache_hash=True):
    """A threshold value that is the smallest of several, such as `min(10%,20Gi)`."""

    of: tuple[Value, ...]
    text: str = ""


Value = Amount | Share | Largest | Smallest
type Readings = Mapping[str, SignalReading]


class Part(Struct, frozen=True, kw_only=True):
    """An additional condition of a composite threshold: `signal` is below `value`.

    `met_when_absent` is the result if the host lacks the signal, as when it has no swap. With
    `within_seconds`, the signal must be declining fast enough to be below `value` by then.
    """

    signal: str
    value: Value
    met_when_absent: bool = False
    within_seconds: float | None = None


class Decline(Struct, frozen=True, kw_only=True):
    """A sustained decline of a signal, which has reached `low` so far.

    `latest_per_second` is its rate over the last few seconds, which is not positive in a pause.
    """

    low: Number
    per_second: float
    horizon_seconds_min: float = 0
    latest_per_second: float = 0

    def project(self, seconds: float) -> float:
        """Extrapolate the falling signal `seconds` ahead, but at least `horizon_seconds_min`."""
        return self.low - self.per_second * max(seconds, self.horizon_seconds_min)


class Threshold(Struct, frozen=True, kw_only=True):
    """An eviction threshold, met when `signal` is below `value`.

    A composite threshold also requires every part in `all_of` and, unless `any_of` is empty, one
    part in it. `signal` alone determines the node condition, resource and ranking. The threshold is
    hard if `grace_seconds` is zero. Even a hard one must stay met for `sustained_seconds` before it
    triggers an eviction.
    """

    signal: str
    value: Value
    grace_seconds: float = 0
    minimum_reclaim: Value | None = None
    operator: str = LESS_THAN
    name: str | None = None
    all_of: tuple[Part, ...] = ()
    any_of: tuple[Part, ...] = ()
    sustained_seconds: float = 0
    dedicated_only: bool = False
    """Applies only if the signal's file system is separate, so that it cannot override nodefs."""
    is_forecast: bool = False
    """A built-in threshold that predicts a hard one, so that a slow victim has time to stop."""

    @property
    def hard(self) -> bool:
        """Whether the grace period is zero, even if the threshold was configured as soft."""
        return self.grace_seconds == 0

    @property
    def wait_seconds(self) -> float:
        """How long the threshold must stay met before it triggers an eviction."""
        return max(self.grace_seconds, self.sustained_seconds)


class ThresholdComparator(Struct, frozen=True, kw_only=True):
    """Compares readings with thresholds, using a profile's floating-point precision."""

    single_precision: bool = True
    untrusted: frozenset[str] = frozenset()
    """Signals that meet no threshold or condition, not even by being absent."""
    declines: Mapping[str, Decline] = {}

    def absolute(self, value: Value, capacity: Number) -> int | Fraction:
        """Resolve a threshold value to the signal's unit. Percentages are truncated toward zero."""
        return _resolve(value, capacity, single_precision=self.single_precision)

    def below(self, value: Value, reading: SignalReading, reclaim: Value | None = None) -> bool:
        """Whether the reading is strictly below the value plus the minimum reclaim, if any."""
        amount = self.absolute(value, reading.capacity)
        if reclaim is not None:
            amount += self.absolute(reclaim, reading.capacity)
        return amount > reading.available

    def meets(self, threshold: Threshold, readings: Readings, *, reclaim: bool) -> bool:
        """Whether the threshold is met.

        If `reclaim` is true, its minimum reclaim is added first.
        """
        reading = readings.get(threshold.signal)
        if reading is None or threshold.operator != LESS_THAN or threshold.signal in self.untrusted:
            return False
        margin = threshold.minimum_reclaim if reclaim else None
        return (
            self.below(threshold.value, reading, margin)
            and all(self.part_met(part, readings) for part in threshold.all_of)
            and (
                not threshold.any_of
                or any(self.part_met(part, readings) for part in threshold.any_of)
            )
        )

    def part_met(self, part: Part, readings: Readings) -> bool:
        """Whether one additional condition of a composite threshold is met."""
        if part.signal in self.untrusted:
            return False
        reading = readings.get(part.signal)
        if reading is None:
            return part.met_when_absent
        if part.within_seconds is None:
            return self.below(part.value, reading)
        decline = self.declines.get(part.signal)
        amount = self.absolute(part.value, reading.capacity)
        return decline is not None and decline.project(part.within_seconds) < amount

    def lead_seconds(self, threshold: Threshold, readings: Readings) -> float | None:
        """Return how long an eviction can take before a met threshold's forecast comes true.

        None if the decline has paused, or has slowed so much that the forecast no longer holds.
        """
        part = next(part for part in threshold.all_of if part.within_seconds is not None)
        decline = self.declines.get(part.signal)
        if decline is None or decline.latest_per_second <= 0:
            return None
        distance = decline.low - self.absolute(part.value, readings[part.signal].capacity)
        rate = min(decline.per_second, decline.latest_per_second)
        seconds = max(0.0, float(distance) / rate - decline.horizon_seconds_min)
        return seconds if seconds <= (part.within_seconds or 0) else None

    def met(
        self, thresholds: Iterable[Threshold], readings: Readings, *, reclaim: bool = False
    ) -> tuple[Threshold, ...]:
        """Return the thresholds that are met, in order, like the kubelet's `thresholdsMet`."""
        return tuple(
            threshold
            for threshold in thresholds
            if self.meets(threshold, readings, reclaim=reclaim)
        )


@lru_cache(maxsize=256)  # Each sample resolves the same few values many times.
def _resolve(value: Value, capacity: Number, *, single_precision: bool) -> int | Fraction:
    match value:
        case Amount(quantity=quantity):
            return quantity
        case Largest(of=parts) | Smallest(of=parts):
            amounts = (_resolve(p, capacity, single_precision=single_precision) for p in parts)
            return max(amounts) if isinstance(value, Largest) else min(amounts)
        case Share(fraction=fraction, percent=percent):
            if isnan(fraction):
                return NEVER_MET_AMOUNT
            if single_precision or percent is None:
                return int(float(capacity) * fraction)
            return int(float(capacity) * percent / 100)


def threshold_identity(threshold: Threshold) -> Hashable:
    """Return a key for comparing thresholds. As in the kubelet, it ignores minimum reclaim."""
    if threshold.name is not None:
        return threshold.signal, threshold.name
    return (
        threshold.signal,
        threshold.operator,
        threshold.grace_seconds,
        value_identity(threshold.value),
        tuple((part.signal, value_identity(part.value)) for part in threshold.all_of),
        tuple((part.signal, value_identity(part.value)) for part in threshold.any_of),
    )


def value_identity(value: Value) -> Hashable:
    """Return a key that compares values numerically. A quantity never equals a percentage."""
    match value:
        case Amount(quantity=quantity):
            return ("amount", quantity)
        case Share(fraction=fraction):
            return ("share", fraction)
        case Largest(of=parts) | Smallest(of=parts):
            return (type(value).__name__, tuple(value_identity(part) for part in parts))


def value_text(value: Value, signal: str) -> str:
    """Return a threshold value's configured text, or format it as the kubelet would."""
    if value.text:
        return value.text
    match value:
        case Amount(quantity=quantity):
            return format_exact(signal, quantity)
        case Share(fraction=fraction):
            return f"{fraction * 100:g}%"
        case Largest(of=parts) | Smallest(of=parts):
            name = "max" if isinstance(value, Largest) else "min"
            return f"{name}({','.join(value_text(part, signal) for part in parts)})"


def merge_thresholds(
    first: Sequence[Threshold], second: Sequence[Threshold]
) -> tuple[Threshold, ...]:
    """Return `first` followed by the thresholds of `second` that it does not already contain."""
    known = {threshold_identity(threshold) for threshold in first}
    appended = []
    for threshold in second:
        if threshold_identity(threshold) not in known:
            known.add(threshold_identity(threshold))
            appended.append(threshold)
    return (*first, *appended)

"""Parse the kubelet's eviction settings into thresholds, like its `ParseThresholdConfig`."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from enum import StrEnum
from functools import partial
from math import isnan

from msgspec import Struct

from evictd.core.signals import quantities
from evictd.core.signals.filesystems import with_allocatable
from evictd.core.signals.names import SIGNALS
from evictd.core.signals.thresholds import Amount, Largest, Share, Smallest, Threshold, Value

ENFORCED_PODS = "pods"
"""The key of `enforceNodeAllocatable` that copies memory thresholds to the allocatable signal."""
DISABLED_VALUES = ("0%", "100%")
"""These exact strings disable a signal's threshold."""


_EXPRESSION = re.compile(r"(max|min)\(((?:[^()]|\([^()]+\))+)\)")
"""A call whose arguments may be calls themselves, one level deep: enough to clamp a value."""
_ARGUMENT_SEPARATOR = re.compile(r",(?![^()]*\))")


HARD = "evictionHard"
SOFT = "evictionSoft"
GRACE = "evictionSoftGracePeriod"
RECLAIM = "evictionMinimumReclaim"


class Fault(StrEnum):
    """The reason that a threshold setting is invalid."""

    UNSUPPORTED_SIGNAL = "unsupported_signal"
    NEGATIVE_PERCENTAGE = "negative_percentage"
    PERCENTAGE_ABOVE_100 = "percentage_above_100"
    NON_POSITIVE_QUANTITY = "non_positive_quantity"
    MALFORMED_PERCENTAGE = "malformed_percentage"
    MALFORMED_QUANTITY = "malformed_quantity"
    OUT_OF_RANGE = "out_of_range"
    MALFORMED_DURATION = "malformed_duration"
    NEGATIVE_GRACE_PERIOD = "negative_grace_period"
    MISSING_GRACE_PERIOD = "missing_grace_period"
    NEGATIVE_RECLAIM = "negative_reclaim"
    NON_POSITIVE_RECLAIM_PERCENTAGE = "non_positive_reclaim_percentage"


class SettingProblem(Struct, frozen=True, kw_only=True):
    """An invalid threshold setting and its path, such as (`evictionHard`, `memory.available`)."""

    path: tuple[str, str]
    code: Fault


def parse_thresholds(
    hard: Mapping[str, str],
    soft: Mapping[str, str],
    grace: Mapping[str, str],
    reclaim: Mapping[str, str],
    *,
    enforced: Collection[str] = (),
    signals: Collection[str] = SIGNALS,
    expressions: bool = False,
    days: bool = False,
) -> tuple[tuple[Threshold, ...], tuple[SettingProblem, ...]]:
    """Parse the eviction settings and return the thresholds and all problems.

    Problems are in the kubelet's order, so the first is the one it would report. The thresholds are
    complete only if there are no problems: hard, then soft, then the copies for allocatable memory.
    `signals` lists the accepted names, `expressions` allows `max(5%,100Mi)` and `min(10%,20Gi)`,
    and `days` allows days and weeks in grace periods.
    """
    parser = _SettingsParser(signals)
    parse_value: Callable[[str], Value | Fault | None] = (
        parse_host_threshold if expressions else parse_threshold_value
    )
    hard_values: dict[str, Value] = parser.values(HARD, hard, parse_value)
    soft_values: dict[str, Value] = parser.values(SOFT, soft, parse_value)
    grace_periods = parser.values(GRACE, grace, partial(parse_grace_period, days=days))
    reclaims: dict[str, Value] = parser.values(RECLAIM, reclaim, parse_minimum_reclaim)

    for signal in soft_values:
        if signal not in grace_periods and signal not in grace:
            parser.reject(SOFT, signal, Fault.MISSING_GRACE_PERIOD)

    entries = [
        *((signal, value, 0.0) for signal, value in hard_values.items()),
        *((signal, value, grace_periods.get(signal, 0.0)) for signal, value in soft_values.items()),
    ]
    thresholds = tuple(
        Threshold(
            signal=signal,
            value=value,
            grace_seconds=seconds,
            minimum_reclaim=reclaims.get(signal),
        )
        for signal, value, seconds in entries
    )
    if ENFORCED_PODS in enforced:
        thresholds = with_allocatable(thresholds)
    return thresholds, tuple(parser.problems)


def parse_threshold_value(text: str) -> Value | Fault | None:
    """Parse a threshold's quantity or percentage. Return None if the text disables the signal."""
    return None if text in DISABLED_VALUES else _parse_simple_value(text)


def parse_host_threshold(text: str) -> Value | Fault | None:
    """Parse a threshold value, also accepting the host profile's `max(...)` and `min(...)`."""
    return None if text in DISABLED_VALUES else _parse_expression(text)


def _parse_expression(text: str) -> Value | Fault:
    expression = _EXPRESSION.fullmatch(text)
    if expression is None:
        return _parse_simple_value(text)
    parts: list[Value] = []
    for part in _ARGUMENT_SEPARATOR.split(expression[2]):
        value = _parse_expression(part.strip())
        if isinstance(value, Fault):
            return value
        parts.append(value)
    choose = Largest if expression[1] == "max" else Smallest
    return choose(of=tuple(parts), text=text)


def _parse_simple_value(text: str) -> Amount | Share | Fault:
    if not text.endswith("%"):
        amount = parse_amount(text)
        if isinstance(amount, Fault):
            return amount
        return amount if amount.quantity > 0 else Fault.NON_POSITIVE_QUANTITY
    share = parse_share(text)
    if isinstance(share, Fault):
        return share
    if share.fraction < 0:
        return Fault.NEGATIVE_PERCENTAGE
    return Fault.PERCENTAGE_ABOVE_100 if share.fraction > 1 else share


def parse_minimum_reclaim(text: str) -> Value | Fault:
    """Parse a minimum reclaim: how far above its threshold a signal must recover."""
    if text.endswith("%"):
        share = parse_share(text)
        if isinstance(share, Fault):
            return share
        if share.fraction > quantities.AMOUNT_MAX:
            return Fault.OUT_OF_RANGE
        return Fault.NON_POSITIVE_RECLAIM_PERCENTAGE if share.fraction <= 0 else share
    amount = parse_amount(text)
    if isinstance(amount, Fault):
        return amount
    return Fault.NEGATIVE_RECLAIM if amount.quantity < 0 else amount


def parse_grace_period(text: str, *, days: bool = False) -> float | Fault:
    """Parse a grace period into seconds. Zero is allowed and makes a soft threshold hard."""
    try:
        seconds = quantities.parse_duration(text, days=days)
    except quantities.DurationError:
        return Fault.MALFORMED_DURATION
    return Fault.NEGATIVE_GRACE_PERIOD if seconds < 0 else seconds


def parse_share(text: str) -> Share | Fault:
    """Parse a percentage of either sign."""
    try:
        percentage = quantities.parse_percentage(text)
    except quantities.PercentageError:
        return Fault.MALFORMED_PERCENTAGE
    if isnan(percentage.percent):
        return Fault.OUT_OF_RANGE
    return Share(fraction=percentage.fraction, percent=percentage.percent, text=text)


def parse_amount(text: str) -> Amount | Fault:
    """Parse a quantity of either sign, keeping its original text for the Pressure message."""
    try:
        quantity = quantities.parse_quantity(text)
    except quantities.QuantityError:
        return Fault.MALFORMED_QUANTITY
    if quantity.value is None:
        return Fault.OUT_OF_RANGE
    return Amount(quantity=quantity.exact, text=text)


class _SettingsParser:
    """Parses per-signal settings such as `evictionHard`, collecting every validation error."""

    def __init__(self, signals: Collection[str]) -> None:
        self._signals = signals
        self.problems: list[SettingProblem] = []

    def reject(self, setting: str, signal: str, fault: Fault) -> None:
        self.problems.append(SettingProblem(path=(setting, signal), code=fault))

    def values[V](
        self, setting: str, entries: Mapping[str, str], read: Callable[[str], V | Fault | None]
    ) -> dict[str, V]:
        """Parse each value of a signal map with `read`, dropping those that give None."""
        values: dict[str, V] = {}
        for signal, text in self._filter_known_signals(setting, entries):
            value = read(text)
            if isinstance(value, Fault):
                self.reject(setting, signal, value)
            elif value is not None:
                values[signal] = value
        return values

    def _filter_known_signals(
        self, setting: str, entries: Mapping[str, str]
    ) -> Iterator[tuple[str, str]]:
        for signal, text in entries.items():
            if signal in self._signals:
                yield signal, text
            else:
                self.reject(setting, signal, Fault.UNSUPPORTED_SIGNAL)

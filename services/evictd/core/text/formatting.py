"""Format periods, thresholds and untrusted text consistently across messages."""

import shlex
from collections.abc import Iterable, Sequence

from evictd.core.signals.names import STALL_SIGNALS
from evictd.core.signals.quantities import (
    QuantityError,
    format_bytes,
    format_reading,
    format_threshold_value,
    is_expression,
    parse_quantity,
)
from evictd_schemas import Number, ThresholdStatus, ThresholdTerm

_UNITS = ((86_400, "days"), (3_600, "h"), (60, "min"))
NAMES_MAX = 10
"""The names that a message lists by default. It only counts the others."""


def format_period(seconds: float) -> str:
    """Round a duration to the largest unit of which it has at least two, such as `40 s`."""
    size, unit = next((item for item in _UNITS if seconds >= 2 * item[0]), (1, "s"))
    return f"{max(1, round(seconds / size))} {unit}"


def abbreviate(names: Sequence[str], limit: int = NAMES_MAX, total: int | None = None) -> str:
    """Join the first `limit` names, and count the others. `total` includes any that are omitted."""
    shown = names[:limit]
    rest = (len(names) if total is None else total) - len(shown)
    return ", ".join(shown) + (f" and {rest} more" if rest > 0 else "")


def format_names(names: Iterable[str]) -> str:
    """Abbreviate the distinct names in alphabetical order."""
    return abbreviate(sorted(set(names)))


def join_names(names: Sequence[str], limit: int = 3) -> str:
    """Join at least one name as a sentence does, in at most `limit` parts: "a, b and 5 more"."""
    if len(names) > limit:
        return abbreviate(names, limit - 1)
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def sanitize_text(text: str) -> str:
    """Escape line breaks and terminal control characters in untrusted text."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else character.encode("unicode_escape").decode()
        for character in text
    )


def quote_for_shell(text: str) -> str:
    """Quote an argument with printable characters only, so that displaying it cannot alter it."""
    if text.isprintable():
        return shlex.quote(text)
    escaped = (
        character
        if character.isprintable() and character not in "\\'!"
        else "".join(f"\\{byte:03o}" for byte in character.encode(errors="surrogateescape"))
        for character in text
    )
    return f"$'{''.join(escaped)}'"


def format_kubelet_threshold(threshold: ThresholdStatus) -> str:
    """Format a threshold as the kubelet does: the configured quantity, else the absolute amount."""
    try:
        return parse_quantity(threshold.value).text
    except QuantityError:
        return format_bytes(threshold.quantity or 0)


def describe_breach(threshold: ThresholdStatus) -> str:
    """Describe a met threshold in one sentence, without a final period."""
    if threshold.available is None:
        return f"{threshold.signal} is below {format_threshold(threshold)}"
    available = format_reading(threshold.signal, threshold.available)
    limit = f"{threshold_kind(threshold)} threshold {format_threshold(threshold)}"
    if threshold.quantity is None:
        return f"{threshold.signal} is {available}, below the {limit}"
    if threshold.signal in STALL_SIGNALS:
        available += f" (stalled {100 - threshold.available:.3g}% of the time)"
    comparison = describe_comparison(threshold.signal, threshold.available, threshold.quantity)
    return f"{threshold.signal} is {available}, {comparison} the {limit}"


def describe_conditions(threshold: ThresholdStatus) -> str:
    """Describe the other signals that make a threshold met, such as stalls; empty if none does."""
    terms = (*(threshold.all_of or ()), *(threshold.any_of or ()))
    by_signal = {
        term.signal: term for term in terms if term.met and term.signal != threshold.signal
    }
    return " and ".join(
        f"tasks stalled {100 - term.available:.3g}% of the time"
        if term.signal in STALL_SIGNALS
        else f"{term.signal} was down to {format_reading(term.signal, term.available)}"
        for term in by_signal.values()
        if term.available is not None
    )


def describe_comparison(signal: str, available: Number, threshold: Number) -> str:
    """Say how a reading relates to a met threshold, so that rounded amounts make sense.

    A threshold stays met above its amount until the minimum reclaim is reached.
    """
    if format_reading(signal, available) == format_reading(signal, threshold):
        return "just below" if available < threshold else "at"
    return "below" if available < threshold else "still too close to"


def threshold_kind(threshold: ThresholdStatus) -> str:
    """Return "hard" if the grace period is zero, otherwise "soft"."""
    return "hard" if threshold.grace_period_seconds == 0 else "soft"


def format_limit(condition: ThresholdStatus | ThresholdTerm) -> str:
    """Format a condition's configured value, or its result if it is an expression."""
    if condition.quantity is None or not is_expression(condition.value):
        return condition.value
    return format_reading(condition.signal, condition.quantity)


def format_threshold(threshold: ThresholdStatus) -> str:
    """Format a threshold's configured value and absolute amount, such as `10% (2Gi)`."""
    if threshold.quantity is None:
        return threshold.value
    return format_threshold_value(threshold.signal, threshold.value, threshold.quantity)

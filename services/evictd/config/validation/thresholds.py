"""Explain why one valid threshold value is probably a mistake, such as a missing unit."""

from fractions import Fraction

from evictd.core.signals.names import (
    STALL_SIGNALS,
    is_byte_signal,
    is_count_signal,
    resource_of,
    unit_of,
)
from evictd.core.signals.threshold_settings import (
    Fault,
    parse_host_threshold,
    parse_minimum_reclaim,
)
from evictd.core.signals.thresholds import Amount, Largest, Share, Smallest

PLAUSIBLE_COUNT_MIN = 1000
"""A lower inode or PID threshold is met only when the host is already failing."""
PLAUSIBLE_COUNT_MAX = 10_000_000
"""More inodes than most filesystems have, so a higher threshold would always be met."""
PLAUSIBLE_FRACTION_MAX = 0.5
"""A threshold of half the capacity or more probably confuses "free" with "used"."""
PLAUSIBLE_BYTES_MIN = 1 << 20
"""A threshold below one mebibyte gives no protection and probably lacks a unit."""
PERCENT_MAX = 100
"""A number without a unit up to this value was probably meant as a percentage."""
HARMLESS_STALL_PERCENT = 10
"""The PSI stall percentage that a build or large file copy can reach without harm."""
DISABLED = "0%"


def describe_suspicious_threshold(signal: str, text: str) -> str | None:
    """Explain why a valid threshold value is probably a mistake, or return None."""
    if resource_of(signal) is None:
        return "this signal is informational and never triggers an eviction"
    if text == "100%":
        return "100% disables the threshold; it does not mean always met"
    match parse_host_threshold(text):
        case Share() as share:
            return _check_percentage(signal, share)
        case Amount() as amount:
            is_stall = signal in STALL_SIGNALS
            return (
                _check_stall(amount.quantity) if is_stall else _check_amount(signal, text, amount)
            )
        case (Largest() | Smallest()) as expression:
            return _check_expression(signal, expression)
    return None


def describe_suspicious_reclaim(signal: str, text: str) -> str | None:
    """Explain why a valid `evictionMinimumReclaim` value is probably a mistake, or return None."""
    value = parse_minimum_reclaim(text)
    if isinstance(value, Fault) or not isinstance(value, Amount) or value.quantity == 0:
        return None
    return None if signal in STALL_SIGNALS else _check_amount(signal, text, value)


def _check_amount(signal: str, text: str, amount: Amount) -> str | None:
    """Return a warning if an amount has a missing or unsuitable unit, otherwise None."""
    if is_count_signal(signal):
        return _check_count(signal, text, amount)
    if text.endswith("m"):
        return f"m is a thousandth; did you mean {text[:-1]}Mi?"
    if not is_byte_signal(signal) or amount.quantity >= PLAUSIBLE_BYTES_MIN:
        return None
    return f"is {float(amount.quantity):g} bytes; did you mean {_suggest_unit(text, amount)}?"


def _suggest_unit(text: str, amount: Amount) -> str:
    if (digits := text.rstrip("kKiun")) != text:
        return f"{digits}Mi"
    if (digits := text.rstrip("Mi")) != text:
        return f"{digits}Gi"
    number = float(amount.quantity)
    if number < 1:
        return f"{number * 100:g}%"
    return f"{number:g}%" if number <= PERCENT_MAX else f"{number:g}Mi"


def _check_percentage(signal: str, share: Share) -> str | None:
    fraction = share.fraction
    if fraction == 0:
        return f"{share.text} is never met; write exactly {DISABLED} to disable the threshold"
    if fraction >= 1:
        return (
            f"{share.text} is met as soon as anything is in use; write exactly 100% to disable "
            "the threshold"
        )
    if signal in STALL_SIGNALS:
        return _check_stall(fraction * 100)
    if fraction < PLAUSIBLE_FRACTION_MAX:
        return None
    used = f"{100 * (1 - fraction):.4g}%"  # A 32-bit float has only seven significant digits.
    return (
        f"{share.text} is the amount that must stay free, so the threshold is met at only "
        f"{used} usage"
    )


def _check_stall(available: float | Fraction) -> str | None:
    """Warn about an implausible PSI threshold. `available` is 100 minus the stall percentage."""
    stalled = 100 - float(available)
    if stalled > 100 * PLAUSIBLE_FRACTION_MAX:
        return (
            f"is met only when tasks stall more than {stalled:g}% of the time, because the "
            f"signal is 100 minus the stall percentage; did you mean {stalled:g}%?"
        )
    if stalled <= HARMLESS_STALL_PERCENT:
        return (
            f"is met when tasks stall more than {stalled:g}% of the time, which is common "
            "during builds"
        )
    return None


def _check_expression(signal: str, expression: Largest | Smallest) -> str | None:
    if len(expression.of) == 1:
        return f"{expression.text} has only one argument; did you mean {expression.of[0].text}?"
    warnings = (describe_suspicious_threshold(signal, part.text) for part in expression.of)
    return next((warning for warning in warnings if warning is not None), None)


def _check_count(signal: str, text: str, amount: Amount) -> str | None:
    unit = unit_of(signal)
    if amount.quantity < PLAUSIBLE_COUNT_MIN:
        number = float(amount.quantity)
        percent = text if amount.quantity >= 1 else f"{number * 100:g}"
        hint = f"; did you mean {percent}%?" if amount.quantity <= PERCENT_MAX else ""
        return f"is {number:g} {unit}{hint}"
    if amount.quantity > PLAUSIBLE_COUNT_MAX:
        return (
            f"{text} is {amount.quantity} {unit}, more than most hosts have, so the "
            "threshold would always be met; did you mean 5%?"
        )
    if text.endswith("i"):
        return f"{text} is {amount.quantity} {unit}; this signal is a count, not a size"
    return None

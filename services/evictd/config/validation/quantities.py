"""Error messages and hints for invalid quantities, percentages and durations."""

import re

from evictd.core.signals.quantities import DurationError, DurationRangeError, parse_duration
from evictd.core.signals.threshold_settings import Fault

DISABLE_WORDS = frozenset({"false", "off", "no", "none", "never", "disabled"})
"""Invalid threshold values that users write when they want to disable a threshold."""
UNIT_WORD = re.compile(r"(?:second|sec|minute|min|hour|hr|day|week|wk)s?|[dhw]", re.IGNORECASE)


def describe_fault(code: Fault, text: str) -> str:
    """Return the error message for an invalid threshold setting, with a hint if possible."""
    match code:
        case Fault.MISSING_GRACE_PERIOD:
            return "has no grace period; add one for this signal to evictionSoftGracePeriod"
        case Fault.MALFORMED_DURATION:
            return describe_invalid_duration(text)
        case Fault.MALFORMED_QUANTITY:
            return f"{text!r} is not a valid quantity{suggest_quantity(text)}"
        case Fault.MALFORMED_PERCENTAGE:
            return f"{text!r} is not a valid percentage; use a value such as 10%"
        case Fault.OUT_OF_RANGE:
            return f"{text!r} is out of range; use a value such as 500Mi or 10%"
        case Fault.PERCENTAGE_ABOVE_100:
            return f"{text!r} must not exceed 100% of capacity"
        case Fault.NON_POSITIVE_QUANTITY:
            return f"{text!r} must be greater than 0; use 0% to disable the threshold"
        case Fault.NON_POSITIVE_RECLAIM_PERCENTAGE:
            return f"{text!r} must be greater than 0%"
        case Fault.UNSUPPORTED_SIGNAL:
            return "unknown signal"
        case _:
            return f"{text!r} must not be negative"


def describe_invalid_duration(text: str, hint: str = "") -> str:
    """Return the error for a rejected duration. `hint` replaces the advice about its syntax."""
    try:
        parse_duration(text)
    except DurationRangeError as error:
        return str(error)
    except DurationError:
        pass
    return f"{text!r} is not a valid duration{hint or suggest_duration(text)}"


def suggest_duration(text: str, unit: str = "s") -> str:
    """Return a hint to append to the error about an invalid duration.

    `unit` is the one in which the setting is usually given.
    """
    compact = re.sub(r"(?<![0-9 ]) +| +(?![0-9 ])", "", text[:100])
    meant = UNIT_WORD.sub(lambda word: word[0][0].lower(), compact)
    meant += unit if re.fullmatch("[0-9.]+", meant) else ""
    try:
        parse_duration(meant)
    except DurationError:
        return f"; use a value such as {'7d or 36h' if unit == 'd' else '1m30s'}"
    return f"; did you mean {meant}?"


def suggest_quantity(text: str) -> str:
    """Return a hint to append to the error about an invalid quantity."""
    if text.startswith(("max(", "min(")):
        return "; max() and min() need profile host and valid amounts, as in max(5%,100Mi)"
    if text.strip().lower() in DISABLE_WORDS:
        return "; use 0% to disable the threshold"
    match = re.fullmatch(r"([0-9.]+)\s*([kKmMgGtT])(i?)[bB]?", text.strip())
    if match is None:
        return "; use a value such as 500Mi or 2G"
    number, letter, binary = match.groups()
    suffix = f"{letter.upper()}i" if binary or letter == "K" else letter.upper()
    return f"; did you mean {number}{'k' if suffix == 'K' else suffix}?"

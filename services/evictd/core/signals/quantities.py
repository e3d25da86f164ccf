"""Parse and format quantities, durations and percentages as Kubernetes does.

- Quantities (`500Mi`, `1.5G`, `1e3`) follow `resource.Quantity` and use exact arithmetic.
- Durations (`1m30s`) follow Go's syntax, optionally with days (`d`) and weeks (`w`).
- Percentages (`10%`) are kept both as the kubelet's 32-bit fraction and in double precision.

All amounts in messages are formatted here, either exactly or rounded for readability.
"""

import re
import struct
from enum import StrEnum
from fractions import Fraction
from math import ceil, floor, isinf

from msgspec import Struct

from evictd.core.errors import InputError
from evictd.core.signals.names import BYTE_RESOURCES, STALL_SIGNALS, is_byte_signal, resource_of
from evictd_schemas import Number
from evictd_schemas.values.pressure import Resource

TEXT_CHARACTERS_MAX = 512
"""Maximum input length. It bounds the time spent parsing arbitrarily long numbers."""
EXPONENT_MAX = 1_000
"""Maximum magnitude of a decimal exponent. The kubelet is limited only by memory."""
AMOUNT_MAX = 2**63 - 1
"""The largest signed 64-bit integer, which all counts and sequence numbers must fit. Quantities
with a binary suffix are capped at it."""
MIB = 1 << 20
NANOS = 10**9
"""Quantities have a precision of one billionth."""
AS_TYPED_DIGITS_MAX = 18
"""Decimal quantities with more digits are always reformatted to canonical form."""


BINARY_POWERS = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
DECIMAL_POWERS = {
    "n": -9,
    "u": -6,
    "m": -3,
    "": 0,
    "k": 3,
    "M": 6,
    "G": 9,
    "T": 12,
    "P": 15,
    "E": 18,
}
_DECIMAL_SUFFIXES = {power: suffix for suffix, power in DECIMAL_POWERS.items()}
_QUANTITY_PATTERN = re.compile(
    r"(?P<sign>[+-]?)(?P<whole>[0-9]*)(?P<point>\.?)(?P<part>[0-9]*)"
    r"(?P<suffix>[eEinumkKMGTP]*[+-]?[0-9]*)"
)
_EXPONENT = re.compile(r"[eE]([+-]?[0-9]+)")

NANOSECONDS_MAX = 2**63 - 1
"""The longest duration, a little over 292 years."""
DURATION_OUT_OF_RANGE = "is out of range; use at most 292 years"
NANOSECONDS = {
    "ns": 1,
    "us": 10**3,
    "\u00b5s": 10**3,  # the micro sign
    "\u03bcs": 10**3,  # the Greek letter
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
    "d": 86_400 * 10**9,
    "w": 7 * 86_400 * 10**9,
}

_DURATION_PART = re.compile(r"([0-9]*)(?:\.([0-9]*))?(ns|us|\u00b5s|\u03bcs|ms|s|m|h|d|w)")
_DURATION_PATTERN = re.compile(rf"([+-]?)((?:{_DURATION_PART.pattern})+|0)")

_DIGITS = r"[0-9](?:_?[0-9])*"
_HEX = r"[0-9a-fA-F](?:_?[0-9a-fA-F])*"
_DECIMAL_LITERAL = re.compile(
    rf"[+-]?(?:{_DIGITS}(?:\.(?:{_DIGITS})?)?|\.{_DIGITS})(?:[eE][+-]?{_DIGITS})?"
)
_HEX_LITERAL = re.compile(rf"[+-]?0[xX](?:_?{_HEX}(?:\.(?:{_HEX})?)?|\.{_HEX})[pP][+-]?{_DIGITS}")
_NON_FINITE_LITERAL = re.compile(r"[+-]?inf(?:inity)?|nan", re.IGNORECASE | re.ASCII)

_FRACTIONAL_SUFFIXES = {"m": "thousandth", "u": "millionth", "n": "billionth"}


class Format(StrEnum):
    """The notation used to format a quantity, as in Kubernetes' `resource.Format`."""

    BINARY = "BinarySI"
    DECIMAL = "DecimalSI"
    EXPONENT = "DecimalExponent"


class QuantityFault(StrEnum):
    """The part of a quantity string that is invalid: overall format, suffix or number."""

    FORMAT = "format"
    SUFFIX = "suffix"
    NUMERIC = "numeric"


class QuantityError(InputError):
    """A string is not a valid Kubernetes quantity."""

    def __init__(self, text: str, fault: QuantityFault) -> None:
        super().__init__(
            f"{text[:80]!r} is not a valid quantity such as 500Mi or 2G ({fault} error)"
        )
        self.fault = fault


class Quantity(Struct, frozen=True, kw_only=True):
    """A parsed quantity: its exact amount, its notation and its display text."""

    exact: int | Fraction
    format: Format = Format.DECIMAL
    text: str = ""

    @property
    def value(self) -> int | None:
        """The integer rounded away from zero; None when it does not fit 64 bits."""
        rounded = round_away(self.exact)
        return rounded if -AMOUNT_MAX - 1 <= rounded <= AMOUNT_MAX else None


class _Scale(Struct, frozen=True, kw_only=True):
    """The multiplier (`base ** power`) and notation that a quantity suffix denotes."""

    base: int
    power: int
    format: Format


def parse_quantity(text: str) -> Quantity:
    """Parse a Kubernetes quantity. Raise `QuantityError` if it is invalid."""
    if not text:
        raise QuantityError(text, QuantityFault.FORMAT)
    if len(text) > TEXT_CHARACTERS_MAX:
        raise QuantityError(text, QuantityFault.NUMERIC)
    match = _QUANTITY_PATTERN.fullmatch(text)
    if match is None:
        raise QuantityError(text, QuantityFault.FORMAT)

    scale = _parse_suffix(text, match["suffix"])
    digits = match["whole"] + match["part"]
    # Kubernetes reads a bare suffix as zero, but rejects it if its power is this extreme.
    if not digits and (scale.power >= 50 if scale.base == 2 else scale.power < -9):
        raise QuantityError(text, QuantityFault.NUMERIC)

    exact = _scale_digits(int(digits or "0"), len(match["part"]), scale)
    form = scale.format
    if form is Format.BINARY:
        exact = min(exact, Fraction(AMOUNT_MAX))
        form = Format.DECIMAL if 0 < exact < 1 else form

    signed = -exact if match["sign"] == "-" else exact
    keep_text = _is_canonical(digits, bool(match["point"]), len(match["part"]), scale)
    return Quantity(
        exact=simplify_fraction(signed),
        format=form,
        text=text if keep_text else format_canonical(signed, form),
    )


def format_canonical(exact: int | Fraction, form: Format) -> str:
    """Format an amount with the largest suffix that leaves an integer.

    Binary suffixes are used only for integers of magnitude 1024 or more. Multiples of 10^21 lose
    their suffix, as in kubelet 1.37 and earlier.
    """
    if exact == 0:
        return "0"
    if form is Format.BINARY and exact.denominator == 1 and not -1024 < exact < 1024:
        return _format_binary(int(exact))
    power = -9
    mantissa = Fraction(exact) * NANOS
    while mantissa % 1000 == 0:
        mantissa /= 1000
        power += 3
    if form is Format.EXPONENT:
        return f"{mantissa}e{power}" if power else f"{mantissa}"
    return f"{mantissa}{_DECIMAL_SUFFIXES.get(power, '')}"


def round_away(exact: int | Fraction) -> int:
    """Round to an integer, away from zero."""
    return floor(exact) if exact < 0 else ceil(exact)


def simplify_fraction(exact: int | Fraction) -> int | Fraction:
    """Convert a whole-valued fraction to an `int`, and return other values unchanged."""
    return int(exact) if exact == int(exact) else exact


def _parse_suffix(text: str, suffix: str) -> _Scale:
    if suffix in BINARY_POWERS:
        return _Scale(base=2, power=BINARY_POWERS[suffix], format=Format.BINARY)
    if suffix in DECIMAL_POWERS:
        return _Scale(base=10, power=DECIMAL_POWERS[suffix], format=Format.DECIMAL)
    exponent = _EXPONENT.fullmatch(suffix)
    if exponent is None or not -(2**31) <= int(exponent[1]) < 2**31:
        raise QuantityError(text, QuantityFault.SUFFIX)
    power = int(exponent[1])
    if abs(power) > EXPONENT_MAX:
        raise QuantityError(text, QuantityFault.NUMERIC)
    return _Scale(base=10, power=power, format=Format.EXPONENT)


def _scale_digits(digits: int, places: int, scale: _Scale) -> Fraction:
    """Compute a quantity's magnitude, rounded up to one billionth."""
    exact = Fraction(digits, 10**places) * _multiplier(scale)
    return Fraction(ceil(exact * NANOS), NANOS)


def _multiplier(scale: _Scale) -> Fraction:
    if scale.power < 0:
        return Fraction(1, scale.base**-scale.power)
    return Fraction(scale.base**scale.power)


def _is_canonical(digits: str, point: bool, places: int, scale: _Scale) -> bool:
    """Whether Kubernetes would keep the quantity's original spelling instead of reformatting it."""
    if scale.format is Format.BINARY:
        fits = int(digits or "0") << scale.power <= AMOUNT_MAX
        return not point and fits and int(digits or "0") % 8 != 0
    power = scale.power - places
    return (
        power % 3 == 0
        and power >= -9
        and 0 < len(digits) <= AS_TYPED_DIGITS_MAX
        and digits[0] != "0"
        and not digits.endswith("000")
    )


def _format_binary(amount: int) -> str:
    suffix = ""
    for name, power in BINARY_POWERS.items():
        if amount % (1 << power):
            break
        suffix = name
    return f"{amount >> BINARY_POWERS.get(suffix, 0)}{suffix}"


class DurationError(InputError):
    """A string is not a valid duration."""

    def __init__(self, text: str) -> None:
        super().__init__(f"{text[:80]!r} {self._explain(text[:80])}")

    def _explain(self, text: str) -> str:
        if re.fullmatch(r"[0-9]+(\.[0-9]+)?", text):
            return f"is not a valid duration: the unit is missing, as in {text}s or {text}m"
        return "is not a valid duration such as 30s or 1m30s"


class DurationRangeError(DurationError):
    """A duration is well formed, but too long."""

    def _explain(self, _text: str) -> str:
        return DURATION_OUT_OF_RANGE


def parse_duration(text: str, *, days: bool = True) -> float:
    """Parse a duration into seconds, truncated to nanoseconds. Raise `DurationError` if invalid."""
    return parse_nanoseconds(text, days=days) / 10**9


def parse_nanoseconds(text: str, *, days: bool = False) -> int:
    """Read a duration exactly; raises `DurationError`.

    `days` allows the units `d` (24 hours) and `w` (7 days), which Go and the kubelet reject.
    """
    whole = _DURATION_PATTERN.fullmatch(text) if len(text) <= TEXT_CHARACTERS_MAX else None
    if whole is None or (not days and ("d" in text or "w" in text)):
        raise DurationError(text)
    total = 0
    for part in _DURATION_PART.finditer(whole[2]):
        total += _part_nanoseconds(text, part[1], part[2] or "", part[3])
    if total > NANOSECONDS_MAX:
        raise DurationRangeError(text)
    return -total if whole[1] == "-" else total


def _part_nanoseconds(text: str, digits: str, places: str, unit: str) -> int:
    if not digits and not places:
        raise DurationError(text)
    number = Fraction(int(digits + places), 10 ** len(places))
    return int(number * NANOSECONDS[unit])


class PercentageError(InputError):
    """A string is not a valid percentage."""

    def __init__(self, text: str) -> None:
        super().__init__(f"{text[:80]!r} is not a valid percentage such as 10%")


class Percentage(Struct, frozen=True, kw_only=True):
    """A parsed percentage.

    `percent` is the number in double precision. `fraction` is what the kubelet stores: the number
    divided by 100 in 32-bit floating point.
    """

    percent: float
    fraction: float


def parse_percentage(text: str) -> Percentage:
    """Parse a percentage with an optional `%` suffix. Raise `PercentageError` if it is invalid."""
    literal = text.rstrip("%")
    if len(text) > TEXT_CHARACTERS_MAX:
        raise PercentageError(text)
    percent = _parse_float(literal)
    if percent is None:
        raise PercentageError(text)
    return Percentage(percent=percent, fraction=_to_fraction(text, percent))


def to_float32(number: float) -> float:
    """Round to the nearest 32-bit float. Raise `OverflowError` if out of range."""
    return float(struct.unpack("<f", struct.pack("<f", number))[0])


def _parse_float(literal: str) -> float | None:
    """Parse a Go float literal. Return None if it is invalid or overflows."""
    if _NON_FINITE_LITERAL.fullmatch(literal):
        return float(literal)
    digits = literal.replace("_", "")
    if _DECIMAL_LITERAL.fullmatch(literal):
        number = float(digits)
        return None if isinf(number) else number
    if _HEX_LITERAL.fullmatch(literal):
        try:
            return float.fromhex(digits)
        except OverflowError:
            return None
    return None


def _to_fraction(text: str, percent: float) -> float:
    try:
        return to_float32(to_float32(percent) / 100)
    except OverflowError:
        raise PercentageError(text) from None


def format_bytes(amount: Number) -> str:
    """Format a byte count with the largest binary suffix that leaves an integer."""
    return format_canonical(_round_to_int(amount), Format.BINARY)


def format_exact(signal: str, amount: Number | Fraction) -> str:
    """Format a signal's amount without rounding: BinarySI for bytes, DecimalSI for counts."""
    if signal in STALL_SIGNALS:
        return f"{float(amount):g}"
    exact = amount if isinstance(amount, Fraction) else _round_to_int(amount)
    return format_canonical(exact, Format.BINARY if is_byte_signal(signal) else Format.DECIMAL)


def format_rounded(signal: str, amount: Number) -> str:
    """Format an amount of the signal's resource with at most one decimal, such as `1.5Gi`."""
    if not is_byte_signal(signal) and resource_of(signal) not in BYTE_RESOURCES:
        return f"{amount:,.0f}"
    size = float(abs(amount))
    unit = " bytes"
    for larger in ("Ki", "Mi", "Gi", "Ti", "Pi"):
        if size < 1024:
            break
        size = size / 1024
        unit = larger
    return f"{'-' if amount < 0 else ''}{f'{size:.1f}'.removesuffix('.0')}{unit}"


def format_with_unit(signal: str, amount: Number) -> str:
    """Format a rounded amount and label inode counts, for messages that do not name the signal."""
    unit = " inodes" if resource_of(signal) is Resource.INODES else ""
    return f"{format_rounded(signal, amount)}{unit}"


def format_reading(signal: str, amount: Number | Fraction) -> str:
    """Format a signal's reading or threshold for display. PSI values get no byte suffix."""
    plain = float(amount) if isinstance(amount, Fraction) else amount
    return f"{plain:g}" if signal in STALL_SIGNALS else format_rounded(signal, plain)


def is_expression(configured: str) -> bool:
    """Return whether a threshold's value is calculated, as in `min(10%,20Gi)`."""
    return configured.endswith(")")


def format_threshold_value(signal: str, configured: str, amount: Number | Fraction) -> str:
    """Format a configured threshold, adding the absolute amount if it differs: `10% (2Gi)`.

    An expression is replaced by its result.
    """
    absolute = format_reading(signal, amount)
    if is_expression(configured):
        return absolute
    same = signal in STALL_SIGNALS or configured == absolute.replace(",", "")
    return configured if same else f"{configured} ({absolute})"


def _round_to_int(amount: Number) -> int:
    return amount if isinstance(amount, int) else round_away(round(amount))


def fractional_bytes_problem(text: str) -> str | None:
    """Explain why a quantity is a misspelt size. Return None if it is fine or does not parse.

    Docker writes 512 mebibytes as `512m`, which as a Kubernetes quantity is 0.512 bytes. Large
    values such as `1288490188800m` pass, because Kubernetes prints `1.2Gi` that way.
    """
    try:
        amount = parse_quantity(text).exact
    except QuantityError:
        return None
    suffix = text[-1]
    if suffix in _FRACTIONAL_SUFFIXES and 0 < amount < MIB:
        return f"{suffix} is a {_FRACTIONAL_SUFFIXES[suffix]}; did you mean {text[:-1]}Mi?"
    if 0 < amount < 1:
        return f"{text} is less than one byte; add a unit, as in 512Mi"
    return None

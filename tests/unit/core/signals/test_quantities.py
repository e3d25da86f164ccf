"""Parsing and formatting of quantities, percentages and durations."""

from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conformance.signals_operations import format_decimal

from evictd.core.signals import quantities
from evictd.core.signals.quantities import (
    Format,
    QuantityFault,
    format_canonical,
    format_exact,
    format_reading,
    format_rounded,
    format_threshold_value,
    parse_quantity,
)
from evictd.core.signals.threshold_settings import parse_thresholds
from evictd.core.signals.thresholds import value_text

MEMORY, PIDS, STALL = "memory.available", "pid.available", "psi.memory.full.avg10"


@pytest.mark.parametrize(
    ("signal", "amount", "exact", "rounded"),
    [
        (MEMORY, 1_048_094_557, "1048094557", "999.5Mi"),
        (MEMORY, 10_474_988 << 10, "10474988Ki", "10Gi"),
        (MEMORY, 512, "512", "512 bytes"),
        (MEMORY, 0, "0", "0 bytes"),
        (MEMORY, -(1 << 30), "-1Gi", "-1Gi"),
        (PIDS, 1_000, "1k", "1,000"),
        (PIDS, -20, "-20", "-20"),
        (STALL, 42.41, "42.41", "42.4 bytes"),
    ],
)
def test_exact_and_rounded_formats(signal: str, amount: float, exact: str, rounded: str) -> None:
    """Workload usage under a memory PSI signal is in bytes, although the signal itself is not."""
    assert format_exact(signal, amount) == exact
    assert format_rounded(signal, amount) == rounded


def test_psi_reading_has_no_unit() -> None:
    assert format_reading(STALL, 42.41) == "42.41"
    assert format_reading(MEMORY, Fraction(3 << 30, 2)) == "1.5Gi"


@pytest.mark.parametrize(
    ("signal", "configured", "amount", "expected"),
    [
        (MEMORY, "500Mi", 500 << 20, "500Mi"),
        (MEMORY, "5%", 858_993_459, "5% (819.2Mi)"),
        (MEMORY, "10555310237", 10_555_310_237, "10555310237 (9.8Gi)"),
        (PIDS, "1000", 1_000, "1000"),
        (STALL, "60%", 60, "60%"),
    ],
)
def test_threshold_shows_configured_and_absolute_value(
    signal: str, configured: str, amount: int, expected: str
) -> None:
    assert format_threshold_value(signal, configured, amount) == expected


def test_threshold_keeps_configured_text() -> None:
    """22.4Gi is not a whole number of bytes, so its canonical form would be in millibytes."""
    (threshold,), _ = parse_thresholds({"memory.available": "22.4Gi"}, {}, {}, {}, enforced=())
    assert value_text(threshold.value, threshold.signal) == "22.4Gi"


AMOUNTS = st.integers(-(2**63) + 1, 2**63 - 1)
NANOS = st.integers(-(10**27), 10**27).map(lambda nanos: Fraction(nanos, 10**9))


@given(AMOUNTS, st.sampled_from(list(Format)))
def test_integer_quantity_round_trips(amount: int, form: Format) -> None:
    if amount % 10**21 == 0 and amount:
        return
    assert parse_quantity(format_canonical(amount, form)).exact == amount


@given(NANOS)
def test_fractional_quantity_round_trips(exact: Fraction) -> None:
    if exact and exact % 10**21 == 0:
        return  # loses its suffix
    assert parse_quantity(format_canonical(exact, Format.DECIMAL)).exact == exact
    assert Fraction(format_decimal(exact)) == exact


@given(st.text("0123456789.eEkKMGTPimnu+-", max_size=8))
def test_any_text_parses_or_raises_quantity_error(text: str) -> None:
    try:
        quantity = parse_quantity(text)
    except quantities.QuantityError as error:
        assert error.fault in set(QuantityFault)  # noqa: PT017 - both outcomes are right
    else:
        assert parse_quantity(format_canonical(quantity.exact, quantity.format) or "0").exact in (
            quantity.exact,
            quantity.value,
        ) or (quantity.exact % 10**21 == 0)


@given(AMOUNTS)
def test_rounding_is_away_from_zero(amount: int) -> None:
    exact = Fraction(amount, 7)
    rounded = quantities.round_away(exact)
    assert abs(exact) <= abs(rounded) < abs(exact) + 1


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("", "format"),
        ("1e3Ki", "format"),
        ("2T3E1", "format"),
        ("5e+0i", "format"),
        ("1.2.3", "format"),
        ("1_000", "format"),
        ("1 Gi", "format"),
        ("1Gi\n", "format"),
        ("٣", "format"),
        ("1Ki1", "suffix"),
        ("5-", "suffix"),
        ("--5", "suffix"),
        ("1K", "suffix"),
        ("1ki", "suffix"),
        ("1e", "suffix"),
        ("1e99999999999", "suffix"),
        ("Pi", "numeric"),
        ("-Ei", "numeric"),
        (".Pi", "numeric"),
        ("e-10", "numeric"),
        ("1e999999", "numeric"),
        ("9" * 600, "numeric"),
    ],
)
def test_invalid_quantity_reports_fault_kind(text: str, fault: str) -> None:
    with pytest.raises(quantities.QuantityError) as caught:
        parse_quantity(text)
    assert caught.value.fault == fault


@pytest.mark.parametrize(
    ("typed", "shown"),
    [
        ("007Mi", "007Mi"),
        ("+5", "+5"),
        ("1E6", "1E6"),
        ("100.035k", "100.035k"),
        ("1024Mi", "1Gi"),
        ("1.5G", "1500M"),
        ("1500Mi", "1500Mi"),
        ("2Gi", "2Gi"),
        ("1.5Gi", "1536Mi"),
        ("1000M", "1G"),
        ("0Mi", "0"),
        ("1.125G", "1.125G"),
    ],
)
def test_canonical_spelling_is_preserved(typed: str, shown: str) -> None:
    assert parse_quantity(typed).text == shown


def test_binary_amounts_without_a_binary_suffix_stay_plain() -> None:
    assert format_canonical(2000, Format.BINARY) == "2000"
    assert format_canonical(1000, Format.BINARY) == "1k"
    assert format_canonical(1000 * 10**18, Format.DECIMAL) == "1"


@pytest.mark.parametrize(
    ("text", "percent"),
    [
        ("1_0%", 10),
        ("0x1p3%", 8),
        ("0x_1p3%", 8),
        ("0X.8p4%", 8),
        ("10%%", 10),
        ("1e1%", 10),
        ("-15%", -15),
        ("5.%", 5),
        ("1e1_0%", 1e10),
    ],
)
def test_percentage_follows_go_float_syntax(text: str, percent: float) -> None:
    assert quantities.parse_percentage(text).percent == percent


@pytest.mark.parametrize(
    "text",
    ["", "%", "1__0%", "_1%", "1_%", "1_.5%", "1._5%", "0x1%", "0b1%", " 1%", "1 %", "+nan%",
     "1e40%", "1e999%", "٣%", "1,5%", "0x1p9999999%", "9" * 600],
)  # fmt: skip
def test_a_malformed_percentage_is_refused(text: str) -> None:
    with pytest.raises(quantities.PercentageError):
        quantities.parse_percentage(text)


def test_a_percentage_is_stored_in_32_bits() -> None:
    tenth = quantities.parse_percentage("10%").fraction
    assert tenth == quantities.to_float32(tenth)
    assert tenth > 0.1


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1m30s", 90),
        ("1.5h", 5400),
        ("+5s", 5),
        (".5s", 0.5),
        ("1.s", 1),
        ("5s5s", 10),
        ("0", 0),
        ("+0", 0),
        ("-0", 0),
        ("-1m", -60),
        ("1µs", 1e-6),
        ("1μs", 1e-6),
        ("0.5ns", 0),
        ("300ms", 0.3),
        ("2562047h", 2562047 * 3600),
    ],
)
def test_duration_follows_go_syntax(text: str, seconds: float) -> None:
    assert quantities.parse_duration(text) == seconds


@pytest.mark.parametrize(
    "text",
    ["90", "", "30mins", "1y", "1h-1m", "1e3s", "2562048h", "1_0s", ".s", "s", "1", "٣s", "1 s",
     "1" * 600 + "s"],
)  # fmt: skip
def test_a_malformed_duration_is_refused(text: str) -> None:
    with pytest.raises(quantities.DurationError):
        quantities.parse_duration(text)


@given(st.integers(0, 2**40), st.integers(0, 59), st.integers(0, 999))
def test_the_parts_of_a_duration_add_up(minutes: int, seconds: int, milliseconds: int) -> None:
    text = f"{minutes % 10**6}m{seconds}s{milliseconds}ms"
    whole = (minutes % 10**6 * 60 + seconds) * 10**9 + milliseconds * 10**6
    assert quantities.parse_nanoseconds(text) == whole
    assert quantities.parse_nanoseconds(f"-{text}") == -whole

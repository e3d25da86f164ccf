"""Boundary cases of value parsing, threshold identity and threshold order."""

import pytest
from tests.conformance.kubelet_reference import is_notifier_refresh_due
from tests.conformance.signals_operations import build_status, detect_image_fs

from evictd.core.signals import quantities
from evictd.core.signals.quantities import QuantityError, QuantityFault
from evictd.core.signals.threshold_settings import (
    Fault,
    parse_host_threshold,
    parse_threshold_value,
)
from evictd.core.signals.thresholds import (
    Amount,
    Share,
    Threshold,
    Value,
    merge_thresholds,
    threshold_identity,
)
from evictd.rules.eviction_manager.inputs import acting_threshold, sort_by_urgency


def parse_value(text: str) -> Value:
    value = parse_host_threshold(text)
    assert value is not None
    assert not isinstance(value, Fault)
    return value


def memory_threshold(text: str, grace_seconds: float = 0) -> Threshold:
    return Threshold(
        signal="memory.available", value=parse_value(text), grace_seconds=grace_seconds
    )


def test_max_and_min_of_same_values_are_distinct() -> None:
    greatest, least = memory_threshold("max(5%,100Mi)"), memory_threshold("min(5%,100Mi)")
    assert threshold_identity(greatest) != threshold_identity(least)
    assert threshold_identity(greatest) == threshold_identity(memory_threshold("max(5%,100Mi)"))
    assert threshold_identity(greatest) != threshold_identity(memory_threshold("max(5%,200Mi)"))
    assert merge_thresholds((greatest,), (least, greatest)) == (greatest, least)


def test_hard_threshold_sorts_before_soft() -> None:
    soft, hard = (
        build_status(memory_threshold("2Gi", grace_seconds=30)),
        build_status(memory_threshold("1Gi")),
    )
    assert sort_by_urgency((soft, hard)) == (hard, soft)
    assert acting_threshold(sort_by_urgency((soft, hard))) == hard


def test_hundred_percent_with_decimals_does_not_disable() -> None:
    assert isinstance(parse_threshold_value("100.0%"), Share)
    assert parse_threshold_value("100.1%") is Fault.PERCENTAGE_ABOVE_100


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("1e2147483648", QuantityFault.SUFFIX),
        ("1e-2147483649", QuantityFault.SUFFIX),
        ("1e2147483647", QuantityFault.NUMERIC),
        ("1e-2147483648", QuantityFault.NUMERIC),
        ("0" * 513, QuantityFault.NUMERIC),
        ("e-10", QuantityFault.NUMERIC),
    ],
)
def test_out_of_range_quantity_reports_fault_kind(text: str, fault: QuantityFault) -> None:
    with pytest.raises(QuantityError) as caught:
        quantities.parse_quantity(text)
    assert caught.value.fault is fault


def test_longest_and_shortest_quantities_parse() -> None:
    assert quantities.parse_quantity("0" * 512).exact == 0
    assert quantities.parse_quantity("n").exact == 0


def test_binary_suffixes_start_at_1024() -> None:
    assert [
        quantities.format_canonical(n, quantities.Format.BINARY) for n in (1023, 1024, -1024)
    ] == [
        "1023",
        "1Ki",
        "-1Ki",
    ]


def test_decimal_places_affect_canonical_form() -> None:
    assert quantities.parse_quantity("1.5").text == "1500m"
    assert quantities.parse_quantity("1.500").text == "1.500"
    assert quantities.parse_quantity("1.5e1").text == "1.5e1"
    assert quantities.parse_quantity("1.5e2").text == "150"


def test_duration_is_limited_to_64_bits() -> None:
    assert quantities.parse_nanoseconds("9223372036854775807ns") == 2**63 - 1
    with pytest.raises(quantities.DurationError):
        quantities.parse_nanoseconds("9223372036854775808ns")


def test_images_on_another_device_mean_dedicated_imagefs() -> None:
    assert detect_image_fs({"root_device": "8:1", "image_device": "8:2"})["dedicated_image_fs"]
    assert not detect_image_fs({"root_device": "8:1", "image_device": "8:1"})["dedicated_image_fs"]


@pytest.mark.parametrize(("now", "due"), [(105.0, False), (110.0, False), (110.1, True)])
def test_notifiers_refresh_after_more_than_ten_seconds(now: float, *, due: bool) -> None:
    assert is_notifier_refresh_due(100.0, now) is due


def test_unknown_signal_never_triggers_eviction() -> None:
    unknown = Threshold(signal="gpu.available", value=Amount(quantity=1))
    assert acting_threshold((build_status(unknown),)) is None

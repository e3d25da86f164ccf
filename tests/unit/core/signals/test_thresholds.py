"""Threshold comparison, identity, ordering, parsing and derivation."""

from fractions import Fraction
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.conformance.signals_operations import build_status, parse_flag

from evictd.core.signals.filesystems import (
    LayoutKind,
    layout_kind,
    parts_measured,
    reclaim_steps,
    with_containerfs,
)
from evictd.core.signals.names import KUBELET_SIGNALS, SIGNALS, is_byte_signal
from evictd.core.signals.threshold_settings import Fault, parse_thresholds
from evictd.core.signals.thresholds import (
    Amount,
    Largest,
    Share,
    Smallest,
    Threshold,
    ThresholdComparator,
    merge_thresholds,
    threshold_identity,
    value_text,
)
from evictd.rules.eviction_manager.inputs import acting_threshold, sort_by_urgency
from evictd_schemas import Layout, SignalReading
from evictd_schemas.configuration import Signals

MEMORY = "memory.available"
CAPACITY = 2**40
KUBELET, HOST = (
    ThresholdComparator(single_precision=True),
    ThresholdComparator(single_precision=False),
)

AMOUNTS = st.integers(0, CAPACITY).map(lambda amount: Amount(quantity=amount))
SHARES = st.floats(0, 100).map(lambda percent: Share(fraction=percent / 100, percent=percent))
VALUES = st.one_of(AMOUNTS, SHARES)
READINGS = st.integers(-CAPACITY, CAPACITY).map(
    lambda available: SignalReading(available=available, capacity=CAPACITY)
)
THRESHOLDS = st.builds(
    Threshold,
    signal=st.sampled_from(sorted(SIGNALS)),
    value=VALUES,
    grace_seconds=st.sampled_from([0.0, 30.0, 60.0]),
    minimum_reclaim=st.none() | AMOUNTS,
)


def memory_threshold(value: Any, reclaim: Any = None) -> Threshold:
    return Threshold(signal=MEMORY, value=value, minimum_reclaim=reclaim)


@given(VALUES, VALUES, READINGS, st.sampled_from([KUBELET, HOST]))
def test_met_threshold_stays_met_when_raised(
    one: Any, other: Any, reading: SignalReading, comparator: ThresholdComparator
) -> None:
    low, high = sorted((one, other), key=lambda value: comparator.absolute(value, CAPACITY))
    if comparator.meets(memory_threshold(low), {MEMORY: reading}, reclaim=False):
        assert comparator.meets(memory_threshold(high), {MEMORY: reading}, reclaim=False)


@given(VALUES, AMOUNTS, READINGS)
def test_met_threshold_stays_met_with_minimum_reclaim(
    value: Any, reclaim: Any, reading: SignalReading
) -> None:
    threshold = memory_threshold(value, reclaim)
    if KUBELET.meets(threshold, {MEMORY: reading}, reclaim=False):
        assert KUBELET.meets(threshold, {MEMORY: reading}, reclaim=True)


@given(st.lists(VALUES, min_size=1, max_size=4), READINGS)
def test_max_is_met_if_any_value_is_and_min_if_all_are(
    values: list[Any], reading: SignalReading
) -> None:
    readings = {MEMORY: reading}
    met = [KUBELET.meets(memory_threshold(value), readings, reclaim=False) for value in values]
    assert KUBELET.meets(
        memory_threshold(Largest(of=tuple(values))), readings, reclaim=False
    ) is any(met)
    assert KUBELET.meets(
        memory_threshold(Smallest(of=tuple(values))), readings, reclaim=False
    ) is all(met)


@given(st.lists(THRESHOLDS, max_size=6), st.lists(THRESHOLDS, max_size=6))
def test_merge_keeps_first_list_and_adds_no_duplicates(
    first: list[Threshold], second: list[Threshold]
) -> None:
    both = merge_thresholds(first, second)
    assert both[: len(first)] == tuple(first)
    assert {threshold_identity(item) for item in both} == {
        threshold_identity(item) for item in first + second
    }
    assert merge_thresholds(both, second) == both


@given(st.lists(THRESHOLDS, max_size=8))
def test_memory_comes_first_and_hard_before_soft(thresholds: list[Threshold]) -> None:
    statuses = [build_status(threshold) for threshold in thresholds]
    ordered = sort_by_urgency(statuses)
    assert sorted(map(repr, ordered)) == sorted(map(repr, statuses))
    memory = [
        SIGNALS[item.signal].condition == "MemoryPressure" and item.signal != "psi.workload.starved"
        for item in ordered
    ]
    assert memory == sorted(memory, reverse=True)
    first = acting_threshold(ordered)
    assert first is None or SIGNALS[first.signal].resource is not None


def test_percentages_use_profile_precision() -> None:
    share = Share(fraction=0.10000000149011612, percent=10)
    assert KUBELET.absolute(share, 1048576000) == 104857601
    assert HOST.absolute(share, 1048576000) == 104857600


def test_nan_percentage_is_never_met() -> None:
    never = memory_threshold(Share(fraction=float("nan")))
    reading = SignalReading(available=-(2**62), capacity=2**62)
    assert not KUBELET.meets(never, {MEMORY: reading}, reclaim=False)


def test_an_amount_is_compared_exactly() -> None:
    reading = SignalReading(available=1, capacity=10)
    half = Amount(quantity=Fraction(1, 2))
    assert not KUBELET.meets(memory_threshold(half, half), {MEMORY: reading}, reclaim=True)
    assert KUBELET.meets(
        memory_threshold(Amount(quantity=Fraction(3, 2))), {MEMORY: reading}, reclaim=False
    )


def test_value_text_prefers_configured_spelling() -> None:
    assert value_text(Amount(quantity=2**29, text="0.5Gi"), MEMORY) == "0.5Gi"
    assert value_text(Amount(quantity=2**29), MEMORY) == "512Mi"
    assert value_text(Amount(quantity=2000), "pid.available") == "2k"
    assert value_text(Share(fraction=0.1), MEMORY) == "10%"
    both = Largest(of=(Share(fraction=0.05), Amount(quantity=100 * 2**20)))
    assert value_text(both, MEMORY) == "max(5%,100Mi)"


def test_all_problems_are_reported_in_kubelet_order() -> None:
    _, problems = parse_thresholds(
        {"mem.available": "1Gi", MEMORY: "-1"},
        {"nodefs.available": "5%", "pid.available": "150%"},
        {"imagefs.available": "90", "cpu": "1s"},
        {"nodefs.available": "0%"},
    )
    assert [(problem.path, problem.code) for problem in problems] == [
        (("evictionHard", "mem.available"), Fault.UNSUPPORTED_SIGNAL),
        (("evictionHard", MEMORY), Fault.NON_POSITIVE_QUANTITY),
        (("evictionSoft", "pid.available"), Fault.PERCENTAGE_ABOVE_100),
        (("evictionSoftGracePeriod", "imagefs.available"), Fault.MALFORMED_DURATION),
        (("evictionSoftGracePeriod", "cpu"), Fault.UNSUPPORTED_SIGNAL),
        (("evictionMinimumReclaim", "nodefs.available"), Fault.NON_POSITIVE_RECLAIM_PERCENTAGE),
        (("evictionSoft", "nodefs.available"), Fault.MISSING_GRACE_PERIOD),
    ]


def test_malformed_grace_period_is_reported_once() -> None:
    _, problems = parse_thresholds({}, {MEMORY: "1Gi"}, {MEMORY: "soon"}, {})
    assert [problem.code for problem in problems] == [Fault.MALFORMED_DURATION]


@pytest.mark.parametrize(
    ("text", "amount"),
    [
        ("max(5%,100Mi)", 100 * 2**20),
        ("max(50%, 1Ki)", 2**29),
        ("min(10%,20Gi)", 107374182),
        ("min(100Mi)", 100 * 2**20),
    ],
)
def test_max_and_min_require_expressions_enabled(text: str, amount: int) -> None:
    (threshold,), problems = parse_thresholds({MEMORY: text}, {}, {}, {}, expressions=True)
    assert problems == ()
    assert HOST.absolute(threshold.value, 2**30) == amount
    assert value_text(threshold.value, MEMORY) == text
    assert parse_thresholds({MEMORY: text}, {}, {}, {})[1][0].code is Fault.MALFORMED_QUANTITY


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("max()", Fault.MALFORMED_QUANTITY),
        ("max(5%,)", Fault.MALFORMED_QUANTITY),
        ("max(5%,0)", Fault.NON_POSITIVE_QUANTITY),
        ("max(5%,max(1,min(2,3)))", Fault.MALFORMED_QUANTITY),
        ("min(500%,1Gi)", Fault.PERCENTAGE_ABOVE_100),
        ("avg(5%,1Gi)", Fault.MALFORMED_QUANTITY),
    ],
)
def test_invalid_expression_is_rejected(text: str, fault: Fault) -> None:
    problems = parse_thresholds({MEMORY: text}, {}, {}, {}, expressions=True)[1]
    assert [problem.code for problem in problems] == [fault]


def test_evictd_signals_are_rejected_if_restricted_to_kubelet() -> None:
    settings = {"swap.available": "10%"}
    assert parse_thresholds(settings, {}, {}, {})[1] == ()
    assert parse_thresholds(settings, {}, {}, {}, signals=KUBELET_SIGNALS)[1]


@given(st.text(max_size=10), st.sampled_from([0, 1, 2, 3]))
def test_arbitrary_setting_text_never_raises(text: str, index: int) -> None:
    maps: list[dict[str, str]] = [{}, {}, {}, {}]
    maps[index] = {MEMORY: text}
    thresholds, problems = parse_thresholds(maps[0], maps[1], maps[2], maps[3])
    assert len(problems) <= 1
    assert problems or len(thresholds) <= 1


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([], {"map": {"a": "1"}}),
        (["b<2", " c < 3 ,"], {"map": {"b": "2", "c": "3"}}),
        (["a=1"], {"error": True}),
    ],
)
def test_repeated_flags_replace_the_initial_map(values: list[str], expected: Any) -> None:
    assert parse_flag("evictionHard", {"initial": {"a": "1"}, "values": values}) == expected


@pytest.mark.parametrize(
    ("image", "container", "kind"),
    [
        (False, False, LayoutKind.SINGLE),
        (True, False, LayoutKind.DEDICATED_IMAGE_FS),
        (True, True, LayoutKind.SPLIT),
        (False, True, LayoutKind.UNSPLIT),
    ],
)
def test_every_layout_has_reclaim_steps_and_measured_parts(
    image: bool, container: bool, kind: LayoutKind
) -> None:
    layout = Layout(dedicated_image_fs=image, dedicated_container_fs=container)
    assert layout_kind(layout) is kind
    assert set(reclaim_steps(layout)) == set(parts_measured(layout))
    assert len(reclaim_steps(layout)) == 6


@given(st.lists(THRESHOLDS, max_size=8), st.booleans(), st.booleans())
def test_containerfs_derivation_is_idempotent(
    thresholds: list[Threshold], image: bool, container: bool
) -> None:
    layout = Layout(dedicated_image_fs=image, dedicated_container_fs=container)
    once = with_containerfs(tuple(thresholds), layout).thresholds
    assert with_containerfs(once, layout).thresholds == once


def test_every_signal_can_be_configured() -> None:
    assert {item.encode_name for item in structs.fields(Signals)} == set(SIGNALS)


def test_only_memory_and_space_are_in_bytes() -> None:
    assert {name for name in SIGNALS if is_byte_signal(name)} == {
        "memory.available",
        "allocatableMemory.available",
        "nodefs.available",
        "imagefs.available",
        "containerfs.available",
        "swap.available",
    }

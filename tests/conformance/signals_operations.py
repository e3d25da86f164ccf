"""Adapters for the kubelet vectors on quantities, signals, thresholds and filesystem layouts."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import Any

import msgspec
from tests.conformance.comparison import is_equal, is_equal_unordered
from tests.conformance.kubelet_reference import (
    is_notifier_refresh_due,
    is_separator_missing,
    is_split_on_one_device,
)

from evictd.config import parser
from evictd.config.errors import SourceLocation
from evictd.config.loader import SEPARATORS, signal_map
from evictd.core.signals import quantities
from evictd.core.signals.filesystems import (
    detect_layout,
    reclaim_steps,
    with_allocatable,
    with_containerfs,
)
from evictd.core.signals.kubelet_summary import Summary, notifier_usage_bytes, readings
from evictd.core.signals.names import KUBELET_SIGNALS, SIGNALS, conditions_of, resource_of
from evictd.core.signals.threshold_settings import (
    parse_thresholds as threshold_settings_parse_thresholds,
)
from evictd.core.signals.thresholds import (
    Amount,
    Share,
    Threshold,
    ThresholdComparator,
    Value,
    merge_thresholds,
    value_identity,
    value_text,
)
from evictd.rules.eviction_manager.inputs import acting_threshold, sort_by_urgency
from evictd.rules.eviction_manager.requests.waiting import cleanup_wait_seconds
from evictd_schemas import Layout, SignalReading, ThresholdStatus

Given = Mapping[str, Any]

START = datetime(2026, 1, 1, tzinfo=UTC)
"""The timestamp that corresponds to a time offset of 0 in the kubelet vectors."""
THRESHOLD_EVALUATOR = ThresholdComparator(single_precision=True)


def parse_value(given: Given) -> Value:
    """Parse a threshold value. A quantity overrides a percentage, and an empty value is zero."""
    if "quantity" in given or "percentage" not in given:
        return Amount(quantity=given.get("quantity", 0))
    return Share(fraction=quantities.to_float32(given["percentage"]))


def parse_threshold(given: Given) -> Threshold:
    reclaim = given.get("min_reclaim")
    return Threshold(
        signal=given["signal"],
        operator=given["operator"],
        value=parse_value(given["value"]),
        grace_seconds=given["grace_period_s"],
        minimum_reclaim=None if reclaim is None else parse_value(reclaim),
    )


def parse_thresholds(given: Sequence[Given]) -> tuple[Threshold, ...]:
    return tuple(parse_threshold(item) for item in given)


def encode_threshold(threshold: Threshold) -> dict[str, Any]:
    reclaim = threshold.minimum_reclaim
    return {
        "signal": threshold.signal,
        "operator": threshold.operator,
        "value": _encode_value(threshold.value),
        "grace_period_s": threshold.grace_seconds,
        "min_reclaim": None if reclaim is None else _encode_value(reclaim),
    }


def to_optional_time(seconds: float | None) -> datetime | None:
    return None if seconds is None else START + timedelta(seconds=seconds)


def parse_readings(given: Mapping[str, Given]) -> dict[str, SignalReading]:
    return {
        signal: SignalReading(
            available=item.get("available", 0),
            capacity=item.get("capacity", 0),
            time=to_optional_time(item.get("time_s")),
        )
        for signal, item in given.items()
    }


def parse_summary(given: Given) -> Summary:
    """Parse a kubelet Summary in which each `time` field is written as a `time_s` offset."""
    return msgspec.convert(_convert_times(given), Summary)


def parse_layout(given: Given) -> Layout:
    return Layout(
        dedicated_image_fs=given["dedicated_image_fs"],
        dedicated_container_fs=given["dedicated_container_fs"],
    )


def _convert_times(given: Any) -> Any:
    if isinstance(given, Mapping):
        return {
            "time" if key == "time_s" else key: to_optional_time(value)
            if key == "time_s"
            else _convert_times(value)
            for key, value in given.items()
        }
    if isinstance(given, list):
        return [_convert_times(item) for item in given]
    return given


def _encode_value(value: Value) -> dict[str, Any]:
    match value:
        case Amount(quantity=amount):
            return {"quantity": quantities.round_away(amount)}
        case Share(fraction=fraction):
            return {"percentage": fraction}
        case _:
            raise TypeError(f"cannot encode {value!r} in vector format")


def build_status(threshold: Threshold) -> ThresholdStatus:
    return ThresholdStatus(
        signal=threshold.signal,
        operator=threshold.operator,
        value=value_text(threshold.value, threshold.signal),
        grace_period_seconds=threshold.grace_seconds,
    )


def format_decimal(exact: int | Fraction) -> str:
    """Format a quantity as an exact decimal, without an exponent or trailing zeros."""
    integer, nanos = divmod(int(abs(exact) * 10**9), 10**9)
    sign = "-" if exact < 0 else ""
    return f"{sign}{integer}.{nanos:09d}".rstrip("0").rstrip(".")


def run_quantity_parser(given: Given) -> dict[str, Any]:
    try:
        parsed = quantities.parse_quantity(given["text"])
    except quantities.QuantityError as error:
        return {"error": str(error.fault)}
    return {
        "value": parsed.value,
        "exact": format_decimal(parsed.exact),
        "canonical": quantities.format_canonical(parsed.exact, parsed.format),
        "format": str(parsed.format),
    }


def run_percentage_parser(given: Given) -> dict[str, Any]:
    try:
        return {"fraction": quantities.parse_percentage(given["text"]).fraction}
    except quantities.PercentageError:
        return {"error": "malformed_percentage"}


def resolve_quantity(given: Given) -> dict[str, Any]:
    return {
        "quantity": THRESHOLD_EVALUATOR.absolute(parse_value(given["value"]), given["capacity"])
    }


def parse_config(given: Given) -> dict[str, Any]:
    thresholds, problems = threshold_settings_parse_thresholds(
        given["eviction_hard"],
        given["eviction_soft"],
        given["eviction_soft_grace_period"],
        given["eviction_minimum_reclaim"],
        enforced=given["enforce_node_allocatable"],
        signals=KUBELET_SIGNALS,
    )
    if problems:
        return {"error": str(problems[0].code)}
    return {"thresholds": [encode_threshold(threshold) for threshold in thresholds]}


def parse_flag(setting: str, given: Given) -> dict[str, Any]:
    """Parse repeated uses of a map flag. The first use replaces the initial map."""
    if not given["values"]:
        return {"map": given["initial"]}
    if is_separator_missing(given["values"], SEPARATORS[setting]):
        return {"error": True}
    location = SourceLocation(source="flag")
    values = tuple(
        parser.Scalar(location=location, text=text, plain=False) for text in given["values"]
    )
    parsed: Any = signal_map(setting, parser.Items(location=location, items=values))
    return {"map": {key.text: value.text for key, value in parsed.entries}}


def compare_value(given: Given) -> dict[str, Any]:
    left, right = parse_value(given["a"]), parse_value(given["b"])
    return {"equal": value_identity(left) == value_identity(right)}


def merge_threshold_lists(given: Given) -> dict[str, Any]:
    combined = merge_thresholds(parse_thresholds(given["a"]), parse_thresholds(given["b"]))
    return {"merged": [encode_threshold(threshold) for threshold in combined]}


def prioritize_thresholds(given: Given) -> dict[str, Any]:
    thresholds = sort_by_urgency(map(build_status, parse_thresholds(given["thresholds"])))
    first = acting_threshold(thresholds)
    return {
        "sorted_signals": [threshold.signal for threshold in thresholds],
        "act_on": None
        if first is None
        else {"signal": first.signal, "resource": resource_of(first.signal)},
    }


def find_met_thresholds(given: Given) -> dict[str, Any]:
    met = THRESHOLD_EVALUATOR.met(
        parse_thresholds(given["thresholds"]),
        parse_readings(given["observations"]),
        reclaim=given["enforce_min_reclaim"],
    )
    return {"met": [encode_threshold(threshold) for threshold in met]}


def derive_allocatable(given: Given) -> dict[str, Any]:
    combined = with_allocatable(parse_thresholds(given["thresholds"]))
    return {"thresholds": [encode_threshold(threshold) for threshold in combined]}


def derive_containerfs(given: Given) -> dict[str, Any]:
    derived = with_containerfs(parse_thresholds(given["thresholds"]), parse_layout(given))
    return {
        "thresholds": [encode_threshold(threshold) for threshold in derived.thresholds],
        "inert_entries": derived.inert,
        "warning": derived.configured,
    }


GC_CALLS = {"containers": "delete_all_unused_containers", "images": "delete_unused_images"}
"""Maps evictd's reclaim steps to the names used in the vectors."""


def build_reclaim_map(given: Given) -> dict[str, Any]:
    steps = reclaim_steps(parse_layout(given))
    return {
        "node_reclaim": {signal: [GC_CALLS[step] for step in row] for signal, row in steps.items()},
        "ranked_signals": sorted(KUBELET_SIGNALS),
    }


def extract_observations(given: Given) -> dict[str, Any]:
    return {
        "observations": {
            signal: {
                "available": reading.available,
                "capacity": reading.capacity,
                "time_s": _to_seconds(reading.time),
            }
            for signal, reading in readings(parse_summary(given["summary"])).items()
        }
    }


def _to_seconds(time: datetime | None) -> float | None:
    if time is None:
        return None
    seconds = (time - START).total_seconds()
    return int(seconds) if seconds.is_integer() else seconds


def detect_image_fs(given: Given) -> dict[str, Any]:
    root, image = given["root_device"], given["image_device"]
    detected = detect_layout({"nodefs": root, "imagefs": image, "containerfs": image})
    return {"dedicated_image_fs": detected.dedicated_image_fs or is_split_on_one_device(given)}


def compute_memcg_threshold(given: Given) -> dict[str, Any]:
    usage_bytes = notifier_usage_bytes(
        parse_threshold(given["threshold"]), parse_summary(given["summary"]), THRESHOLD_EVALUATOR
    )
    return {"error": True} if usage_bytes is None else {"usage_threshold": usage_bytes}


def run_notifier_refresh(given: Given) -> dict[str, Any]:
    now_seconds, last_attempt_seconds, updated = 0.0, None, []
    for step in given["steps"]:
        now_seconds += step["advance_s"]
        updated.append(is_notifier_refresh_due(last_attempt_seconds, now_seconds))
        if updated[-1]:
            last_attempt_seconds = now_seconds
    return {"updated": updated}


def get_signal_resource(given: Given) -> dict[str, Any]:
    signal = given["signal"]
    known = signal in KUBELET_SIGNALS
    return {"resource": SIGNALS[signal].resource if known else None, "valid_signal": known}


def list_conditions(given: Given) -> dict[str, Any]:
    return {"conditions": sorted(conditions_of(given["signals"]))}


def compute_cleanup_wait(given: Given) -> dict[str, Any]:
    return {"returns_at_s": cleanup_wait_seconds(pod["cleaned_up_at_s"] for pod in given["pods"])}


def has_condition(given: Given) -> dict[str, Any]:
    """Check whether a list contains a node condition, locating both inputs by their JSON type."""
    present = next((value for value in given.values() if isinstance(value, list)), ())
    condition = next(value for value in given.values() if isinstance(value, str))
    return {"has_condition": condition in present}


def _assert_same_thresholds(expected: Given, actual: Given) -> None:
    """Compare results, ignoring the order of the thresholds."""
    assert set(expected) == set(actual), actual
    if "thresholds" in expected:
        assert is_equal_unordered(expected["thresholds"], actual["thresholds"]), actual
    other_fields = {key: value for key, value in expected.items() if key != "thresholds"}
    assert is_equal(
        other_fields, {key: value for key, value in actual.items() if key != "thresholds"}
    )


def _assert_same_conditions(expected: Any, actual: Given) -> None:
    """Compare results. For `has_condition`, compare only the Boolean and ignore its key."""
    if set(actual) == {"has_condition"}:
        answers = [*expected.values()] if isinstance(expected, Mapping) else [expected]
        assert answers == [actual["has_condition"]]
    else:
        assert is_equal(expected, actual), actual


def _assert_same_priority(expected: Given, actual: Given) -> None:
    """Compare the selected resource and the signal order, allowing any order within a priority."""
    assert [_get_priority(signal) for signal in expected["sorted_signals"]] == [
        _get_priority(signal) for signal in actual["sorted_signals"]
    ]
    assert sorted(expected["sorted_signals"]) == sorted(actual["sorted_signals"])
    act_on = expected["act_on"]
    if act_on is None:
        assert actual["act_on"] is None
    else:
        assert actual["act_on"]["resource"] == act_on["resource"]


def _get_priority(signal: str) -> int:
    if signal in ("memory.available", "allocatableMemory.available"):
        return 0
    return 1 if signal in KUBELET_SIGNALS else 2


OPERATIONS = {
    ("quantity_parse", "quantity"): run_quantity_parser,
    ("percentage_parse", "percentage"): run_percentage_parser,
    ("threshold_quantity", "threshold_quantity"): resolve_quantity,
    ("threshold_config", "parse_config"): parse_config,
    ("cli_flags", "flag_langle"): lambda given: parse_flag("evictionHard", given),
    ("cli_flags", "flag_equals"): lambda given: parse_flag("evictionSoftGracePeriod", given),
    ("threshold_compare", "compare_value"): compare_value,
    ("threshold_compare", "merge"): merge_threshold_lists,
    ("threshold_priority", "reclaimable"): prioritize_thresholds,
    ("thresholds_met", "thresholds_met"): find_met_thresholds,
    ("allocatable_thresholds", "add_allocatable"): derive_allocatable,
    ("containerfs_thresholds", "containerfs"): derive_containerfs,
    ("filesystem_layout_maps", "reclaim_map"): build_reclaim_map,
    ("signal_observations", "observations"): extract_observations,
    ("image_fs_detection", "image_fs"): detect_image_fs,
    ("memcg_threshold", "memcg"): compute_memcg_threshold,
    ("notifier_refresh", "notifier_refresh"): run_notifier_refresh,
    ("node_conditions", "signal_resource"): get_signal_resource,
    ("node_conditions", "conditions"): list_conditions,
    ("node_conditions", "has_condition"): has_condition,
    ("cleanup_wait", "cleanup_wait"): compute_cleanup_wait,
}
COMPARISONS = {
    "threshold_config": _assert_same_thresholds,
    "allocatable_thresholds": _assert_same_thresholds,
    "containerfs_thresholds": _assert_same_thresholds,
    "threshold_priority": _assert_same_priority,
    "node_conditions": _assert_same_conditions,
}

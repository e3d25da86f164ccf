"""Adapters for the kubelet vectors on threshold timing, node conditions and pod admission."""

from collections.abc import Mapping
from typing import Any

from tests.conformance.pods import parse_pod
from tests.conformance.signals_operations import (
    START,
    parse_readings,
    parse_thresholds,
    to_optional_time,
)

from evictd.rules.eviction_manager.admission import is_admitted
from evictd.rules.eviction_manager.evaluation import soft_grace_periods, thresholds
from evictd_schemas import Moment
from evictd_schemas.values.pressure import ConditionType

Given = Mapping[str, Any]


def parse_moment(seconds: float) -> Moment:
    """Convert a vector's time offset in seconds, which may be negative, to a `Moment`."""
    return Moment(
        time=to_optional_time(seconds) or START, boot_id="vectors", uptime_seconds=seconds
    )


def track_first_observed(given: Given) -> dict[str, Any]:
    last = {entry["threshold"]: parse_moment(entry["at_s"]) for entry in given["last"]}
    observed = soft_grace_periods.update_grace_timers(
        given["met"], last, parse_moment(given["now_s"])
    )
    return {
        "first_observed": [
            {"threshold": index, "at_s": moment.uptime_seconds}
            for index, moment in observed.items()
        ]
    }


def find_due_thresholds(given: Given) -> dict[str, Any]:
    catalog = parse_thresholds(given["catalog"])
    observed = {entry["threshold"]: parse_moment(entry["at_s"]) for entry in given["observed"]}
    indices = {id(threshold): index for index, threshold in enumerate(catalog)}
    satisfied = soft_grace_periods.find_due_thresholds(
        catalog, lambda threshold: indices[id(threshold)], observed, parse_moment(given["now_s"])
    )
    return {"satisfied": [indices[id(threshold)] for threshold in satisfied]}


def find_updated_signals(given: Given) -> dict[str, Any]:
    readings, last = parse_readings(given["observations"]), parse_readings(given["last"])
    signals = [threshold.signal for threshold in parse_thresholds(given["thresholds"])]
    updated = [
        name for name in signals if thresholds.is_fresh_reading(readings.get(name), last.get(name))
    ]
    return {"updated_signals": updated}


def track_last_observed(given: Given) -> dict[str, Any]:
    last = {condition: parse_moment(seconds) for condition, seconds in given["last"].items()}
    observed = thresholds.update_last_observed(
        given["conditions"], last, parse_moment(given["now_s"])
    )
    return {
        "last_observed": {
            condition: moment.uptime_seconds for condition, moment in observed.items()
        }
    }


def find_recent_conditions(given: Given) -> dict[str, Any]:
    last = {condition: parse_moment(seconds) for condition, seconds in given["last"].items()}
    reported = thresholds.find_recent_conditions(
        last, given["period_s"], parse_moment(given["now_s"])
    )
    return {"conditions": sorted(reported)}


def admit_pod(given: Given) -> dict[str, Any]:
    pod = parse_pod(given["pod"])
    conditions = [ConditionType(name) for name in given["node_conditions"]]
    admitted = is_admitted(conditions, pod)
    return {"admit": True} if admitted else {"admit": False, "reason": "Evicted"}


OPERATIONS = {
    ("first_observed", "first_observed"): track_first_observed,
    ("grace_period", "grace_met"): find_due_thresholds,
    ("updated_stats", "updated_stats"): find_updated_signals,
    ("node_conditions", "conditions_last"): track_last_observed,
    ("node_conditions", "conditions_since"): find_recent_conditions,
    ("admission", "admit"): admit_pod,
}

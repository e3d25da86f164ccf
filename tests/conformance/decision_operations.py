"""Adapters for the kubelet vectors on ranking, resource usage, grace periods and messages."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import msgspec
from tests.conformance import scenarios
from tests.conformance.kubelet_reference import calculate_effective_grace
from tests.conformance.pods import parse_pod, parse_statistics
from tests.conformance.signals_operations import parse_threshold

from evictd.core.compiled_config import KUBELET
from evictd.core.signals.filesystems import DiskPart
from evictd.core.signals.quantities import round_away
from evictd.core.signals.thresholds import Threshold, ThresholdComparator, value_text
from evictd.core.workloads import pods
from evictd.rules.eviction_manager import ranking
from evictd.rules.eviction_manager.requests.builder import pressure_reason
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Layout,
    MemoryStatistics,
    Pod,
    PodStatistics,
    ProcessStatistics,
    ThresholdStatus,
)
from evictd_schemas.values.pressure import Resource

DISK_PARTS = {
    "root": DiskPart.ROOT,
    "logs": DiskPart.LOGS,
    "localVolumeSource": DiskPart.LOCAL_VOLUMES,
}
COMPARATORS: Mapping[str, Callable[[ranking.RankingEntry], ranking.Key]] = {
    "exceed_memory_requests": ranking.by_exceeding,
    "exceed_disk_requests": ranking.by_exceeding,
    "priority": ranking.by_priority,
    "memory": ranking.by_excess,
    "disk": ranking.by_excess,
    "process": ranking.by_count,
}
THRESHOLD_EVALUATOR = ThresholdComparator(single_precision=KUBELET.single_precision_percentages)


def rank_pods(given: dict[str, Any]) -> dict[str, Any]:
    """Rank pods for a signal, or sort them by only the comparators that the case lists."""
    statistics = parse_statistics(given["pod_stats"])
    candidates = [parse_pod(pod, statistics) for pod in given["pods"]]
    if "signal" in given:
        order = ranking.rank(KUBELET, given["signal"], _parse_layout(given), candidates)
        return {"order": [entry.pod.name for entry in order]}
    entries = [_build_ranking_entry(given, pod) for pod in candidates]
    keys = [COMPARATORS[name] for name in given["comparators"]]
    ordered = sorted(entries, key=lambda entry: [key(entry) for key in keys])
    return {"order": [entry.pod.name for entry in ordered]}


def compare_pods(given: dict[str, Any]) -> dict[str, Any]:
    """Rank pods. For two pods and explicit comparators, also return the sign of the comparison."""
    if "signal" in given or len(given["pods"]) != 2:
        return rank_pods(given)
    statistics = parse_statistics(given["pod_stats"])
    keys = [COMPARATORS[name] for name in given["comparators"]]
    first, second = (
        [key(_build_ranking_entry(given, parse_pod(pod, statistics))) for key in keys]
        for pod in given["pods"]
    )
    return {**rank_pods(given), "comparison": (first > second) - (first < second)}


def assert_same_ranking(expected: Any, actual: Any) -> None:
    """Check the order or the comparison sign, whichever the case specifies."""
    assert {key: actual[key] for key in expected} == expected


def compute_requests(given: dict[str, Any]) -> dict[str, Any]:
    """Return the pod's effective resource requests and ephemeral storage limit."""
    pod = parse_pod(given["pod"])
    return {
        "requests": {
            name: _to_vector_units(name, pods.effective_request(pod, _to_resource_name(name)))
            for name in given["resources"]
        },
        "ephemeral_storage_limit": pods.storage_limit(pod),
    }


def compute_disk_usage(given: dict[str, Any]) -> dict[str, Any]:
    """Return the bytes and inodes that a pod uses in the selected kinds of storage."""
    pod = _parse_pod_with_statistics(given)
    assert pod.stats is not None
    parts = [DISK_PARTS[name] for name in given["fs_stats"] if name in DISK_PARTS]
    return {
        "bytes": pods.disk_bytes(pod, pod.stats, parts),
        "inodes": pods.disk_inodes(pod, pod.stats, parts),
        "local_volumes": list(pods.local_volumes(pod)),
    }


def compute_partial_usage(given: Any) -> dict[str, Any]:
    """Compute usage from incomplete statistics, where a missing value counts as zero.

    `selected` in the result is the metric that the case names, or disk usage by default.
    """
    values, description = dict(_flatten_values(given)), " ".join(_list_strings(given))
    layer = FileSystemStatistics(
        used_bytes=values.get("usedbytes"), inodes_used=values.get("inodesused")
    )
    statistics = PodStatistics(
        memory=MemoryStatistics(working_set_bytes=values.get("workingsetbytes")),
        process_stats=ProcessStatistics(process_count=values.get("processcount")),
        containers=(ContainerStatistics(rootfs=layer),),
    )
    pod = Pod(namespace="default", name="p", uid="p")
    metrics = {
        "disk": pods.disk_bytes(pod, statistics, [DiskPart.ROOT]),
        "inode": pods.disk_inodes(pod, statistics, [DiskPart.ROOT]),
        "memory": pods.memory_bytes(statistics),
        "process": pods.process_count(statistics),
    }
    return {**metrics, "selected": metrics[_find_metric(description) or "disk"]}


def assert_same_usage(expected: Any, actual: Any) -> None:
    """Compare usage. For incomplete statistics, match each expected key to a metric by keyword."""
    if "selected" not in actual:
        assert expected == actual
        return
    for name, value in expected.items():
        assert value == actual[_find_metric(name) or "selected"]


METRIC_KEYWORDS = {
    "inode": "inode",
    "memory": "memory",
    "workingset": "memory",
    "process": "process",
    "pid": "process",
    "disk": "disk",
}
"""Maps a keyword in a vector's field or function name to the metric it refers to."""


def _find_metric(text: str) -> str | None:
    normalized = text.lower().replace("_", "")
    return next((metric for word, metric in METRIC_KEYWORDS.items() if word in normalized), None)


def _flatten_values(given: Any) -> Iterator[tuple[str, Any]]:
    """Yield each non-null leaf value with its key, lowercased and without underscores."""
    for name, value in given.items() if isinstance(given, Mapping) else ():
        if isinstance(value, Mapping):
            yield from _flatten_values(value)
        elif value is not None:
            yield name.lower().replace("_", ""), value


def _list_strings(given: Any) -> Iterator[str]:
    values = given.values() if isinstance(given, Mapping) else ()
    return (value for value in values if isinstance(value, str))


def classify_pod(given: dict[str, Any]) -> dict[str, Any]:
    pod = parse_pod(given["pod"])
    return {
        "critical": pods.is_critical(pod),
        "static": pods.is_static(pod),
        "mirror": pods.is_mirror(pod),
    }


def compute_qos_class(given: dict[str, Any]) -> dict[str, Any]:
    pod = parse_pod(given["pod"])
    if not given.get("pod_level_resources_enabled", True):
        pod = msgspec.structs.replace(pod, pod_resources=None)
    return {"qos": pods.qos_class(pod)}


def compute_effective_grace(given: dict[str, Any]) -> dict[str, Any]:
    seconds, shortened = calculate_effective_grace(
        spec=given["pod_termination_grace_period_s"],
        deletion=given["pod_deletion_grace_period_s"],
        override=given["override_s"],
        running=given["already_running_s"],
    )
    return {"grace_period_s": seconds, "shortened": shortened}


def build_message(given: dict[str, Any]) -> dict[str, Any]:
    """Return the message and annotations of a node-pressure eviction."""
    reason = pressure_reason(
        "",
        Resource(given["resource"]),
        _evaluate_thresholds(given),
        _parse_pod_with_statistics(given),
    )
    return {"message": reason.message, "annotations": reason.annotations}


def _evaluate_thresholds(given: dict[str, Any]) -> Sequence[ThresholdStatus]:
    return [
        _evaluate_threshold(
            parse_threshold(threshold), given["observations"].get(threshold["signal"])
        )
        for threshold in given["thresholds"]
    ]


def _evaluate_threshold(
    threshold: Threshold, observation: Mapping[str, Any] | None
) -> ThresholdStatus:
    """Resolve a threshold against the observed capacity and return its status."""
    reading = observation or {}
    capacity = reading.get("capacity", 0)
    return ThresholdStatus(
        signal=threshold.signal,
        operator=threshold.operator,
        value=value_text(threshold.value, threshold.signal),
        grace_period_seconds=threshold.grace_seconds,
        quantity=round_away(THRESHOLD_EVALUATOR.absolute(threshold.value, capacity)),
        available=reading.get("available"),
    )


def _parse_pod_with_statistics(given: dict[str, Any]) -> Pod:
    entry = given["pod_stats"]
    return parse_pod(given["pod"], parse_statistics(entry if isinstance(entry, list) else [entry]))


def _parse_layout(given: dict[str, Any]) -> Layout:
    return Layout(
        dedicated_image_fs=given.get("dedicated_image_fs", False),
        dedicated_container_fs=given.get("dedicated_container_fs", False),
    )


def _build_ranking_entry(given: dict[str, Any], pod: Pod) -> ranking.RankingEntry:
    names = set(given["comparators"])
    if "process" in names:
        resource = Resource.PIDS
    elif names & {"disk", "exceed_disk_requests"}:
        resource = Resource(given["disk_resource"] or Resource.EPHEMERAL_STORAGE)
    else:
        resource = Resource.MEMORY
    parts = [DISK_PARTS[name] for name in given.get("fs_stats", ()) if name in DISK_PARTS]
    return ranking.build_entry(KUBELET, resource, parts, pod)


def _to_resource_name(resource: str) -> str:
    return "cpu" if resource == "cpu_milli" else resource


def _to_vector_units(resource: str, amount: float) -> float:
    return round(amount * 1000) if resource == "cpu_milli" else amount


OPERATIONS: dict[tuple[str, str], Callable[[Any], Any]] = {
    ("rank_memory", "rank"): rank_pods,
    ("rank_disk", "rank"): rank_pods,
    ("rank_inodes", "rank"): rank_pods,
    ("rank_process", "rank"): rank_pods,
    ("rank_missing_stats", "rank"): compare_pods,
    ("pod_requests", "requests"): compute_requests,
    ("pod_disk_usage", "disk_usage"): compute_disk_usage,
    ("pod_disk_usage", "fallback"): compute_partial_usage,
    ("critical_pods", "critical"): classify_pod,
    ("qos_class", "qos"): compute_qos_class,
    ("effective_grace", "effective_grace"): compute_effective_grace,
    ("eviction_message", "message"): build_message,
    ("synchronize_scenarios", "scenario"): scenarios.run_scenario,
}

RANKINGS = ("rank_memory", "rank_disk", "rank_inodes", "rank_process", "rank_missing_stats")
COMPARISONS: dict[str, Callable[[Any, Any], None]] = {
    **dict.fromkeys(RANKINGS, assert_same_ranking),
    "pod_disk_usage": assert_same_usage,
    "synchronize_scenarios": scenarios.assert_same_steps,
}

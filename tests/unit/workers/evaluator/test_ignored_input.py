"""The parts of a valid observation that have no effect are explained."""

import json
from typing import Any

import pytest

from evictd.config import rules_of
from evictd.core.compiled_config import Rules
from evictd.messages.demo_detection import NodeKind
from evictd.messages.validation.decoding import decode
from evictd.workers.evaluator.ignored_input import explain_ignored_input
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

DEMO = rules_of(Configuration(), "demo-1", NodeKind.DEMO)
HOST = rules_of(Configuration(), "edge")
KUBELET = rules_of(Configuration(profile="kubelet"), "edge")
READING = {"available": 1, "capacity": 2}


def explain(rules: Rules, **fields: Any) -> dict[str, str]:
    decoded = decode(Observation, json.dumps({"signals": {}, **fields}).encode(), rules.node)
    assert decoded.problems == ()
    return dict(explain_ignored_input(rules, decoded.message))


@pytest.mark.parametrize(
    ("rules", "signals", "fields", "is_reported"),
    [
        (DEMO, ["memory.available", "nodefs.available", "nodefs.inodesFree"], {}, False),
        (DEMO, ["imagefs.available", "imagefs.inodesFree", "pid.available"], {}, False),
        (DEMO, ["swap.available"], {}, True),
        (DEMO, ["memory.available", "swap.available"], {"bootId": "boot"}, True),
        (DEMO, ["containerfs.available"], {}, True),
        (DEMO, ["containerfs.available"], {"layout": {}}, False),
        (DEMO, [], {}, False),
        (KUBELET, ["pid.available"], {}, True),
        (KUBELET, ["pid.available", "memory.available"], {}, False),
        (KUBELET, ["pid.available"], {"bootId": "boot"}, False),
    ],
)
def test_signal_without_a_threshold_is_reported(
    rules: Rules, signals: list[str], fields: dict[str, Any], is_reported: bool
) -> None:
    causes = explain(rules, signals=dict.fromkeys(signals, READING), **fields)
    assert list(causes) == (["NoThreshold"] if is_reported else [])


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"restartAbove": "300 megs"}, "restartAbove of shop/web has no effect"),
        ({"restartAbove": "120%"}, "not below the limit"),
        ({"action": "Restart"}, "not one of stop, restart, webhook"),
        ({"restore": "no"}, "not one of auto, never, manual"),
        ({"phase": "running"}, "not one of Pending, Running"),
        ({"dependsOn": ["db"]}, "namespace/name"),
        ({"requests": {"memroy": 1}}, "did you mean memory?"),
        ({"limits": {"ephemeralStorage": 1}}, "did you mean ephemeral-storage?"),
        ({"requests": {"ram": 1}}, "use memory or ephemeral-storage"),
        ({"overhead": {"Memory": 1}}, "overhead.Memory"),
        ({"spec": {"resources": {"requests": {"Memory": 1}}}}, "did you mean memory?"),
        ({"initContainers": [{"limits": {"memroy": 1}}]}, "initContainers[].limits.memroy"),
        (
            {"spec": {"containers": [{"resources": {"requests": {"Memory": "2Gi"}}}]}},
            "containers[].requests.Memory of shop/web has no effect: did you mean memory?",
        ),
    ],
)
def test_value_without_effect_is_reported(fields: dict[str, Any], text: str) -> None:
    pods = [{"namespace": "shop", "name": "web", **fields}]
    assert text in explain(DEMO, pods=pods)["InvalidValue"]


def test_valid_values_are_not_reported() -> None:
    pod = {
        "namespace": "shop",
        "name": "web",
        "restartAbove": "300Mi",
        "action": "restart",
        "dependsOn": ["shop/db"],
        "requests": {"memory": 1, "cpu": 1, "nvidia.com/gpu": 1, "hugepages-2Mi": 1},
    }
    assert explain(DEMO, pods=[pod]) == {}


def test_impossible_reading_is_reported_whether_or_not_it_is_dropped() -> None:
    signals = {"memory.available": {"available": "400Mi", "capacity": 4}}
    assert "memory.available is not evaluated" in explain(HOST, signals=signals)["InvalidValue"]
    assert "available exceeds capacity" in explain(KUBELET, signals=signals)["InvalidValue"]


@pytest.mark.parametrize(
    ("fields", "is_reported"),
    [
        ({"limits": {"memory": "3Gi"}}, True),
        ({"limits": {"ephemeral-storage": "3Gi"}, "requests": {"memory": 1}}, True),
        ({"qosClass": "Guaranteed"}, True),
        ({"spec": {"containers": [{"resources": {"limits": {"memory": "3Gi"}}}]}}, True),
        ({"spec": {"resources": {"limits": {"memory": "3Gi"}}}}, True),
        ({"limits": {"memory": "3Gi"}, "requests": {"memory": 0}}, False),
        ({"qosClass": "Guaranteed", "containers": [{"requests": {"memory": 1}}]}, False),
        ({"limits": {"cpu": 1}}, False),
    ],
)
def test_missing_request_is_reported(fields: dict[str, Any], is_reported: bool) -> None:
    pods = [{"namespace": "shop", "name": "web", **fields}]
    assert list(explain(DEMO, pods=pods)) == ["MissingRequest"] * is_reported
    assert explain(DEMO, pods=pods, bootId="boot") == {}


@pytest.mark.parametrize("unit", ["available", "inodesFree"])
def test_different_capacities_without_a_layout_are_reported(unit: str) -> None:
    signals = {f"nodefs.{unit}": READING, f"imagefs.{unit}": READING | {"capacity": 4}}
    assert '"layout": {"dedicatedImageFs": true}' in explain(DEMO, signals=signals)["MissingLayout"]
    assert explain(DEMO, signals=signals, layout={}) == {}
    assert explain(DEMO, signals=dict.fromkeys(signals, READING)) == {}


@pytest.mark.parametrize(
    ("rules", "signal", "is_reported"),
    [
        (DEMO, "memory.available", True),
        (DEMO, "pid.available", True),
        (DEMO, "nodefs.available", False),
        (DEMO, "imagefs.inodesFree", False),
        (HOST, "nodefs.available", True),
    ],
)
def test_reclaimable_without_effect_is_reported(
    rules: Rules, signal: str, is_reported: bool
) -> None:
    causes = explain(rules, signals={signal: READING | {"reclaimable": 1}})
    assert (f"reclaimable of {signal}" in causes.get("InvalidValue", "")) == is_reported


@pytest.mark.parametrize(
    ("signal", "stats", "field"),
    [
        ("memory.available", {"memory": {"workingSetBytes": 0}}, "workingSetBytes"),
        ("pid.available", {"process_stats": {"process_count": 9}}, "process_count"),
        ("nodefs.available", {"containers": [{"logs": {"usedBytes": 9}}]}, "usedBytes"),
        ("nodefs.inodesFree", {"volume": [{"name": "data", "inodesUsed": 9}]}, "inodesUsed"),
    ],
)
def test_usage_that_only_some_pods_lack_is_reported(
    signal: str, stats: dict[str, Any], field: str
) -> None:
    hog = {"namespace": "shop", "name": "hog", "stats": stats}
    database = {"namespace": "shop", "name": "db", "priority": 100_000}

    def explain_pods(*pods: dict[str, Any]) -> str:
        return explain(DEMO, signals={signal: READING}, pods=pods).get("MissingUsage", "")

    assert f"{field} is missing from shop/db, and as in the kubelet" in explain_pods(hog, database)
    assert "counts as no usage" in explain_pods(hog, database | {"stats": {}})
    assert not explain_pods(database)
    assert not explain_pods(hog, database | {"stats": stats})
    assert not explain_pods(hog, database | {"critical": True})
    assert not explain_pods(hog, database | {"phase": "Succeeded"})

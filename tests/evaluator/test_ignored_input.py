"""The parts of a valid observation that have no effect are explained."""

import json
from typing import Any

import pytest

from evictd.config import rules_of
from evictd.core.compiled_config import Rules
from evictd.core.demo.detection import NodeKind
from evictd.core.validation.decoding import decode
from evictd.evaluator.ignored_input import explain_ignored_input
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
        "requests": {"memory": 1, "cpu": 1, "nvidia.com/gpu": 1},
    }
    assert explain(DEMO, pods=[pod]) == {}


def test_impossible_reading_is_reported_where_it_is_dropped() -> None:
    signals = {"memory.available": {"available": "400Mi", "capacity": 4}}
    assert "memory.available is not evaluated" in explain(HOST, signals=signals)["InvalidValue"]
    assert explain(KUBELET, signals=signals) == {}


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

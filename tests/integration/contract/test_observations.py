"""Validation and merging of manually published observations."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.integration.contract.conftest import NodeClient, pod, uid
from tests.integration.deployment import until

WEB = pod("web", usage_mib=512, request_mib=256)
DB = pod("db", usage_mib=128, request_mib=256)
START = datetime.now(UTC).replace(microsecond=0) - timedelta(seconds=10)


def timestamp(seconds: int) -> str:
    """Return the ISO timestamp `seconds` after `START`."""
    return (START + timedelta(seconds=seconds)).isoformat()


@pytest.mark.parametrize(
    ("content", "field"),
    [
        ({"signals": None}, "$"),
        ({"node": "demo-of-another"}, "node"),
        ({"time": "2026-11-30T08:00:00"}, "$.time"),
        ({"time": "1969-12-31T23:59:59Z"}, "time"),
        ({"sequence": -1}, "sequence"),
        ({"sequence": 2**63}, "sequence"),
        (
            {"signals": {"memory.available": {"available": 10**400, "capacity": 1}}},
            "signals.memory.available.available",
        ),
        ({"bootId": ""}, "bootId"),
        ({"intervalSeconds": 0}, "intervalSeconds"),
        ({"pods": [WEB, WEB]}, "pods[1].name"),
        ({"pods": [WEB, {**DB, "uid": uid("web")}]}, "pods[1].uid"),
        ({"pods": [{**WEB, "uid": "WEB-1"}]}, "pods[0].uid"),
        ({"pods": [{**WEB, "priority": 2**31}]}, "pods[0].priority"),
        ({"pods": [{**WEB, "requests": {"memory": -1}}]}, "pods[0].requests[memory]"),
    ],
    ids=lambda value: None if isinstance(value, dict) else value,
)
def test_invalid_observation_is_rejected(
    client: NodeClient, content: dict[str, Any], field: str
) -> None:
    client.observe(**{"pods": [WEB], "available_mib": 400, **content})
    assert client.await_rejection() == [("evaluator", field)]
    assert client.deployment.subscriber.latest(client.topic("pressure")) is None


def test_repeated_timestamp_is_rejected_with_hint(client: NodeClient) -> None:
    """Without `sequence`, the time orders observations. An exact duplicate is not an error."""
    client.observe(WEB, time=timestamp(0))
    client.observe(WEB, time=timestamp(0))
    client.observe(DB, time=timestamp(0))
    assert client.await_rejection() == [("evaluator", "sequence")]
    (rejection,) = client.deployment.subscriber.events(client.node, "MessageRejected")
    previous = int(datetime.fromisoformat(timestamp(0)).timestamp() * 1000)
    assert f"the previous sequence {previous}" in rejection["data"]["message"]
    assert "omit it" in rejection["data"]["message"]


def test_signals_only_observation_keeps_pods(client: NodeClient) -> None:
    client.observe(WEB, DB)
    client.observe(pods=None, available_mib=400)
    until("the evictor decides to evict", lambda: client.await_decision()["action"] == "Evict")
    names = {row["pod"]["name"] for row in client.await_decision()["ranking"]}
    assert names == {"web", "db"}


@pytest.mark.parametrize("content", [{"podsComplete": False}, {"pods": None}])
def test_only_complete_pod_list_proves_deletion(
    client: NodeClient, content: dict[str, Any]
) -> None:
    client.observe(WEB, DB)
    client.request("move-web")
    client.await_eviction()
    client.observe(**{"pods": [DB], **content})
    client.request("move-ghost", "ghost")
    until("the request for the unknown pod has a status", lambda: client.status("move-ghost"))
    assert client.status("move-ghost")["Failed"] == ("False", "AwaitingEviction")
    client.observe(DB)
    until(
        "the request for the unknown pod fails",
        lambda: client.status("move-ghost")["Failed"][0] == "True",
    )
    client.await_evicted()
    until("the request succeeds", lambda: client.status("move-web")["TargetEvicted"][0] == "True")
    assert client.status("move-web")["TargetEvicted"] == ("True", "PodDeleted")


def test_unknown_signal_is_never_acted_on(client: NodeClient) -> None:
    memory = {"available": 2**31, "capacity": 2**32}
    signals = {"moon.available": {"available": 0, "capacity": 9}, "memory.available": memory}
    client.observe(WEB, signals=signals)
    assert client.await_decision()["action"] == "None"
    assert client.rejections() == []


def test_unknown_field_of_a_hand_written_observation_is_rejected(client: NodeClient) -> None:
    client.observe(WEB, unknown={"of": []})
    until("the observation is rejected", client.rejections)


def test_layout_error_skips_evaluation(client: NodeClient) -> None:
    client.observe(WEB, time=timestamp(0))
    until("the first observation is evaluated", lambda: client.await_decision()["action"] == "None")
    client.observe(WEB, time=timestamp(1), available_mib=400, layout={"error": "no such device"})
    client.observe(WEB, time=timestamp(2))
    sequence = int(datetime.fromisoformat(timestamp(2)).timestamp() * 1000)
    until(
        "the last observation is evaluated",
        lambda: client.await_decision()["sequence"] == sequence,
    )
    assert client.deployment.subscriber.events(client.node, "NodeHasInsufficientMemory") == []
    assert client.rejections() == []


def test_negative_available_memory_is_reported(client: NodeClient) -> None:
    """Available memory is negative when the working set exceeds the capacity."""
    client.observe(WEB, available_mib=-1)
    client.await_eviction()
    (met,) = client.deployment.subscriber.events(client.node, "EvictionThresholdMet")
    assert "memory.available is -1Mi" in met["data"]["message"]

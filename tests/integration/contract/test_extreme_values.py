"""Extreme numbers and timestamps from external clients must not crash a worker."""

from collections.abc import Iterator
from typing import Any

import pytest
from tests.integration.contract.conftest import MOVER, NodeClient, pod, uid
from tests.integration.deployment import until

TIMES = ("0001-01-01T00:00:00+14:00", "9999-12-31T23:59:59-14:00")
NUMBERS = (2**63 - 1, -(2**63), 10**400, 1e308, 0, -1)
WEB = pod("web", usage_mib=512, request_mib=256)


def extreme_messages(time: str, number: float) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield a relative topic and a payload with the given values for each message kind."""
    target = {"pod": {"name": "web", "uid": uid("web")}}
    deadlines = {
        "type": "SoftWithDeadline",
        "deadlineSeconds": number,
        "gracePeriodSeconds": number,
    }
    spec = {"target": target, "requester": MOVER, "intent": "Eviction", **deadlines}
    metadata = {"generation": number, "creationTimestamp": time}
    yield f"evictionrequests/{MOVER}/shop/odd", {"spec": spec, "metadata": metadata}
    yield "wishes/acme.io/ann/odd", {"verb": "Hold", "target": "shop/web", "until": time}
    stopped = {
        "attempts": number,
        "lastUsage": number,
        "nextTryTime": time,
        "dependsOn": ["shop/db"],
    }
    yield "stopped/shop/db", {"uid": uid("db"), "time": time, **stopped}
    step = {"step": "images", "freedBytes": number, "freedInodes": number}
    finished = {"bootId": "b", "uptimeSeconds": number, "time": time}
    state = {"orderUid": uid("order"), "state": "Finished", "steps": [step]}
    yield "orders/reclaim/status", {**state, "finished": finished}
    timeouts = {"heartbeatSeconds": number, "startDeadlineSeconds": number}
    ready = {"status": "ready", "epoch": number, "connection": number, "priority": number}
    yield "responders/acme.io/drain", {**ready, **timeouts}
    report = {"evictionUid": uid("eviction"), "expectedCompletionTime": time}
    yield "evictions/shop/pod-1-web/responders/acme.io/drain", {**report, "heartbeatTime": time}


@pytest.mark.parametrize("number", NUMBERS, ids=lambda number: f"{float(str(number)[:5]):g}")
@pytest.mark.parametrize("time", TIMES, ids=["first", "last"])
def test_workers_survive_extreme_values(client: NodeClient, time: str, number: float) -> None:
    client.observe(WEB)
    client.await_decision()
    for topic, content in extreme_messages(time, number):
        client.deployment.publish(client.topic(topic), content, retain=True)
    signal = {"available": number, "capacity": number, "time": time}
    client.observe(WEB, signals={"memory.available": signal}, time=time, uptimeSeconds=number)
    served = NodeClient(deployment=client.deployment)
    served.observe(WEB, available_mib=400)
    served.await_eviction()
    until(
        "a Decision is published",
        lambda: client.deployment.subscriber.latest(client.topic("decision")),
    )
    assert all(process.poll() is None for process in client.deployment.processes.values())

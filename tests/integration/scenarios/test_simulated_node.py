"""A complete eviction on a simulated node, driven by manually published observations."""

from typing import Any

import pytest
from tests.integration.deployment import ROLES, Deployment, until
from tests.integration.scenarios.conftest import (
    DEMO,
    TRANSITION_SECONDS,
    ObservationFactory,
    pod,
    uid,
)

ROOT = f"evictd/v1/{DEMO}"
WEB = pod("web", usage_mib=512, request_mib=256)
DB = pod("db", usage_mib=2048, request_mib=256, critical=True)
CACHE = pod("cache", usage_mib=128, request_mib=512)
REQUESTS = f"{ROOT}/evictionrequests/evictd.io/node-pressure/shop/"
EVICTION = f"{ROOT}/evictions/shop/pod-1-web"


def condition(deployment: Deployment) -> Any:
    """Return the current MemoryPressure condition, or {} if there is none."""
    pressure = deployment.subscriber.latest(f"{ROOT}/pressure") or {"conditions": [{}]}
    return pressure["conditions"][0]


def decision_requests(deployment: Deployment) -> list[str]:
    """Return the requests listed in the Decision, which is published after the requests."""
    decision = deployment.subscriber.latest(f"{ROOT}/decision") or {}
    return list(decision.get("evictionRequests", []))


def check_pressure_starts_eviction(deployment: Deployment, factory: ObservationFactory) -> None:
    """Report 400 MiB available, then check the condition, ranking, request and Eviction."""
    deployment.publish(factory.topic, factory.observation(0, 400, WEB, DB, CACHE))
    until("a responder is Active", lambda: deployment.subscriber.events(DEMO, "ResponderActive"))
    assert condition(deployment)["type"] == "MemoryPressure"
    assert condition(deployment)["status"] == "True"

    until("the Decision lists the request", lambda: decision_requests(deployment))
    decision = deployment.subscriber.latest(f"{ROOT}/decision")
    order = [(row["pod"]["name"], row["verdict"]) for row in decision["ranking"]]
    assert order == [("db", "Critical"), ("web", "Victim"), ("cache", "Candidate")]
    assert decision["rankingTotal"] == 3
    assert all(row["why"] for row in decision["ranking"])

    requests = deployment.subscriber.below(REQUESTS)
    ((name, request),) = ((t, r) for t, r in requests.items() if not t.endswith("/status"))
    assert request["spec"]["target"]["pod"] == {"name": "web", "uid": uid("web")}
    assert decision["evictionRequests"] == [name.removeprefix(f"{ROOT}/evictionrequests/")]
    evictions = deployment.subscriber.below(f"{ROOT}/evictions/")
    assert list(evictions) == [EVICTION]
    assert evictions[EVICTION]["spec"]["target"]["pod"]["uid"] == uid("web")
    responders = evictions[EVICTION]["status"]["targetResponders"]
    active = [entry["name"] for entry in responders if entry["state"] == "Active"]
    assert active == ["imperative-eviction.k8s.io/evictor"]
    assert len(deployment.subscriber.events(DEMO, "EvictionThresholdMet")) == 1
    assert len(deployment.subscriber.events(DEMO, "EvictionRequested")) == 1
    assert deployment.subscriber.events(DEMO, "Evicted") == []


def check_eviction_completes(deployment: Deployment, factory: ObservationFactory) -> None:
    """Publish an observation without the victim and check that exactly one eviction completes."""
    deployment.publish(factory.topic, factory.observation(10, 912, DB, CACHE))
    until("the Evicted event is published", lambda: deployment.subscriber.events(DEMO, "Evicted"))
    (evicted,) = deployment.subscriber.events(DEMO, "Evicted")
    assert evicted["data"]["pod"] == {"namespace": "shop", "name": "web", "uid": uid("web")}
    assert evicted["data"]["node"] == DEMO
    assert evicted["data"]["signal"] == "memory.available"
    assert evicted["data"]["requesters"] == ["evictd.io/node-pressure"]


def check_pressure_clears(deployment: Deployment, factory: ObservationFactory) -> None:
    """Check that MemoryPressure clears only after the transition period, in observation time."""
    offset = len(deployment.subscriber.messages)
    for seconds in (15, TRANSITION_SECONDS - 1):
        deployment.publish(factory.topic, factory.observation(seconds, 912, DB, CACHE))

    def is_evaluated(sequence: int) -> bool:
        return bool(deployment.subscriber.latest(f"{ROOT}/decision")["sequence"] == sequence)

    until("the last observation in the transition period is evaluated", lambda: is_evaluated(4))
    assert condition(deployment)["status"] == "True"
    deployment.publish(factory.topic, factory.observation(TRANSITION_SECONDS + 1, 912, DB, CACHE))
    until("MemoryPressure clears", lambda: condition(deployment)["status"] == "False")
    until(
        "the recovery event is published",
        lambda: deployment.subscriber.events(DEMO, "NodeHasSufficientMemory"),
    )
    (cleared,) = deployment.subscriber.events(DEMO, "NodeHasSufficientMemory")
    assert cleared["data"]["message"]
    until("the request is cleared", lambda: not deployment.subscriber.below(REQUESTS))
    reasons = {
        m.topic.rpartition("/")[2]
        for m in deployment.subscriber.messages[offset:]
        if "/events/" in m.topic
    }
    assert reasons == {"NodeHasSufficientMemory"}
    assert len(deployment.subscriber.events(DEMO, "Evicted")) == 1


@pytest.mark.parametrize("workers", [("up",), ROLES], ids=["combined", "separate"])
def test_pressure_eviction_and_recovery(
    workers: tuple[str, ...], request: pytest.FixtureRequest
) -> None:
    deployment: Deployment = request.getfixturevalue(
        "combined" if workers == ("up",) else "separate"
    )
    factory = ObservationFactory()
    with deployment.running(*workers):
        check_pressure_starts_eviction(deployment, factory)
        check_eviction_completes(deployment, factory)
        check_pressure_clears(deployment, factory)

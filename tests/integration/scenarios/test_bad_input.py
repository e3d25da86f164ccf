"""Each invalid message is rejected once by the responsible worker and changes no state."""

import copy
import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.integration.deployment import LOCAL_NODE, PROBE, ROLES, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups
from tests.integration.scenarios.conftest import IDLE_INTERVAL_SECONDS, uid

from evictd_schemas import EvictionRequest
from lab.worker_processes import MosquittoSubscriber

pytestmark = pytest.mark.timeout(180)
ROOT = f"evictd/v1/{LOCAL_NODE}"
DRAIN = "acme.io/drain"
REQUEST = f"{ROOT}/evictionrequests/acme.io/mover/{PARENT}/move-greedy"
VALIDATORS = {
    "observation": "evaluator",
    "pressure": "evictor",
    "stopped": "evictor",
    "wishes": "evictor",
    "order status": "evictor",
    "evictionrequests": "controller",
    "report": "controller",
    "responders": "controller",
    "evictions": "responder",
    "orders": "responder",
}
TOO_LARGE = "x" * (2 << 20)
MALFORMED = {
    "invalid JSON": b"{not json",
    "not an object": b"[1, 2]",
    "NUL bytes": b"\0" * 8,
    "invalid UTF-8": b'{"node": "\xff"}',
    "deep nesting": b"[" * 200_000,
}
"""Payloads that are invalid on every topic."""
WRONG_TYPES: dict[str, dict[str, Any]] = {
    "observation": {"signals": 7},
    "pressure": {"conditions": "bad"},
    "stopped": {"attempts": "many"},
    "wishes": {"verb": 3},
    "order status": {"steps": 5},
    "evictionrequests": {"spec": []},
    "report": {"completionTime": 12},
    "responders": {"priority": "high"},
    "evictions": {"status": 3},
    "orders": {"steps": 5},
}
UID_PATHS: dict[str, tuple[str | int, ...]] = {
    "observation": ("pods", 0, "uid"),
    "stopped": ("uid",),
    "evictionrequests": ("spec", "target", "pod", "uid"),
    "report": ("evictionUid",),
    "evictions": ("spec", "target", "pod", "uid"),
}
"""Path to the workload or Eviction UID in each message kind."""


def example(name: str) -> dict[str, Any]:
    """Load a valid payload from the published schema examples."""
    file = Path(__file__).parents[3] / "schemas" / "examples" / f"{name}.json"
    return dict(json.loads(file.read_text())["takes"][-1]["payload"])


def valid_messages(deployment: Deployment) -> dict[str, tuple[str, dict[str, Any]]]:
    """Return a topic and a valid message for each message kind."""
    eviction_topic = next(topic for topic in deployment.subscriber.below(f"{ROOT}/evictions/"))
    eviction = deployment.subscriber.latest(eviction_topic)
    observation = deployment.subscriber.latest(f"{ROOT}/observation")
    return {
        "observation": (
            f"{ROOT}/observation",
            {**observation, "sequence": observation["sequence"] + 1},
        ),
        "pressure": (f"{ROOT}/pressure", deployment.subscriber.latest(f"{ROOT}/pressure")),
        "stopped": (f"{ROOT}/stopped/{PARENT}/ghost", example("stopped")),
        "wishes": (f"{ROOT}/wishes/acme.io/ann/hold", example("operatorcommand")),
        "order status": (f"{ROOT}/orders/reclaim-1/status", example("orderstatus")),
        "evictionrequests": (REQUEST, deployment.subscriber.latest(REQUEST)),
        "report": (
            f"{eviction_topic}/responders/{DRAIN}",
            {"evictionUid": eviction["metadata"]["uid"]},
        ),
        "responders": (f"{ROOT}/responders/{DRAIN}", example("registration")),
        "evictions": (eviction_topic, eviction),
        "orders": (f"{ROOT}/orders/reclaim-1", example("order")),
    }


def invalid_variants(kind: str, message: dict[str, Any]) -> Iterator[bytes]:
    """Yield malformed, mistyped, oversized and misaddressed variants of `message`."""
    yield from MALFORMED.values()
    yield encode({**message, **WRONG_TYPES[kind]})
    yield encode({**message, "padding": TOO_LARGE})
    yield encode(message).replace(b":", b":\0", 1)
    if "node" in message:
        yield encode({**message, "node": "another"})
    if kind in UID_PATHS:
        wrong = copy.deepcopy(message)
        *path, last = UID_PATHS[kind]
        parent: Any = wrong
        for step in path:
            parent = parent[step]
        parent[last] = "WEB-1"
        yield encode(wrong)


def encode(message: dict[str, Any]) -> bytes:
    return json.dumps(message).encode()


def read_retained(deployment: Deployment) -> dict[str, Any]:
    """Read the local node's retained messages with a new client, without volatile fields.

    Mosquitto serves the filters in order, so the retained probe marks the end. A time limit would
    cut the snapshot short on a busy host, and the signal that enforces it can deadlock the client.
    The disk inventory is left out: it follows the real disk, and appears after a background scan.
    """
    command = [*deployment.subscriber.command, "-t", f"{ROOT}/#", "-t", PROBE]
    with closing(MosquittoSubscriber(command, deployment.environment)) as reader:
        until(
            "the retained snapshot is complete",
            lambda: any(message.topic == PROBE for message in reader.messages),
        )
    return {
        message.topic: normalize(message.topic, message.payload)
        for message in reader.messages
        if message.is_retained and message.topic not in (PROBE, f"{ROOT}/disk")
    }


def await_retained(deployment: Deployment, expected: dict[str, Any]) -> None:
    """Wait for these retained messages, and show the difference after a timeout."""
    try:
        until("the retained messages match", lambda: read_retained(deployment) == expected)
    except AssertionError:
        assert read_retained(deployment) == expected
        raise


def is_settled(deployment: Deployment) -> bool:
    """Return whether start-up has left no transient state that would become a baseline."""
    latest, statuses = deployment.subscriber.latest, deployment.subscriber.below(f"{ROOT}/workers/")
    decision = latest(f"{ROOT}/decision") or {}
    return decision.get("reason", "").startswith("no resource pressure") and not any(
        status["message"] for status in statuses.values()
    )


def normalize(topic: str, payload: bytes) -> Any:
    """Drop timestamps and counters from a payload. Return its first bytes if it is malformed."""
    try:
        return stable_fields(topic, json.loads(payload))
    except ValueError, RecursionError, LookupError, TypeError:
        return payload[:100]


def stable_fields(topic: str, message: Any) -> Any:
    """Return the fields of a message that do not change from one sample to the next."""
    if topic == REQUEST:  # The controller's copy spells out the defaults.
        return msgspec.convert(message, EvictionRequest).spec
    if "/workers/" in topic:
        return message["status"], message["epoch"], message["connection"], message["message"]
    if topic.endswith("/observation"):
        return [(pod["name"], pod["uid"]) for pod in message["pods"]]
    if topic.endswith("/pressure"):
        return [(item["type"], item["status"]) for item in message["conditions"]]
    if topic.endswith("/decision"):
        return message["action"], message["mode"], message["reason"], message["evictionRequests"]
    return message


@pytest.fixture(params=["combined", "separate"])
def deployment(
    request: pytest.FixtureRequest, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> Iterator[Deployment]:
    """A deployment without pressure, with one Eviction that waits for an Active responder."""
    deployment: Deployment = request.getfixturevalue(request.param)
    cgroups.start("greedy")
    drain = {"name": DRAIN, "priority": 10000, "startDeadlineSeconds": 600}
    deployment.settings = act_settings() | {"workloads": {"greedy": {"responders": [drain]}}}
    deployment.settings["sources"]["intervalSeconds"] = IDLE_INTERVAL_SECONDS
    with deployment.running(*(ROLES if request.param == "separate" else ("up",))):
        until(
            "the workload is observed",
            lambda: (deployment.subscriber.latest(f"{ROOT}/observation") or {}).get("pods"),
        )
        (pod,) = deployment.subscriber.latest(f"{ROOT}/observation")["pods"]
        target = {"pod": {"name": "greedy", "uid": pod["uid"]}}
        spec = {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}
        deployment.publish(REQUEST, {"spec": spec}, retain=True)
        until(
            "the drain responder is Active",
            lambda: deployment.subscriber.events(LOCAL_NODE, "ResponderActive"),
        )
        until(
            "the request status names the Eviction",
            lambda: (deployment.subscriber.latest(f"{REQUEST}/status") or {}).get("eviction"),
        )
        until("the workers have settled", lambda: is_settled(deployment))
        yield deployment


def rejections(deployment: Deployment) -> Counter[tuple[str, str]]:
    """Count MessageRejected events by topic and rejecting worker."""
    return Counter(
        (event["data"]["topic"], event["source"].rpartition("/")[2])
        for event in deployment.subscriber.events(LOCAL_NODE, "MessageRejected")
    )


def test_invalid_messages_are_rejected_once(deployment: Deployment) -> None:
    """Covers every validated topic, including those that evictd itself publishes."""
    messages = valid_messages(deployment)
    before = read_retained(deployment)
    expected: Counter[tuple[str, str]] = Counter()
    for kind, (topic, message) in messages.items():
        for payload in invalid_variants(kind, message):
            expected[topic, VALIDATORS[kind]] += 1
            deployment.publish(topic, payload, retain=topic in before and topic != REQUEST)
    try:
        until("all messages are rejected", lambda: rejections(deployment) >= expected)
    finally:
        missing, surplus = expected - rejections(deployment), rejections(deployment) - expected
        assert (missing, surplus) == (Counter(), Counter())
    await_retained(deployment, before)
    assert rejections(deployment) == expected
    events = deployment.subscriber.events(LOCAL_NODE, "MessageRejected")
    assert all(event["data"]["field"] and event["data"]["message"] for event in events)


def test_unvalidated_topics_are_restored_by_owner(deployment: Deployment) -> None:
    before = read_retained(deployment)
    worker = "all" if "up" in deployment.processes else "evictor"
    for payload in (b"{not json", b"[" * 200_000, b"{}", b""):
        for topic in (f"{ROOT}/decision", f"{REQUEST}/status", f"{ROOT}/workers/{worker}"):
            assert topic in before
            deployment.publish(topic, payload, retain=True)
        await_retained(deployment, before)
    assert rejections(deployment) == Counter()


def test_unknown_uid_is_not_a_validation_error(deployment: Deployment) -> None:
    """A report for another Eviction is ignored; a request for an unknown pod UID gets a status."""
    before = read_retained(deployment)
    messages = valid_messages(deployment)
    topic, report = messages["report"]
    deployment.publish(topic, {**report, "evictionUid": uid("other"), "completionTime": None})
    request = f"{ROOT}/evictionrequests/acme.io/other/{PARENT}/move-other"
    target = {"pod": {"name": "greedy", "uid": uid("other")}}
    spec = {"target": target, "requester": "acme.io/other", "intent": "Eviction"}
    deployment.publish(request, {"spec": spec}, retain=True)
    until("the request has a status", lambda: deployment.subscriber.latest(f"{request}/status"))
    conditions = {
        c["type"]: c for c in deployment.subscriber.latest(f"{request}/status")["conditions"]
    }
    assert conditions["TargetEvicted"]["status"] == "False"
    deployment.publish(request, b"", retain=True)
    until(
        "the request status is cleared",
        lambda: not deployment.subscriber.latest(f"{request}/status"),
    )
    await_retained(deployment, before)
    assert rejections(deployment) == Counter()

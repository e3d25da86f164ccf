"""Requests and withdrawals that outlast a restart, whether or not they were retained."""

import json
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.integration.contract.conftest import MOVER, NodeClient
from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import settings, uid

from lab.mosquitto import Mosquitto

NAMES = ("withdrawn", "deleted", "pending")
DRAIN = {"name": "acme.io/drain", "priority": 10000, "startDeadlineSeconds": 3600}
READ_ONLY_REQUESTS = """
topic readwrite evictd/#
user all
topic read evictd/#
topic write evictd/v1/+/+
topic write evictd/v1/+/+/+
topic write evictd/v1/+/+/+/+
topic write evictd/v1/+/evictionrequests/+/+/+/+/status
"""


def build_request(name: str, intent: str = "Eviction") -> dict[str, Any]:
    target = {"pod": {"name": name, "uid": uid(name)}}
    return {"spec": {"target": target, "requester": MOVER, "intent": intent}}


def count_events(user: NodeClient, reason: str) -> int:
    return len(user.deployment.subscriber.events(user.node, reason))


def list_answers(user: NodeClient) -> list[tuple[str, str]]:
    """Return the topic and cause of each `MessageIgnored` event."""
    events = user.deployment.subscriber.events(user.node, "MessageIgnored")
    return [(event["data"]["topic"], event["data"]["cause"]) for event in events]


def list_running(user: NodeClient) -> list[str]:
    """Return the targets of the unfinished Evictions."""
    return sorted(
        eviction["spec"]["target"]["pod"]["name"]
        for eviction in user.evictions()
        if all(item["status"] == "False" for item in eviction["status"]["conditions"])
    )


def request_all(deployment: Deployment, *, retains_pending: bool = False) -> NodeClient:
    user = NodeClient(deployment=deployment)
    pod = {"namespace": "shop", "evictionResponders": [DRAIN]}
    names = (*NAMES, "probe")
    user.observe(
        *({**pod, "name": name, "uid": uid(name)} for name in names), node=None
    )  # shorthand is retained
    user.await_decision()
    for name in NAMES:
        retain = retains_pending or name != "pending"
        deployment.publish(user.request_topic(name), build_request(name), retain=retain)
    until("all Evictions run", lambda: list_running(user) == sorted(NAMES))
    return user


def withdraw(user: NodeClient, *, retain: bool = False) -> None:
    withdrawal = build_request("withdrawn", "Withdrawn")
    user.deployment.publish(user.request_topic("withdrawn"), withdrawal, retain=retain)
    user.deployment.publish(user.request_topic("deleted"), b"", retain=retain)
    until("both are acknowledged", lambda: count_events(user, "EvictionCanceled") == 2)


def start_again(user: NodeClient) -> None:
    """Start evictd, and wait until it has acted on the retained messages."""
    deployment = user.deployment
    epoch = deployment.status("up")["epoch"]
    deployment.start("up")
    deployment.await_ready("up", after_epoch=epoch)
    topic = user.request_topic("probe")
    deployment.publish(topic, build_request("probe"), retain=True)
    until("a later request runs", lambda: "probe" in list_running(user))
    deployment.publish(topic, b"", retain=True)
    until("it is canceled", lambda: "probe" not in list_running(user))


def renew(user: NodeClient, *, retain: bool) -> None:
    for name in ("withdrawn", "deleted"):
        user.deployment.publish(user.request_topic(name), build_request(name), retain=retain)


def read_retained(user: NodeClient) -> dict[str, str]:
    """Return the intent of each request that the broker retains, by name."""
    deployment = user.deployment
    options = ("-t", user.request_topic("+"), "--retained-only", "-W", "1", "-F", "%p")
    result = subprocess.run(
        [*deployment.subscribe_command, *options],
        env=deployment.environment,
        capture_output=True,
        check=False,
        timeout=TIMEOUT_SECONDS,
    )
    specs = [json.loads(line)["spec"] for line in result.stdout.splitlines()]
    return {spec["target"]["pod"]["name"]: spec["intent"] for spec in specs}


@pytest.fixture
def external(broker: Mosquitto, tmp_path: Path) -> Iterator[Deployment]:
    broker.kill()
    broker.start(persistent=True)
    with Deployment(directory=tmp_path, settings=settings(), broker=broker.url).running("up") as up:
        yield up


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Deployment]:
    with Deployment(directory=tmp_path, settings=settings()).running("up") as up:
        yield up


@pytest.mark.parametrize("kind", ["own", "external"])
def test_unretained_messages_outlast_a_restart(request: pytest.FixtureRequest, kind: str) -> None:
    user = request_all(request.getfixturevalue(kind))
    withdraw(user)
    assert read_retained(user) == {"withdrawn": "Withdrawn", "pending": "Eviction"}
    user.deployment.end()
    start_again(user)
    assert list_running(user) == ["pending"]

    renew(user, retain=False)
    until("the identical requests run again", lambda: list_running(user) == sorted(NAMES))
    user.deployment.end()
    start_again(user)
    assert list_running(user) == sorted(NAMES)
    assert count_events(user, "MessageIgnored") == 0


@pytest.mark.parametrize("retain", [False, True])
def test_request_is_renewed_while_evictd_is_down(external: Deployment, *, retain: bool) -> None:
    user = request_all(external)
    withdraw(user, retain=retain)
    assert "deleted" not in read_retained(user)
    external.end()
    renew(user, retain=True)
    start_again(user)
    assert list_running(user) == sorted(NAMES)


def test_withdrawal_outlasts_a_broker_that_returns_to_an_old_database(
    external: Deployment, broker: Mosquitto, tmp_path: Path
) -> None:
    user = request_all(external, retains_pending=True)
    broker.signal(signal.SIGUSR1)
    until("the broker has saved the requests", (tmp_path / "mosquitto.db").exists)
    withdraw(user, retain=True)
    external.end()
    broker.kill()
    broker.start(persistent=True)
    external.await_subscribed()
    assert set(read_retained(user).values()) == {"Eviction"}
    start_again(user)
    assert list_running(user) == ["pending"]
    assert read_retained(user) == {"withdrawn": "Withdrawn", "pending": "Eviction"}


def test_withdrawal_outlasts_a_restart_if_the_controller_may_not_retain_it(
    broker: Mosquitto, tmp_path: Path
) -> None:
    broker.kill()
    broker.start(acl=READ_ONLY_REQUESTS)
    login = broker.url.replace("//", "//all:unchecked@")
    with Deployment(directory=tmp_path, settings=settings(), broker=login).running("up") as up:
        user = request_all(up, retains_pending=True)
        withdraw(user)
        refused = {(user.request_topic(name), "NotRetained") for name in ("withdrawn", "deleted")}
        until("both refusals are reported", lambda: refused <= set(list_answers(user)))
        # A snapshot that is still loading can also report the broker's outdated copies.
        outdated = {(topic, "WithdrawnRequest") for topic, _ in refused}
        answers = [answer for answer in list_answers(user) if answer not in outdated]
        assert sorted(answers) == sorted(refused)
        assert set(read_retained(user).values()) == {"Eviction"}
        up.kill("up")
        start_again(user)
        assert list_running(user) == ["pending"]
        renew(user, retain=True)
        until("the identical requests run again", lambda: list_running(user) == sorted(NAMES))


def test_hold_and_its_deletion_outlast_a_restart_without_the_retain_flag(own: Deployment) -> None:
    user = request_all(own)

    def list_held() -> list[str]:
        accepted = own.subscriber.latest(user.topic("holds")) or {}
        return sorted(hold["target"] for hold in accepted.get("holds", {}).values())

    def publish(name: str, *, is_ended: bool = False, retain: bool = False) -> None:
        hold = b"" if is_ended else {"verb": "Hold", "target": f"shop/{name}"}
        own.publish(user.topic(f"wishes/acme.io/ops/{name}"), hold, retain=retain)

    publish("ended", retain=True)
    publish("kept")
    until("both apply", lambda: list_held() == ["shop/ended", "shop/kept"])
    publish("ended", is_ended=True)
    until("one has ended", lambda: list_held() == ["shop/kept"])
    own.end()
    start_again(user)
    publish("later", retain=True)
    until("a later hold applies", lambda: "shop/later" in list_held())
    assert list_held() == ["shop/kept", "shop/later"]


def test_unretained_registration_and_invalid_reload_are_answered(own: Deployment) -> None:
    user = request_all(own)
    registration, reload = user.topic("responders/acme.io/flush"), user.topic("reload")
    own.publish(user.topic("responders/acme.io/kept"), {"priority": 10}, retain=True)
    own.publish(registration, {"priority": 10})
    own.publish(reload, {})
    until("the last one is answered", lambda: (reload, "InvalidValue") in list_answers(user))
    assert list_answers(user) == [(registration, "NotRetained"), (reload, "InvalidValue")]

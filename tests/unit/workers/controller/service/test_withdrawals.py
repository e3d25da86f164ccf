"""Withdrawals that are misaddressed, incomplete or not retained."""

from typing import Any

import msgspec
import pytest
from tests.unit.workers.controller.service.harness import WEB, ControllerHarness, request_topic

from evictd.bus import Delivery
from evictd.workers.controller import withdrawals
from evictd.workers.controller.request_retention import BRIDGE_LISTING_SECONDS

pytestmark = pytest.mark.looptime

MOVER = "acme.io/mover"
TOPIC = request_topic("move", MOVER)


def encode(**spec: Any) -> bytes:
    target = {"pod": {"name": "web", "uid": WEB}}
    return msgspec.json.encode({"spec": {"target": target, "requester": MOVER, **spec}})


async def deliver(harness: ControllerHarness, payload: bytes, topic: str = TOPIC) -> None:
    """Deliver a live message that the broker does not retain."""
    harness.router.incoming(Delivery(topic=topic, payload=payload), retain=False)
    await harness.settle()


def observe(harness: ControllerHarness, payload: bytes, *, is_retained: bool) -> None:
    harness.worker.observe_retain_flag(TOPIC, payload, is_retained=is_retained)


@pytest.mark.parametrize("is_flag_first", [False, True])
async def test_only_an_accepted_message_is_retained(
    harness: ControllerHarness, *, is_flag_first: bool
) -> None:
    await harness.begin()
    await harness.request()
    withdrawal = encode(intent="Withdrawn")
    for payload in (withdrawal, encode(intent="Cancel")):
        if is_flag_first:
            observe(harness, payload, is_retained=False)
        await deliver(harness, payload)
        if not is_flag_first:
            observe(harness, payload, is_retained=False)
        assert msgspec.json.decode(harness.router.retained[TOPIC])["spec"]["intent"] == "Withdrawn"


async def test_renewal_that_the_controllers_copy_overwrites_is_retained_again(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await deliver(harness, b"")
    observe(harness, b"", is_retained=False)
    assert TOPIC not in harness.router.retained
    renewal = encode(intent="Eviction")
    await deliver(harness, renewal)
    observe(harness, renewal, is_retained=True)  # before the controller's deletion comes back
    assert harness.router.retained[TOPIC] == renewal


@pytest.mark.parametrize("has_records", [True, False])
async def test_withdrawal_with_an_unknown_flag_outlasts_a_restart(
    harness: ControllerHarness, *, has_records: bool
) -> None:
    """The journal of an earlier release has no records."""
    await harness.begin()
    await harness.request()
    await deliver(harness, encode(intent="Withdrawn"))
    await harness.kill()
    if not has_records:
        harness.journal.hold(TOPIC, None)
    await harness.start()
    assert harness.names() == ["pod-1-web"]
    assert harness.event("MessageIgnored")["data"]["cause"] == "WithdrawnRequest"
    await harness.request()
    assert harness.names() == ["pod-1-web", "pod-2-web"]


async def test_reconnecting_bridge_does_not_revive_a_request(harness: ControllerHarness) -> None:
    await harness.begin()
    await deliver(harness, b"1", "evictd/v1/edge/bridge")
    await harness.request()
    await deliver(harness, b"")
    for is_retained in (False, True):  # the requester's deletion, then the controller's copy
        observe(harness, b"", is_retained=is_retained)
    assert harness.event("MessageIgnored")["data"]["cause"] == "NotRetained"
    await harness.advance(20)
    await deliver(harness, b"1", "evictd/v1/edge/bridge")
    await deliver(harness, encode(intent="Eviction"))
    assert harness.names() == ["pod-1-web"]
    await harness.advance(BRIDGE_LISTING_SECONDS)
    await harness.request()
    assert harness.names() == ["pod-1-web", "pod-2-web"]


async def test_deletion_of_an_unknown_request_is_not_copied(harness: ControllerHarness) -> None:
    await harness.begin()
    harness.router.retained[TOPIC] = b"rejected"
    await deliver(harness, b"")
    observe(harness, b"", is_retained=False)
    assert harness.router.retained[TOPIC] == b"rejected"


async def test_records_are_bounded(
    harness: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(withdrawals, "WITHDRAWALS_MAX", 2)
    await harness.begin()
    for name in "abc":
        await harness.request(name)
        await harness.withdraw(name)
    assert list(await harness.journal.records()) == [request_topic(name, MOVER) for name in "bc"]


@pytest.mark.parametrize("payload", [encode(intent="Withdrawn"), b""])
async def test_withdrawal_under_another_name_names_the_request(
    harness: ControllerHarness, payload: bytes
) -> None:
    await harness.begin()
    await harness.request()
    await deliver(harness, payload, request_topic("undo", MOVER))
    assert harness.event("MessageIgnored")["data"]["message"].endswith(TOPIC)


async def test_repeated_withdrawal_beside_another_request_gets_no_warning(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.request("other")
    for payload in (encode(intent="Withdrawn"), encode(intent="Withdrawn"), b"", b""):
        await deliver(harness, payload)
    assert "MessageIgnored" not in harness.reasons()


@pytest.mark.parametrize(
    "payload",
    [b'{"spec":{"intent":"Withdrawn"}}', b'{"intent":"Withdrawn"}', encode(intent="Withdrawn")],
)
async def test_incomplete_withdrawal_asks_for_the_whole_request(
    harness: ControllerHarness, payload: bytes
) -> None:
    await harness.begin()
    await harness.request(type="SoftWithDeadline", deadlineSeconds=60)
    await deliver(harness, payload)
    message = harness.event("MessageRejected")["data"]["message"]
    assert "send the whole request" in message
    assert "immutable" not in message
    assert "another request name" not in message


async def test_missing_uid_is_located(harness: ControllerHarness) -> None:
    await harness.begin()
    await deliver(harness, encode(intent="Eviction", target={"pod": {"name": "web"}}))
    message = harness.event("MessageRejected")["data"]["message"]
    assert f"evictd/v1/edge/observation, where it is now {WEB}" in message

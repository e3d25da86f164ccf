"""Routing of messages to targets: remote nodes, invalid or outdated input, and request limits."""

from datetime import timedelta

import msgspec
import pytest
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    DRAIN,
    OTHER,
    WEB,
    ControllerHarness,
    request_topic,
    web,
    web_with_drain,
)

from evictd.core.time import Now
from evictd.system.clock import LoopClock
from evictd.workers.controller import message_routing
from evictd.workers.controller.message_routing import REQUESTS_OF_TARGET_MAX
from evictd_schemas import topics

pytestmark = pytest.mark.looptime


async def test_remote_node_expires_after_a_day_without_observations(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    topic = request_topic("move", "acme.io/mover")
    remote = topic.replace("/edge/", "/far/")
    await harness.publish(
        topics.OBSERVATION.at("far"),
        {"node": "far", "time": harness.time(), "signals": {}, "pods": [web()]},
    )
    harness.router.publish(remote, harness.router.retained[topic], retain=True)
    await harness.settle()
    await harness.advance(23 * 3600)
    assert [name for name in harness.router.retained if "/far/evictions/" in name]
    await harness.advance(3 * 3600)
    assert [name for name in harness.router.retained if "/far/evictions/" in name] == []
    assert f"{remote}/status" not in harness.router.retained
    assert {key.split("/")[0] for key in harness.worker.states} == {"edge"}


async def test_request_that_contradicts_its_topic_is_rejected(harness: ControllerHarness) -> None:
    await harness.begin()
    body = {"target": {"pod": {"name": "web", "uid": WEB}}, "intent": "Eviction"}
    await harness.publish(
        request_topic("move", "acme.io/mover"),
        {"metadata": {"name": "other"}, "spec": {**body, "requester": "acme.io/else"}},
    )
    problems = harness.event("MessageRejected")["data"]["problems"]
    assert {item["field"] for item in problems} == {"metadata.name", "spec.requester"}
    assert harness.request_result() == ("True", "EvictionInvalid")


async def test_repeated_invalid_payload_gets_one_rejection_event(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    for _ in range(3):
        await harness.request(uid="no uid")
    assert harness.reasons().count("MessageRejected") == 1
    assert harness.worker.decoder.rejected == 3


async def test_changing_target_requires_deleting_request_first(harness: ControllerHarness) -> None:
    await harness.begin()
    db = {"namespace": "shop", "name": "db", "uid": WEB.replace("0d9f", "4d9f")}
    await harness.observe(web(), db)
    await harness.request()
    await harness.request(pod="db", uid=db["uid"])
    assert harness.event("MessageRejected")["data"]["field"] == "spec.target"
    before = harness.status()
    await harness.advance(1)
    await harness.withdraw()
    await harness.request(pod="db", uid=db["uid"])
    after = harness.status()
    assert before is not None
    assert after is not None
    assert before.uid != after.uid
    assert harness.states("pod-1-db") == {DEFAULT: "Active"}


async def test_wrong_name_with_valid_uid_does_not_affect_real_target(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.request(name="wrong", requester="acme.io/second", pod="other")
    await harness.observe()
    assert harness.request_result("wrong", "acme.io/second") == ("True", "EvictionInvalid")
    eviction = harness.eviction()
    assert eviction is not None
    assert [item.name for item in eviction.status.requesters] == ["acme.io/mover"]


async def test_spec_change_increments_generation(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.request()
    status = harness.status()
    assert status is not None
    assert (status.generation, status.observed_generation) == (1, 1)
    await harness.request(reason={"signal": "pid.available"})
    status = harness.status()
    assert status is not None
    assert (status.generation, status.observed_generation) == (2, 2)
    eviction = harness.eviction()
    assert eviction is not None
    assert status.eviction is not None
    assert status.eviction.uid == eviction.metadata.uid


@pytest.mark.parametrize("jump", [timedelta(days=400), timedelta(days=-400)])
async def test_wall_clock_jump_keeps_deadlines(
    harness: ControllerHarness, monkeypatch: pytest.MonkeyPatch, jump: timedelta
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60, heartbeatDeadlineSeconds=100))
    await harness.request()
    real_now = LoopClock.now

    def jumped(clock: LoopClock) -> Now:
        now = real_now(clock)
        return msgspec.structs.replace(now, utc=now.utc + jump)

    await harness.advance(30)
    monkeypatch.setattr(LoopClock, "now", jumped)
    await harness.report(DRAIN, heartbeatTime=harness.time(jump.total_seconds()))
    await harness.advance(99)
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.advance(2)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


async def test_older_revision_never_replaces_newer(harness: ControllerHarness) -> None:
    await harness.begin()
    topic = request_topic("move", "acme.io/mover")
    await harness.request()
    request = msgspec.json.decode(harness.router.retained[topic])
    withdrawn = {"spec": {**request["spec"], "intent": "Withdrawn"}}
    await harness.publish(topic, {**request, "epoch": 7, "rev": 2})
    await harness.publish(topic, {**withdrawn, "epoch": 7, "rev": 1})
    await harness.publish(topic, {**withdrawn, "epoch": 6, "rev": 9})
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.publish(topic, {**withdrawn, "epoch": 7, "rev": 3})
    assert harness.eviction_result() == ("True", "CanceledDueToNoRequesters")


async def test_requests_per_target_are_limited(harness: ControllerHarness) -> None:
    await harness.begin()
    for number in range(REQUESTS_OF_TARGET_MAX):
        await harness.request(name=f"move-{number}")
    assert "MessageRejected" not in harness.reasons()
    await harness.request(name="one-too-many")
    assert harness.event("MessageRejected")["data"]["field"] == "spec.target"
    assert harness.request_result("one-too-many") == ("True", "EvictionInvalid")
    await harness.withdraw(name="move-7")
    await harness.request(name="another")
    assert harness.request_result("another") == ("False", "AwaitingEviction")
    eviction = harness.eviction()
    assert eviction is not None
    assert len(eviction.metadata.owner_references) == REQUESTS_OF_TARGET_MAX


async def test_pressure_request_is_exempt_from_total_limit(
    harness: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Final requests that were never deleted still count toward the limit."""
    monkeypatch.setattr(message_routing, "REQUESTS_MAX", 2)
    await harness.begin()
    await harness.request(name="first")
    await harness.report(completionTime=harness.time(), targetGone=True)
    await harness.request(name="second")
    await harness.request(name="third")
    assert harness.event("MessageRejected")["data"]["field"] == "topic"
    await harness.observe(web(OTHER))
    await harness.request(requester="evictd.io/node-pressure", uid=OTHER, type="Hard")
    assert harness.request_result(requester="evictd.io/node-pressure") == (
        "False",
        "AwaitingEviction",
    )


async def test_observation_from_same_boot_is_ordered_by_sample_time(
    harness: ControllerHarness,
) -> None:
    """An observation taken before the request proves nothing, even if it arrives later."""
    harness.boot_id = "b00t"
    await harness.start()
    await harness.advance(100)
    await harness.observe(empty=True, bootId="b00t", uptimeSeconds=90)
    await harness.request()
    await harness.observe(empty=True, bootId="b00t", uptimeSeconds=99)
    assert harness.request_result() == ("False", "AwaitingEviction")
    await harness.observe(empty=True, bootId="b00t", uptimeSeconds=101)
    assert harness.request_result() == ("True", "EvictionInvalid")


async def test_pod_in_scheduling_group_is_refused(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web(schedulingGroup="g"))
    await harness.request()
    assert harness.request_result() == ("True", "EvictionInvalid")
    assert harness.names() == []


async def test_eviction_is_canceled_when_pod_becomes_protected(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.observe(web(protected=True))
    assert harness.states() == {DEFAULT: "Canceled"}
    assert harness.eviction_result() == ("True", "CanceledDueToNoRequesters")
    assert harness.request_result() == ("True", "EvictionInvalid")


async def test_responder_is_canceled_when_pod_joins_scheduling_group(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.observe(web(schedulingGroup="g"))
    assert harness.states() == {DEFAULT: "Canceled"}
    assert harness.eviction_result() == ("True", "EvictionInvalid")


async def test_deleted_observation_does_not_prove_absence(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.publish(topics.OBSERVATION.at("edge"), None)
    await harness.advance(10)
    assert harness.request_result() == ("False", "AwaitingEviction")
    assert harness.states() == {DEFAULT: "Active"}


@pytest.mark.parametrize("name", ["web-", "web.", "web-.-"])
async def test_names_differing_in_trailing_punctuation_get_separate_evictions(
    harness: ControllerHarness, name: str
) -> None:
    """Eviction names drop trailing dashes and dots, so these could otherwise collide."""
    await harness.begin()
    await harness.observe(web(), web(uid=OTHER, name=name))
    await harness.request()
    await harness.request(name="other", pod=name, uid=OTHER)
    assert harness.names() == ["pod-1-web", "pod-2-web"]
    await harness.observe(web(uid=OTHER, name=name))
    await harness.advance(6)
    assert harness.request_result() == ("False", "Succeeded")
    assert harness.request_result("other") == ("False", "AwaitingEviction")

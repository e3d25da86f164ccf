"""The request lifecycle, as requesters and responders see it on the bus."""

from typing import Any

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

from evictd.core.protocol.constants import SUCCESS_KEPT_SECONDS
from evictd.framework.inbox import BATCH_INPUTS_MAX

pytestmark = pytest.mark.looptime


async def test_builtin_stop_emits_one_evicted_event(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request(reason={"signal": "memory.available"})
    assert harness.states() == {DEFAULT: "Active"}
    assert harness.request_result() == ("False", "AwaitingEviction")
    await harness.advance(7)
    await harness.report(completionTime=harness.time(), targetGone=True, message="stopped")
    assert harness.states() == {DEFAULT: "Completed"}
    assert harness.request_result() == ("False", "Succeeded")
    assert harness.reasons() == [
        "EvictionRequested",
        "ResponderActive",
        "ResponderCompleted",
        "Evicted",
    ]
    data = harness.event("Evicted")["data"]
    assert data["pod"] == {"namespace": "shop", "name": "web", "uid": WEB}
    assert (data["node"], data["signal"]) == ("edge", "memory.available")
    assert (data["requesters"], data["responder"]) == (["acme.io/mover"], DEFAULT)
    assert (data["forced"], data["tookSeconds"]) == (None, 7.0)


async def test_events_do_not_blame_pressure_for_another_requesters_reason(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    annotations = {"note": "ask Ada", "cause_growth": "it grew"}
    await harness.request(
        reason={"signal": "memory.available", "message": "planned move", "annotations": annotations}
    )
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.event("EvictionRequested")["data"]["message"].endswith(": planned move")
    evicted = harness.event("Evicted")["data"]["message"]
    assert evicted.startswith("Evicted shop/web: requested by acme.io/mover")


async def test_target_is_gone_when_live_complete_observation_omits_it(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.observe(empty=True, podsComplete=False)
    await harness.advance(6)
    assert harness.request_result() == ("False", "AwaitingEviction")
    await harness.observe(empty=True)
    assert harness.request_result() == ("False", "AwaitingEviction"), (
        "the responder has 5 s to report"
    )
    await harness.advance(6)
    assert harness.request_result() == ("False", "Succeeded")
    assert harness.states() == {DEFAULT: "Interrupted"}


async def test_same_name_with_new_uid_is_another_target(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.observe(web(uid=OTHER))
    await harness.advance(6)
    assert harness.request_result() == ("False", "Succeeded")
    await harness.request(name="again", uid=OTHER)
    assert harness.names() == ["pod-1-web", "pod-2-web"]


async def test_request_waits_for_first_observation() -> None:
    harness = ControllerHarness()
    await harness.start()
    await harness.request()
    status = harness.status()
    assert status is not None
    assert harness.request_result() == ("False", "AwaitingEviction")
    assert {item.message for item in status.conditions} == {"no observation of node edge yet"}
    assert harness.names() == []
    await harness.observe(web())
    assert harness.states() == {DEFAULT: "Active"}
    await harness.kill()


async def test_only_observation_after_request_proves_absence() -> None:
    harness = ControllerHarness()
    await harness.start()
    await harness.observe(empty=True)
    await harness.request()
    assert harness.request_result() == ("False", "AwaitingEviction")
    await harness.observe(empty=True)
    assert harness.request_result() == ("True", "EvictionInvalid")
    status = harness.status()
    assert status is not None
    assert (
        status.conditions[0].message
        == "Target pod not found. Node edge lists no pods in namespace shop."
    )
    await harness.observe(web())
    assert harness.request_result() == ("True", "EvictionInvalid"), (
        "only a spec change is rechecked"
    )
    await harness.request(gracePeriodSeconds=60)
    assert harness.states() == {DEFAULT: "Active"}
    await harness.kill()


async def test_requesters_share_eviction_until_last_withdraws(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.request(name="other", requester="acme.io/second")
    assert harness.names() == ["pod-1-web"]
    await harness.withdraw()
    eviction = harness.eviction()
    assert eviction is not None
    intents = {item.name: item.intent for item in eviction.status.requesters}
    assert intents == {"acme.io/mover": "Withdrawn", "acme.io/second": "Eviction"}
    assert harness.status() is None
    await harness.request(name="other", requester="acme.io/second", intent="Withdrawn")
    assert harness.eviction_result() == ("True", "CanceledDueToNoRequesters")
    assert harness.states() == {DEFAULT: "Canceled"}
    assert harness.reasons()[-1] == "EvictionCanceled"


async def test_finished_eviction_and_reports_are_deleted_after_delay(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.report("acme.io/stranger", message="not in the chain")
    await harness.report(completionTime=harness.time(), targetGone=True)
    await harness.withdraw()
    await harness.advance(59)
    assert harness.names() == ["pod-1-web"]
    await harness.advance(2)
    assert [topic for topic in harness.router.retained if "/evictions/" in topic] == []
    assert harness.worker.states == {}


async def test_successful_eviction_expires_after_a_day_despite_remaining_request(
    harness: ControllerHarness,
) -> None:
    """The request keeps its final status and starts no new Eviction."""
    await harness.begin()
    await harness.request()
    pending = harness.status()
    assert pending is not None
    assert pending.final_time is None
    await harness.report(completionTime=harness.time(), targetGone=True)
    final = harness.status()
    assert final is not None
    assert final.final_time == next(
        item.last_transition_time for item in final.conditions if item.type == "TargetEvicted"
    )
    await harness.advance(SUCCESS_KEPT_SECONDS - 60)
    assert harness.names() == ["pod-1-web"]
    await harness.advance(120)
    assert [topic for topic in harness.router.retained if "/evictions/" in topic] == []
    assert harness.status() == final
    assert harness.request_result() == ("False", "Succeeded")
    reasons = harness.reasons()
    await harness.kill()
    await harness.start()
    await harness.observe(web())
    await harness.advance(60)
    assert harness.names() == []
    assert harness.reasons() == reasons
    status = harness.status()
    assert status is not None
    assert (status.uid, status.final_time) == (final.uid, final.final_time)


async def test_spec_change_reopens_final_request(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web(critical=True))
    await harness.request()
    status = harness.status()
    assert status is not None
    assert status.final_time is not None
    await harness.observe(web())
    await harness.request(gracePeriodSeconds=60)
    status = harness.status()
    assert status is not None
    assert status.final_time is None


async def test_retryable_failure_is_published_until_resolved(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    retryable_failure = {"cause": "Budget", "attempts": 3, "nextTryTime": harness.time(20)}
    await harness.report(message="kept", setback=retryable_failure)
    eviction = harness.eviction()
    assert eviction is not None
    published = eviction.status.responders[0].retryable_failure
    assert published is not None
    assert (published.cause, published.attempts) == ("Budget", 3)
    await harness.advance(20)
    await harness.report(message="stopping")
    await harness.advance(1)
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.responders[0].retryable_failure is None


@pytest.mark.parametrize(
    "retryable_failure", [{"cause": "x" * 101}, {"cause": "x", "attempts": -1}]
)
async def test_invalid_retryable_failure_is_rejected(
    harness: ControllerHarness, retryable_failure: dict[str, Any]
) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(message="kept", setback=retryable_failure)
    assert harness.reasons()[-1] == "MessageRejected"


async def test_requested_event_is_emitted_once_intent_becomes_eviction(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(intent="Withdrawn")
    assert harness.reasons() == []
    await harness.request()
    await harness.request(gracePeriodSeconds=60)
    assert harness.reasons() == ["EvictionRequested", "ResponderActive"]


async def test_hard_request_skips_custom_responders(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(name="soft", requester="evictd.io/node-pressure")
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.request(name="soft", requester="evictd.io/node-pressure", type="Hard")
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.type == "Hard"
    assert eviction.status.forced is not None
    assert eviction.status.forced.by == "evictd.io/node-pressure"
    assert eviction.status.responders[0].interrupted_reason == "Hard"


async def test_initially_hard_request_never_starts_custom_responder(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(requester="evictd.io/node-pressure", type="Hard")
    eviction = harness.eviction()
    assert eviction is not None
    drain, default = eviction.status.responders
    assert (drain.start_time, drain.interrupted_reason) == (None, "Hard")
    assert default.start_time is not None
    assert harness.reasons().count("ResponderActive") == 1


async def test_hard_request_from_unauthorized_requester_is_rejected(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(type="Hard")
    assert harness.request_result() == ("True", "EvictionInvalid")
    problem = harness.event("MessageRejected")["data"]
    assert problem["field"] == "spec.type"


async def test_request_type_can_only_become_stricter(harness: ControllerHarness) -> None:
    await harness.begin()
    requester = "evictd.io/node-pressure"
    await harness.request(requester=requester, type="Hard")
    await harness.request(requester=requester, type="Soft")
    assert harness.event("MessageRejected")["data"]["field"] == "spec.type"
    await harness.withdraw(requester=requester)
    await harness.request(requester=requester, type="Soft")
    assert harness.names() == ["pod-1-web", "pod-2-web"]


async def test_request_becomes_hard_at_its_deadline(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(type="SoftWithDeadline", deadlineSeconds=120)
    await harness.advance(119)
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.advance(2)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


async def test_request_deadline_is_never_postponed(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(type="SoftWithDeadline", deadlineSeconds=120)
    await harness.advance(60)
    await harness.request(type="SoftWithDeadline", deadlineSeconds=600)
    await harness.advance(61)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


@pytest.mark.parametrize("fields", [{"critical": True}, {"protected": True}])
async def test_critical_or_protected_target_is_refused(
    harness: ControllerHarness, fields: dict[str, bool]
) -> None:
    await harness.begin()
    await harness.observe(web(**fields))
    await harness.request(requester="evictd.io/node-pressure", type="Hard")
    assert harness.request_result("move", "evictd.io/node-pressure") == ("True", "EvictionInvalid")
    assert harness.names() == []
    assert harness.reasons()[-1] == "EvictionFailed"


async def test_critical_priority_refuses_only_pressure_on_kubernetes(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web(runtime="kubernetes", priority=2_000_000_000))
    await harness.request(requester="evictd.io/node-pressure")
    assert harness.request_result("move", "evictd.io/node-pressure") == ("True", "EvictionInvalid")
    await harness.request()
    assert harness.states() == {DEFAULT: "Active"}


async def test_only_hard_requester_may_shorten_grace_period(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web(terminationGracePeriodSeconds=30))
    await harness.request(gracePeriodSeconds=5)
    assert harness.request_result() == ("True", "EvictionInvalid")
    await harness.request(name="own", requester="evictd.io/node-pressure", gracePeriodSeconds=5)
    await harness.request(name="long", requester="acme.io/third", gracePeriodSeconds=40)
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.grace_period_seconds == 5
    assert "acme.io/mover" not in [item.name for item in eviction.status.requesters]


@pytest.mark.parametrize(("kind", "seconds"), [("Soft", 1), ("Hard", 0)])
async def test_soft_eviction_for_pressure_gets_at_least_a_second(
    harness: ControllerHarness, kind: str, seconds: int
) -> None:
    await harness.begin()
    await harness.request(requester="evictd.io/node-pressure", type=kind, gracePeriodSeconds=0)
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.grace_period_seconds == seconds


async def test_changed_statistics_cause_no_journal_write(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    before = harness.journal.kept.copy()
    await harness.observe(web(stats={"memory": {"workingSetBytes": 7}}))
    await harness.observe(web(stats={"memory": {"workingSetBytes": 8}}))
    assert harness.journal.kept.keys() == before.keys()
    assert all(harness.journal.kept[key] is before[key] for key in before)


async def test_hundreds_of_targets_are_served(harness: ControllerHarness) -> None:
    await harness.begin()
    pods = [
        {"namespace": "shop", "name": f"p{number}", "uid": f"{number:08x}{WEB[8:]}"}
        for number in range(300)
    ]
    await harness.observe(*pods)
    for pod in pods:
        await harness.request(name=pod["name"], pod=pod["name"], uid=pod["uid"])
    assert len(harness.names()) == 300
    await harness.observe(empty=True)
    await harness.advance(6)
    assert harness.reasons().count("Evicted") == 300


async def test_pressure_request_is_served_before_earlier_requests(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    for number in range(3 * BATCH_INPUTS_MAX):
        requester = "acme.io/mover"
        target = {"pod": {"name": f"p{number}", "uid": OTHER}}
        body = {"target": target, "requester": requester, "intent": "Eviction"}
        payload = msgspec.json.encode({"spec": body})
        harness.router.publish(request_topic(f"p{number}", requester), payload, retain=True)
    await harness.request(requester="evictd.io/node-pressure", type="Hard")
    requesters = [
        item["data"]["requester"] for item in harness.recorder.events if "requester" in item["data"]
    ]
    assert requesters[0] == "evictd.io/node-pressure"
    assert len(requesters) == 3 * BATCH_INPUTS_MAX + 1


async def test_queue_priority_survives_restart_and_ends_with_pressure_request(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request(requester="evictd.io/node-pressure", type="Hard")
    assert len(harness.inbox.urgent_keys) == 1
    await harness.kill()
    await harness.start()
    assert len(harness.inbox.urgent_keys) == 1
    await harness.withdraw(requester="evictd.io/node-pressure")
    assert not harness.inbox.urgent_keys


MEMORY = {"signal": "memory.available"}
BACK_OFF = {**MEMORY, "annotations": {"restore": "in 10 s", "back_off": "it ran for only 2 s"}}
PROMPT = {**MEMORY, "annotations": {"restore": "at once", "returns_soon": "true"}}
COMMAND = "it stays stopped; to start it, run `evictd restore shop/web`"


@pytest.mark.parametrize("is_observed_first", [False, True])
@pytest.mark.parametrize(
    ("fields", "reason", "restore", "text"),
    [
        ({}, MEMORY, "auto", "it starts again once the pressure has ended and it fits"),
        ({}, PROMPT, "auto", "it starts again at once"),
        ({"restore": "manual"}, PROMPT, "manual", COMMAND),
        ({}, BACK_OFF, "backOff", "it starts again in 10 s, because it ran for only 2 s"),
        ({}, {"signal": "nodefs.available"}, "manual", COMMAND),
        ({}, {}, "manual", COMMAND),
        ({"restore": "manual"}, MEMORY, "manual", COMMAND),
        ({"kind": "SwarmTask"}, MEMORY, "external", "Swarm replaces the task"),
        ({"runtime": "cgroup"}, MEMORY, "external", "evictd does not start it again"),
    ],
)
async def test_evicted_event_says_how_the_workload_returns(
    harness, *, is_observed_first, fields, reason, restore, text
):
    await harness.start()
    await harness.observe(web() | fields)
    await harness.request(reason=reason)
    await harness.report(heartbeatTime=harness.time(), pointOfNoReturn=True)
    if is_observed_first:
        await harness.observe(empty=True)
    await harness.report(completionTime=harness.time(), targetGone=True)
    data = harness.event("Evicted")["data"]
    assert data["restore"] == restore
    assert ("returnsSoon" in data) == (reason is PROMPT and restore == "auto")
    assert data["message"].endswith(f"; {text}")


GROWTH = {**MEMORY, "annotations": {"cause_growth": "shop/web grew"}}
WITH_POLICY = {"runtime": "docker"}
WITHOUT_POLICY = {"runtime": "docker", "lacksRestartPolicy": True}


@pytest.mark.parametrize(
    ("fields", "skips_restore", "is_back", "restore", "outlook"),
    [
        (WITH_POLICY, True, False, "external", "its restart policy starts it again"),
        (WITH_POLICY, True, True, "external", "it is already running again"),
        (WITHOUT_POLICY, False, False, "auto", "it starts again once the pressure has ended"),
        (WITHOUT_POLICY, True, False, "external", "it has no restart policy, so it stays stopped"),
    ],
)
async def test_evicted_event_says_what_follows_a_kill_by_the_kernel(
    harness, *, fields, skips_restore, is_back, restore, outlook
):
    await harness.start()
    await harness.observe(web() | fields)
    await harness.request(requester="evictd.io/node-pressure", reason=GROWTH)
    await harness.report(heartbeatTime=harness.time(), pointOfNoReturn=True)
    if is_back:
        await harness.observe(web() | fields | {"uid": OTHER})
    await harness.report(targetGone=True, oomKilled=True, skipsRestore=skips_restore)
    data = harness.event("Evicted")["data"]
    assert (data["oomKilled"], data["restore"]) == (True, restore)
    assert data["outlook"].startswith(outlook)
    assert data["message"] == (
        "shop/web grew, and memory ran low; shop/web was killed by the kernel's OOM killer before "
        f"evictd could stop it; {data['outlook']}"
    )


@pytest.mark.parametrize("worker", ["evictor", "responder"])
@pytest.mark.parametrize(("status", "restore"), [("ready", "external"), ("lost", "auto")])
async def test_no_restore_is_promised_while_a_custom_worker_is_connected(
    harness, *, worker, status, restore
):
    await harness.begin()
    topic = f"evictd/v1/edge/workers/{worker}"
    await harness.publish(topic, {"worker": worker, "status": "ready"})
    await harness.publish(topic, {"worker": worker, "status": status})
    await harness.request(reason=MEMORY)
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.event("Evicted")["data"]["restore"] == restore


async def test_no_restore_is_promised_for_a_workload_that_is_back_before_the_report(harness):
    await harness.begin()
    await harness.request(reason=MEMORY)
    await harness.report(heartbeatTime=harness.time(), pointOfNoReturn=True)
    await harness.observe(web() | {"uid": OTHER})
    await harness.advance(10)
    data = harness.event("Evicted")["data"]
    assert (data["restore"], data["outlook"]) == ("external", "it is already running again")


async def test_target_that_scaling_renames_is_not_taken_for_evicted(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.observe(web(name="web-1", service="web"))
    await harness.advance(60)
    await harness.observe(web(name="web-1", service="web"))
    assert harness.states() == {DEFAULT: "Active"}
    await harness.observe(empty=True)
    await harness.advance(60)
    assert "Evicted" in harness.reasons()

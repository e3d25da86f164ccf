"""Responder activation, deadlines and progress reports."""

from datetime import datetime

import pytest
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    DRAIN,
    ControllerHarness,
    web_with_drain,
)

pytestmark = pytest.mark.looptime


async def test_responder_uses_its_declared_deadlines(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60, heartbeatDeadlineSeconds=300))
    await harness.request()
    eviction = harness.eviction()
    assert eviction is not None
    start, deadline = (
        eviction.status.responders[0].start_time,
        eviction.status.responders[0].deadline_time,
    )
    assert start is not None
    assert deadline is not None
    assert (deadline - start).total_seconds() == 60
    await harness.advance(50)
    await harness.report(DRAIN, heartbeatTime=harness.time())
    await harness.advance(299)
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.advance(2)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.responders[0].interrupted_reason == "HeartbeatDeadline"
    assert harness.event("ResponderInterrupted")["data"]["interruptedReason"] == "HeartbeatDeadline"


async def test_start_deadline_applies_without_heartbeat(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    await harness.request()
    await harness.advance(61)
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.responders[0].interrupted_reason == "StartDeadline"


async def test_identical_report_is_not_a_heartbeat(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60, heartbeatDeadlineSeconds=100))
    await harness.request()
    for _ in range(4):
        await harness.report(DRAIN, message="copying")
        await harness.advance(30)
    assert harness.states()[DRAIN] == "Interrupted"


async def test_heartbeat_is_clamped_between_start_and_now(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.advance(100)
    await harness.report(DRAIN, heartbeatTime=harness.time(-5000))
    eviction = harness.eviction()
    assert eviction is not None
    entry = eviction.status.responders[0]
    assert entry.heartbeat_time == entry.start_time
    await harness.advance(21)
    await harness.report(DRAIN, heartbeatTime=harness.time(20))
    eviction = harness.eviction()
    assert eviction is not None
    entry = eviction.status.responders[0]
    assert entry.start_time is not None
    assert entry.heartbeat_time is not None
    assert (entry.heartbeat_time - entry.start_time).total_seconds() == 121


async def test_expected_completion_is_clamped_to_start(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.advance(100)
    await harness.report(DRAIN, expectedCompletionTime=harness.time(-5000))
    eviction = harness.eviction()
    assert eviction is not None
    entry = eviction.status.responders[0]
    assert entry.expected_completion_time == entry.start_time


async def test_report_from_future_is_rejected(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(heartbeatTime=harness.time(31))
    assert harness.event("MessageRejected")["data"]["field"] == "heartbeatTime"
    assert harness.states() == {DEFAULT: "Active"}


async def test_report_from_inactive_responder_is_rejected(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DEFAULT, completionTime=harness.time())
    assert harness.event("MessageRejected")["data"]["field"] == "topic"
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}


async def test_late_report_is_ignored_for_a_minute_then_rejected(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    await harness.request()
    await harness.advance(61)
    await harness.report(DRAIN, message="still here")
    assert "MessageRejected" not in harness.reasons()
    assert harness.worker.ignored == 1
    await harness.advance(61)
    await harness.report(DRAIN, message="and here")
    assert "MessageRejected" in harness.reasons()


async def test_report_for_another_eviction_uid_is_ignored(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(evictionUid="3d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11", message="old")
    assert harness.states() == {DEFAULT: "Active"}
    assert harness.worker.ignored == 1
    assert "MessageRejected" not in harness.reasons()


async def test_withdrawal_past_point_of_no_return_keeps_responder_active(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60, heartbeatDeadlineSeconds=100))
    await harness.request()
    await harness.report(DRAIN, pointOfNoReturn=True, heartbeatTime=harness.time())
    await harness.request(intent="Withdrawn")
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.requesters[0].intent == "Withdrawn"
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.advance(101)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
    assert harness.eviction_result() == ("False", "AwaitingEviction")


async def test_eviction_can_succeed_after_withdrawal_past_point_of_no_return(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(pointOfNoReturn=True)
    await harness.withdraw()
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.reasons()[-1] == "Evicted"


async def test_lost_responder_is_interrupted_after_ten_seconds(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.register(DRAIN, status="ready", epoch=1, connection=1)
    await harness.request()
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.advance(9)
    assert harness.states()[DRAIN] == "Active"
    await harness.advance(2)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
    assert harness.event("ResponderInterrupted")["data"]["interruptedReason"] == "ResponderLost"


async def test_responder_that_reconnects_in_time_stays_active(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.register(DRAIN, status="ready", epoch=1, connection=1)
    await harness.request()
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.advance(8)
    await harness.register(DRAIN, status="ready", epoch=1, connection=2)
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.advance(60)
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}


async def test_two_missed_heartbeats_emit_one_stale_event(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.register(DRAIN, status="ready", heartbeatSeconds=30)
    await harness.request()
    await harness.advance(59)
    assert "ResponderStale" not in harness.reasons()
    await harness.advance(100)
    assert harness.reasons().count("ResponderStale") == 1
    assert harness.states()[DRAIN] == "Active", "a stale responder stays Active"


async def test_registered_responders_handle_only_selected_pods(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.register(DRAIN, status="ready", selector={"matchLabels": {"app": "db"}})
    await harness.register("acme.io/all", status="ready", namespaces=["shop"])
    await harness.register("acme.io/none", status="ready", namespaces=["bank"])
    await harness.request()
    assert harness.states() == {"acme.io/all": "Active", DEFAULT: "Inactive"}


async def test_result_waits_for_observation_after_last_completion(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(completionTime=harness.time())
    assert harness.states() == {DEFAULT: "Completed"}
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.observe()
    assert harness.eviction_result() == ("True", "NoFurtherResponder")


async def test_wait_for_final_observation_times_out_after_thirty_seconds(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(completionTime=harness.time())
    await harness.advance(29)
    assert harness.eviction_result() == ("False", "AwaitingEviction")
    await harness.advance(2)
    assert harness.eviction_result() == ("True", "NoFurtherResponder")


async def test_final_observation_can_confirm_success(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(completionTime=harness.time())
    await harness.observe(empty=True)
    assert harness.request_result() == ("False", "Succeeded")
    assert harness.states() == {DEFAULT: "Completed"}


async def test_backoff_between_rounds_doubles(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    for number, pause in ((1, 30), (2, 60), (3, 120)):
        await harness.report(name=f"pod-{number}-web", completionTime=harness.time())
        await harness.observe()
        assert harness.eviction_result(f"pod-{number}-web") == ("True", "NoFurtherResponder")
        assert harness.request_result() == ("True", "NoFurtherResponder")
        await harness.advance(pause - 1.5)
        assert f"pod-{number + 1}-web" not in harness.names()
        await harness.advance(2)
        assert harness.states(f"pod-{number + 1}-web") == {DEFAULT: "Active"}
        assert harness.request_result() == ("False", "AwaitingEviction")
    eviction = harness.eviction("pod-4-web")
    assert eviction is not None
    assert eviction.status.round == 3


async def test_new_request_skips_backoff(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    await harness.report(completionTime=harness.time())
    await harness.observe()
    await harness.advance(2)
    await harness.request(name="hard", requester="evictd.io/node-pressure", type="Hard")
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}


async def test_progress_is_published_at_most_every_twenty_seconds(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(heartbeatDeadlineSeconds=30))
    await harness.request()
    revisions = []
    for number in range(100):
        await harness.report(DRAIN, message=f"{number} %")
        eviction = harness.eviction()
        assert eviction is not None
        revisions.append(eviction.rev)
        await harness.advance(0.5)
    assert len(set(revisions)) == 3
    await harness.advance(28)
    assert harness.states()[DRAIN] == "Active", "unpublished heartbeats still count"
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.responders[0].message == "99 %"
    await harness.advance(2)
    assert harness.states()[DRAIN] == "Interrupted"


@pytest.mark.parametrize(("deadline", "interval"), [(4, 2), (2, 0.5), (10, 9), (25, 15)])
async def test_shown_deadline_never_passes_while_a_responder_reports(
    harness: ControllerHarness, deadline: int, interval: float
) -> None:
    await harness.begin()
    await harness.advance(20)
    await harness.observe(web_with_drain(heartbeatDeadlineSeconds=deadline))
    await harness.request()
    for number in range(12):
        await harness.report(DRAIN, message=f"step {number}")
        await harness.advance(interval)
        eviction = harness.eviction()
        assert eviction is not None
        shown = eviction.status.responders[0].deadline_time
        assert shown is not None
        assert shown > datetime.fromisoformat(harness.time())
    await harness.advance(deadline)
    assert harness.event("ResponderInterrupted")["data"]["report"] == "step 11"


@pytest.mark.parametrize("ending", ["withdrawn", "hard", "lost", "gone"])
async def test_responder_keeps_its_last_report_however_it_ends(
    harness: ControllerHarness, ending: str
) -> None:
    await harness.begin()
    await harness.register(DRAIN, status="ready", epoch=1, connection=1)
    await harness.request()
    for message in ("first", "last"):
        await harness.report(DRAIN, message=message)
    if ending == "withdrawn":
        await harness.withdraw()
    elif ending == "hard":
        await harness.request(name="hard", requester="evictd.io/node-pressure", type="Hard")
    elif ending == "lost":
        await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    else:
        await harness.observe(empty=True)
    await harness.advance(12)
    eviction = harness.eviction()
    assert eviction is not None
    assert harness.states()[DRAIN] != "Active"
    assert eviction.status.responders[0].message == "last"


async def test_completion_and_point_of_no_return_are_published_immediately(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, message="begun")
    await harness.report(DRAIN, pointOfNoReturn=True, message="deleting")
    eviction = harness.eviction()
    assert eviction is not None
    assert eviction.status.responders[0].point_of_no_return
    await harness.report(DRAIN, completionTime=harness.time(), message="done")
    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}


async def test_target_gone_from_custom_responder_is_ignored(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, targetGone=True, completionTime=harness.time())
    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}
    assert harness.request_result() == ("False", "AwaitingEviction")


async def test_long_lost_responder_is_skipped_until_it_reconnects(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.register(DRAIN, status="ready", epoch=1, connection=1)
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.advance(11)
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.request()
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
    assert harness.reasons().count("ResponderActive") == 1
    await harness.register(DRAIN, status="ready", epoch=1, connection=2)
    await harness.withdraw()
    await harness.request(name="again")
    assert harness.states("pod-2-web") == {DRAIN: "Active", DEFAULT: "Inactive"}


@pytest.mark.parametrize("between", ["init", "disconnected"])
async def test_reconnect_timeout_runs_from_first_loss_until_ready(
    harness: ControllerHarness, between: str
) -> None:
    """This also applies to Evictions that start after the loss."""
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.register(DRAIN, status="lost", epoch=1, connection=1)
    await harness.advance(8)
    await harness.register(DRAIN, status=between, epoch=1, connection=2)
    await harness.register(DRAIN, status="lost", epoch=1, connection=2)
    await harness.advance(3)
    await harness.request()
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


@pytest.mark.parametrize(
    ("responder", "is_irreversible", "state"),
    [(DEFAULT, False, "Canceled"), (DEFAULT, True, "Active"), (DRAIN, False, "Active")],
)
async def test_withdrawal_during_a_stop_takes_effect_if_the_stop_is_refused(
    harness: ControllerHarness, responder: str, is_irreversible: bool, state: str
) -> None:
    await harness.begin()
    if responder == DRAIN:
        await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(responder, pointOfNoReturn=True)
    await harness.request(intent="Withdrawn")
    assert harness.states()[responder] == "Active"
    retryable_failure = {"cause": "DisruptionBudget", "attempts": 1, "nextTryTime": harness.time()}
    await harness.report(responder, pointOfNoReturn=is_irreversible, setback=retryable_failure)
    assert harness.states()[responder] == state


async def test_revision_of_a_report_is_retired_with_its_eviction(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, message="begun", epoch=1, rev=1)
    assert len(harness.worker.revisions._revisions) == 1
    await harness.withdraw()
    await harness.advance(120)
    assert harness.eviction() is None
    assert not harness.worker.revisions._revisions

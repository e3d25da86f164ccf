"""Tests for the inputs and effects of the built-in responder's state machine."""

from datetime import timedelta

import msgspec
import pytest
from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    GONE,
    POD,
    REPORT_TOPIC,
    START,
    UID,
    StepDriver,
    begin_stop,
    eviction,
    only,
    report,
)

from evictd.core.compiled_config import Rules
from evictd.core.effects import (
    Assigned,
    Publish,
    Retract,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
    WakeAt,
)
from evictd.workers.responder.policy.state import LookupResult, LookUpWorkload, StopEnded, StopState
from evictd_schemas import Pod, Stopped
from evictd_schemas.values.decision import Mode


def test_activation_looks_up_pod_and_reports_before_stopping() -> None:
    responder = StepDriver()
    assert responder(Assigned(eviction=eviction())) == (LookUpWorkload(pod=responder.state.target),)
    effects = responder(LookupResult(uid=UID, pod=POD))
    first, second, third = effects
    assert isinstance(first, Publish)
    assert first.topic == REPORT_TOPIC
    assert report(effects).point_of_no_return
    assert not report(effects).target_gone
    assert report(effects).message == "stopping shop/web with a grace period of 30 s"
    assert second == Stop(pod=responder.state.target, grace_seconds=30, signal="memory.available")
    assert isinstance(third, WakeAt)


def test_confirmed_exit_is_reported_and_recorded() -> None:
    responder = StepDriver()
    begin_stop(responder)
    effects = responder(StopEnded(uid=UID, outcome=GONE), after=3)
    assert report(effects).target_gone
    assert report(effects).completion_time == START + timedelta(seconds=1003)
    assert effects[-1] == Publish(
        topic="evictd/v1/edge-7/stopped/shop/web",
        message=Stopped(
            uid=UID,
            runtime_id="3fa9",
            time=START + timedelta(seconds=1003),
            stop_time=START + timedelta(seconds=1000),
            signal="memory.available",
            eviction="web-0d9f6a52",
            restore="never",
            last_usage=512,
            last_processes=7,
            depends_on=("shop/db",),
            group="app",
        ),
    )
    assert responder(StopEnded(uid=UID, outcome=GONE)) == effects[:-1]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_nothing_is_stopped_outside_act_mode(mode: Mode) -> None:
    responder = StepDriver(Rules(node="edge-7", mode=mode))
    effects = begin_stop(responder)
    assert only(effects, Stop) == []
    assert report(effects).message == f"would have stopped shop/web; mode is {mode}"
    assert report(effects).completion_time is not None
    assert not report(effects).target_gone
    assert not report(effects).point_of_no_return


def test_dry_run_request_stops_nothing_in_act_mode() -> None:
    effects = begin_stop(StepDriver(), dry_run=True)
    assert only(effects, Stop) == []
    assert report(effects).message == "would have stopped shop/web; the request is a dry run"


@pytest.mark.parametrize("state", ["Inactive", "Canceled", "Interrupted", "Completed"])
def test_no_effects_unless_active(state: str) -> None:
    responder = StepDriver()
    assert responder(Assigned(eviction=eviction(state=state))) == ()
    assert responder(Tick()) == ()


@pytest.mark.parametrize("state", ["Canceled", "Interrupted"])
def test_deactivation_during_lookup_prevents_stop(state: str) -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    responder(Assigned(eviction=eviction(state=state)))
    assert responder(LookupResult(uid=UID, pod=POD)) == ()


def test_eviction_for_other_node_is_ignored() -> None:
    responder = StepDriver(Rules(node="other", mode=Mode.ACT))
    assert responder(Assigned(eviction=eviction())) == ()
    assert responder.state == StopState()


def test_unknown_uid_is_retried_without_report() -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    assert responder(LookupResult(uid=UID, pod=None)) == (WakeAt(boot_seconds=1005.0),)
    assert only(responder(Tick(), after=5), LookUpWorkload)
    assert responder(LookupResult(uid=UID, pod=None)) == (WakeAt(boot_seconds=1015.0),)
    other = structs.replace(POD, uid="another")
    responder(Tick(), after=10)
    assert responder(LookupResult(uid=UID, pod=other)) == (WakeAt(boot_seconds=1035.0),)


@pytest.mark.parametrize(
    ("pod", "why"),
    [
        (structs.replace(POD, critical=True), "shop/web: the workload is critical"),
        (structs.replace(POD, protected=True), "shop/web: the workload is protected"),
        (
            structs.replace(POD, protected=True, managed_by="Nomad"),
            "shop/web: the workload is protected, managed by Nomad",
        ),
    ],
)
def test_critical_or_protected_workload_is_refused(pod: Pod, why: str) -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    effects = responder(LookupResult(uid=UID, pod=pod))
    assert only(effects, Stop) == []
    assert report(effects).message == f"stop failed (attempts=1): {why}"
    assert not report(effects).point_of_no_return
    assert report(effects).completion_time is None
    retryable_failure = report(effects).retryable_failure
    assert retryable_failure is not None
    assert (retryable_failure.cause, retryable_failure.attempts) == ("Refused", 1)


def test_failed_stop_backs_off_up_to_ten_minutes() -> None:
    responder = StepDriver()
    begin_stop(responder)
    pauses = []
    for attempt in range(1, 10):
        failed = StopOutcome(result=StopResult.FAILED, why="engine does not answer")
        effects = responder(StopEnded(uid=UID, outcome=failed))
        assert report(effects).message == (
            f"stop failed (attempts={attempt}): shop/web: engine does not answer"
        )
        pauses.append(responder.state.next_boot_seconds - responder.seconds)
        retryable_failure, reported_time = (
            report(effects).retryable_failure,
            report(effects).heartbeat_time,
        )
        assert retryable_failure is not None
        assert retryable_failure.next_try_time is not None
        assert reported_time is not None
        assert (retryable_failure.cause, retryable_failure.attempts) == ("Failed", attempt)
        assert report(effects).message.endswith(f": {retryable_failure.cause_detail}")
        assert (retryable_failure.next_try_time - reported_time).total_seconds() == pauses[-1]
        responder(Tick(), after=pauses[-1])
        again = responder(LookupResult(uid=UID, pod=POD))
        assert only(again, Stop)
        assert report(again).retryable_failure is None
    assert pauses == [5, 10, 20, 40, 80, 160, 320, 600, 600]


def test_refusal_clears_point_of_no_return_but_failure_keeps_it() -> None:
    """A refused stop sent no signal, whereas a failed stop may have."""
    responder = StepDriver()
    for result, reached in ((StopResult.REFUSED, False), (StopResult.FAILED, True)):
        begin_stop(responder)
        effects = responder(StopEnded(uid=UID, outcome=StopOutcome(result=result, why="no")))
        assert report(effects).point_of_no_return is reached
        responder(Tick(), after=600)


def test_stop_success_counts_after_overlapping_stop_failed() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.FAILED, why="no")))
    assert report(responder(StopEnded(uid=UID, outcome=GONE))).target_gone


def test_cancellation_ends_retries() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.REFUSED, why="no")))
    assert responder(Assigned(eviction=eviction(state="Canceled"))) == ()
    assert responder(Tick(), after=600) == ()


def test_shorter_grace_period_applies_to_running_stop() -> None:
    responder = StepDriver()
    begin_stop(responder, grace=600)
    effects = responder(Assigned(eviction=eviction(grace=10, kind="Hard")), after=60)
    assert only(effects, Stop) == [
        Stop(pod=responder.state.target, grace_seconds=10, signal="memory.available")
    ]
    assert report(effects).message == "stopping shop/web; grace period shortened to 10 s"


def test_longer_grace_period_is_ignored() -> None:
    responder = StepDriver()
    begin_stop(responder, grace=10)
    (stop,) = only(responder(Assigned(eviction=eviction(grace=600))), Stop)
    assert isinstance(stop, Stop)
    assert stop.grace_seconds == 10


def test_shorter_grace_period_skips_backoff() -> None:
    responder = StepDriver()
    begin_stop(responder, grace=600)
    responder(StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.FAILED, why="no")))
    assert only(responder(Assigned(eviction=eviction(grace=1))), LookUpWorkload)


def test_stop_is_recorded_after_interruption_and_deletion() -> None:
    responder = StepDriver()
    begin_stop(responder)
    assert only(responder(Assigned(eviction=eviction(state="Interrupted"))), Publish) == []
    assert only(responder(Assigned(eviction=None)), Stop)
    retract, stopped = responder(StopEnded(uid=UID, outcome=GONE))
    assert retract == Retract(topic=REPORT_TOPIC)
    assert isinstance(stopped, Publish)
    assert isinstance(stopped.message, Stopped)
    assert responder.state == StopState()


def test_deleted_eviction_clears_state_and_report() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=GONE))
    assert responder(Assigned(eviction=None)) == (Retract(topic=REPORT_TOPIC),)
    assert responder.state == StopState()


def test_already_exited_target_is_reported_as_gone() -> None:
    for result in (StopResult.NOT_FOUND, StopResult.OTHER_UID):
        responder = StepDriver()
        begin_stop(responder)
        effects = responder(StopEnded(uid=UID, outcome=StopOutcome(result=result)))
        assert report(effects).target_gone
        written = any(
            isinstance(effect, Publish) and isinstance(effect.message, Stopped)
            for effect in effects
        )
        assert written is (result is StopResult.NOT_FOUND)


def test_heartbeat_is_sent_every_three_minutes_until_overdue() -> None:
    responder = StepDriver()
    begin_stop(responder, grace=300)
    first = responder.state.report
    (wake,) = only(responder(Tick(), after=60), WakeAt)
    assert responder.state.report == first
    assert wake == WakeAt(boot_seconds=1180.0)
    renewed = report(responder(Tick(), after=120))
    assert renewed.heartbeat_time == START + timedelta(seconds=1180)
    assert report(responder(Tick(), after=300)) == renewed


def test_nothing_is_published_after_completion_is_recorded() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=GONE))
    assert responder(Assigned(eviction=eviction(state="Completed"))) == ()


def test_every_step_repeats_running_stop() -> None:
    """The journal keeps only the last step's effects, which must suffice after a crash."""
    responder = StepDriver()
    steps = [begin_stop(responder, grace=600)]
    steps.append(responder(Tick(), after=180))
    steps.append(responder(Assigned(eviction=eviction(grace=500))))
    steps.append(responder(Assigned(eviction=eviction(state="Canceled", grace=500))))
    steps.append(responder(Assigned(eviction=None)))
    steps.append(responder(LookupResult(uid=UID, pod=POD)))
    steps.append(responder(StopEnded(uid="another", outcome=GONE)))
    assert all(len(only(effects, Stop)) == 1 for effects in steps)


def test_state_round_trips_through_json() -> None:
    responder = StepDriver()
    begin_stop(responder)
    assert (
        msgspec.json.decode(msgspec.json.encode(responder.state), type=StopState) == responder.state
    )

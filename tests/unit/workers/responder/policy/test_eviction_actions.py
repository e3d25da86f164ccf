"""Tests for the `restart` and `webhook` eviction actions."""

import pytest
from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    GONE,
    POD,
    START,
    UID,
    StepDriver,
    eviction,
    only,
    report,
)

from evictd.core.compiled_config import Rules
from evictd.core.effects import (
    Assigned,
    Publish,
    StartOutcome,
    StartResult,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
)
from evictd.workers.responder.policy.eviction_actions import (
    WEBHOOK_EXIT_SECONDS,
    WEBHOOK_POLL_SECONDS,
)
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    Phase,
    Start,
    StartEnded,
    StopEnded,
)
from evictd_schemas import Eviction, Forced, Pod, Reason, Stopped
from evictd_schemas.values.decision import Mode

RESTARTED = structs.replace(POD, action="restart", restore="auto")
DELEGATED = structs.replace(POD, action="webhook")
STARTED = StartEnded(uid=UID, outcome=StartOutcome(result=StartResult.STARTED))
DEAD = StartOutcome(result=StartResult.FAILED, why="it ended at once: exit code 1")
NOT_STARTED = StartEnded(uid=UID, outcome=DEAD)


def records(effects: tuple[object, ...]) -> list[Stopped]:
    """Return the published `Stopped` records."""
    return [
        item.message
        for item in effects
        if isinstance(item, Publish) and isinstance(item.message, Stopped)
    ]


def restarting(update: Eviction | None = None) -> StepDriver:
    """Return a driver whose workload has been stopped and is being started again."""
    responder = StepDriver()
    responder(Assigned(eviction=update or eviction()))
    responder(LookupResult(uid=UID, pod=RESTARTED))
    responder(StopEnded(uid=UID, outcome=GONE), after=3)
    return responder


def test_restart_action_starts_workload_without_stopped_record() -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    assert len(only(responder(LookupResult(uid=UID, pod=RESTARTED)), Stop)) == 1
    assert responder.state.grace_seconds == 30
    effects = responder(StopEnded(uid=UID, outcome=GONE), after=3)
    assert report(effects).target_gone
    assert report(effects).completion_time is not None
    assert report(effects).message == (
        "shop/web was stopped: exit code 143; restarting it immediately"
    )
    assert only(effects, Start) == [Start(pod=responder.state.target, runtime_id="3fa9")]
    assert responder.state.phase is Phase.STARTING
    assert responder.state.is_unavailable
    assert records(effects) == []
    assert records(responder(STARTED)) == []
    assert responder.state.phase is Phase.DONE


def test_failed_restart_is_recorded_as_stopped() -> None:
    responder = restarting()
    (record,) = records(responder(NOT_STARTED))
    assert (record.uid, record.restore, record.attempts) == (UID, "auto", 1)
    assert responder.state.phase is Phase.DONE


@pytest.mark.parametrize("update", [Tick(), Assigned(eviction=eviction("Completed"))])
def test_every_step_repeats_running_start(update: Tick | Assigned) -> None:
    """Only the last step's effects are replayed after a crash."""
    responder = restarting()
    assert len(only(responder(update), Start)) == 1


@pytest.mark.parametrize("outcome", [STARTED, NOT_STARTED])
def test_start_is_tracked_after_eviction_deletion(outcome: StartEnded) -> None:
    responder = restarting()
    assert len(only(responder(Assigned(eviction=None)), Start)) == 1
    effects = responder(outcome)
    assert len(records(effects)) == (0 if outcome.outcome.runs else 1)
    assert responder.state.phase is Phase.IDLE


def test_second_stop_result_is_ignored_while_starting() -> None:
    responder = restarting()
    other = StopOutcome(result=StopResult.NOT_FOUND)
    assert records(responder(StopEnded(uid=UID, outcome=other))) == []
    assert responder.state.phase is Phase.STARTING


@pytest.mark.parametrize(
    "reason",
    [
        None,
        Reason(signal="nodefs.available"),
        Reason(signal="memory.available", annotations={"action": "stop"}),
    ],
)
def test_restart_becomes_stop_when_it_would_not_help(reason: Reason | None) -> None:
    """This covers external requests, disk pressure and recently ineffective restarts."""
    update = eviction()
    update = structs.replace(update, status=structs.replace(update.status, reason=reason))
    responder = StepDriver()
    responder(Assigned(eviction=update))
    responder(LookupResult(uid=UID, pod=RESTARTED))
    effects = responder(StopEnded(uid=UID, outcome=GONE))
    assert len(records(effects)) == 1
    assert only(effects, Start) == []


def test_leaving_act_mode_prevents_restart() -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    responder(LookupResult(uid=UID, pod=RESTARTED))
    responder.rules = Rules(node="edge-7", mode=Mode.OBSERVE)
    effects = responder(StopEnded(uid=UID, outcome=GONE))
    assert only(effects, Start) == []
    assert len(records(effects)) == 1


def waiting_for_webhook(seconds: float = 1000.0) -> StepDriver:
    """Return a driver that is waiting for a webhook to stop the workload."""
    responder = StepDriver()
    responder.seconds = seconds
    responder(Assigned(eviction=eviction()))
    effects = responder(LookupResult(uid=UID, pod=DELEGATED))
    assert only(effects, Stop) == []
    assert report(effects).message == (
        "waiting for a webhook to stop shop/web; evictd stops it only in a hard eviction"
    )
    assert not report(effects).point_of_no_return
    return responder


def test_webhook_wait_times_out_and_completes() -> None:
    responder = waiting_for_webhook()
    for _ in range(int(WEBHOOK_EXIT_SECONDS / WEBHOOK_POLL_SECONDS)):
        assert responder.state.phase is Phase.PAUSING
        assert len(only(responder(Tick(), after=WEBHOOK_POLL_SECONDS), LookUpWorkload)) == 1
        effects = responder(LookupResult(uid=UID, pod=DELEGATED))
        assert only(effects, Stop) == []
    assert responder.state.phase is Phase.DONE
    assert report(effects).completion_time is not None
    assert not report(effects).target_gone
    assert records(effects) == []


@pytest.mark.parametrize("seconds", [2.02, 26.87, 46.62])
def test_webhook_wait_tolerates_floating_point_error(seconds: float) -> None:
    assert seconds + WEBHOOK_EXIT_SECONDS - seconds > WEBHOOK_EXIT_SECONDS
    assert waiting_for_webhook(seconds).state.phase is Phase.PAUSING


def test_hard_eviction_overrides_webhook_action() -> None:
    responder = waiting_for_webhook()
    assert (
        len(only(responder(Assigned(eviction=eviction(kind="Hard", grace=10))), LookUpWorkload))
        == 1
    )
    assert len(only(responder(LookupResult(uid=UID, pod=DELEGATED)), Stop)) == 1
    assert responder.state.grace_seconds == 10
    other = StepDriver()
    other(Assigned(eviction=eviction(kind="Hard")))
    assert len(only(other(LookupResult(uid=UID, pod=DELEGATED)), Stop)) == 1


def test_webhook_action_applies_again_after_hard_request_is_withdrawn() -> None:
    forced = eviction()
    status = structs.replace(forced.status, forced=Forced(by="evictd.io/node-pressure", time=START))
    responder = StepDriver()
    responder(Assigned(eviction=structs.replace(forced, status=status)))
    assert only(responder(LookupResult(uid=UID, pod=DELEGATED)), Stop) == []


@pytest.mark.parametrize(
    ("pod", "would"),
    [
        (RESTARTED, "would have restarted shop/web; mode is observe"),
        (DELEGATED, "would have waited for a webhook to stop shop/web; mode is observe"),
    ],
)
def test_dry_run_describes_action(pod: Pod, would: str) -> None:
    responder = StepDriver(Rules(node="edge-7", mode=Mode.OBSERVE))
    responder(Assigned(eviction=eviction()))
    assert report(responder(LookupResult(uid=UID, pod=pod))).message == would

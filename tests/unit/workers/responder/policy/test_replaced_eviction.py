"""Tests for an Eviction that is replaced by one with the same name during a stop or start."""

import pytest
from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    GONE,
    POD,
    UID,
    StepDriver,
    begin_stop,
    eviction,
    only,
    report,
)

from evictd.core.effects import (
    Assigned,
    Publish,
    StartOutcome,
    StartResult,
    Stop,
    StopOutcome,
    StopResult,
)
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    ResponderEffect,
    Start,
    StartEnded,
    StopEnded,
)
from evictd_schemas import Eviction, PodTarget, Stopped, Target

FAILED = StopOutcome(result=StopResult.FAILED, why="no")


def replacement(state: str = "Active", grace: int | None = None, uid: str = UID) -> Eviction:
    """Build an Eviction with the original's name and a new UID."""
    made = eviction(state, grace)
    return structs.replace(
        made,
        metadata=structs.replace(made.metadata, uid="eviction-2"),
        spec=structs.replace(made.spec, target=Target(pod=PodTarget(name="web", uid=uid))),
    )


def stopped_uids(effects: tuple[ResponderEffect, ...]) -> list[str]:
    """Return the UIDs of the published `Stopped` records."""
    messages = [effect.message for effect in effects if isinstance(effect, Publish)]
    return [message.uid for message in messages if isinstance(message, Stopped)]


@pytest.mark.parametrize("state", ["Active", "Inactive"])
@pytest.mark.parametrize("collected", [False, True])
def test_running_stop_continues_and_is_recorded(state: str, *, collected: bool) -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(Assigned(eviction=eviction(state="Canceled")))
    if collected:
        responder(Assigned(eviction=None))
    assert only(responder(Assigned(eviction=replacement(state))), Stop)
    assert stopped_uids(responder(StopEnded(uid=UID, outcome=GONE))) == [UID]


def test_running_stop_is_reported_under_new_eviction_uid() -> None:
    responder = StepDriver()
    begin_stop(responder)
    begun = report(responder(Assigned(eviction=replacement()), after=200))
    assert begun.eviction_uid == "eviction-2"
    assert begun.heartbeat_time == responder.now.utc
    assert begun.point_of_no_return
    ended = report(responder(StopEnded(uid=UID, outcome=GONE)))
    assert (ended.eviction_uid, ended.target_gone) == ("eviction-2", True)


def test_replacement_can_shorten_grace_period() -> None:
    responder = StepDriver()
    begin_stop(responder, grace=600)
    (stop,) = only(responder(Assigned(eviction=replacement(grace=1))), Stop)
    assert isinstance(stop, Stop)
    assert stop.grace_seconds == 1


@pytest.mark.parametrize(("state", "dry_run"), [("Inactive", False), ("Active", True)])
def test_inactive_or_dry_run_replacement_keeps_grace_period(state: str, *, dry_run: bool) -> None:
    responder = StepDriver()
    begin_stop(responder, grace=600)
    made = replacement(state, grace=1)
    made = structs.replace(made, status=structs.replace(made.status, dry_run=dry_run))
    (stop,) = only(responder(Assigned(eviction=made)), Stop)
    assert isinstance(stop, Stop)
    assert stop.grace_seconds == 600


def test_running_start_continues_and_its_failure_is_recorded() -> None:
    responder = StepDriver()
    responder(Assigned(eviction=eviction()))
    responder(LookupResult(uid=UID, pod=structs.replace(POD, action="restart")))
    responder(StopEnded(uid=UID, outcome=GONE))
    effects = responder(Assigned(eviction=replacement()), after=9)
    assert only(effects, Start)
    assert (report(effects).eviction_uid, report(effects).target_gone) == ("eviction-2", True)
    assert report(effects).completion_time == responder.now.utc
    failed = StartOutcome(result=StartResult.FAILED, why="no")
    assert stopped_uids(responder(StartEnded(uid=UID, outcome=failed))) == [UID]


def test_late_exit_after_failed_stop_is_recorded() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=FAILED))
    responder(Assigned(eviction=replacement()))
    assert only(responder(LookupResult(uid=UID, pod=None)), Stop)
    gone = StopOutcome(result=StopResult.NOT_FOUND)
    assert stopped_uids(responder(StopEnded(uid=UID, outcome=gone))) == [UID]


def test_overlapping_stop_is_recorded_after_interruption() -> None:
    """The hard stop fails, the responder is interrupted, and then the soft stop succeeds."""
    responder = StepDriver()
    begin_stop(responder, grace=600)
    responder(Assigned(eviction=eviction(grace=1)))
    responder(Assigned(eviction=eviction(state="Interrupted", grace=1)))
    responder(StopEnded(uid=UID, outcome=FAILED))
    assert not responder.state.active
    assert stopped_uids(responder(StopEnded(uid=UID, outcome=GONE))) == [UID]


def test_replacement_for_different_instance_starts_with_fresh_state() -> None:
    responder = StepDriver()
    begin_stop(responder)
    assert only(responder(Assigned(eviction=replacement(uid="instance-2"))), LookUpWorkload)
    assert responder.state.pod is None
    assert stopped_uids(responder(StopEnded(uid=UID, outcome=GONE))) == []

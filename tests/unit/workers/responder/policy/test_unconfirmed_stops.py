"""Tests for failed stops that take effect after the responder is no longer Active."""

import pytest
from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    POD,
    UID,
    StepDriver,
    begin_stop,
    eviction,
    only,
)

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
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    ResponderEffect,
    StopEnded,
    StopState,
)
from evictd_schemas import Pod, Stopped

FAILED = StopOutcome(result=StopResult.FAILED, why="no answer")
OTHER = Pod(namespace="shop", name="other", uid="other")
RESTARTED = structs.replace(POD, uid="instance-2")


def after_failed_stop(state: str | None) -> StepDriver:
    """Fail a stop, then move the responder to `state`. None deletes the Eviction instead."""
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=FAILED))
    assert_polls(responder(Assigned(eviction=None if state is None else eviction(state))))
    return responder


def assert_polls(effects: tuple[ResponderEffect, ...]) -> None:
    """Assert that the effects list all workloads and stop none."""
    (lookup,) = only(effects, LookUpWorkload)
    assert isinstance(lookup, LookUpWorkload)
    assert lookup.list_all
    assert only(effects, Stop) == []


def lookup_result(*pods: Pod, problem: str | None = None) -> LookupResult:
    target = next((pod for pod in pods if pod.uid == UID), None)
    return LookupResult(uid=UID, pod=target, workloads=NodeWorkloads(pods=pods, problem=problem))


def stopped_uids(effects: tuple[ResponderEffect, ...]) -> list[str]:
    """Return the UIDs of the published `Stopped` records."""
    messages = [effect.message for effect in effects if isinstance(effect, Publish)]
    return [message.uid for message in messages if isinstance(message, Stopped)]


@pytest.mark.parametrize("state", [None, "Interrupted", "Canceled", "Inactive"])
def test_late_exit_is_recorded_once(state: str | None) -> None:
    responder = after_failed_stop(state)
    assert only(responder(lookup_result(POD, OTHER)), WakeAt)
    assert_polls(responder(Tick(), after=5))
    assert stopped_uids(responder(lookup_result(OTHER))) == [UID]
    assert (responder.state == StopState()) is (state is None)
    assert responder(Tick(), after=600) == ()


def test_tracking_survives_dry_run_replacement() -> None:
    responder = after_failed_stop("Interrupted")
    dry_run = eviction(dry_run=True)
    metadata = structs.replace(dry_run.metadata, uid="eviction-2")
    assert only(
        responder(Assigned(eviction=structs.replace(dry_run, metadata=metadata))), LookUpWorkload
    )
    assert only(responder(lookup_result(POD)), Stop) == []
    assert_polls(responder(Assigned(eviction=None)))
    assert stopped_uids(responder(lookup_result(OTHER))) == [UID]


def test_report_is_retracted_once_when_eviction_is_deleted() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=FAILED))
    assert only(responder(Assigned(eviction=None)), Retract)
    assert only(responder(Assigned(eviction=None)), Retract) == []


def test_stop_failing_after_eviction_deletion_is_tracked() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(Assigned(eviction=None))
    assert_polls(responder(StopEnded(uid=UID, outcome=FAILED)))
    assert stopped_uids(responder(lookup_result(OTHER))) == [UID]


def test_tracking_ends_two_minutes_after_grace_period() -> None:
    responder = after_failed_stop(None)
    for _ in range(29):
        assert only(responder(lookup_result(POD)), WakeAt)
        assert_polls(responder(Tick(), after=5))
    assert responder(lookup_result(POD), after=5) == ()
    assert responder.state == StopState()


def test_restarted_workload_is_not_recorded_as_stopped() -> None:
    responder = after_failed_stop(None)
    assert responder(lookup_result(RESTARTED)) == ()
    assert responder.state == StopState()


def test_unresponsive_runtime_is_polled_for_an_hour() -> None:
    responder = after_failed_stop(None)
    assert only(responder(lookup_result(problem="no answer")), WakeAt)
    assert_polls(responder(Tick(), after=1800))
    assert only(responder(lookup_result(problem="no answer")), WakeAt)
    assert_polls(responder(Tick(), after=2000))
    assert responder(lookup_result(problem="no answer")) == ()
    assert responder.state == StopState()


def test_tracking_continues_after_reboot() -> None:
    """The boot clock resets, and the engine may start later than evictd."""
    responder = after_failed_stop(None)
    responder.seconds = 1.0
    assert_polls(responder(Assigned(eviction=None)))
    assert only(responder(lookup_result(problem="no answer")), WakeAt)
    assert_polls(responder(Tick(), after=5))
    assert stopped_uids(responder(lookup_result(OTHER))) == [UID]


def test_reactivation_retries_stop_immediately() -> None:
    responder = after_failed_stop("Interrupted")
    responder(lookup_result(POD))
    assert only(responder(Assigned(eviction=eviction())), LookUpWorkload)
    assert only(responder(lookup_result(POD)), Stop)

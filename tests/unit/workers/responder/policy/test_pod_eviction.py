"""The built-in responder's state machine with a Kubernetes pod as its target."""

from datetime import UTC, datetime, timedelta

from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    GONE,
    POD,
    UID,
    StepDriver,
    eviction,
    only,
    report,
)

from evictd.core.effects import Assigned, PodEvictionOutcome, Stop, StopOutcome, StopResult, Tick
from evictd.rules.eviction_requests.conditions import FINAL_REPORT_PENDING, apply_conditions
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    ResponderEffect,
    StopEnded,
)
from evictd_schemas import RequesterStatus, ResponderStatus
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

FOUND = LookupResult(uid=UID, pod=structs.replace(POD, runtime="kubernetes", action="restart"))
ACCEPTED = StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.TERMINATING))


def assign(state: str = "Active", grace: int | None = None) -> Assigned:
    plain = eviction(state, grace)
    metadata = structs.replace(plain.metadata, labels={DEFAULT_RESPONDER: "responder"})
    return Assigned(eviction=structs.replace(plain, metadata=metadata))


def acknowledge(responder: StepDriver) -> tuple[ResponderEffect, ...]:
    """Record the latest report in the Eviction, as the controller does."""
    current, latest = responder.state.eviction, responder.state.report
    assert current is not None
    assert latest is not None
    entry = ResponderStatus(
        name=DEFAULT_RESPONDER,
        point_of_no_return=latest.point_of_no_return,
        retryable_failure=latest.retryable_failure,
    )
    status = structs.replace(current.status, responders=(entry,))
    return responder(Assigned(eviction=structs.replace(current, status=status)))


def refuse(retry_after_seconds: int = 0) -> StopEnded:
    outcome = PodEvictionOutcome(
        result=StopResult.FAILED, why="429", retry_after_seconds=retry_after_seconds
    )
    return StopEnded(uid=UID, outcome=outcome)


def test_critical_priority_exempts_a_pod_only_from_pressure() -> None:
    pod = structs.replace(POD, runtime="kubernetes", priority=2_000_000_000)
    for requester, is_stopped in (("acme.io/admin", True), ("evictd.io/node-pressure", False)):
        responder, plain = StepDriver(), assign().eviction
        requesters = (RequesterStatus(name=requester, intent="Eviction"),)
        status = structs.replace(plain.status, requesters=requesters)
        responder(Assigned(eviction=structs.replace(plain, status=status)))
        responder(LookupResult(uid=UID, pod=pod))
        assert bool(only(acknowledge(responder), Stop)) is is_stopped


def test_refusals_back_off_and_can_be_withdrawn() -> None:
    responder = StepDriver()
    responder(assign())
    for attempt, pause in enumerate((12, 12, 20, 40, 80, 160, 320, 600, 600), 1):
        calling = responder(FOUND)
        assert report(calling).point_of_no_return
        assert not only(calling, Stop)
        assert only(acknowledge(responder), Stop)
        refused = report(responder(refuse(12)))
        assert refused.message.endswith(f"subresource failed (attempts={attempt}): 429")
        assert not refused.point_of_no_return
        assert not only(responder(assign(), after=pause - 1), LookUpWorkload)
        assert only(responder(Tick(), after=1), LookUpWorkload)
    assert responder(assign("Canceled")) == ()


def test_withdrawal_that_the_controller_sees_first_prevents_the_call() -> None:
    for ending in (assign("Canceled"), Assigned(eviction=None)):
        responder = StepDriver()
        effects = [
            item for update in (assign(), FOUND, Tick(), ending) for item in responder(update)
        ]
        assert not only(tuple(effects), Stop)
        assert responder(Tick(), after=600) == ()


def test_retry_does_not_rely_on_the_previous_point_of_no_return() -> None:
    responder = StepDriver()
    responder(assign())
    responder(FOUND)
    acknowledge(responder)
    responder(refuse())
    assert only(responder(Tick(), after=5), LookUpWorkload)
    assert not only(responder(FOUND), Stop)


def test_accepted_eviction_completes_without_a_restart_or_stopped_record() -> None:
    responder = StepDriver()
    responder(assign())
    responder(FOUND)
    effects = responder(ACCEPTED)
    assert [item.grace_seconds for item in effects if isinstance(item, Stop)] == [None]
    assert report(effects).point_of_no_return
    assert report(effects).expected_completion_time == responder.now.utc + timedelta(seconds=30)
    effects = responder(StopEnded(uid=UID, outcome=GONE))
    assert len(effects) == 1
    assert report(effects).target_gone
    assert report(effects).message == '"web" pod has been deleted and fully terminated'


def test_repeated_call_keeps_the_grace_period_until_it_is_shortened() -> None:
    responder = StepDriver()
    for update in (assign(grace=20), FOUND, ACCEPTED):
        responder(update)
    effects = (*responder(Tick(), after=10), *responder(assign(grace=1)))
    assert [item.grace_seconds for item in effects if isinstance(item, Stop)] == [20, 1]
    assert report(responder(refuse())).point_of_no_return


def test_grace_period_shortened_during_a_refused_call_does_not_prevent_withdrawal() -> None:
    responder = StepDriver()
    for update in (assign(grace=20), FOUND, assign(grace=1)):
        responder(update)
    assert not report(responder(refuse())).point_of_no_return


def test_end_of_a_blocked_pod_ends_the_back_off():
    responder = StepDriver()
    responder(assign())
    responder(FOUND)
    acknowledge(responder)
    responder(refuse(retry_after_seconds=600))
    assert not only(acknowledge(responder), LookUpWorkload)

    current = responder.state.eviction
    conditions, _ = apply_conditions((), FINAL_REPORT_PENDING, datetime.now(UTC))
    status = structs.replace(current.status, conditions=conditions)
    assert only(
        responder(Assigned(eviction=structs.replace(current, status=status))), LookUpWorkload
    )

    responder(LookupResult(uid=UID, pod=None))
    assert only(acknowledge(responder), Stop)
    assert report(
        responder(StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.NOT_FOUND)))
    ).target_gone

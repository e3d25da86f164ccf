"""The built-in responder starts a workload again whenever it has stopped it for a restart."""

import pytest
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
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd.workers.responder.policy.eviction_actions import START_RETRIES_MAX
from evictd.workers.responder.policy.state import LookupResult, Start, StartEnded, StopEnded
from evictd_schemas import Stopped


def assign(responder, state="Active", *, restart=True):
    base = eviction(state)
    status = structs.replace(base.status, restart=restart, reason=None)
    responder(Assigned(eviction=structs.replace(base, status=status)))


def list_records(effects):
    return [item.message for item in only(effects, Publish) if isinstance(item.message, Stopped)]


@pytest.fixture
def stopping():
    responder = StepDriver()
    assign(responder)
    assert only(responder(LookupResult(uid=UID, pod=structs.replace(POD, restore="auto"))), Stop)
    return responder


@pytest.mark.parametrize("result", [StopResult.GONE, StopResult.NOT_FOUND, StopResult.OTHER_UID])
def test_start_follows_unless_a_new_instance_runs(stopping, result):
    effects = stopping(StopEnded(uid=UID, outcome=StopOutcome(result=result, killed=True)))
    assert bool(only(effects, Start)) == (result is not StopResult.OTHER_UID)
    assert report(effects).killed
    assert not list_records(effects)


def test_stop_that_is_requested_during_the_grace_period_wins(stopping):
    assign(stopping, restart=False)
    effects = stopping(StopEnded(uid=UID, outcome=GONE))
    assert not only(effects, Start)
    assert list_records(effects)[0].restore == "manual"


def test_start_follows_a_stop_that_seemed_to_fail(stopping):
    stopping(StopEnded(uid=UID, outcome=StopOutcome(result=StopResult.FAILED)))
    assign(stopping, "Interrupted")
    assert only(stopping(LookupResult(uid=UID, pod=None, workloads=NodeWorkloads(pods=()))), Start)


def test_unresponsive_engine_is_asked_again_for_a_limited_time(stopping):
    stopping(StopEnded(uid=UID, outcome=GONE))
    unanswered = StartEnded(uid=UID, outcome=StartOutcome(result=StartResult.UNASKED))
    for _ in range(START_RETRIES_MAX):
        assert not only(stopping(unanswered), Start)
        assert only(stopping(Tick(), after=5), Start)
    assert list_records(stopping(unanswered))[0].attempts == 1


def test_workload_that_cannot_start_is_not_stopped():
    responder = StepDriver()
    assign(responder)
    effects = responder(LookupResult(uid=UID, pod=structs.replace(POD, restore="never")))
    assert not only(effects, Stop)
    assert "cannot be restarted" in report(effects).message

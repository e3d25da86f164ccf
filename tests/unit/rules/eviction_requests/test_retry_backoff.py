"""The backoff after a responder chain ends without evicting its target."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import SECOND, WEB, TargetHarness

from evictd.core.protocol.constants import (
    EVICTD,
    ROUND_PAUSE_SECONDS,
    ROUND_PAUSE_SECONDS_MAX,
    UPSTREAM,
)
from evictd.rules.eviction_requests.conditions import (
    CANCELED,
    EXHAUSTED,
    DesiredConditions,
    apply_conditions,
)
from evictd.rules.eviction_requests.request_sync import backoff_end
from evictd_schemas import Eviction, EvictionStatus, Pod
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def finished_eviction(verdict: DesiredConditions, number: int) -> Eviction:
    conditions, _ = apply_conditions((), verdict, NOW)
    return Eviction(status=EvictionStatus(conditions=conditions, round=number))


@given(st.integers(0, 200))
def test_backoff_doubles_up_to_limit(number: int) -> None:
    backoff = backoff_end(EVICTD, finished_eviction(EXHAUSTED, number)) - NOW
    expected = min(ROUND_PAUSE_SECONDS * 2**number, ROUND_PAUSE_SECONDS_MAX)
    assert backoff == timedelta(seconds=expected)


def test_no_backoff_after_cancellation_or_under_upstream_policy() -> None:
    assert backoff_end(EVICTD, finished_eviction(CANCELED, 3)) == NOW
    assert backoff_end(UPSTREAM, finished_eviction(EXHAUSTED, 3)) == NOW


@pytest.mark.parametrize("pod", [None, structs.replace(WEB, phase="Failed")], ids=["gone", "over"])
def test_termination_during_backoff_is_reported_immediately(pod: Pod | None) -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    harness.report(DEFAULT_RESPONDER, completion_time=harness.time())
    harness.advance(31)
    assert harness.request_result()[0] == "NoFurtherResponder"
    harness.observe(pod)
    harness.advance(5)
    assert harness.request_result() == ("Succeeded", "")
    assert harness.reasons.count("Evicted") == 1


def test_dry_run_during_backoff_is_superseded_by_next_round() -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    harness.report(DEFAULT_RESPONDER, completion_time=harness.time())
    harness.advance(31)
    harness.request("dry", dry_run=True)
    assert harness.eviction(SECOND).status.dry_run
    assert harness.request_result("dry") == ("AwaitingEviction", "")
    harness.advance(28)
    assert harness.states(SECOND) == ("Active",)
    harness.advance(2)
    assert harness.eviction_result(SECOND) == (
        "DryRun",
        "the dry run was superseded by a real eviction request",
    )
    assert harness.states("pod-3-web") == ("Active",)


def test_dry_runs_do_not_reset_backoff() -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    for _ in range(4):
        harness.advance(120)
        name = harness.state.evictions[-1].metadata.name
        harness.report(DEFAULT_RESPONDER, name, completion_time=harness.time())
        harness.advance(31)
    assert harness.state.evictions[-1].status.round == 3
    for number in range(8):
        harness.request(f"dry-{number}", dry_run=True)
        name = harness.state.evictions[-1].metadata.name
        harness.report(DEFAULT_RESPONDER, name, completion_time=harness.time())
    real = [item for item in harness.state.evictions if not item.status.dry_run]
    assert [item.status.round for item in real] == [0, 1, 2, 3]

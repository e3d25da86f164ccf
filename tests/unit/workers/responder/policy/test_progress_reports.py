"""Tests for retry and heartbeat timers and the contents of Stopped records."""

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

from evictd.core.effects import Assigned, Publish, Stop, StopOutcome, StopResult, Tick, WakeAt
from evictd.workers.responder.policy.state import LookupResult, LookUpWorkload, Phase, StopEnded
from evictd_schemas import MemoryStatistics, PodStatistics, Stopped

FAILED = StopOutcome(result=StopResult.FAILED, why="no")


def test_overdue_stop_sets_no_timer() -> None:
    """Heartbeats have ended, and a timer in the past would fire in a loop."""
    responder = StepDriver()
    assert only(begin_stop(responder, grace=30), WakeAt) == [WakeAt(boot_seconds=1180.0)]
    for after in (180, 1, 600):
        effects = responder(Tick(), after=after)
        assert only(effects, WakeAt) == []
        assert only(effects, Stop)
    effects = responder(StopEnded(uid=UID, outcome=FAILED))
    assert only(effects, WakeAt) == [WakeAt(boot_seconds=responder.seconds + 5)]


@pytest.mark.parametrize("booted_seconds", [3700.0, 50 * 86_400.0])
def test_reboot_ends_backoff(booted_seconds: float) -> None:
    responder = StepDriver()
    responder.seconds = booted_seconds
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=FAILED))
    responder.seconds = 60.0
    assert only(responder(Assigned(eviction=eviction())), LookUpWorkload)


@pytest.mark.parametrize("booted_seconds", [3700.0, 50 * 86_400.0])
def test_heartbeat_is_sent_immediately_after_reboot(
    booted_seconds: float,
) -> None:
    """Otherwise heartbeats would pause until the uptime exceeded that of the previous boot."""
    responder = StepDriver()
    responder.seconds = booted_seconds
    begin_stop(responder, grace=86_400)
    responder.seconds = 60.0
    effects = responder(Assigned(eviction=eviction(grace=86_400)))
    assert responder.state.heartbeat_boot_seconds == 60.0
    assert only(effects, WakeAt) == [WakeAt(boot_seconds=240.0)]
    assert report(effects).point_of_no_return


def test_any_input_ends_expired_backoff() -> None:
    responder = StepDriver()
    begin_stop(responder)
    responder(StopEnded(uid=UID, outcome=FAILED))
    assert only(responder(LookupResult(uid=UID, pod=POD), after=4), WakeAt)
    assert responder.state.phase is Phase.PAUSING
    assert only(responder(Assigned(eviction=eviction()), after=1), LookUpWorkload)


@pytest.mark.parametrize(
    ("memory", "expected"),
    [
        (MemoryStatistics(working_set_bytes=900, swap_bytes=600, rss_bytes=800), 1500),
        (MemoryStatistics(working_set_bytes=900, swap_bytes=0), 900),
        (MemoryStatistics(swap_bytes=600), None),
        (None, None),
    ],
)
def test_last_usage_includes_swap(memory: MemoryStatistics | None, expected: int | None) -> None:
    """Memory pressure shrinks the working set, so it understates what a restore needs."""
    responder = StepDriver()
    pod = structs.replace(POD, stats=PodStatistics(memory=memory))
    responder(Assigned(eviction=eviction()))
    responder(LookupResult(uid=UID, pod=pod))
    effects = responder(StopEnded(uid=UID, outcome=GONE), after=3)
    (record,) = (
        effect.message
        for effect in effects
        if isinstance(effect, Publish) and isinstance(effect.message, Stopped)
    )
    assert record.last_usage == expected

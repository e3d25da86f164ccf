"""Deadlines are unaffected by clock jumps, reboots and extreme timestamps in messages."""

from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import pytest
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import (
    COPY,
    DRAIN,
    FIRST,
    SECOND,
    START,
    UID,
    WEB,
    TargetHarness,
)

from evictd.core.effects import Tick
from evictd.core.time import EARLIEST_TIME as EARLIEST
from evictd.core.time import LATEST_TIME, add_seconds
from evictd.rules.eviction_requests.state import RequestUpdate
from evictd_schemas import (
    EvictionRequest,
    EvictionRequestSpec,
    PodTarget,
    RequestStatus,
    RetryableFailure,
    Target,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

JUMPS = [3600.0, -3600.0, 56 * 365 * 86_400.0]


@pytest.mark.parametrize("jump", JUMPS)
@pytest.mark.parametrize("end", [EARLIEST, LATEST_TIME])
def test_extreme_report_times_survive_clock_jump(jump: float, end: datetime) -> None:
    harness = TargetHarness()
    harness.request()
    harness.wall_seconds += jump
    harness.feed(Tick())
    harness.report(expected_completion_time=end)
    harness.report(heartbeat_time=EARLIEST, completion_time=EARLIEST)
    assert harness.states() == ("Completed", "Active", "Inactive")


def test_time_arithmetic_saturates() -> None:
    assert add_seconds(LATEST_TIME, 1e9) == LATEST_TIME
    assert add_seconds(EARLIEST, -1e9) == EARLIEST


@pytest.mark.parametrize("mark", [LATEST_TIME, LATEST_TIME - timedelta(seconds=3)])
def test_maximum_deletion_timestamp_does_not_overflow(mark: datetime) -> None:
    harness = TargetHarness()
    harness.request()
    harness.observe(structs.replace(WEB, phase="Succeeded", deletion_time=mark))
    assert harness.eviction_result() == ("AwaitingEviction", "")
    harness.report(completion_time=harness.time())
    assert harness.eviction_result() == ("Succeeded", "")


def test_maximum_creation_timestamp_is_recovered() -> None:
    harness = TargetHarness()
    spec = EvictionRequestSpec(
        target=Target(pod=PodTarget(name="web", uid=UID)),
        requester="acme.io/mover",
        intent="Eviction",
        type="SoftWithDeadline",
        deadline_seconds=60,
    )
    status = RequestStatus(uid="uid-1", generation=1, creation_timestamp=LATEST_TIME)
    harness.feed(
        RequestUpdate(
            requester="acme.io/mover",
            namespace="shop",
            name="move",
            request=EvictionRequest(spec=spec),
            status=status,
        )
    )
    harness.observe(WEB)
    assert harness.eviction().status.deadline_time == LATEST_TIME


def test_report_times_are_published_in_utc() -> None:
    harness = TargetHarness()
    harness.request()
    zone = timezone(timedelta(hours=5, minutes=30))
    harness.advance(10)
    now = harness.time()
    harness.report(
        heartbeat_time=harness.time(-5).astimezone(zone),
        expected_completion_time=harness.time(60).astimezone(zone),
        retryable_failure=RetryableFailure(
            cause="Busy", next_try_time=harness.time(9).astimezone(zone)
        ),
    )
    entry = harness.entry()
    assert entry.retryable_failure is not None
    times = (
        entry.heartbeat_time,
        entry.expected_completion_time,
        entry.deadline_time,
        entry.retryable_failure.next_try_time,
    )
    assert [time.tzinfo for time in times if time is not None] == [UTC] * 4
    assert times[:2] == (now - timedelta(seconds=5), now + timedelta(seconds=60))


def test_observation_after_reboot_proves_absence_despite_lower_uptime() -> None:
    harness = TargetHarness(pod=None)
    harness.boot_seconds = 900_000.0
    harness.request()
    harness.reboot()
    assert harness.request_result() == ("AwaitingEviction", "no observation of node edge yet")
    harness.advance(5)
    harness.observe(None)
    assert harness.request_result() == ("EvictionInvalid", "Target pod not found.")


def test_observation_older_than_request_in_same_boot_proves_nothing() -> None:
    harness = TargetHarness(pod=None)
    harness.request()
    harness.boot_seconds -= 5
    harness.observe(None)
    assert harness.request_result() == ("AwaitingEviction", "no observation of node edge yet")


def test_observation_after_reboot_confirms_chain_result() -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.boot_seconds = 900_000.0
    harness.request()
    harness.report(DEFAULT_RESPONDER, completion_time=harness.time())
    assert harness.eviction_result() == ("AwaitingEviction", "")
    harness.reboot()
    harness.advance(1)
    harness.observe(harness.pod)
    assert harness.eviction_result()[0] == "NoFurtherResponder"


@pytest.mark.parametrize("begins", ["Eviction", "Withdrawn"])
def test_request_deadline_starts_with_current_eviction_intent(begins: str) -> None:
    """Neither an earlier intent nor time spent withdrawn counts."""
    harness = TargetHarness()
    terms: dict[str, Any] = {"type": "SoftWithDeadline", "deadline_seconds": 60}
    harness.request(intent=begins, **terms)
    harness.advance(10)
    harness.request(intent="Withdrawn", **terms)
    harness.advance(1000)
    harness.request(**terms)
    name = FIRST if begins == "Withdrawn" else SECOND
    assert harness.states(name) == ("Active", "Inactive", "Inactive")
    assert harness.eviction(name).status.deadline_time == harness.time(60)
    harness.advance(60)
    assert harness.states(name) == ("Interrupted", "Interrupted", "Active")


def test_active_requests_deadline_is_never_postponed() -> None:
    harness = TargetHarness()
    harness.request(type="SoftWithDeadline", deadline_seconds=60)
    due = harness.time(60)
    harness.advance(10)
    harness.request(type="SoftWithDeadline", deadline_seconds=600)
    assert harness.eviction().status.deadline_time == due


@pytest.mark.parametrize("wait", [0.0, 1000.0])
def test_journal_loss_keeps_deadlines(wait: float) -> None:
    harness = TargetHarness()
    terms: dict[str, Any] = {"type": "SoftWithDeadline", "deadline_seconds": 60}
    harness.request(intent="Withdrawn", **terms)
    harness.advance(wait)
    harness.request(**terms)
    due = harness.time(60)
    harness.advance(10)
    harness.lose_journal()
    assert harness.eviction().status.deadline_time == due
    assert harness.entry(DRAIN).start_time == harness.time(-10)
    harness.advance(49)
    assert harness.states()[0] == "Active"
    harness.advance(1)
    assert harness.states()[0] == "Interrupted"


@pytest.mark.parametrize(
    ("own", "asked", "waits"), [(None, None, 35), (10, None, 15), (10, 60, 65)]
)
def test_future_deletion_timestamp_delays_result_by_at_most_grace_period(
    own: int | None, asked: int | None, waits: int
) -> None:
    """A deletion timestamp can be one grace period ahead; anything more is a clock jump."""
    web = structs.replace(WEB, termination_grace_period_seconds=own)
    harness = TargetHarness(pod=web)
    harness.request(grace_period_seconds=asked)
    deletion_time = harness.time() + timedelta(hours=2)
    harness.observe(structs.replace(web, phase="Failed", deletion_time=deletion_time))
    harness.advance(waits - 1)
    assert harness.eviction_result() == ("AwaitingEviction", "")
    harness.advance(1)
    assert harness.eviction_result() == ("Succeeded", "")


@pytest.mark.parametrize("back", [7200.0, 56 * 365 * 86_400.0])
def test_host_without_hardware_clock_keeps_deadlines_across_reboot(
    back: float,
) -> None:
    """Such a host boots with an old time and jumps forward when NTP synchronizes."""
    harness = TargetHarness()
    harness.request()
    harness.advance(1000)
    harness.report(message="on it", heartbeat_time=START)
    harness.wall_seconds -= back
    harness.reboot()
    harness.advance(100)
    harness.wall_seconds += back
    harness.feed(Tick())
    harness.advance(99)
    assert harness.states() == ("Active", "Inactive", "Inactive")
    harness.advance(1)
    assert harness.states() == ("Interrupted", "Active", "Inactive")


@pytest.mark.parametrize("back", [3600.0, 7200.0, 56 * 365 * 86_400.0])
@pytest.mark.parametrize("noticed", [False, True])
def test_journal_loss_after_backward_clock_jump_keeps_deadlines(
    back: float, *, noticed: bool
) -> None:
    """Published timestamps then appear to be in the future, whether or not the jump was noticed."""
    harness = TargetHarness()
    harness.request()
    harness.advance(1000)
    harness.report(heartbeat_time=harness.time())
    harness.wall_seconds -= back
    if noticed:
        harness.feed(Tick())
    harness.lose_journal()
    harness.advance(1199)
    assert harness.states() == ("Active", "Inactive", "Inactive")
    harness.advance(1)
    assert harness.states() == ("Interrupted", "Active", "Inactive")
    harness.report(COPY, heartbeat_time=harness.time())
    harness.advance(1199)
    assert harness.states() == ("Interrupted", "Active", "Inactive")
    harness.advance(1)
    assert harness.states() == ("Interrupted", "Interrupted", "Active")


@pytest.mark.parametrize("jump", JUMPS)
@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_deadline_that_is_requested_after_a_jump_agrees_with_the_clock(jump, is_withdrawn):
    harness = TargetHarness()
    harness.request()
    if is_withdrawn:
        harness.request(intent="Withdrawn")
    harness.wall_seconds += jump

    harness.request("second", type="SoftWithDeadline", deadline_seconds=600)

    eviction = harness.eviction(SECOND if is_withdrawn else FIRST)
    assert eviction.status.deadline_time == harness.time() + timedelta(seconds=600)
    assert eviction.metadata.creation_timestamp == harness.time()


def test_stored_skew_is_applied_once():
    """Such a state has its timestamps on the clock from before the jump."""
    harness = TargetHarness()
    harness.request(type="SoftWithDeadline", deadline_seconds=600)
    harness.wall_seconds += 3600
    clock = structs.replace(harness.state.clock, utc=harness.time(), skew_seconds=3600.0)
    harness.state = structs.replace(harness.state, clock=clock)

    for _ in range(2):
        harness.feed(Tick())
        assert harness.eviction().status.deadline_time == harness.time() + timedelta(seconds=600)

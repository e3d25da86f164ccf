"""Requests with an `expirationTime`."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import COPY, WEB, TargetHarness

from evictd.core.effects import Tick
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NO_RESPONDERS = structs.replace(WEB, eviction_responders=())
CANCELED = "CanceledDueToNoRequesters"


def has_expired(harness: TargetHarness) -> bool:
    status = harness.state.requests[0].status
    return harness.request_result()[0] == "Expired" and status.final_time is not None


def start_builtin_responder() -> TargetHarness:
    harness = TargetHarness(NO_RESPONDERS)
    harness.configure(silence_from_boot_seconds=0.0)
    harness.request(expiration_time=harness.time(60))
    return harness


@pytest.mark.parametrize(
    "time",
    [datetime(2026, 1, 1, tzinfo=UTC), datetime.min.replace(tzinfo=timezone(timedelta(hours=9)))],
)
@pytest.mark.parametrize("observed", [True, False])
def test_request_that_arrives_late_creates_no_eviction(time: datetime, observed: bool) -> None:
    harness = TargetHarness()
    harness.request(expiration_time=time, observed=observed)
    harness.observe(WEB)
    assert has_expired(harness)
    assert not harness.state.evictions
    assert harness.reasons == ["EvictionRequested", "EvictionFailed"]


def test_latest_possible_time_never_expires() -> None:
    harness = TargetHarness(NO_RESPONDERS)
    harness.request(expiration_time=datetime.max.replace(tzinfo=timezone(timedelta(hours=-9))))
    assert harness.states() == ("Active",)


def test_expiry_cancels_the_responders_before_a_later_deadline() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(60), type="SoftWithDeadline", deadline_seconds=60)
    harness.advance(59)
    assert not has_expired(harness)
    harness.advance(1)
    assert has_expired(harness)
    assert harness.eviction_result()[0] == CANCELED
    assert harness.entry(DEFAULT_RESPONDER).start_time is None
    assert [item.intent for item in harness.eviction().status.requesters] == ["Withdrawn"]


def test_request_expires_while_the_stop_is_refused() -> None:
    harness = start_builtin_responder()
    assert harness.eviction().status.expiration_time == harness.time(60)
    harness.report(DEFAULT_RESPONDER, message="a budget forbids it")
    harness.advance(62)
    assert has_expired(harness)
    assert harness.eviction_result()[0] == CANCELED


def test_stop_that_began_in_time_is_reported_after_a_controller_restart() -> None:
    harness = start_builtin_responder()
    harness.boot_seconds += 3600
    harness.configure(silence_from_boot_seconds=harness.boot_seconds + 10)
    harness.report(DEFAULT_RESPONDER, point_of_no_return=True, heartbeat_time=harness.time())
    harness.advance(20)
    assert not has_expired(harness)
    harness.report(DEFAULT_RESPONDER, target_gone=True, completion_time=harness.time())
    assert harness.request_result()[0] == "Succeeded"


def test_committed_responder_finishes_but_hands_over_to_no_other() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(60))
    harness.report(point_of_no_return=True)
    harness.advance(70)
    assert harness.states()[0] == "Active"
    harness.report(point_of_no_return=True, completion_time=harness.time())
    harness.observe(WEB)
    assert has_expired(harness)
    assert harness.entry(COPY).start_time is None


def test_other_request_continues_on_its_own_terms() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(60), type="SoftWithDeadline", deadline_seconds=90)
    harness.request("other", "acme.io/other")
    assert harness.eviction().status.expiration_time is None
    harness.advance(100)
    assert has_expired(harness)
    assert harness.states() == ("Active", "Inactive", "Inactive")


def test_clock_that_is_set_forward_expires_the_request() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(600))
    harness.wall_seconds += 86_400
    harness.feed(Tick())
    assert has_expired(harness)


def test_expiry_survives_a_lost_journal_and_a_clock_that_is_set_back() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(-1))
    harness.wall_seconds -= 3600
    harness.lose_journal()
    harness.request("other", "acme.io/other")
    harness.withdraw("other", "acme.io/other")
    assert has_expired(harness)
    assert harness.eviction_result()[0] == CANCELED


def test_later_time_renews_an_expired_request() -> None:
    harness = TargetHarness()
    harness.request(expiration_time=harness.time(-1))
    harness.request(expiration_time=harness.time(60))
    assert not has_expired(harness)
    assert harness.states()[0] == "Active"

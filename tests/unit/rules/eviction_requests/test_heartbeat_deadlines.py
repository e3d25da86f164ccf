"""Responders that disconnect, reconnect or miss deadlines during an Eviction."""

import pytest
from tests.unit.rules.eviction_requests.harness import COPY, DRAIN, TargetHarness

from evictd.core.effects import Tick
from evictd_schemas import Registration
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

READY = {DRAIN: Registration(status="ready")}
SUPPORTS_DRY_RUN = {DRAIN: Registration(status="ready", supports_dry_run=True)}
DRAIN_INTERRUPTED = ("Interrupted", "Active", "Inactive")
DRAIN_ACTIVE = ("Active", "Inactive", "Inactive")


@pytest.mark.parametrize("status", [None, "init", "disconnected", "lost"])
def test_lost_responder_is_interrupted_unless_ready_again(status: str | None) -> None:
    harness = TargetHarness()
    harness.configure(registrations=READY)
    harness.request()
    harness.register(DRAIN, "lost")
    harness.advance(5)
    harness.register(DRAIN, status)
    harness.advance(4)
    assert harness.states() == DRAIN_ACTIVE
    harness.advance(1)
    assert harness.states() == DRAIN_INTERRUPTED
    assert harness.entry().interrupted_reason == "ResponderLost"


def test_crash_looping_responder_is_interrupted() -> None:
    harness = TargetHarness()
    harness.configure(registrations=READY)
    harness.request()
    for _ in range(4):
        harness.register(DRAIN, "lost")
        harness.advance(2)
        harness.register(DRAIN, "init")
        harness.advance(2)
    assert harness.states() == DRAIN_INTERRUPTED


def test_responder_ready_in_time_stays_active() -> None:
    harness = TargetHarness()
    harness.configure(registrations=READY)
    harness.request()
    harness.register(DRAIN, "lost")
    harness.advance(5)
    harness.register(DRAIN, "init")
    harness.register(DRAIN, "ready")
    harness.advance(600)
    assert harness.states() == DRAIN_ACTIVE


def test_lost_responder_is_not_interrupted_before_snapshot_completes() -> None:
    """Its retained registration shows whether it reconnected while the controller was down."""
    harness = TargetHarness()
    harness.configure(registrations=READY)
    harness.request()
    harness.register(DRAIN, "lost")
    harness.advance(5)
    harness.boot_seconds += 60
    harness.configure(silence_from_boot_seconds=None)
    harness.advance(60)
    assert harness.states() == DRAIN_ACTIVE
    harness.configure(silence_from_boot_seconds=harness.boot_seconds + 10)
    harness.advance(9)
    assert harness.states() == DRAIN_ACTIVE
    harness.advance(1)
    assert harness.states() == DRAIN_INTERRUPTED


def test_dry_run_times_out_despite_builtin_responder_heartbeats() -> None:
    harness = TargetHarness()
    harness.request(dry_run=True)
    began = harness.time()
    for _ in range(5):
        harness.advance(5)
        harness.report(DEFAULT_RESPONDER, heartbeat_time=harness.time())
        limit = harness.entry(DEFAULT_RESPONDER).deadline_time
        assert limit is not None
        assert (limit - began).total_seconds() == 30
    harness.advance(5)
    assert harness.states()[2] == "Interrupted"
    assert harness.eviction_result() == ("DryRun", "the dry run finished; mode is act")


def test_dry_run_times_out_before_snapshot_completes() -> None:
    """The dry-run timeout is not a heartbeat deadline, so it is not suspended."""
    harness = TargetHarness()
    harness.request(dry_run=True)
    harness.boot_seconds += 30
    harness.configure(silence_from_boot_seconds=None)
    assert harness.eviction_result() == ("DryRun", "the dry run finished; mode is act")


def test_active_responder_can_finish_dry_run_without_registration() -> None:
    """After the journal is lost, nothing records that the responder supports dry runs."""
    harness = TargetHarness()
    harness.configure(registrations=SUPPORTS_DRY_RUN)
    harness.request(dry_run=True)
    assert harness.states() == DRAIN_ACTIVE
    harness.lose_journal(registrations={})
    assert harness.states() == DRAIN_ACTIVE
    harness.report(completion_time=harness.time())
    assert harness.states() == ("Completed", "Inactive", "Active")
    harness.feed(Tick())
    assert harness.eviction_result()[0] == "AwaitingEviction"


@pytest.mark.parametrize("dry_run", [False, True])
def test_deadlines_are_suspended_until_snapshot_completes(*, dry_run: bool) -> None:
    harness = TargetHarness()
    harness.configure(registrations=SUPPORTS_DRY_RUN)
    harness.request(dry_run=dry_run)
    harness.boot_seconds += 1300
    harness.configure(silence_from_boot_seconds=None)
    harness.advance(60)
    assert harness.states() == DRAIN_ACTIVE
    harness.configure(silence_from_boot_seconds=harness.boot_seconds + 10)
    harness.advance(10)
    assert harness.states()[0] == "Interrupted"


def test_long_lost_responders_are_skipped_in_first_write() -> None:
    """They never become Active, so they get no start time and no `ResponderActive` event."""
    harness = TargetHarness()
    lost = {name: Registration(status="lost") for name in (DRAIN, COPY)}
    long_ago = dict.fromkeys(lost, harness.boot_seconds - 10)
    harness.configure(registrations=lost, lost_boot_seconds=long_ago)
    harness.request()
    assert harness.states() == ("Interrupted", "Interrupted", "Active")
    for name in lost:
        assert harness.entry(name).start_time is None
        assert harness.entry(name).interrupted_reason == "ResponderLost"
    reasons = ["EvictionRequested", *["ResponderInterrupted"] * 2, "ResponderActive"]
    assert harness.reasons == reasons


def test_recently_lost_responder_gets_rest_of_reconnect_timeout() -> None:
    harness = TargetHarness()
    harness.configure(
        registrations={DRAIN: Registration(status="lost")},
        lost_boot_seconds={DRAIN: harness.boot_seconds - 4},
    )
    harness.request()
    harness.advance(5)
    assert harness.states() == DRAIN_ACTIVE
    harness.advance(1)
    assert harness.states() == DRAIN_INTERRUPTED


@pytest.mark.parametrize("returns", [False, True])
def test_responder_lost_while_waiting_is_skipped_unless_it_reconnects(*, returns: bool) -> None:
    harness = TargetHarness()
    harness.configure(registrations={COPY: Registration(status="ready")})
    harness.request()
    harness.register(COPY, "lost")
    harness.advance(20)
    if returns:
        harness.register(COPY, "ready")
    harness.report(completion_time=harness.time())
    if returns:
        assert harness.states() == ("Completed", "Active", "Inactive")
    else:
        assert harness.states() == ("Completed", "Interrupted", "Active")
        assert harness.entry(COPY).start_time is None
        assert harness.entry(COPY).interrupted_reason == "ResponderLost"

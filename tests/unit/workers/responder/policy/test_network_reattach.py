"""Tests for the state machine that restarts a workload to reattach a shared network."""

from datetime import UTC, datetime, timedelta

import msgspec
import pytest
from hypothesis import given as examples
from hypothesis import strategies as st
from msgspec import structs

from evictd.core.compiled_config import Rules
from evictd.core.effects import (
    Assigned,
    StartOutcome,
    StartResult,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
    WakeAt,
)
from evictd.core.time import Now
from evictd.workers.responder.policy.network_reattach import START_ATTEMPTS_MAX
from evictd.workers.responder.policy.state import (
    LookupResult,
    Phase,
    ReattachNetwork,
    ResponderEffect,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
    StopState,
)
from evictd.workers.responder.policy.stop_state_machine import respond
from evictd_schemas import Pod, PodReference
from evictd_schemas.values.decision import Mode

ACT = Rules(node="edge-7", mode=Mode.ACT)
TORRENT = Pod(
    namespace="home",
    name="torrent",
    uid="instance-1",
    runtime_id="3fa9",
    termination_grace_period_seconds=30,
)
TARGET = PodReference(namespace="home", name="torrent", uid="instance-1")
STOP = Stop(pod=TARGET, grace_seconds=30)
START = Start(pod=TARGET, runtime_id="3fa9")


class Restart:
    """Feeds inputs to one network restart on a manually advanced clock."""

    def __init__(self) -> None:
        self.state = StopState()
        self.seconds = 1000.0

    def __call__(
        self, update: ResponderInput | Tick, after: float = 0.0
    ) -> tuple[ResponderEffect, ...]:
        self.seconds += after
        utc = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=self.seconds)
        now = Now(boot_seconds=self.seconds, utc=utc)
        self.state, effects = respond(ACT, self.state, update, now)
        return effects


def stopped(result: StopResult = StopResult.GONE) -> StopEnded:
    return StopEnded(uid="instance-1", outcome=StopOutcome(result=result, why="x"))


def started(result: StartResult = StartResult.STARTED) -> StartEnded:
    return StartEnded(uid="instance-1", outcome=StartOutcome(result=result, why="x"))


def test_workload_is_stopped_with_its_grace_period_and_restarted() -> None:
    restart = Restart()
    assert restart(ReattachNetwork(pod=TORRENT)) == (STOP,)
    assert restart(stopped()) == (START,)
    assert restart(started()) == ()
    assert restart.state == StopState()


@pytest.mark.parametrize(
    "result", [result for result in StopResult if StopOutcome(result=result).ended]
)
def test_workload_is_started_however_it_exited(result: StopResult) -> None:
    """After a worker crash during the stop, the cause of the exit is unknown."""
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    assert restart(stopped(result)) == (START,)


@pytest.mark.parametrize("result", [StopResult.FAILED, StopResult.REFUSED])
def test_failed_stop_is_followed_by_delayed_start(result: StopResult) -> None:
    """The stop may still take effect, and starting a running workload is harmless."""
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    assert restart(stopped(result)) == (WakeAt(boot_seconds=1060.0),)
    assert restart(Tick(), 59) == (WakeAt(boot_seconds=1060.0),)
    assert restart(Tick(), 1) == (START,)
    assert restart(started(StartResult.RUNNING)) == ()
    assert restart.state == StopState()


def test_failed_start_is_retried_with_backoff_for_a_day() -> None:
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    restart(stopped())
    began, pauses = restart.seconds, []
    for _ in range(START_ATTEMPTS_MAX):
        (wake,) = restart(started(StartResult.FAILED))
        assert isinstance(wake, WakeAt)
        pauses.append(wake.boot_seconds - restart.seconds)
        assert restart(Tick(), pauses[-1]) == (START,)
    assert pauses[:4] == [60, 120, 240, 480]
    assert 20 * 3600 < restart.seconds - began < 28 * 3600
    assert restart(started(StartResult.FAILED)) == ()
    assert restart.state == StopState(), "the retries are exhausted"


def test_removed_workload_is_not_retried() -> None:
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    restart(stopped())
    assert restart(started(StartResult.NOT_FOUND)) == ()
    assert restart.state == StopState()


@pytest.mark.parametrize("booted_seconds", [3700.0, 50 * 86_400.0])
def test_reboot_ends_backoff(booted_seconds: float) -> None:
    restart = Restart()
    restart.seconds = booted_seconds
    restart(ReattachNetwork(pod=TORRENT))
    restart(stopped(StopResult.FAILED))
    restart.seconds = 60.0
    assert restart(Tick()) == (START,)


def test_grace_period_counts_down_and_resets_for_new_instance() -> None:
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    assert restart(Tick(), 10) == (structs.replace(STOP, grace_seconds=20),)
    other = structs.replace(TORRENT, uid="instance-2")
    (stop,) = restart(ReattachNetwork(pod=other))
    assert isinstance(stop, Stop)
    assert (stop.pod.uid, stop.grace_seconds) == ("instance-2", 30)


inputs = st.one_of(
    st.sampled_from([Tick(), Assigned(eviction=None), ReattachNetwork(pod=TORRENT)]),
    st.sampled_from(
        [LookupResult(uid="instance-1", pod=None), LookupResult(uid="instance-1", pod=TORRENT)]
    ),
    st.sampled_from(list(StopResult)).map(stopped),
    st.sampled_from(list(StartResult)).map(started),
)


@examples(st.lists(st.tuples(inputs, st.sampled_from([0, 1, 60, 4000]))))
def test_restart_is_tracked_until_workload_runs_or_is_removed(
    steps: list[tuple[ResponderInput | Tick, float]],
) -> None:
    """No retained message describes the restart, so its state must survive in the journal."""
    restart = Restart()
    restart(ReattachNetwork(pod=TORRENT))
    for update, after in steps:
        before = restart.state
        effects = restart(update, after)
        if before != StopState() and restart.state == StopState():
            assert isinstance(update, StartEnded)
            assert update.outcome.runs or update.outcome.result is StartResult.NOT_FOUND
        if restart.state != StopState():
            assert len(effects) == 1
            phase = {Stop: Phase.STOPPING, Start: Phase.STARTING, WakeAt: Phase.PAUSING}
            assert restart.state.phase is phase[type(effects[0])]
        text = msgspec.json.encode(restart.state)
        assert msgspec.json.decode(text, type=StopState) == restart.state

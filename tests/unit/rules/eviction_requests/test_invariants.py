"""Invariants of one target under random requests, reports, observations and clock changes."""

from datetime import datetime, timedelta
from typing import Any

import msgspec
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule
from tests.unit.rules.eviction_requests.checked_target import CheckedTarget, make_pod
from tests.unit.rules.eviction_requests.harness import COPY, DRAIN, UID

from evictd.core.effects import Tick
from evictd.core.time import EARLIEST_TIME, LATEST_TIME
from evictd.rules.eviction_requests.conditions import is_eviction_finished, is_request_finished
from evictd.rules.eviction_requests.state import (
    EvictionsRecovered,
    PodObserved,
    RegistrationUpdate,
    RequestDeleted,
    RequestUpdate,
    TargetState,
)
from evictd_schemas import (
    EvictionRequest,
    EvictionRequestSpec,
    Metadata,
    Moment,
    PodTarget,
    Registration,
    Target,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ResponderState

RESPONDERS = (DRAIN, COPY, DEFAULT_RESPONDER)
REQUESTERS = ("acme.io/mover", "acme.io/second", "evictd.io/node-pressure")
TARGET = Target(pod=PodTarget(name="web", uid=UID))
CHAIN_SECONDS_MAX = 3 * 2 * 1200.0 + 60
"""The start and heartbeat deadlines of three responders, plus the wait for a final observation."""
CODEC = msgspec.json.Decoder(TargetState)


class RandomTarget(CheckedTarget):
    @initialize()
    def start_eviction(self) -> None:
        self.observe_live(running=True)
        self.request_soft_eviction(REQUESTERS[0])

    @rule(requester=st.sampled_from(REQUESTERS))
    def request_soft_eviction(self, requester: str) -> None:
        self.request(requester, "Eviction", "Soft", dry_run=False, grace=None, deleted=False)

    @rule(running=st.sampled_from([True, True, False]))
    def observe_live(self, *, running: bool) -> None:
        """Deliver a live, complete observation."""
        pod = make_pod(UID, protected=False, phase="Running", group=None, deletion_time=None)
        moment = Moment(time=self.now.utc)
        seen = pod if running else None
        self.feed(PodObserved(pod=seen, moment=moment, live=True, complete=True))

    @precondition(lambda self: self.running)
    @rule(completed=st.sampled_from([True, True, False]), gone=st.booleans())
    def report_from_active_responder(self, *, completed: bool, gone: bool) -> None:
        for eviction in self.state.evictions:
            for item in eviction.status.target_responders:
                if item.state == ResponderState.ACTIVE:
                    self.send_report(
                        item.name, eviction, self.now.utc, completed=completed, gone=gone
                    )

    @rule(
        requester=st.sampled_from(REQUESTERS),
        intent=st.sampled_from(["Eviction", "Eviction", "Withdrawn"]),
        kind=st.sampled_from(["Soft", "SoftWithDeadline", "Hard"]),
        dry_run=st.booleans(),
        grace=st.sampled_from([None, 5]),
        deleted=st.sampled_from([False, False, False, True]),
    )
    def request(
        self,
        requester: str,
        intent: str,
        kind: str,
        *,
        dry_run: bool,
        grace: int | None,
        deleted: bool,
    ) -> None:
        spec = EvictionRequestSpec(
            target=TARGET,
            requester=requester,
            intent=intent,
            type=kind,
            deadline_seconds=90 if kind == "SoftWithDeadline" else None,
            dry_run=dry_run,
            grace_period_seconds=grace,
        )
        metadata = Metadata(deletion_timestamp=self.now.utc if deleted else None)
        request = EvictionRequest(spec=spec, metadata=metadata)
        self.feed(
            RequestUpdate(requester=requester, namespace="shop", name="move", request=request)
        )

    @rule(requester=st.sampled_from(REQUESTERS))
    def withdraw(self, requester: str) -> None:
        self.feed(RequestDeleted(requester=requester, namespace="shop", name="move"))

    @rule(
        uid=st.sampled_from([UID, UID, UID, None, "other"]),
        live=st.booleans(),
        complete=st.booleans(),
        protected=st.sampled_from([False, False, False, True]),
        phase=st.sampled_from(["Running", "Running", "Succeeded"]),
        group=st.sampled_from([None, None, None, None, "g"]),
        deletion_time=st.sampled_from([None, None, EARLIEST_TIME, LATEST_TIME]),
    )
    def observe(
        self,
        uid: str | None,
        *,
        live: bool,
        complete: bool,
        protected: bool,
        phase: str,
        group: str | None,
        deletion_time: datetime | None,
    ) -> None:
        pod = None
        if uid is not None:
            pod = make_pod(
                uid, protected=protected, phase=phase, group=group, deletion_time=deletion_time
            )
        moment = Moment(time=self.now.utc)
        self.feed(PodObserved(pod=pod, moment=moment, live=live, complete=complete))

    @precondition(lambda self: self.state.evictions)
    @rule(
        responder=st.sampled_from(RESPONDERS),
        heartbeat=st.sampled_from([None, -100, 0, 20, 40, "first", "last"]),
        completed=st.booleans(),
        gone=st.booleans(),
        point=st.booleans(),
        is_retained=st.booleans(),
        data=st.data(),
    )
    def report(  # noqa: PLR0917 - hypothesis fills them in by name
        self,
        responder: str,
        heartbeat: int | str | None,
        completed: bool,
        gone: bool,
        point: bool,
        is_retained: bool,
        data: Any,
    ) -> None:
        eviction = data.draw(st.sampled_from(self.state.evictions))
        now = self.now.utc
        ends = {None: None, "first": EARLIEST_TIME, "last": LATEST_TIME}
        time = now + timedelta(seconds=heartbeat) if isinstance(heartbeat, int) else ends[heartbeat]
        self.send_report(
            responder,
            eviction,
            time,
            completed=completed,
            gone=gone,
            point=point,
            is_retained=is_retained,
        )

    @rule(
        responder=st.sampled_from([DRAIN, COPY, "acme.io/other"]),
        status=st.sampled_from(["init", "ready", "lost", "disconnected", None]),
        supports_dry_run=st.booleans(),
    )
    def register(self, responder: str, status: str | None, *, supports_dry_run: bool) -> None:
        registration = None
        self.registrations.pop(responder, None)
        if status is not None:
            registration = Registration(status=status, supports_dry_run=supports_dry_run)
            self.registrations[responder] = registration
        self.feed(RegistrationUpdate(responder=responder, registration=registration))

    @rule(seconds=st.sampled_from([0.3, 1.0, 5.0, 11.0, 31.0, 61.0, 700.0]))
    def wait(self, seconds: float) -> None:
        """Advance the clock, firing every timer that becomes due."""
        end = self.seconds + seconds
        for _ in range(200):
            if self.wake_at is None or self.wake_at > end:
                break
            self.seconds = self.wake_at
            self.feed(Tick())
        else:
            raise AssertionError("the target keeps setting new timers")
        self.seconds = end

    @rule(seconds=st.sampled_from([-3600.0, -20.0, 20.0, 3600.0, 56 * 365 * 86_400.0]))
    def jump(self, seconds: float) -> None:
        """Set the wall clock without notifying the controller."""
        self.wall_seconds += seconds

    @rule(mode=st.sampled_from([*Mode, Mode.ACT, Mode.ACT]))
    def switch_mode(self, mode: Mode) -> None:
        self.mode = mode
        self.feed(Tick())

    @rule(is_retained=st.booleans())
    def restart(self, *, is_retained: bool) -> None:
        """Round-trip the state through its journal encoding."""
        read = CODEC.decode(msgspec.json.encode(self.state))
        assert read == self.state
        self.state, self.snapshot_complete = read, is_retained
        self.feed(Tick())

    @rule()
    def reboot(self) -> None:
        """Reset the boot clock while the wall clock continues."""
        self.wall_seconds += self.seconds
        self.seconds = 0.0
        self.boots += 1
        self.feed(Tick())

    @precondition(lambda self: self.state.evictions)
    @rule()
    def lose_journal(self) -> None:
        """Discard the state and recover it from what the controller had published."""
        previous, self.state = self.state, TargetState()
        self.snapshot_complete = False
        requests = tuple(
            RequestUpdate(
                requester=tracked.request.spec.requester,
                namespace="shop",
                name="move",
                request=tracked.request,
                status=tracked.status,
            )
            for tracked in previous.requests
        )
        self.feed(EvictionsRecovered(evictions=previous.evictions, requests=requests))
        self.snapshot_complete = True

    @invariant()
    def at_most_one_eviction_runs(self) -> None:
        running = [
            item
            for item in self.state.evictions
            if not is_eviction_finished(item.status.conditions)
        ]
        assert len(running) <= 1

    @invariant()
    def at_most_one_responder_is_active(self) -> None:
        for eviction in self.state.evictions:
            states = [item.state for item in eviction.status.target_responders]
            assert states.count(ResponderState.ACTIVE) <= 1
            if is_eviction_finished(eviction.status.conditions):
                assert ResponderState.ACTIVE not in states

    @invariant()
    def every_request_is_answered(self) -> None:
        for tracked in self.state.requests:
            assert len(tracked.status.conditions) == 2
            assert tracked.status.observed_generation == tracked.status.generation
            final = is_request_finished(tracked.status.conditions)
            assert final == (tracked.status.final_time is not None)

    def teardown(self) -> None:
        """Check that every running Eviction times out if no further input arrives."""
        running = self.running
        self.snapshot_complete = True
        self.feed(Tick())
        self.wait(CHAIN_SECONDS_MAX)
        assert not running & self.running


TestTarget = RandomTarget.TestCase
TestTarget.settings = settings(max_examples=150, stateful_step_count=40, deadline=None)

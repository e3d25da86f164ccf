"""A stateful property test of a custom responder's state machine."""

from datetime import UTC, datetime, timedelta
from typing import Any

from hypothesis import settings, strategies
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from evictd.core.effects import Assigned, Publish, Retract, Tick, WakeAt
from evictd.core.time import Now
from evictd.responder.handler_state_machine import (
    ActivationInput,
    ActivationRules,
    ActivationState,
    CancelHandler,
    CancelReason,
    CommitRequested,
    ConfirmCommit,
    HandlerExited,
    Progressed,
    ReportRecovered,
    RunRestore,
    StartHandler,
    advance,
)
from evictd_schemas import (
    Eviction,
    EvictionSpec,
    EvictionStatus,
    Metadata,
    PodTarget,
    Report,
    ResponderStatus,
    Target,
    TargetResponder,
)

NAME = "acme.io/drain"
START = datetime(2026, 1, 1, tzinfo=UTC)
FINAL = ("Canceled", "Interrupted", "Completed")


class ActivationModel(RuleBasedStateMachine):
    """Models the controller, the responder process and its handler for one Eviction name.

    `latest` is the controller's Eviction; `seen` is the version last delivered to the responder.
    """

    def __init__(self) -> None:
        super().__init__()
        self.now = Now(boot_seconds=1000.0, utc=START)
        self.eviction_count = 0
        self.rev = 0
        self.latest: Eviction | None = None
        self.seen: Eviction | None = None
        self.connected = True
        self.activation = ActivationState()
        self.retained: Report | None = None
        self.running: dict[str, bool] = {}
        self.confirmed: set[str] = set()
        self.completions: dict[str, int] = {}
        self.returned: set[str] = set()
        self.needs_restore: set[str] = set()
        self.undoing = False

    def step(self, update: ActivationInput | Tick) -> None:
        rules = ActivationRules(node="edge-7", name=NAME, connected=self.connected)
        self.activation, effects = advance(rules, self.activation, update, self.now)
        for effect in effects:
            self.perform(effect)

    def perform(self, effect: Any) -> None:
        match effect:
            case StartHandler(eviction=eviction):
                assert not self.running, "handlers overlap"
                assert self.active_as_seen(eviction.metadata.uid)
                assert self.connected
                assert eviction.metadata.uid not in self.returned, (
                    "handler started after completion"
                )
                self.running[eviction.metadata.uid] = True
                self.needs_restore.add(eviction.metadata.uid)
            case RunRestore(eviction=eviction):
                assert not self.running, "restore overlaps a handler"
                assert self.state_as_seen(eviction.metadata.uid) == "Canceled"
                assert eviction.metadata.uid in self.needs_restore, "restore ran twice"
                self.running[eviction.metadata.uid] = False
                self.undoing = True
            case CancelHandler(uid=uid, reason=reason):
                assert uid not in self.confirmed, "cancelled after the point of no return"
                self.running[uid] = False
                self.undoing = reason is CancelReason.CANCELED
            case ConfirmCommit(uid=uid):
                self.confirmed.add(uid)
            case Publish(message=message):
                self.publish(message)
            case Retract():
                self.retained = None
            case WakeAt():
                pass

    def publish(self, report: Report) -> None:
        assert self.active_as_seen(report.eviction_uid), "reported while not Active"
        if report.completion_time is not None:
            assert report.eviction_uid in self.returned
            known = self.completions.get(report.eviction_uid, 0)
            self.completions[report.eviction_uid] = known + 1
        self.retained = report

    def active_as_seen(self, uid: str) -> bool:
        return self.state_as_seen(uid) == "Active"

    def state_as_seen(self, uid: str) -> str | None:
        seen = self.seen
        if seen is None or seen.metadata.uid != uid:
            return None
        return seen.status.target_responders[0].state

    def write(self, state: str, **entry: Any) -> None:
        """Create the controller's next revision of the Eviction."""
        assert self.latest is not None
        self.rev += 1
        old = self.latest.status.responders[0]
        fields = {name: getattr(old, name) for name in ("point_of_no_return", "completion_time")}
        self.latest = make_eviction(
            self.latest.metadata.uid, self.rev, state, **{**fields, **entry}
        )

    @property
    def state(self) -> str:
        assert self.latest is not None
        return self.latest.status.target_responders[0].state

    @rule(seconds=strategies.sampled_from([0.5, 5.0, 30.0, 70.0]))
    def time_passes(self, seconds: float) -> None:
        self.now = Now(
            boot_seconds=self.now.boot_seconds + seconds,
            utc=self.now.utc + timedelta(seconds=seconds),
        )
        self.step(Tick())

    @precondition(lambda self: self.latest is None or self.state in FINAL)
    @rule()
    def create_eviction(self) -> None:
        self.eviction_count += 1
        self.rev += 1
        self.latest = make_eviction(f"uid-{self.eviction_count}", self.rev, "Inactive")

    @initialize()
    def start_first_eviction(self) -> None:
        self.create_eviction()
        self.activate()
        self.deliver_latest()

    @precondition(lambda self: self.latest is None or self.state in FINAL)
    @rule()
    def start_next_eviction(self) -> None:
        self.start_first_eviction()

    @precondition(lambda self: self.latest is not None and self.state == "Inactive")
    @rule()
    def activate(self) -> None:
        self.write("Active")

    @precondition(lambda self: self.latest is not None and self.state == "Active")
    @rule(state=strategies.sampled_from(["Canceled", "Interrupted"]))
    def deactivate(self, state: str) -> None:
        self.write(state)

    @precondition(lambda self: self.latest is not None and self.state == "Active" and self.running)
    @rule(state=strategies.sampled_from(["Canceled", "Canceled", "Interrupted"]))
    def deactivate_running_handler(self, state: str) -> None:
        self.write(state)
        self.deliver_latest()

    @precondition(lambda self: self.latest is not None and self.state == "Active")
    @rule()
    def record_report(self) -> None:
        report = self.retained
        if report is None or self.latest is None:
            return
        if report.eviction_uid != self.latest.metadata.uid:
            return
        recorded = report.point_of_no_return or self.latest.status.responders[0].point_of_no_return
        if report.completion_time is not None:
            self.write("Completed", completion_time=report.completion_time)
        else:
            self.write("Active", point_of_no_return=recorded)

    @precondition(lambda self: self.latest is not None and self.state in FINAL)
    @rule()
    def delete_eviction(self) -> None:
        self.latest, self.retained = None, None

    @rule()
    def deliver_latest(self) -> None:
        self.seen = self.latest
        self.step(Assigned(eviction=self.latest))

    @precondition(lambda self: self.seen is not None)
    @rule(back=strategies.integers(1, 3))
    def deliver_stale(self, back: int) -> None:
        assert self.seen is not None
        old = make_eviction(self.seen.metadata.uid, max(1, self.seen.rev - back), "Active")
        if old.rev < self.seen.rev:
            self.step(Assigned(eviction=old))

    @rule()
    def toggle_connection(self) -> None:
        self.connected = not self.connected
        self.step(Tick())

    @precondition(lambda self: not self.connected)
    @rule()
    def reconnect(self) -> None:
        self.toggle_connection()

    @precondition(lambda self: self.running)
    @rule(number=strategies.integers(0, 3))
    def report_progress(self, number: int) -> None:
        (uid,) = self.running
        self.step(Progressed(uid=uid, message=f"part {number}"))

    @precondition(lambda self: self.running)
    @rule()
    def request_commit(self) -> None:
        (uid,) = self.running
        self.step(CommitRequested(uid=uid))

    @precondition(lambda self: self.running)
    @rule()
    def exit_handler(self) -> None:
        ((uid, uncancelled),) = self.running.items()
        self.running.clear()
        self.confirmed.discard(uid)
        if uncancelled:
            self.returned.add(uid)
        if uncancelled or self.undoing:
            self.needs_restore.discard(uid)
        self.undoing = False
        self.step(HandlerExited(uid=uid, message="done"))

    @rule()
    def restart_process(self) -> None:
        """Restart the responder, ending its handler and redelivering its retained report.

        An incomplete report implies a pending restore, even if one ran while disconnected.
        """
        self.running.clear()
        self.confirmed.clear()
        self.undoing = False
        completed_uid = (
            self.retained.eviction_uid if self.retained and self.retained.completion_time else None
        )
        if self.retained is not None and completed_uid is None:
            self.needs_restore.add(self.retained.eviction_uid)
        self.returned &= {completed_uid}
        self.activation, self.connected = ActivationState(), False
        self.seen = self.latest
        self.step(Assigned(eviction=self.latest))
        if self.retained is not None:
            self.step(ReportRecovered(report=self.retained))
        self.connected = True
        self.step(Tick())

    @invariant()
    def handler_runs_only_while_active(self) -> None:
        for uid, uncancelled in self.running.items():
            allowed = self.connected and self.active_as_seen(uid)
            assert not uncancelled or allowed or uid in self.confirmed

    @invariant()
    def canceled_handler_is_restored(self) -> None:
        """A withdrawn handler is restored even across restarts, using its retained report."""
        for uid in self.needs_restore - set(self.running):
            canceled = self.connected and self.state_as_seen(uid) == "Canceled"
            assert not canceled or self.is_committed(uid)

    def is_committed(self, uid: str) -> bool:
        """Whether the controller has recorded the point of no return."""
        seen = self.seen
        assert seen is not None
        return seen.metadata.uid == uid and seen.status.responders[0].point_of_no_return

    @invariant()
    def completion_is_reported_at_most_once(self) -> None:
        assert all(count == 1 for count in self.completions.values())

    @invariant()
    def activation_is_never_missed(self) -> None:
        """An Active responder has run its handler, or is waiting for a cancelled one to exit."""
        uid = None if self.seen is None else self.seen.metadata.uid
        if uid is not None and self.connected and self.active_as_seen(uid):
            assert self.running or uid in self.returned

    @invariant()
    def completion_is_reported_while_active(self) -> None:
        """Completion is published in the step in which the handler exits, so it cannot be lost."""
        for uid in self.returned:
            if self.active_as_seen(uid) and self.seen is not None:
                assert uid in self.completions


def test_restore_while_disconnected_is_repeated_after_restart() -> None:
    """The retained report could not be cleared, so the restore still appears to be pending."""
    model = ActivationModel()
    model.create_eviction()
    model.activate()
    model.deliver_latest()
    model.deactivate("Canceled")
    model.deliver_latest()
    model.toggle_connection()
    model.exit_handler()
    assert model.retained is not None
    model.restart_process()
    assert model.undoing
    model.exit_handler()
    assert model.retained is None
    model.restart_process()
    assert not model.running


def make_eviction(uid: str, rev: int, state: str, **entry: Any) -> Eviction:
    return Eviction(
        metadata=Metadata(name="pod-1-web", namespace="shop", uid=uid),
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid="instance"))),
        status=EvictionStatus(
            target_responders=(TargetResponder(name=NAME, priority=10_000, state=state),),
            responders=(ResponderStatus(name=NAME, start_time=START, **entry),),
        ),
        epoch=1,
        rev=rev,
    )


TestActivation = ActivationModel.TestCase
TestActivation.settings = settings(max_examples=300, stateful_step_count=60, deadline=None)

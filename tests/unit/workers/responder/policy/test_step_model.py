"""A stateful property test of successive Evictions of one workload, with failures and crashes."""

import math
from datetime import timedelta
from typing import Any

import msgspec
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from msgspec import structs
from tests.unit.workers.responder.policy.driver import ACT, POD, START, eviction, only

from evictd.core.effects import (
    Assigned,
    Publish,
    Retract,
    StartOutcome,
    StartResult,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
    WakeAt,
)
from evictd.core.time import Now
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    Phase,
    ResponderEffect,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
    StopState,
)
from evictd.workers.responder.policy.stop_state_machine import respond
from evictd.workers.responder.policy.unconfirmed_stops import POLL_SECONDS
from evictd_schemas import Eviction, PodTarget, Report, Stopped, Target

PHASE_EFFECTS = {
    Phase.LOOKING: LookUpWorkload,
    Phase.STOPPING: Stop,
    Phase.STARTING: Start,
    Phase.PAUSING: WakeAt,
}
LIVE = ("Active", "Inactive")
ACTIONS = ["stop", "stop", "restart", "restart", "webhook"]
GRACES = st.sampled_from([None, 0, 10, 600])
CODEC = msgspec.json.Decoder(StopState)
ROUNDS_MAX = 60


class NodeModel(RuleBasedStateMachine):
    """Models the workload, the controller's Eviction and the responder's running tasks."""

    def __init__(self) -> None:
        super().__init__()
        self.rules = ACT
        self.seconds = 1000.0
        self.wall_seconds = 0.0
        self.responder_state, self.last = StopState(), ()
        self.wake: float | None = None
        self.instances, self.evictions = 1, 0
        self.running = True
        self.stopped_by_evictd = False
        self.pod = self.make_pod()
        self.eviction: Eviction | None = None
        self.stops: list[tuple[float, Stop]] = []
        self.lookups: list[LookUpWorkload] = []
        self.starts: list[Start] = []
        self.late: list[str] = []
        self.reports: dict[str, Report] = {}
        self.record: Stopped | None = None

    def make_pod(self) -> Any:
        return structs.replace(POD, uid=f"instance-{self.instances}")

    @property
    def now(self) -> Now:
        utc = START + timedelta(seconds=self.seconds + self.wall_seconds)
        return Now(boot_seconds=self.seconds, utc=utc)

    def feed(self, update: ResponderInput | Tick) -> None:
        before = self.responder_state
        self.responder_state, self.last = respond(self.rules, before, update, self.now)
        assert CODEC.decode(msgspec.json.encode(self.responder_state)) == self.responder_state
        self.check_resumable()
        for effect in self.last:
            self.perform(effect)

    def check_resumable(self) -> None:
        """Assert that replaying the last step's effects would resume the current phase."""
        if self.responder_state.phase is Phase.PAUSING and not self.responder_state.active:
            return
        wanted = PHASE_EFFECTS.get(self.responder_state.phase)
        assert wanted is None or len(only(self.last, wanted)) == 1

    def perform(self, effect: ResponderEffect) -> None:
        match effect:
            case Stop():
                self.check_stop(effect)
                self.begin_stop(effect)
            case LookUpWorkload():
                if effect not in self.lookups:
                    self.lookups.append(effect)
            case Start():
                assert self.responder_state.pod is not None
                assert self.responder_state.pod.action == "restart"
                if effect not in self.starts:
                    self.starts.append(effect)
            case Publish(message=Report() as report):
                self.check_report(report)
            case Publish(message=Stopped() as record):
                self.record = record
            case Retract():
                self.reports.clear()
            case WakeAt(boot_seconds=boot_seconds):
                self.wake = boot_seconds

    def begin_stop(self, stop: Stop) -> None:
        """Start a stop task, unless one with the same or an earlier deadline is running."""
        grace = math.inf if stop.grace_seconds is None else stop.grace_seconds
        deadline = self.seconds + grace
        if not any(at <= deadline + 2 for at, other in self.stops if other.pod == stop.pod):
            self.stops.append((deadline, stop))

    def check_stop(self, stop: Stop) -> None:
        """Assert that a stop targets the listed pod and follows a reported point of no return."""
        assert self.responder_state.pod is not None
        assert stop.pod == self.responder_state.target
        assert not self.responder_state.pod.protected
        assert stop.grace_seconds is not None
        assert self.responder_state.report is not None
        assert self.responder_state.report.point_of_no_return
        assert self.responder_state.report.completion_time is None

    def check_report(self, report: Report) -> None:
        assert self.responder_state.active
        assert self.responder_state.eviction is not None
        assert report.eviction_uid == self.responder_state.eviction.metadata.uid
        former = self.reports.get(report.eviction_uid)
        if former is not None and former.completion_time is not None:
            assert report == former or (report.target_gone and not former.target_gone)
        if report.target_gone:
            assert self.responder_state.target is not None
            assert not self.exists(self.responder_state.target.uid)
        self.reports[report.eviction_uid] = report

    def exists(self, uid: str) -> bool:
        return self.running and self.pod.uid == uid

    # The controller

    @initialize(action=st.sampled_from(ACTIONS), grace=GRACES)
    def request_eviction(self, action: str, grace: int | None) -> None:
        self.pod = structs.replace(self.pod, action=action)
        self.create_eviction("Active", "Soft", grace, dry_run=False, delivered=True)

    def write(self, state: str, **status: Any) -> None:
        assert self.eviction is not None
        old = self.eviction.status
        chain = (structs.replace(old.target_responders[0], state=state),)
        fresh = structs.replace(old, target_responders=chain, **status)
        self.eviction = structs.replace(self.eviction, status=fresh)

    @property
    def state(self) -> str | None:
        return None if self.eviction is None else self.eviction.status.target_responders[0].state

    @precondition(lambda self: self.state not in LIVE)
    @rule(
        state=st.sampled_from(["Active", "Active", "Active", "Inactive"]),
        kind=st.sampled_from(["Soft", "Hard"]),
        grace=GRACES,
        dry_run=st.sampled_from([False, False, False, True]),
        delivered=st.sampled_from([True, True, False]),
    )
    def create_eviction(
        self, state: str, kind: str, grace: int | None, *, dry_run: bool, delivered: bool
    ) -> None:
        self.evictions += 1
        base = eviction(state, grace, kind, dry_run=dry_run)
        target = Target(pod=PodTarget(name="web", uid=self.pod.uid))
        self.eviction = structs.replace(
            base,
            metadata=structs.replace(base.metadata, uid=f"eviction-{self.evictions}"),
            spec=structs.replace(base.spec, target=target),
        )
        if delivered:
            self.deliver_eviction()

    @precondition(lambda self: self.state in LIVE)
    @rule(
        state=st.sampled_from(["Active", "Active", "Active", "Canceled", "Interrupted"]),
        kind=st.sampled_from(["Soft", "Hard"]),
        grace=GRACES,
    )
    def update_eviction(self, state: str, kind: str, grace: int | None) -> None:
        self.write(state, type=kind, grace_period_seconds=grace)
        self.deliver_eviction()

    @precondition(lambda self: self.state == "Active")
    @rule()
    def record_completion(self) -> None:
        assert self.eviction is not None
        report = self.reports.get(self.eviction.metadata.uid)
        if report is None or report.completion_time is None:
            return
        entry = structs.replace(
            self.eviction.status.responders[0], completion_time=report.completion_time
        )
        self.write("Completed", responders=(entry,))
        self.deliver_eviction()

    @precondition(lambda self: self.eviction is not None and self.state not in LIVE)
    @rule(delivered=st.sampled_from([True, False, False]))
    def delete_eviction(self, *, delivered: bool) -> None:
        self.eviction = None
        if delivered:
            self.deliver_eviction()

    @precondition(lambda self: self.eviction is not None)
    @rule()
    def deliver_eviction(self) -> None:
        self.feed(Assigned(eviction=self.eviction))

    # The runtime and host

    @precondition(lambda self: self.lookups or self.stops or self.starts)
    @rule()
    def finish_next_task(self) -> None:
        if self.lookups:
            self.finish_lookup(is_listed=True, held=None)
        elif self.stops:
            self.finish_stop(0, "")
        else:
            self.finish_start(StartResult.STARTED)

    @precondition(lambda self: self.lookups)
    @rule(
        is_listed=st.sampled_from([True, True, True, False]),
        held=st.sampled_from([None, None, None, "held"]),
    )
    def finish_lookup(self, *, is_listed: bool, held: str | None) -> None:
        lookup = self.lookups.pop(0)
        pod = self.pod if is_listed and self.exists(lookup.pod.uid) else None
        everyone = NodeWorkloads(pods=(self.pod,) if self.running else ())
        workloads = everyone if lookup.list_all else None
        self.feed(LookupResult(uid=lookup.pod.uid, pod=pod, hold_reason=held, workloads=workloads))

    @precondition(lambda self: self.stops)
    @rule(
        which=st.integers(0, 3),
        failure=st.sampled_from(["", "", StopResult.FAILED, StopResult.REFUSED]),
    )
    def finish_stop(self, which: int, failure: str) -> None:
        _, stop = self.stops.pop(which % len(self.stops))
        result = StopResult(failure) if failure else self.stop_workload(stop)
        if result is StopResult.FAILED:
            self.late.append(stop.pod.uid)
        if self.responder_state.target is None:
            self.stopped_by_evictd = False  # the responder no longer tracks this workload
        self.feed(StopEnded(uid=stop.pod.uid, outcome=StopOutcome(result=result, why="x")))

    @precondition(lambda self: self.stops and self.state == "Active")
    @rule(collected=st.booleans())
    def fail_stop_and_interrupt(self, *, collected: bool) -> None:
        self.finish_stop(0, StopResult.FAILED)
        self.write("Interrupted")
        self.deliver_eviction()
        if collected:
            self.delete_eviction(delivered=True)

    @precondition(lambda self: self.late)
    @rule()
    def apply_failed_stop(self) -> None:
        """Let a failed stop take effect. It needs a record only if it is still tracked."""
        uid, target = self.late.pop(), self.responder_state.target
        if self.exists(uid):
            known = target is not None and target.uid == uid
            self.running, self.stopped_by_evictd = False, known and self.responder_state.signalled

    def stop_workload(self, stop: Stop) -> StopResult:
        if self.exists(stop.pod.uid):
            self.running, self.stopped_by_evictd = False, True
            return StopResult.GONE
        return StopResult.OTHER_UID if self.running else StopResult.NOT_FOUND

    @precondition(lambda self: self.starts)
    @rule(result=st.sampled_from([StartResult.STARTED, StartResult.FAILED, StartResult.UNASKED]))
    def finish_start(self, result: StartResult) -> None:
        start = self.starts.pop(0)
        if result is StartResult.STARTED:
            if self.running:
                result = StartResult.RUNNING
            else:
                self.start_instance()
        self.feed(StartEnded(uid=start.pod.uid, outcome=StartOutcome(result=result, why="x")))

    def start_instance(self) -> None:
        self.instances += 1
        self.running, self.stopped_by_evictd, self.record = True, False, None
        self.pod = structs.replace(self.pod, uid=f"instance-{self.instances}")

    @precondition(lambda self: self.running)
    @rule()
    def exit_workload(self) -> None:
        self.running, self.stopped_by_evictd = False, False

    @precondition(lambda self: not self.running)
    @rule()
    def start_externally(self) -> None:
        self.start_instance()

    @rule(
        action=st.sampled_from(ACTIONS),
        protected=st.sampled_from([False, False, False, False, True]),
    )
    def reconfigure_workload(self, action: str, *, protected: bool) -> None:
        self.pod = structs.replace(self.pod, action=action, protected=protected)

    @rule(seconds=st.sampled_from([0.5, 5.0, 11.0, 31.0, 200.0, 900.0]))
    def time_passes(self, seconds: float) -> None:
        end = self.seconds + seconds
        for _ in range(ROUNDS_MAX):
            if self.wake is None or self.wake > end:
                break
            self.seconds, self.wake = max(self.seconds, self.wake), None
            self.feed(Tick())
        else:
            raise AssertionError("the timer fires in an endless loop")
        self.seconds = end

    @rule(seconds=st.sampled_from([-3600.0, 3600.0]))
    def step_wall_clock(self, seconds: float) -> None:
        self.wall_seconds += seconds

    @rule(redelivered=st.booleans(), booted=st.sampled_from([False, False, False, True]))
    def crash(self, *, redelivered: bool, booted: bool) -> None:
        """Drop all running tasks and replay the last step's effects.

        A reboot also resets the boot clock and gives a running workload a new UID.
        """
        self.stops, self.lookups, self.starts, self.wake = [], [], [], None
        if booted:
            self.late = []
            self.wall_seconds += self.seconds
            self.seconds = 1.0
            if self.running:
                self.start_instance()
        for effect in self.last:
            self.perform(effect)
        if redelivered or booted:
            self.deliver_eviction()

    # Invariants

    @invariant()
    def tasks_match_phase(self) -> None:
        uid = None if self.responder_state.target is None else self.responder_state.target.uid
        if self.responder_state.phase is Phase.STOPPING:
            assert uid in {stop.pod.uid for _, stop in self.stops}
        elif self.responder_state.phase is Phase.STARTING:
            assert uid in {start.pod.uid for start in self.starts}
        elif self.responder_state.phase is Phase.LOOKING and self.responder_state.active:
            assert uid in {lookup.pod.uid for lookup in self.lookups}
        elif self.responder_state.phase is Phase.PAUSING and self.responder_state.active:
            assert self.wake is not None

    def teardown(self) -> None:
        """Delete the Eviction, finish all tasks, and check that any stop was recorded."""
        self.eviction = None
        self.deliver_eviction()
        for _ in range(ROUNDS_MAX):
            if not self.running and self.responder_state.phase is Phase.PAUSING:
                self.time_passes(POLL_SECONDS)
            if not (self.stops or self.lookups or self.starts):
                break
            if self.stops:
                self.finish_stop(0, "")
            if self.lookups:
                self.finish_lookup(is_listed=True, held=None)
            if self.starts:
                self.finish_start(StartResult.FAILED)
        else:
            raise AssertionError("the tasks never finish")
        assert self.running or not self.stopped_by_evictd or self.record is not None


TestNodeModel = NodeModel.TestCase
TestNodeModel.settings = settings(max_examples=150, stateful_step_count=40, deadline=None)


def test_failed_stop_that_takes_effect_during_a_lookup_is_recorded_by_the_next_poll():
    node = NodeModel()
    node.request_eviction("stop", 10)
    node.finish_next_task()
    node.finish_stop(0, StopResult.FAILED)
    node.update_eviction("Active", "Soft", 0)
    node.apply_failed_stop()
    node.teardown()
    assert node.record is not None

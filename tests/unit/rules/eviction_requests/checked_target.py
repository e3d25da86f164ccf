"""A Hypothesis state machine base that checks invariants after every reconcile step."""

from datetime import datetime, timedelta

from hypothesis.stateful import RuleBasedStateMachine
from tests.unit.rules.eviction_requests.harness import COPY, DRAIN, START

from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import Emit, SaveToHistory, WakeAt
from evictd.core.protocol.constants import FINAL_STATES
from evictd.core.time import Now
from evictd.rules.eviction_requests.clock_jumps import _shift_times
from evictd.rules.eviction_requests.conditions import has_eviction_intent, is_eviction_finished
from evictd.rules.eviction_requests.reconcile import reconcile
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    ReportUpdate,
    TargetState,
    is_dry_run,
)
from evictd_schemas import DeclaredResponder, Eviction, Pod, Registration, Report
from evictd_schemas.values.decision import Mode


def make_pod(
    uid: str, *, protected: bool, phase: str, group: str | None, deletion_time: datetime | None
) -> Pod:
    return Pod(
        namespace="shop",
        name="web",
        uid=uid,
        phase=phase,
        protected=protected,
        scheduling_group=group,
        deletion_time=deletion_time,
        eviction_responders=(
            DeclaredResponder(name=DRAIN, priority=10000, start_deadline_seconds=60),
            DeclaredResponder(name=COPY, priority=5000, heartbeat_deadline_seconds=30),
        ),
    )


class CheckedTarget(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.state = TargetState()
        self.seconds = 0.0
        self.wall_seconds = 0.0
        self.boots = 1
        self.registrations = {DRAIN: Registration(status="ready", supports_dry_run=True)}
        self.mode = Mode.ACT
        self.snapshot_complete = True
        self.wake_at: float | None = None
        self.evicted: set[str] = set()
        self.saved_uids: set[str] = set()
        self.previous: dict[str, Eviction] = {}
        self.has_real_request = False

    @property
    def now(self) -> Now:
        utc = START + timedelta(seconds=self.seconds + self.wall_seconds)
        return Now(boot_seconds=self.seconds, utc=utc)

    def feed(self, update: ControllerInput) -> None:
        """Reconcile one input and check the effects and the new state."""
        rules = ControllerRules(
            node="edge",
            mode=self.mode,
            silence_from_boot_seconds=10.0 if self.snapshot_complete else None,
            registrations=self.registrations,
            boot_id=f"boot {self.boots}",
            era=f"boot {self.boots}",
        )
        before = self.state
        self.state, effects = reconcile(rules, before, update, self.now)
        self.wake_at = None
        for effect in effects:
            if isinstance(effect, WakeAt):
                assert effect.boot_seconds > self.seconds
                self.wake_at = effect.boot_seconds
            elif isinstance(effect, Emit) and effect.event.type == "evictd.Evicted.v1":
                assert effect.event.id not in self.evicted
                assert not effect.event.data["dryRun"]
                self.evicted.add(effect.event.id)
            elif isinstance(effect, SaveToHistory):
                assert is_eviction_finished(effect.eviction.status.conditions)
                self.saved_uids.add(effect.eviction.metadata.uid)
        self.check_history()
        self.has_real_request = any(
            has_eviction_intent(tracked.request) and not is_dry_run(rules, tracked.request)
            for tracked in self.state.requests
        )
        self.check_evictions(before, update)

    def check_history(self) -> None:
        """Check that exactly the finished Evictions were saved to the history."""
        for item in self.state.evictions:
            ended = is_eviction_finished(item.status.conditions)
            assert ended == (item.metadata.uid in self.saved_uids)

    def check_evictions(self, before: TargetState, update: ControllerInput) -> None:
        present = {item.metadata.uid: item for item in self.state.evictions}
        for uid, eviction in present.items():
            previous = self.previous.get(uid)
            if previous is None:
                assert eviction.status.dry_run or self.has_real_request
            else:
                self.check_transition(previous, eviction, before, update)
        self.previous = present

    def check_transition(
        self, previous: Eviction, eviction: Eviction, before: TargetState, update: ControllerInput
    ) -> None:
        """Check that an Eviction changed only in permitted ways."""
        states = {item.name: item.state for item in eviction.status.target_responders}
        for item in previous.status.target_responders:
            if item.state in FINAL_STATES:
                assert states[item.name] == item.state
        if previous.status.target_responders:
            assert states.keys() == {item.name for item in previous.status.target_responders}
        assert eviction.status.dry_run == previous.status.dry_run

        # A jump of the clock moves all of an Eviction's times alike.
        jump = eviction.metadata.creation_timestamp - previous.metadata.creation_timestamp
        eviction = _shift_times(eviction, -int(jump.total_seconds()))
        if is_eviction_finished(previous.status.conditions):
            assert eviction.status == previous.status
        if not isinstance(update, ReportUpdate | EvictionsRecovered):
            later = {item.name: item.deadline_time for item in eviction.status.responders}
            for entry in previous.status.responders:
                heartbeat = before.run.heartbeat_times.get(entry.name)
                held_back = heartbeat is not None and heartbeat != entry.heartbeat_time
                if entry.deadline_time is not None and not held_back:
                    assert later[entry.name] in (None, entry.deadline_time)

    def send_report(
        self,
        responder: str,
        eviction: Eviction,
        time: datetime | None,
        *,
        completed: bool,
        gone: bool,
        point: bool = False,
        is_retained: bool = False,
    ) -> None:
        report = Report(
            eviction_uid=eviction.metadata.uid,
            heartbeat_time=time,
            expected_completion_time=time,
            completion_time=self.now.utc if completed else None,
            point_of_no_return=point,
            target_gone=gone,
        )
        self.feed(
            ReportUpdate(
                namespace="shop",
                name=eviction.metadata.name,
                responder=responder,
                is_retained=is_retained,
                report=report,
            )
        )

    @property
    def running(self) -> set[str]:
        """The UIDs of unfinished Evictions."""
        return {
            item.metadata.uid
            for item in self.state.evictions
            if not is_eviction_finished(item.status.conditions)
        }

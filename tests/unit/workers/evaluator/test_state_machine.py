"""Model-based test of the evaluator across gaps, reboots, clock changes and restarts.

A restarted evaluator must agree with one that is never restarted, and with a simple model of the
threshold rules.
"""

from datetime import timedelta
from typing import Any

import msgspec
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule
from tests.unit.workers.evaluator.harness import GI, MEMORY, NODEFS, START, Node, make_threshold

from evictd.core.compiled_config import HOST, KUBELET, Profile
from evictd.core.effects import Tick, WakeAt
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorState,
    ObservationUpdate,
    RecoveredPressure,
)
from evictd_schemas import Observation, Pressure, SignalReading, ThresholdStatus

INTERVAL_SECONDS = 10.0
GAP_SECONDS = 30.0
TRANSITION_SECONDS = 300.0
THRESHOLDS = (
    make_threshold(MEMORY, 1, reclaim_gi=0.7),
    make_threshold(MEMORY, 2, 60),
    make_threshold(NODEFS, 2, 60, reclaim_gi=0.5),
)
HOST_THRESHOLDS = (THRESHOLDS[0], THRESHOLDS[2])
"""No signal has both a soft and a hard threshold, because trend history is lost on restart."""
AMOUNTS = st.sampled_from([0.5, 0.5, 0.5, 1.2, 1.9, 2.2, 5, None])


class EvaluatorModel(RuleBasedStateMachine):
    """Feeds the same observations to a continuously running evaluator and a restarted one."""

    def __init__(self) -> None:
        super().__init__()
        self.steady, self.restarted = Node(), Node()
        self.sequence = 0
        self.boot = 1
        self.seconds = 0.0
        """The node's uptime."""
        self.wall_seconds = 0.0
        self.last: Observation | None = None
        self.pressure: Pressure | None = None
        self.since: dict[str, float] = {}
        """The uptime since which each threshold has been met without a gap or reboot."""
        self.only_observed = False
        self.clear_since: float | None = None
        """The uptime since which no memory threshold has been met."""
        self.pressed = False

    @initialize(profile=st.sampled_from([KUBELET, HOST]))
    def create_nodes(self, profile: Profile) -> None:
        thresholds = THRESHOLDS if profile is KUBELET else HOST_THRESHOLDS
        for name in ("steady", "restarted"):
            node = Node(*thresholds, profile=profile, transition=TRANSITION_SECONDS)
            setattr(self, name, node)

    @property
    def nodes(self) -> tuple[Node, Node]:
        return self.steady, self.restarted

    def advance(self, seconds: float) -> None:
        self.seconds += seconds
        for node in self.nodes:
            node.seconds += seconds

    @rule(
        memory=AMOUNTS,
        nodefs=AMOUNTS,
        after=st.sampled_from([0.25, 10, 29, 31, 400]),
    )
    def observe_once(self, memory: float | None, nodefs: float | None, after: float) -> None:
        self.advance(after)
        self.observe(memory, nodefs)

    @rule(memory=AMOUNTS, samples=st.integers(2, 12))
    def observe_steady_state(self, memory: float | None, samples: int) -> None:
        """Repeat a reading long enough for grace and transition periods to end."""
        for _ in range(samples):
            self.advance(29)
            self.observe(memory, 5)

    def observe(self, memory: float | None, nodefs: float | None) -> None:
        self.sequence += 1
        amounts = {MEMORY: memory, NODEFS: nodefs}
        observation = Observation(
            node="edge",
            time=START + timedelta(seconds=self.seconds + self.wall_seconds),
            sequence=self.sequence,
            boot_id=f"boot {self.boot}",
            uptime_seconds=self.seconds,
            interval_seconds=INTERVAL_SECONDS,
            signals={
                signal: SignalReading(available=int(gi * GI), capacity=8 * GI)
                for signal, gi in amounts.items()
                if gi is not None
            },
        )
        one, other = (node.feed(ObservationUpdate(observation=observation)) for node in self.nodes)
        assert one is not None
        assert other is not None
        assert without_timestamps(one) == without_timestamps(other)
        self.check_timers()
        self.check_pressure(one, observation)
        self.last, self.pressure = observation, one

    def check_pressure(self, pressure: Pressure, observation: Observation) -> None:
        after_gap = self.has_gap(observation)
        for status in pressure.thresholds:
            self.check_threshold(status, after_gap=after_gap)
        hard = [status for status in pressure.thresholds if not status.grace_period_seconds]
        self.only_observed = any(status.met and not status.due for status in hard)
        self.conditions(pressure)

    def has_gap(self, observation: Observation) -> bool:
        last = self.last
        if last is None or last.boot_id != observation.boot_id:
            return False
        assert last.uptime_seconds is not None
        return self.seconds - last.uptime_seconds > GAP_SECONDS

    def check_threshold(self, status: ThresholdStatus, *, after_gap: bool) -> None:
        """Check that a threshold is met below its value, and due after its grace period."""
        key = f"{status.signal} {status.value}"
        soft = status.grace_period_seconds > 0
        if status.available is None:
            assert not status.met
        elif status.quantity is not None and status.available < status.quantity:
            assert status.met
        assert status.met_with_minimum_reclaim or not status.met
        if not status.met or (after_gap and soft):
            self.since.pop(key, None)
        if status.met:
            since = self.since.setdefault(key, self.seconds)
            over = self.seconds - since >= status.grace_period_seconds
            only_observes = after_gap and (soft or not self.only_observed)
            assert status.due == (over and not only_observes)
        assert status.met or not status.due
        assert status.due or not status.fresh
        assert (status.first_observed is not None) is status.met

    def conditions(self, pressure: Pressure) -> None:
        """Check that MemoryPressure is True in a breach, and clears after the transition."""
        status = pressure.conditions[0].status
        met = any(item.met for item in pressure.thresholds if item.signal == MEMORY)
        if met:
            assert status == "True"
            self.clear_since, self.pressed = None, True
            return
        self.clear_since = self.seconds if self.clear_since is None else self.clear_since
        if self.seconds - self.clear_since >= TRANSITION_SECONDS:
            assert status != "True"
        if status != "True":
            self.pressed = False

    def check_timers(self) -> None:
        """Check that each evaluator has a timer in the future, to detect missing observations."""
        for node in self.nodes:
            (wake,) = (effect for effect in node.effects if isinstance(effect, WakeAt))
            assert wake.boot_seconds > node.seconds

    @rule(seconds=st.sampled_from([1.0, 29.0, 31.0, 600.0]))
    def tick(self, seconds: float) -> None:
        self.advance(seconds)
        for node in self.nodes:
            published = node.feed(Tick())
            assert published is None or {item.status for item in published.conditions} == {
                "Unknown"
            }

    @rule(seconds=st.sampled_from([-10_800.0, -5.0, 5.0, 10_800.0]))
    def change_wall_clock(self, seconds: float) -> None:
        """Setting the clock back may restart the transition period of an earlier boot."""
        self.wall_seconds += seconds
        if seconds < 0:
            self.clear_since = None

    @rule(seconds=st.sampled_from([0.0, 0.0, -10_800.0, 90.0]))
    def reboot(self, seconds: float) -> None:
        """Reboot the node, shifting its wall clock by `seconds`."""
        self.wall_seconds += self.seconds + seconds
        self.seconds = 0.0
        self.boot += 1
        self.since.clear()
        self.clear_since = None

    @rule(order=st.sampled_from(["first", "then", ""]))
    def restart_evaluator(self, order: str) -> None:
        """Restart and deliver the retained observation and Pressure message in either order."""
        node = self.restarted
        if self.pressure is None or self.last is None or node.state.pressure is None:
            return
        decoded = msgspec.json.decode(msgspec.json.encode(node.state.pressure), type=Pressure)
        node.state = EvaluatorState()
        is_retained = ObservationUpdate(observation=self.last, is_retained=True)
        if order == "first":
            node.feed(is_retained)
        node.feed(RecoveredPressure(pressure=decoded))
        if order == "then":
            node.feed(is_retained)

    @rule()
    def redeliver_observation(self) -> None:
        if self.last is None:
            return
        for node in self.nodes:
            before = node.state
            assert node.feed(ObservationUpdate(observation=self.last)) is None
            assert node.state == before

    @invariant()
    def check_states_agree(self) -> None:
        if self.pressure is not None:
            assert self.steady.state.first_observed == self.restarted.state.first_observed
            assert self.steady.state.last_observed == self.restarted.state.last_observed
            unresolved = [set(node.state.unresolved) for node in self.nodes]
            assert unresolved[0] == unresolved[1]


def without_timestamps(pressure: Pressure) -> Any:
    """Normalize publish and transition times, which an intermediate Unknown status can change."""
    conditions = [
        msgspec.structs.replace(condition, last_transition_time=START)
        for condition in pressure.conditions
    ]
    return msgspec.structs.replace(pressure, time=START, conditions=tuple(conditions))


TestEvaluatorModel = EvaluatorModel.TestCase
TestEvaluatorModel.settings = settings(max_examples=150, stateful_step_count=40, deadline=None)

"""Stateful property test of the host profile under random pressure, failures and restarts."""

from collections import Counter
from datetime import timedelta
from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from tests.unit.workers.evictor.harnesses.evictor import (
    StepResult,
    amount,
    round_trip,
    rules_of,
    uid_of,
)
from tests.unit.workers.evictor.harnesses.restore import HARD, SOFT, RestoreHarness

from evictd.core.effects import Tick
from evictd.core.protocol.holds import find_hold
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import allows_restart
from evictd.rules.eviction_manager.inputs import RequestStatusUpdate, RetainedRequest
from evictd.rules.eviction_manager.requests.waiting import HARD_WAIT_SECONDS
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.records import EVICTION_WINDOW_SECONDS
from evictd.workers.evictor.inputs import CommandUpdate, EvictorInput, RecoveredState, StoppedUpdate
from evictd_schemas import Condition, EvictionRequest, Order, Pod, RequestStatus, Stopped

NAMES = [f"pod-{number}" for number in range(5)]
OTHERS = st.lists(st.sampled_from(NAMES), max_size=1)
RARELY = st.sampled_from([False] * 7 + [True])
PODS = st.fixed_dictionaries(
    {
        "uses": st.sampled_from(["64Mi", "512Mi", "1Gi"]),
        "group": st.sampled_from([None, None, "a", "b"]),
        "depends_on": OTHERS.map(lambda names: tuple(f"shop/{name}" for name in names)),
        "action": st.sampled_from(["stop", "stop", "restart", "webhook"]),
        "priority": st.integers(-1, 1),
        "protected": RARELY,
        "critical": RARELY,
    }
)
MEMORY = st.sampled_from(["512Mi", "900Mi", "1536Mi", "1536Mi", "3Gi", "8Gi", "8Gi"])
AFTER = st.sampled_from([0.25, 1.0, 2.0, 10.0, 29.0, 31.0, 61.0, 301.0, 900.0])
OUTCOMES = {
    "canceled": ("Failed", "EvictionCanceled"),
    "failed": ("Failed", "NoFurtherResponder"),
    "refused": ("Failed", "EvictionInvalid"),
    "evicted": ("TargetEvicted", "PodDeleted"),
}
ROUNDS_MAX = 400


class Node(RestoreHarness):
    """A test node that checks safety invariants after every evictor step."""

    def __init__(self) -> None:
        super().__init__(rules_of(HARD, SOFT))
        self.order: Order | None = None
        self.statuses: dict[str, RequestStatus] = {}
        self.records: dict[str, Stopped] = {}
        self.event_counts: Counter[str] = Counter()
        self.evicted: dict[str, tuple[float, ...]] = {}

    def deliver(self, update: EvictorInput | Tick) -> StepResult:
        result = super().deliver(update)
        for request in result.requests:
            if request.spec.intent == "Eviction":
                self.check_request(request, chosen=result.action == "Evict")
        for order in result.orders:
            if order.kind == "Restore":
                self.check_restore(order)
        if "evictd/v1/edge/orders/restore" in result.retracted:
            self.order = None
        for order in result.orders:
            if order.kind == "Restore":
                self.order = order
        assert list(result.verdicts().values()).count("Victim") <= 1
        self.event_counts.update(result.events)
        for topic in set(result.retracted) & set(self.statuses):
            del self.statuses[topic]
            super().deliver(RequestStatusUpdate(topic=topic, status=None))
        return result

    def check_request(self, request: EvictionRequest, *, chosen: bool) -> None:
        """Assert that neither the target nor a pod evicted with it is exempt."""
        target = request.spec.target.pod
        pod = next((pod for pod in self.pods if target and pod.uid == target.uid), None)
        if pod is None:
            return  # the evictor has not seen it exit yet
        hard = request.spec.type == "Hard"
        assert not self.is_exempt(pod, hard=hard)
        for other in self.pods if chosen else ():
            if qualified_name(pod) in other.depends_on or (pod.group and pod.group == other.group):
                assert not self.is_exempt(other, hard=hard)

    def is_exempt(self, pod: Pod, *, hard: bool) -> bool:
        wishes = self.state.commands.received.values()
        held = find_hold(wishes, qualified_name(pod), hard=hard, utc=self.now.utc)
        return pod.protected or pod.critical or held is not None

    def check_restore(self, order: Order) -> None:
        """Assert that no other restore, breach, Hold or (without a plan) condition is active."""
        assert self.order is None
        assert self.pressure is not None
        assert order.target is not None
        assert not any(item.met for item in self.pressure.thresholds)
        if qualified_name(order.target) not in self.state.restores.plans:
            assert all(item.status != "True" for item in self.pressure.conditions)
        wishes = self.state.commands.received.values()
        name = qualified_name(order.target)
        assert find_hold(wishes, name, hard=False, utc=self.now.utc) is None

    def finish_request(self, topic: str, outcome: str) -> StepResult:
        """Deliver the controller's final status for one request."""
        kind, reason = OUTCOMES[outcome]
        status = RequestStatus(
            uid=uid_of(f"{topic} {self.seconds} {self.sequence} {self.rev}"),
            generation=1,
            creation_timestamp=self.now.utc,
            conditions=(Condition(type=kind, status="True", reason=reason),),
        )
        self.statuses[topic] = status
        if outcome == "evicted":
            self.count(topic)
        return self.deliver(RequestStatusUpdate(topic=topic, status=round_trip(status)))

    def count(self, topic: str) -> None:
        target = self.retained[topic].spec.target.pod
        assert target is not None
        self.evicted[target.name] = (*self.evicted.get(target.name, ()), self.seconds)

    def has_loop(self) -> bool:
        """Return whether any workload was evicted three times within an hour."""
        return any(
            third - first < EVICTION_WINDOW_SECONDS
            for times in self.evicted.values()
            for first, third in zip(times, times[2:], strict=False)
        )

    def restart_evictor(self) -> None:
        """Restart the evictor and redeliver retained messages in the worker's order."""
        self.evicted.clear()
        decision, wishes, self.state = (
            self.state.decision,
            self.state.commands.received,
            EvictorState(),
        )
        for name, record in self.records.items():
            self.deliver(StoppedUpdate(namespace="shop", name=name, stopped=record))
        for topic, command in wishes.items():
            self.deliver(CommandUpdate(topic=topic, command=command))
        requests = tuple(
            RetainedRequest(topic=topic, request=request)
            for topic, request in self.retained.items()
        )
        self.deliver(RecoveredState(decision=decision and round_trip(decision), requests=requests))
        for topic, status in list(self.statuses.items()):
            self.deliver(RequestStatusUpdate(topic=topic, status=status))


class NodeMachine(RuleBasedStateMachine):
    """A Hypothesis state machine for one node under memory pressure."""

    def __init__(self) -> None:
        super().__init__()
        self.node = Node()
        self.kinds: dict[str, dict[str, Any]] = {}
        self.instances = 0
        self.delivered: list[EvictorInput] = []

    @initialize(kinds=st.lists(PODS, min_size=2, max_size=5))
    def create_workloads(self, kinds: list[dict[str, Any]]) -> None:
        for name, kind in zip(NAMES, kinds, strict=False):
            self.kinds[name] = kind
            self.start_pod(name)
        self.node.observe("8Gi")

    def start_pod(self, name: str) -> None:
        self.instances += 1
        self.node.pod(name, uid=uid_of(f"{name} {self.instances}"), **self.kinds[name])

    @property
    def stopped(self) -> list[str]:
        there = {pod.name for pod in self.node.pods}
        return [name for name in self.kinds if name not in there]

    @rule(memory=MEMORY, after=AFTER)
    def observe_any_memory(self, memory: str, after: float) -> None:
        self.observe(memory, after)

    @rule(memory=st.sampled_from(["512Mi", "900Mi"]), after=st.sampled_from([0.5, 1.5, 3.0]))
    def observe_hard_pressure(self, memory: str, after: float) -> None:
        self.observe(memory, after)

    @rule(after=st.sampled_from([29.0, 31.0, 61.0]))
    def observe_soft_pressure(self, after: float) -> None:
        """Observe memory below the soft threshold but above the hard one."""
        self.observe("1536Mi", after)

    @precondition(lambda self: self.node.retained)
    @rule(after=st.sampled_from([0.25, 2.0]))
    def complete_all_evictions(self, after: float) -> None:
        for topic in list(self.node.retained):
            if topic in self.node.retained and topic not in self.node.statuses:
                self.finish_request(topic, "evicted")
        self.observe("900Mi", after)

    def observe(self, memory: str, after: float) -> StepResult:
        update = self.node.evaluate(memory, after=after)
        assert update is not None
        self.delivered.append(update)
        result = self.node.deliver(update)
        if amount(memory) < amount("1Gi"):
            self.check_hard_progress(result)
        return result

    def check_hard_progress(self, result: StepResult) -> None:
        """Assert that hard pressure evicts, unless it awaits a victim or none would help."""
        if result.action == "Evict":
            return
        assert result.decision is not None
        reason, now = result.decision.reason, self.node.now.boot_seconds
        hard = [own for own in self.node.state.evictions.requests if own.hard and not own.withdrawn]
        under_way = any(now - own.asked_boot_seconds < HARD_WAIT_SECONDS for own in hard)
        ranking = result.decision.ranking
        rows = [row.verdict for row in ranking if not row.unhelpful]
        none_eligible = all(row in ("Failed", "Held", "Protected", "Critical") for row in rows)
        settles = reason.startswith("waiting for the last eviction")
        assert under_way or settles or none_eligible, (
            result.decision,
            self.node.state.evictions.requests,
        )
        requested = bool(self.node.state.evictions.requests)
        rests = any(
            item.open_boot_seconds > now for item in self.node.state.evictions.failures.values()
        )
        shortfall = result.decision.shortfall
        assert shortfall is not None
        large = max(shortfall.deficit + amount("1Gi"), shortfall.minimum_relief)
        enough = (
            large
            if shortfall.growth_per_second or shortfall.exempt_growth_per_second
            else max(shortfall.deficit, shortfall.minimum_relief)
        )
        failed = any(
            row.verdict == "Failed" and self.is_standalone(row.pod.name)
            for row in ranking
            if (row.usage or 0) >= enough
        )
        assert under_way or settles or requested or rests or not failed, result.decision

    def is_standalone(self, name: str) -> bool:
        """Return whether the pod has neither a group nor dependents."""
        needed = any(f"shop/{name}" in pod.depends_on for pod in self.node.pods)
        return not needed and self.kinds[name]["group"] is None

    @precondition(lambda self: self.node.retained)
    @rule(data=st.data(), outcome=st.sampled_from(["evicted", "evicted", "failed", "refused"]))
    def finish_any_request(self, data: st.DataObject, outcome: str) -> None:
        open_topics = [topic for topic in self.node.retained if topic not in self.node.statuses]
        if open_topics:
            self.finish_request(data.draw(st.sampled_from(sorted(open_topics))), outcome)

    def finish_request(self, topic: str, outcome: str) -> None:
        request = self.node.retained[topic]
        target = request.spec.target.pod
        assert target is not None
        pod = next((pod for pod in self.node.pods if pod.uid == target.uid), None)
        if outcome == "evicted" and pod is not None:
            self.stop_pod(pod, request)
        elif pod is None:
            outcome = "evicted"
        self.node.finish_request(topic, outcome)

    def stop_pod(self, pod: Pod, request: EvictionRequest) -> None:
        self.node.gone(pod.name)
        if pod.action == "restart" and allows_restart(request.spec.reason):
            self.start_pod(pod.name)
            return
        record = Stopped(
            uid=pod.uid,
            time=self.node.now.utc,
            signal="memory.available",
            last_usage=amount("64Mi"),
            depends_on=pod.depends_on,
        )
        self.node.records[pod.name] = record
        self.node.deliver(StoppedUpdate(namespace="shop", name=pod.name, stopped=record))

    @precondition(lambda self: self.stopped)
    @rule(data=st.data())
    def start_externally(self, data: st.DataObject) -> None:
        name = data.draw(st.sampled_from(self.stopped))
        self.start_pod(name)
        self.remove_record(name)

    def remove_record(self, name: str) -> None:
        if self.node.records.pop(name, None) is not None:
            self.node.clear_record(name)

    @precondition(lambda self: self.node.order is not None)
    @rule(state=st.sampled_from(["Finished", "Finished", "Failed", "Refused"]))
    def finish_restore(self, state: str) -> None:
        order = self.node.order
        assert order is not None
        assert order.target is not None
        name = order.target.name
        if state == "Finished":
            if name in self.stopped:
                self.start_pod(name)
            self.node.status(order, state)
            self.remove_record(name)
        else:
            self.node.status(order, state)

    @rule(
        name=st.sampled_from([None, *NAMES]), include_hard=st.booleans(), seconds=st.integers(1, 99)
    )
    def place_hold(self, name: str | None, seconds: int, *, include_hard: bool) -> None:
        until = self.node.now.utc + timedelta(seconds=seconds)
        target = None if name is None else f"shop/{name}"
        self.node.command("Hold", target, include_hard=include_hard, until=until)

    @rule()
    def restart_evictor(self) -> None:
        self.delivered = []
        self.node.restart_evictor()
        self.node.order = None

    @precondition(lambda self: self.delivered)
    @rule(back=st.integers(1, 5))
    def redeliver_pressure(self, back: int) -> None:
        result = self.node.deliver(self.delivered[-min(back, len(self.delivered))])
        assert result.effects == ()

    @rule()
    def redeliver_retained(self) -> None:
        before = dict(self.node.retained)
        for name, record in self.node.records.items():
            self.node.deliver(StoppedUpdate(namespace="shop", name=name, stopped=record))
        for topic, status in list(self.node.statuses.items()):
            self.node.deliver(RequestStatusUpdate(topic=topic, status=status))
        assert self.node.retained.keys() <= before.keys()

    @invariant()
    def loops_are_reported(self) -> None:
        assert not self.node.has_loop() or self.node.event_counts["EvictionLoop"]

    def teardown(self) -> None:
        """Assert that without pressure all requests end and all stopped workloads are restored."""
        if not self.kinds:
            return
        self.node.command(None)
        for _ in range(ROUNDS_MAX):
            result = self.observe("8Gi", 61.0)
            for topic, request in list(self.node.retained.items()):
                if topic in self.node.retained and topic not in self.node.statuses:
                    self.finish_request(
                        topic, "canceled" if request.spec.intent == "Withdrawn" else "evicted"
                    )
            if self.node.order is not None:
                self.finish_restore("Finished")
            if not (self.node.retained or self.node.records or result.requests):
                break
        assert self.node.retained == {}
        assert self.node.state.evictions.requests == ()
        assert self.node.state.victims.follower_queues == ()
        assert self.node.records == {}


TestNodeMachine = NodeMachine.TestCase
TestNodeMachine.settings = settings(max_examples=150, stateful_step_count=40, deadline=None)

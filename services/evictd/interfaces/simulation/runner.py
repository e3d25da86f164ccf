"""Run a scenario on virtual time through the production threshold and eviction logic.

`SimulatedExecutor` stands in for the controller and responder: it simulates stops, restores and
disk cleanups, and makes no decisions. The kubelet's cleanup wait is
implemented here because only the simulation output uses it.
"""

from collections import deque
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from uuid import NAMESPACE_OID, uuid5

from msgspec import Struct

from evictd.config import ConfigProblem, ConfigurationError
from evictd.core.effects import BusEffect, Emit, Publish, Tick, WakeAt
from evictd.core.protocol.grace import effective_grace_seconds
from evictd.core.signals.names import PSI_STARVED, resource_of
from evictd.core.time import Now
from evictd.core.usage import starvation
from evictd.core.workloads.pods import (
    DEFAULT_GRACE_SECONDS,
    restore_memory_bytes,
    restore_process_count,
)
from evictd.core.workloads.policy import is_restarted
from evictd.interfaces.simulation.clock import VirtualTime
from evictd.interfaces.simulation.pipeline import DecisionPipeline, round_trip
from evictd.interfaces.simulation.pods import PodRegistry, build_pod, display_name
from evictd.interfaces.simulation.report import Timeline, TimelineEntry
from evictd.interfaces.simulation.scenario import (
    PodForm,
    ReclaimForm,
    Scenario,
    SignalValue,
    Step,
    notifier_levels,
    pods_from_summary,
)
from evictd.messages.observations import observation_problems
from evictd.rules.eviction_manager.admission import is_admitted
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate, RequestStatusUpdate
from evictd.rules.eviction_manager.reclaim import RECLAIM_ORDER_NAME
from evictd.rules.eviction_manager.requests.waiting import cleanup_wait_seconds
from evictd.rules.host.restore.orders import FORGET_ORDER_NAME, RESTORE_ORDER_NAME
from evictd.workers.evictor.inputs import CommandUpdate, StoppedUpdate
from evictd_schemas import (
    Condition,
    Decision,
    EvictionRequest,
    EvictionRequestSpec,
    Observation,
    Order,
    OrderStatus,
    PodReference,
    Reason,
    RequestStatus,
    StepOutcome,
    Stopped,
    topics,
)
from evictd_schemas.topics import Role
from evictd_schemas.values.eviction import (
    ConditionReason,
    ConditionStatus,
    Intent,
    RequestConditionType,
)
from evictd_schemas.values.orders import OrderKind, OrderState
from evictd_schemas.values.pressure import ConditionType, Resource

REPLIES_MAX = 100
"""Limit on simulated replies per step. A reclaim and its follow-up sample count as one."""
ApplyReclaim = Callable[[str], int]
"""Applies the step's post-reclaim readings and returns the increase in the named signal."""


class PendingStop(Struct, frozen=True, kw_only=True):
    """A simulated pod termination that completes or fails at `due_seconds`."""

    topic: str
    pod: PodReference
    signal: str | None
    due_seconds: float
    fails: bool
    reason: Reason | None = None


class SimulatedExecutor:
    """Simulates the controller and responder of one node.

    Replies are queued until `settle`, so that each decision finishes before its results arrive.
    `reclaim` is the current step's scripted reclaim result. `stop_durations` lists the seconds
    taken by each stop started in this step, with None for a pod that never exits.
    """

    def __init__(
        self, pipeline: DecisionPipeline, pods: PodRegistry, timeline: Timeline, time: VirtualTime
    ) -> None:
        self._pipeline = pipeline
        self._pods = pods
        self._timeline = timeline
        self._time = time
        self._stops: list[PendingStop] = []
        self._replies: deque[Callable[[], None]] = deque()
        self.reclaim = ReclaimForm()
        self.stop_durations: list[float | None] = []

    @property
    def due_seconds(self) -> list[float]:
        """The completion times of the pending stops."""
        return [stop.due_seconds for stop in self._stops]

    def settle(self) -> None:
        """Send queued results to the evictor, including any that they trigger."""
        for _ in range(REPLIES_MAX):
            if not self._replies:
                return
            self._replies.popleft()()
        self._replies.clear()

    def request(self, topic: str, request: EvictionRequest) -> None:
        """Handle an eviction request by scheduling the pod's simulated termination.

        A dry run or withdrawal only queues the request's final status.
        """
        spec, target = request.spec, request.spec.target.pod
        if target is None:
            return
        namespace = request.metadata.namespace
        pod = PodReference(namespace=namespace, name=target.name, uid=target.uid)
        self._timeline.add_request(pod, request)
        pending = next((stop for stop in self._stops if stop.topic == topic), None)
        self._stops = [stop for stop in self._stops if stop is not pending]
        if spec.intent == Intent.WITHDRAWN:
            self._replies.append(lambda: self._complete_request(topic, ConditionReason.CANCELED))
        elif spec.dry_run:
            self._replies.append(lambda: self._complete_request(topic, ConditionReason.DRY_RUN))
        else:
            stop = self._schedule_stop(topic, pod, spec)
            if pending is not None and pending.due_seconds < stop.due_seconds:
                stop = pending  # a repeated request can only shorten the stop
            self._stops.append(stop)

    def finish_due_stops(self) -> None:
        """Finish each stop whose pod has exited or whose grace period has expired."""
        for stop in [stop for stop in self._stops if stop.due_seconds <= self._time.seconds]:
            self._stops.remove(stop)
            if stop.fails:
                self._timeline.add_message(f"{display_name(stop.pod)} failed to stop")
                self._complete_request(stop.topic, ConditionReason.NO_FURTHER_RESPONDER)
            else:
                self._finish_stop(stop)

    def _finish_stop(self, stop: PendingStop) -> None:
        """Remove the pod, then restart it or record it as stopped by evictd."""
        stopped, restarts = self._build_stopped_record(stop), self._should_restart(stop)
        self._pods.stop(stop.pod)
        self._timeline.add_message(f"{display_name(stop.pod)} stopped")
        if restarts and self._pods.restore(stop.pod):
            self._timeline.add_message(f"{display_name(stop.pod)} restarted")
            stopped = None
        self._complete_request(
            stop.topic, ConditionReason.POD_DELETED, kind=RequestConditionType.TARGET_EVICTED
        )
        self._publish_stopped(stop.pod, stopped)

    def _should_restart(self, stop: PendingStop) -> bool:
        """Return whether the built-in responder would restart the pod after this stop."""
        pod = self._pods.find_pod(stop.pod)
        return pod is not None and is_restarted(pod, stop.reason)

    def order(self, order: Order, apply_reclaim: ApplyReclaim, observe: Callable[[], None]) -> None:
        """Queue a simulated disk cleanup, or the restoring or forgetting of a stopped pod."""
        self._timeline.add_order(order)
        target = order.target
        if order.kind == OrderKind.FORGET and target is not None:
            self._replies.append(lambda: self._forget(order, target))
        elif target is not None:
            self._replies.append(lambda: self._start(order, target))
        elif not self.reclaim.silent:
            self._replies.append(lambda: self._reclaim(order, apply_reclaim, observe))

    def _reclaim(
        self, order: Order, apply_reclaim: ApplyReclaim, observe: Callable[[], None]
    ) -> None:
        """Simulate a disk cleanup with the scenario's scripted result, then sample the host again.

        Dry runs are refused.
        """
        freed = 0 if order.dry_run else apply_reclaim(order.signal or "")
        inodes = resource_of(order.signal or "") is Resource.INODES
        outcomes = tuple(
            StepOutcome(
                step=name,
                freed_bytes=0 if index or inodes else freed,
                freed_inodes=0 if index or not inodes else freed,
                error=self.reclaim.error,
            )
            for index, name in enumerate(order.steps)
        )
        self._report(
            order,
            RECLAIM_ORDER_NAME,
            OrderState.REFUSED if order.dry_run else OrderState.FINISHED,
            outcomes,
        )
        if not order.dry_run:
            observe()

    def _start(self, order: Order, pod: PodReference) -> None:
        """Restore a stopped pod and report the result."""
        started = self._pods.restore(pod)
        self._report(
            order, RESTORE_ORDER_NAME, OrderState.FINISHED if started else OrderState.FAILED
        )
        if started:
            self._publish_stopped(pod, None)

    def _forget(self, order: Order, pod: PodReference) -> None:
        """Delete the record that evictd stopped a pod, so that the pod is never restored."""
        self._publish_stopped(pod, None)
        self._report(order, FORGET_ORDER_NAME, OrderState.FINISHED)

    def _report(
        self, order: Order, name: str, state: str, steps: tuple[StepOutcome, ...] = ()
    ) -> None:
        """Report the result of a simulated order to the evaluator and the evictor."""
        status = OrderStatus(
            order_uid=order.uid, state=state, steps=steps, finished=self._time.moment
        )
        self._pipeline.apply_order_status(status, self._time.now)
        self._pipeline.decide(
            OrderStatusUpdate(name=name, status=round_trip(status)), self._time.now
        )

    def _schedule_stop(
        self, topic: str, pod: PodReference, spec: EvictionRequestSpec
    ) -> PendingStop:
        form = self._pods.form(pod) or PodForm(name=pod.name)
        grace_seconds = effective_grace_seconds(spec)
        if grace_seconds is None:
            pod_grace = form.termination_grace_period_seconds
            grace_seconds = DEFAULT_GRACE_SECONDS if pod_grace is None else pod_grace
        duration = grace_seconds if form.stop_fails else min(form.stop_seconds, grace_seconds)
        self.stop_durations.append(None if form.stop_fails else duration)
        return PendingStop(
            topic=topic,
            pod=pod,
            signal=None if spec.reason is None else spec.reason.signal,
            due_seconds=self._time.seconds + duration,
            fails=form.stop_fails,
            reason=spec.reason,
        )

    def _build_stopped_record(self, stop: PendingStop) -> Stopped | None:
        """Build the `Stopped` record of an evicted pod, or None if it has already exited."""
        pod = self._pods.find_pod(stop.pod)
        if pod is None:
            return None
        return Stopped(
            uid=pod.uid,
            time=self._time.now.utc,
            signal=stop.signal,
            restore=pod.restore,
            last_usage=restore_memory_bytes(pod.stats),
            last_processes=restore_process_count(pod.stats),
            depends_on=pod.depends_on,
            group=pod.group,
            service=pod.service,
            replica_name=pod.replica_name,
            addresses=pod.addresses,
            attached_to=pod.attached_to,
        )

    def _publish_stopped(self, pod: PodReference, stopped: Stopped | None) -> None:
        """Give the evictor a pod's `Stopped` record; None deletes it."""
        update = StoppedUpdate(namespace=pod.namespace, name=pod.name, stopped=stopped)
        self._pipeline.decide(update, self._time.now)

    def _complete_request(
        self, topic: str, reason: str, kind: str = RequestConditionType.FAILED
    ) -> None:
        """Send a request's terminal status to the evictor, as the controller would."""
        status = RequestStatus(
            uid=str(uuid5(NAMESPACE_OID, f"{topic} {self._time.seconds} {reason}")),
            generation=1,
            creation_timestamp=self._time.now.utc,
            conditions=(Condition(type=kind, status=ConditionStatus.TRUE, reason=reason),),
        )
        self._pipeline.decide(
            RequestStatusUpdate(topic=topic, status=round_trip(status)), self._time.now
        )


def run_scenario(scenario: Scenario) -> tuple[TimelineEntry, ...]:
    """Run all steps and return the output rows in order.

    Raises `ConfigurationError` with the step's location if a step produces an invalid observation.
    """
    runner = ScenarioRunner(scenario)
    for step in scenario.steps:
        for _ in range(step.form.times):
            runner.run_step(step)
    return tuple(runner.timeline.entries)


class ScenarioRunner:
    """Runs a scenario's steps, tracking the virtual time, pods and signal values."""

    def __init__(self, scenario: Scenario) -> None:
        self.timeline = Timeline()
        self._scenario = scenario
        self._rules = scenario.rules
        self._time = VirtualTime()
        self._pods = PodRegistry(scenario.settings_for)
        self._pipeline = DecisionPipeline(scenario.rules, self._perform)
        self._executor = SimulatedExecutor(self._pipeline, self._pods, self.timeline, self._time)
        self._signals: dict[str, SignalValue] = {}
        self._layout = scenario.layout
        self._sequence = 0
        self._wakes: dict[Role, float] = {}
        self._step: Step | None = None
        for entry in scenario.pods:
            self._pods.upsert(entry)

    def run_step(self, step: Step) -> None:
        """Advance the time, apply the step's changes and process the resulting observation."""
        at = step.at_seconds
        self._advance(self._time.seconds + step.after_seconds if at is None else at)
        before = len(self.timeline.entries)
        self._step = step
        self._executor.stop_durations = []
        self._executor.reclaim = step.form.reclaim or ReclaimForm()
        self._apply_changes(step)
        if step.form.observe:
            self._observe(step)
        self._executor.settle()
        self._executor.finish_due_stops()
        if len(self.timeline.entries) == before:
            self._add_entry(None)
        self.timeline.flush()
        self._annotate_step(step, before)

    def _advance(self, seconds: float) -> None:
        """Advance to `seconds`, processing the timers and stops that fall due on the way."""
        while (due := self._next_due(seconds)) is not None:
            before = len(self.timeline.entries)
            self._time.advance(due)
            self._executor.finish_due_stops()
            for role in [role for role, wake in self._wakes.items() if wake <= due]:
                del self._wakes[role]
                self._tick(role)
            self._executor.settle()
            if self.timeline.has_pending and len(self.timeline.entries) == before:
                self._add_entry(None)
            elif self.timeline.has_pending:
                self.timeline.flush()
        self._time.advance(seconds)

    def _next_due(self, seconds: float) -> float | None:
        times = [*self._executor.due_seconds, *self._wakes.values()]
        return min((time for time in times if time <= seconds), default=None)

    def _tick(self, role: Role) -> None:
        if role is Role.EVALUATOR:
            self._pipeline.evaluate(Tick(), self._time.now)
        else:
            self._pipeline.decide(Tick(), self._time.now)

    def _apply_changes(self, step: Step) -> None:
        """Apply the step's changes to the clock, signals, pods and operator commands."""
        form = step.form
        self._time.set_wall_clock(step.wall_seconds)
        if form.reboot:
            self._time.reboot()
        self._layout = step.layout or self._layout
        self._signals = {**({} if step.replaces_signals else self._signals), **step.signals}
        for signal in form.without:
            self._signals.pop(signal, None)
        self._update_pods(step)
        for name, command in form.commands.items():
            levels = {"domain": "evictd.io", "key": "simulation", "name": name}
            topic = topics.OPERATOR_COMMAND.at(self._rules.node, **levels)
            self._pipeline.decide(CommandUpdate(topic=topic, command=command), self._time.now)

    def _update_pods(self, step: Step) -> None:
        if step.replaces_pods:
            self._pods.replace(step.pods)
        summary_pods = (
            [] if step.summary is None else pods_from_summary(step.summary, self._pods.entries)
        )
        for entry in (*summary_pods, *step.pods):
            self._pods.upsert(entry)
        for text in step.form.gone:
            name = self._pods.find(text)
            if name is None:
                raise _step_error(step, "gone", f"pod {text!r} does not exist")
            del self._pods.entries[name]

    def _observe(self, step: Step) -> None:
        """Feed the simulated host's current readings and pods to the eviction logic.

        Each sample is offset by one more microsecond to keep the timestamps distinct.
        """
        self._sequence += 1
        moment = self._time.moment
        utc = moment.time + timedelta(microseconds=self._sequence)
        pods = self._pods.pods()
        signals = {name: value.reading(utc) for name, value in self._signals.items()}
        memories = (pod.stats.memory for pod in pods if pod.stats and pod.stats.memory)
        if any(memory.starved_percent is not None for memory in memories):
            signals.setdefault(PSI_STARVED, starvation.build_reading(pods))
        observation = Observation(
            node=self._rules.node,
            time=utc,
            sequence=self._sequence,
            boot_id=moment.boot_id,
            uptime_seconds=moment.uptime_seconds,
            interval_seconds=self._scenario.interval_seconds,
            layout=self._layout,
            signals=signals,
            pods=pods,
            pods_complete=step.pods_complete,
        )
        for problem in observation_problems(self._rules.node, observation, self._pipeline.view):
            raise _step_error(step, problem.field, problem.reason)
        self._pipeline.observe(observation, self._time.now)

    def _perform(self, role: Role, effect: BusEffect, now: Now) -> None:
        """Simulate one output of the eviction logic: run an action, log a result or set a timer."""
        match effect:
            case Publish(message=Decision() as decision):
                self._add_entry(decision)
            case Publish(topic=topic, message=EvictionRequest() as request):
                self._executor.request(topic, request)
            case Publish(message=Order() as order) if self._step is not None:
                self._executor.order(order, self._apply_reclaim, partial(self._observe, self._step))
            case Emit(event=event):
                self.timeline.add_event(event)
            case WakeAt(boot_seconds=boot_seconds) if boot_seconds > now.boot_seconds:
                self._wakes[role] = self._time.seconds_of(boot_seconds)
            case _:
                pass

    def _apply_reclaim(self, signal: str) -> int:
        before = self._signals.get(signal)
        self._signals = {**self._signals, **({} if self._step is None else self._step.reclaimed)}
        after = self._signals.get(signal)
        return 0 if before is None or after is None else int(after.available - before.available)

    def _add_entry(self, decision: Decision | None) -> None:
        self.timeline.add_entry(self._time.seconds, self._pipeline, decision)

    def _annotate_step(self, step: Step, before: int) -> None:
        """Annotate the output rows of a scenario step.

        The first row gets the step's comment. The last gets the kubelet's cleanup wait, admission
        results and cgroup notification levels.
        """
        self.timeline.annotate(before, note=step.form.note)
        durations, summary = self._executor.stop_durations, step.summary
        levels = {} if summary is None else dict(notifier_levels(self._rules, summary))
        self.timeline.annotate(
            -1,
            cleanup_seconds=cleanup_wait_seconds(durations) if durations else None,
            admission=self._admission(),
            notifiers=levels,
        )

    def _admission(self) -> dict[str, bool]:
        """Return whether the kubelet would currently admit each of the `admissionPods`."""
        conditions = [ConditionType(name) for name in self.timeline.entries[-1].conditions]
        pods = [build_pod(entry) for entry in self._scenario.admission_pods]
        return {display_name(pod): is_admitted(conditions, pod) for pod in pods}


def _step_error(step: Step, field: str, reason: str) -> ConfigurationError:
    return ConfigurationError(
        [ConfigProblem(location=step.location, path=(), text=f"{field}: {reason}")]
    )

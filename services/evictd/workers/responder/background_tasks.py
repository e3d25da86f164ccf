"""Run the built-in responder's orders, stops, starts and lookups as background tasks.

`OrderTasks` is level-triggered: the latest Order with a given name applies, and a finished Order is
not repeated.

`RuntimeTasks` performs the state machine's effects and feeds the results back to it. Every step
repeats its pending effects, so those already running are skipped. The mode and the hold file are
checked again just before a stop.

An Order is the evictor's instruction to free disk space, or to restore or forget a stopped
workload. A hold is an operator's pause on evictions. A `key` identifies one Eviction's state in the
inbox.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import anyio
from anyio.abc import TaskGroup

from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult, Stop, StopOutcome, StopResult
from evictd.core.workload_rules.address_conflicts import find_address_conflicts
from evictd.core.workloads.identity import refers_to
from evictd.core.workloads.kinds import BUILD_NAMESPACE
from evictd.core.workloads.names import qualified_name
from evictd.framework.context import WorkerContext
from evictd.framework.publisher import Publisher
from evictd.system.scheduling import URGENCY, Urgency
from evictd.workers.responder.address_monitor import AddressMonitor
from evictd.workers.responder.disk_reclaim import ReclaimExecutor
from evictd.workers.responder.hold_file import WHOLE_NODE, Holds
from evictd.workers.responder.outage_monitor import OutageMonitor
from evictd.workers.responder.policy import orders
from evictd.workers.responder.policy.disruption_budgets import is_for_node_pressure
from evictd.workers.responder.policy.eviction_actions import is_hard, is_restart_requested
from evictd.workers.responder.policy.progress_reports import build_record
from evictd.workers.responder.policy.state import (
    LookupResult,
    LookUpWorkload,
    OomKilled,
    Phase,
    ResponderEffect,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
    StopState,
)
from evictd.workers.responder.policy.stop_state_machine import check_mode
from evictd.workers.responder.restore import START_SECONDS, RestoreExecutor
from evictd.workers.responder.runtime_executor import NetworkReattacher
from evictd_schemas import (
    Eviction,
    Moment,
    Order,
    OrderStatus,
    Pod,
    PodReference,
    PodStatistics,
    Stopped,
    topics,
)
from evictd_schemas.values.orders import OrderKind

ORDERS_MAX = 100
"""Maximum number of concurrent orders. The evictor normally issues one at a time."""

SAME_DEADLINE_SECONDS = 2.0
"""Stop deadlines this close count as equal, because grace periods are rounded to seconds."""


def urgency_of(eviction: Eviction | None) -> Urgency:
    """Return the queue in which an Eviction's runtime calls wait."""
    if eviction is None or not is_hard(eviction):
        return Urgency.SOFT
    return Urgency.HARD_THRESHOLD if is_for_node_pressure(eviction) else Urgency.HARD


class _RunningOrder(NamedTuple):
    uid: str
    scope: anyio.CancelScope


class OrderTasks:
    """Runs the evictor's orders as background tasks.

    Each task publishes an OrderStatus. `boot_id` comes from the latest Observation, so that
    completion times are comparable with observation times.
    """

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        reattacher: NetworkReattacher,
        reclaimer: ReclaimExecutor,
        holds: Holds,
        *,
        addresses: AddressMonitor,
        outages: OutageMonitor,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._reclaimer = reclaimer
        self.restorer = RestoreExecutor(
            context, publisher, reattacher, self.moment, addresses=addresses, outages=outages
        )
        self._holds = holds
        self._running: dict[str, _RunningOrder] = {}
        self.boot_id: str | None = None

    def submit(self, name: str, order: Order | None, tasks: TaskGroup) -> None:
        """Start a background task for an order.

        A different running Order with the same name is cancelled. `order=None` cancels it and
        deletes its published status.
        """
        topic = topics.ORDER_STATUS.at(self._context.node, name=name)
        if (running := self._running.get(name)) is not None:
            if order is not None and running.uid == order.uid:
                return
            running.scope.cancel()
            del self._running[name]

        status = self._publisher.published.get(topic)
        if order is None:
            if status is not None:
                self._publisher.retract(topic)
        elif not orders.is_finished(order, status if isinstance(status, OrderStatus) else None):
            self._start_order(name, topic, order, tasks)

    def _start_order(self, name: str, topic: str, order: Order, tasks: TaskGroup) -> None:
        rules = self._context.rules(self._context.node)
        reason = (
            "this node is not managed by this worker"
            if rules is None
            else orders.refusal_reason(rules, order)
        )
        if reason is None and len(self._running) >= ORDERS_MAX:
            reason = f"too many concurrent orders (limit {ORDERS_MAX})"
        # A dry run of a cleanup is refused too, but runs first, to answer with its estimates.
        if reason is not None and (rules is None or not orders.is_estimate(order)):
            self._publisher.publish(topic, orders.refused_status(order, reason, self.moment()))
            return

        scope = anyio.CancelScope()
        self._running[name] = _RunningOrder(order.uid, scope)
        tasks.start_soon(self._run_order, name, topic, order, scope)

    async def _run_order(
        self, name: str, topic: str, order: Order, scope: anyio.CancelScope
    ) -> None:
        self._publisher.publish(topic, orders.running_status(order))
        with scope:
            self._publisher.publish(topic, await self._execute(order))
        if name in self._running and self._running[name].scope is scope:
            del self._running[name]

    async def _execute(self, order: Order) -> OrderStatus:
        if orders.is_estimate(order):
            steps = await self._reclaimer.estimate(order)
            return orders.refused_status(order, "the order is a dry run", self.moment(), steps)
        target = order.target
        if order.kind == OrderKind.FORGET and target is not None:
            return await self.restorer.forget(order, target)
        if (reason := await self._hold_reason(order)) is not None:
            return orders.refused_status(order, reason, self.moment())
        if order.kind == OrderKind.RESTORE and target is not None:
            return await self.restorer.execute(order, target)
        return orders.finished_status(order, await self._reclaimer.execute(order), self.moment())

    async def _hold_reason(self, order: Order) -> str | None:
        """Return why an operator's pause on evictions blocks this restore or disk cleanup, or None.

        Any pause that covers the workload blocks its restore. Disk cleanup can avert an eviction,
        so it is blocked only by a node-wide pause that also covers hard evictions.
        """
        if order.kind == OrderKind.RESTORE and order.target is not None:
            return await self._holds.hold_reason(self.restorer.identify(order.target), hard=False)
        return await self._holds.hold_reason(WHOLE_NODE, hard=True)

    def moment(self) -> Moment:
        """Return the current time, with boot ID and uptime if an Observation supplied a boot ID."""
        now = self._context.clock.now()
        known = self.boot_id is not None
        return Moment(
            time=now.utc,
            boot_id=self.boot_id,
            uptime_seconds=now.boot_seconds if known else None,
        )


class RuntimeTasks:
    """Stops, starts and looks up workloads in their runtimes, skipping calls already in progress.

    `states` is the worker's own mapping of per-Eviction state, not a copy.
    """

    def __init__(
        self,
        context: WorkerContext[StopState, ResponderInput, ResponderEffect],
        reattacher: NetworkReattacher,
        holds: Holds,
        states: Mapping[str, StopState],
        restorer: RestoreExecutor,
    ) -> None:
        self._restorer = restorer
        self._context = context
        self._executor = reattacher.executor
        self._reattacher = reattacher
        self._holds = holds
        self._states = states
        self.statistics: Mapping[str, PodStatistics] = {}
        """The latest statistics of each workload, by UID."""
        # The calls in progress. `_stopping` has the boot times at which their grace periods end.
        self._lookups: set[tuple[str, LookUpWorkload, Urgency]] = set()
        self._stopping: dict[tuple[str, str, Urgency], list[float]] = {}
        self._starting: set[tuple[str, str]] = set()

        # What the latest observation shows.
        self._observed: set[tuple[str, str]] = set()
        self._addresses: dict[str, dict[str, str]] = {}
        """By UID. Only the collector notices that a running container has joined a network."""
        self._pods: Sequence[Pod] = ()
        self._needs_preload = False
        self._preloading = False

    def observe(self, pods: Sequence[Pod], tasks: TaskGroup) -> None:
        """Prepare to stop new workloads, and find out why targets of Evictions have vanished."""
        self._executor.observe(pods)
        self._pods = pods
        self._addresses = {pod.uid: pod.addresses for pod in pods}
        previous, self._observed = self._observed, {(pod.name, pod.uid) for pod in pods}

        self._needs_preload |= bool(self._observed - previous)  # A workload is new.
        if self._needs_preload and not self._preloading:
            self._needs_preload = False
            self._preloading = True
            tasks.start_soon(self._preload, pods)

        if vanished := previous - self._observed:
            for key, state in self._states.items():
                target = state.target
                if target and (target.name, target.uid) in vanished and state.awaits_stop:
                    tasks.start_soon(self._check_oom_kill, key, target)

    async def note_running(self, key: str, pod: PodReference) -> None:
        """Look up a target early, while other responders are still Active.

        A target that is running now has survived any earlier OOM kill. If it is missing, ask
        whether the kernel has killed it.
        """
        self._set_urgency(key)
        if await self._executor.look_up(pod, None) is None:
            await self._check_oom_kill(key, pod)

    async def stop(self, key: str, effect: Stop) -> None:
        """Stop the workload, unless a stop with this urgency and no later deadline is running."""
        uid = effect.pod.uid
        grace_seconds = effect.grace_seconds
        grace = float("inf") if grace_seconds is None else float(grace_seconds)
        deadline = self._context.clock.now().boot_seconds + grace

        identity = (key, uid, self._set_urgency(key))
        running = self._stopping.setdefault(identity, [])
        tolerance = SAME_DEADLINE_SECONDS if grace else 0  # A grace period of 0 must not wait.
        if any(other <= deadline + tolerance for other in running):
            return

        running.append(deadline)
        try:
            outcome = await self._stop_if_allowed(key, effect)
            oom_killed = outcome.ended and await self._executor.was_oom_killed(effect.pod)
        finally:
            running.remove(deadline)
            if not running:
                self._stopping.pop(identity, None)

        result = StopEnded(uid=uid, outcome=outcome, oom_killed=oom_killed)
        self._context.inbox.feed(key, result, slot=(StopEnded, uid, outcome.result))

    async def start(self, key: str, effect: Start) -> None:
        """Start a stopped workload and queue the result, unless it is already being started."""
        uid = effect.pod.uid
        if (key, uid) in self._starting:
            return
        self._starting.add((key, uid))
        try:
            outcome = await self._start_if_allowed(key, effect)
        finally:
            self._starting.discard((key, uid))
        result = StartEnded(uid=uid, outcome=outcome)
        self._context.inbox.feed(key, result, slot=(StartEnded, uid))

    async def look_up(self, key: str, effect: LookUpWorkload) -> None:
        """Find a workload in the runtimes, check if its eviction is paused, and queue the result.

        Does nothing if the same lookup is already in progress.
        """
        identity = (key, effect, self._set_urgency(key))
        if identity in self._lookups:
            return

        self._lookups.add(identity)
        try:
            lookup = await self._query_runtimes(effect)
            if lookup.pod is None:
                await self._check_oom_kill(key, effect.pod)
            elif addresses := self._addresses.get(effect.pod.uid):
                pod = structs.replace(lookup.pod, addresses=addresses)
                lookup = structs.replace(lookup, pod=pod)
            lookup = structs.replace(
                lookup, hold_reason=await self._hold_reason(key, effect.pod, lookup.pod)
            )
        finally:
            self._lookups.discard(identity)
        self._context.inbox.feed(key, lookup, slot=(LookupResult, effect.pod.uid))

    def _set_urgency(self, key: str) -> Urgency:
        """Give the current task the urgency of its Eviction, and return it."""
        state = self._states.get(key)
        URGENCY.set(urgency_of(None if state is None else state.eviction))
        return URGENCY.get()

    async def _preload(self, pods: Sequence[Pod]) -> None:
        if not await self._executor.preload(pods):
            self._needs_preload = True
        self._preloading = False

    async def _check_oom_kill(self, key: str, pod: PodReference) -> None:
        self._set_urgency(key)
        if await self._executor.was_oom_killed(pod):
            self._context.inbox.feed(key, OomKilled(uid=pod.uid))

    async def _stop_if_allowed(self, key: str, effect: Stop) -> StopOutcome:
        """Stop the workload, unless evictd is not in `act` mode or its eviction is paused."""
        reason = self._check_mode() or await self._hold_reason(key, effect.pod)
        if reason is not None:
            return StopOutcome(result=StopResult.REFUSED, why=reason)
        return await self._executor.stop(effect.pod, effect.grace_seconds)

    async def _start_if_allowed(self, key: str, effect: Start) -> StartOutcome:
        if (reason := self._check_mode()) is not None:
            return StartOutcome(result=StartResult.REFUSED, why=reason)

        state = self._states.get(key)
        if state and (record := self._build_record(state)):
            is_automatic = not is_restart_requested(state)
            if is_automatic and (wait := await self._restorer.check_wanted(record)):
                return StartOutcome(result=StartResult.UNASKED, why=wait.message, wait=wait)
            name = qualified_name(effect.pod)
            if conflicts := find_address_conflicts(name, record, self._list_stopped(), self._pods):
                return StartOutcome(result=StartResult.DEFERRED, why=conflicts[0].describe())
            if wait := self._restorer.check_address(effect.pod, record):
                return StartOutcome(result=StartResult.DEFERRED, why=wait.message)
        return await self._reattacher.start(effect.pod, effect.runtime_id, START_SECONDS)

    def _build_record(self, state: StopState) -> Stopped | None:
        if state.eviction is None or state.pod is None:
            return None
        return build_record(state, state.eviction, state.pod, self._context.clock.now())

    def _list_stopped(self) -> dict[str, Stopped]:
        """Return the records of the stopped workloads, including those in mid-restart."""
        restarting = {
            qualified_name(state.target): record
            for state in self._states.values()
            if state.phase is Phase.STARTING and state.target
            if (record := self._build_record(state))
        }
        return self._restorer.index_records() | restarting

    async def _query_runtimes(self, effect: LookUpWorkload) -> LookupResult:
        statistics = self.statistics.get(effect.pod.uid)
        if not effect.list_all:
            pod = await self._executor.look_up(effect.pod, statistics)
            return LookupResult(uid=effect.pod.uid, pod=pod)

        workloads = await self._executor.list_all()
        matches = (pod for pod in workloads.pods if refers_to(effect.pod, pod))
        target = next((structs.replace(pod, stats=statistics) for pod in matches), None)
        if target is None and effect.pod.namespace == BUILD_NAMESPACE:
            # Listing builds needs the host's cgroups, which a responder in a container lacks.
            target = await self._executor.look_up(effect.pod, statistics)
        return LookupResult(uid=effect.pod.uid, pod=target, workloads=workloads)

    async def _hold_reason(
        self, key: str, target: PodReference, found: Pod | None = None
    ) -> str | None:
        state = self._states.get(key)
        eviction = None if state is None else state.eviction
        last_listed = None if state is None else state.pod
        workload = found or last_listed or qualified_name(target)
        return await self._holds.hold_reason(workload, hard=is_hard(eviction))

    def _check_mode(self) -> str | None:
        """Return why the node's current mode forbids stops and starts, or None."""
        rules = self._context.rules(self._context.node)
        return "this node is not managed by this worker" if rules is None else check_mode(rules)

"""The built-in responder worker, which stops workloads and executes the evictor's orders.

It validates incoming messages, feeds them to the state machine in `policy`, and performs the
resulting effects. Each stop runs in its own task, so a hard eviction never waits for a soft one.
The worker serves only the local node.

An order asks it to free disk space, or to restore or forget a stopped workload. A `Stopped` record
is the retained message about a workload that evictd has stopped and not restored. A hold is an
operator's pause on evictions. Steering makes the workload that causes pressure the OOM killer's
first choice.
"""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import anyio
from anyio.abc import TaskGroup

from evictd.bus import Delivery, RetainedSnapshot
from evictd.core import structs
from evictd.core.effects import Assigned, OwnedMessage, Publish, Stop, Tick
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.time import Now
from evictd.core.workload_rules.processes import is_process
from evictd.core.workloads.names import qualified_name
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage, MessageDecoder
from evictd.framework.ignored_message_events import Notices
from evictd.framework.journal.interface import Row
from evictd.framework.loop import run_steps
from evictd.framework.publisher import Publisher
from evictd.messages.validation import fields
from evictd.messages.validation.operator_commands import command_problems
from evictd.messages.validation.problem import Problem
from evictd.runtimes import Runtime
from evictd.system.scheduling import Urgency
from evictd.workers.responder.address_monitor import AddressMonitor
from evictd.workers.responder.background_tasks import OrderTasks, RuntimeTasks, urgency_of
from evictd.workers.responder.bus_holds import BusHolds, StoredHolds
from evictd.workers.responder.disk_reclaim import Disks, ReclaimExecutor
from evictd.workers.responder.hold_file import Holds
from evictd.workers.responder.image_gc import ImageGarbageCollector
from evictd.workers.responder.outage_monitor import OutageMonitor
from evictd.workers.responder.policy import outages
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads, stopped_pod
from evictd.workers.responder.policy.eviction_actions import is_hard
from evictd.workers.responder.policy.replacements import find_unavailable
from evictd.workers.responder.policy.replica_counts import is_healthy, replica_key
from evictd.workers.responder.policy.state import (
    HoldEnded,
    LookupResult,
    LookUpWorkload,
    Phase,
    ResponderEffect,
    ResponderInput,
    Start,
    StopState,
)
from evictd.workers.responder.policy.stop_state_machine import respond
from evictd.workers.responder.process_stops import ProcessStops
from evictd.workers.responder.runtime_executor import NetworkReattacher, is_reattach_key
from evictd.workers.responder.steering import Steering
from evictd_schemas import Eviction, Observation, OperatorCommand, Order, Pod, Stopped, topics
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.topics import ParsedTopic, Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER
from evictd_schemas.worker_status import UnreadyRestart

if TYPE_CHECKING:  # It needs the optional extra `kubernetes`.
    from evictd.workers.responder.native_requester import NativeRequester

EVICTIONS_MAX = 10_000
"""Maximum number of tracked Evictions. Others are counted and ignored until redelivered."""
STOP_HEAD_START_SECONDS = 0.01
"""How long an urgent stop's report waits, so that handling it does not delay the signal."""


class UnavailableWorkloads:
    """Tracks the workloads that evictd has stopped or is stopping.

    Disruption budgets count them as unavailable, and disk cleanup must not delete them. `published`
    holds the worker's retained messages by topic, including `Stopped` records. `synced` becomes
    true once the records from before a restart have been received.
    """

    def __init__(self, published: Mapping[str, OwnedMessage]) -> None:
        self._published = published
        self._stopping: dict[str, StopState] = {}
        """The states of workloads being stopped or just stopped, by inbox key."""
        self._settled: set[str] = set()
        """The UIDs among them that have had a `Stopped` record or a healthy replacement."""
        self.synced = False

    def track(self, key: str, state: StopState) -> None:
        """Record whether an Eviction's workload is being stopped, for disruption budget checks.

        Called after every state change, so that two concurrent evictions cannot each count the
        other's target as healthy.
        """
        if state.is_unavailable and state.pod is not None and not is_process(state.pod):
            self._stopping[key] = state
        else:
            self._stopping.pop(key, None)

    def observe(self, pods: Sequence[Pod]) -> None:
        """Stop counting an exited workload once it has a record or a healthy replacement.

        It would otherwise count as unavailable again if its service were scaled down later.
        """
        ended = [state.pod for state in self._stopping.values() if state.ended and state.pod]
        self._settled &= {pod.uid for pod in ended}
        if awaited := {pod.uid: pod for pod in ended if pod.uid not in self._settled}:
            healthy = {
                replica_key(pod) for pod in pods if pod.uid not in awaited and is_healthy(pod)
            }
            recorded = {item.uid for item in self._published.values() if isinstance(item, Stopped)}
            self._settled |= {
                uid
                for uid, pod in awaited.items()
                if uid in recorded or replica_key(pod) in healthy
            }

    def add_to(self, workloads: NodeWorkloads, now: Now) -> NodeWorkloads:
        """Return the workload list with the stopped and stopping workloads added."""
        if not self.synced:
            problem = "the list of stopped workloads has not been received from the broker yet"
            return structs.replace(workloads, problem=workloads.problem or problem)
        stopped = (
            stopped_pod(parsed_topic.names, record)
            for topic, record in self._published.items()
            if isinstance(record, Stopped) and (parsed_topic := topics.parse(topic)) is not None
        )
        stopping = (
            pod
            for state in self._stopping.values()
            if (pod := find_unavailable(state, now)) is not None and pod.uid not in self._settled
        )
        return structs.replace(workloads, unavailable=(*stopping, *stopped))

    def runtime_ids(self) -> frozenset[str] | None:
        """Return the runtime IDs of stopped and stopping workloads, or None until synced."""
        if not self.synced:
            return None
        stopped = (
            record.runtime_id for record in self._published.values() if isinstance(record, Stopped)
        )
        stopping = (state.pod.runtime_id for state in self._stopping.values() if state.pod)
        return frozenset((*stopped, *stopping))

    def list_stopped_for_disk(self) -> frozenset[str]:
        """Return the runtime IDs of the workloads that were stopped for disk pressure."""
        return frozenset(
            record.runtime_id
            for record in self._published.values()
            if isinstance(record, Stopped) and resource_of(record.signal or "") in DISK_RESOURCES
        )


def validate_message(parsed_topic: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
    """Return the validation errors of an Eviction, Order or command; empty if it is valid."""
    if isinstance(message, OperatorCommand):
        return tuple(command_problems(parsed_topic.participant, message))
    if isinstance(message, Eviction) and parsed_topic.kind is topics.EVICTION:
        return _eviction_problems(parsed_topic, message)
    if isinstance(message, Order) and parsed_topic.kind is topics.ORDER and not message.uid:
        return (Problem(field="uid", reason="must not be empty"),)
    return ()


def _eviction_problems(parsed_topic: ParsedTopic[Any], eviction: Eviction) -> Sequence[Problem]:
    metadata = eviction.metadata
    pod = eviction.spec.target.pod

    expected = {
        "metadata.namespace": (metadata.namespace, parsed_topic.names["namespace"]),
        "metadata.name": (metadata.name, parsed_topic.names["name"]),
    }
    errors = [
        Problem(field=field, reason=f"{actual!r} does not match {from_topic!r} in the topic")
        for field, (actual, from_topic) in expected.items()
        if actual != from_topic
    ]

    if not metadata.uid:
        errors.append(Problem(field="metadata.uid", reason="must not be empty"))
    if pod is None or not pod.name:
        reason = "a pod name and UID are required"
        errors.append(Problem(field="spec.target.pod", reason=reason))
    else:
        errors.extend(fields.uid_problems("spec.target.pod.uid", pod.uid))
    return errors


def _needs_commit(row: Row[StopState, ResponderEffect]) -> bool:
    """Return False for a target's first lookup, which the retained Eviction triggers again."""
    match row:
        case Row(state=StopState(pod=None), effects=[LookUpWorkload()]):
            return False
    return True


class DefaultResponder:
    """The worker that stops evicted workloads, restores them and frees disk space on this node.

    Each work queue key is an Eviction's `namespace/name`, or identifies a workload that is being
    restarted to reattach its shared network.
    """

    role = Role.RESPONDER

    def __init__(
        self,
        context: WorkerContext[StopState, ResponderInput, ResponderEffect],
        runtimes: Sequence[Runtime],
        hold_file: Path | None = None,
        disks: Disks | None = None,
        scores_file: Path | None = None,
        *,
        addresses_file: Path | None = None,
        restarts_file: Path | None = None,
        read_stored_holds: Callable[[datetime], StoredHolds] = lambda _now: {},
        native_requester: NativeRequester | None = None,
    ) -> None:
        self._context = context
        self.publisher = Publisher(
            context.bus, context.epoch, self, context.inbox.wake_at, context.journal.hold
        )
        self.decoder = MessageDecoder(
            Role.RESPONDER, self.publisher, context.clock, validate_message
        )
        self.decoder.notices = Notices(context.node, Role.RESPONDER, self.publisher, context.clock)

        # Access to the runtimes, and what may forbid a stop.
        self._process_stops = ProcessStops(context, runtimes)
        self.executor = self._process_stops.executor
        self.states: dict[str, StopState] = {}
        """The current state of each inbox key."""
        self._bus_holds = BusHolds(read_stored_holds)
        self._holds = Holds(hold_file, context.run_blocking, context.clock, self._bus_holds)
        self.reattacher = NetworkReattacher(context, self.executor)
        self.unavailable = UnavailableWorkloads(self.publisher.published)

        # Disk cleanup.
        self._disks = disks = disks or Disks(None)
        self.reclaimer = ReclaimExecutor(
            runtimes, disks, self.unavailable.runtime_ids, self.unavailable.list_stopped_for_disk
        )
        self._image_gc = ImageGarbageCollector(
            context, self.publisher, self.reclaimer, disks, self._holds
        )

        # The background work.
        self._addresses = AddressMonitor(context, self.publisher, runtimes, addresses_file)
        self._outages = OutageMonitor(context, self.publisher, self.executor, restarts_file)
        self.order_tasks = OrderTasks(
            context,
            self.publisher,
            self.reattacher,
            self.reclaimer,
            self._holds,
            addresses=self._addresses,
            outages=self._outages,
        )
        self.runtime_tasks = RuntimeTasks(
            context, self.reattacher, self._holds, self.states, self.order_tasks.restorer
        )
        self._steering = Steering(context, self.publisher, self._holds, scores_file)
        self._native_requester = native_requester

        self.refused = 0
        """Number of Evictions ignored because `EVICTIONS_MAX` was reached."""
        self._assigned: set[str] = set()
        self._journalled: set[str] = set()
        self._retained_orders: dict[str, Order] = {}
        self._tasks: TaskGroup | None = None

    @property
    def filters(self) -> Sequence[str]:
        """Topic filters for the worker's inputs and for its own messages.

        Reading its own retained messages avoids republishing them after a restart.
        """
        node = self._context.node
        return (
            topics.EVICTION.everywhere(node),
            topics.ORDER.everywhere(node),
            topics.OBSERVATION.everywhere(node),
            topics.DECISION.at(node),
            topics.OPERATOR_COMMAND.everywhere(node),
            topics.REPORT.everywhere(node, **topics.levels(DEFAULT_RESPONDER)),
            topics.ORDER_STATUS.everywhere(node),
            topics.STOPPED.everywhere(node),
        )

    def on_reload(self) -> None:
        self._image_gc.on_reload()

    def problems(self) -> Sequence[str]:
        """Return the faults for the worker status."""
        return self._native_requester.problems() if self._native_requester else ()

    def list_file_holds(self) -> tuple[OperatorCommand, ...] | None:
        """Return the holds in the hold file, for the worker status."""
        return self._holds.list_holds()

    def list_unready_restarts(self) -> tuple[UnreadyRestart, ...]:
        """Return the restarted workloads that are not ready, for the worker status."""
        return outages.list_unready_restarts(self._outages.state)

    def list_outages(self) -> tuple[Outage, ...]:
        """Return the workloads that should run but are down, for the worker status."""
        return outages.list_outages(self._outages.state)

    def list_stale_proxies(self) -> tuple[StaleProxy, ...]:
        """Return the proxies that may have an old address, for the worker status."""
        return self._addresses.list_stale_proxies()

    async def run(self) -> None:
        """Serve until the inbox is closed or the task is cancelled.

        Stops in progress are interrupted, and resume from the journal at the next start.
        """
        rows = await self._context.journal.rows()
        records = await self._context.journal.records()
        await self._addresses.load()
        await self._outages.load()

        self._journalled = {row.key for row in rows}
        for row in rows:
            self.unavailable.track(row.key, row.state or StopState())
            if is_reattach_key(row.key):
                self._context.inbox.feed(row.key, Tick())  # timers do not survive a reboot

        async with anyio.create_task_group() as tasks:
            self._tasks = tasks
            tasks.start_soon(self.reclaimer.track_usage)
            tasks.start_soon(self._image_gc.run)
            tasks.start_soon(self._holds.watch, self._retry_held_stops)
            tasks.start_soon(self._steering.run)
            tasks.start_soon(self._addresses.run)
            tasks.start_soon(self._outages.run)
            if (requester := self._native_requester) is not None:
                feed = self._context.inbox.feed
                tasks.start_soon(requester.run, self._list_native_waits, self._assigned, feed)

            self._context.bus.attach(self)
            self._republish_records(records)
            try:
                await run_steps(
                    self._step,
                    StopState(),
                    self._context,
                    self._perform,
                    self.states,
                    needs_commit=_needs_commit,
                    saved_rows=rows,
                )
            finally:
                self._context.bus.detach(self)
                self._tasks = None
                tasks.cancel_scope.cancel()

    def _retry_held_stops(self) -> None:
        for key, state in self.states.items():
            if state.phase is Phase.PAUSING:
                self._context.inbox.feed(key, HoldEnded())

    def _list_native_waits(self) -> dict[str, StopState]:
        """Return the states that want a native request, without waiting for one to see a hold."""
        return {
            key: state
            for key, state in self.states.items()
            if state.wants_native_request and state.pod is not None
            if self._holds.find_known_hold(state.pod, hard=is_hard(state.eviction)) is None
        }

    def _republish_records(self, records: Mapping[str, OwnedMessage]) -> None:
        """Republish the `Stopped` records saved on disk, in case the broker lost them.

        Their topics are rebuilt with the current node name, which may have changed.
        """
        for stored_topic, record in records.items():
            parsed_topic = topics.parse(stored_topic)
            assert parsed_topic is not None  # noqa: S101 - the journal has parsed this topic
            topic = parsed_topic.kind.at(self._context.node, **parsed_topic.names)
            if topic != stored_topic:
                self._context.journal.hold(stored_topic, None)
            self.publisher.publish(topic, record)
            self._record_addresses(topic, record)

    def _record_addresses(self, topic: str, message: OwnedMessage) -> None:
        """Pass a message to the address monitor if it is a `Stopped` record."""
        if isinstance(message, Stopped) and (parsed_topic := topics.parse(topic)) is not None:
            name = f"{parsed_topic.names['namespace']}/{parsed_topic.names['name']}"
            self._addresses.record_stop(name, message.uid, message.addresses, message.time)

    def deliver(self, delivery: Delivery) -> None:
        """Decode a message and dispatch it by topic."""
        decoded = self.decoder.open(delivery)
        if decoded is None:
            return
        kind = decoded.parsed_topic.kind
        if kind is topics.EVICTION:
            self._assign(decoded)
        elif kind is topics.OBSERVATION:
            self._observe(decoded)
        elif kind is topics.ORDER:
            self._receive_order(decoded)
        elif kind is topics.OPERATOR_COMMAND:
            self._bus_holds.receive(delivery.topic, decoded)
        elif kind is topics.DECISION:
            if not decoded.is_retained:  # a retained one may be from before a crash
                self._steering.follow(decoded.message)
                for record in self._process_stops.record_exits(decoded.message):
                    self.publisher.publish(record.topic, record.message)
                    self._record_addresses(record.topic, record.message)
        else:
            self._adopt_retained(delivery.topic, decoded)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Start pending disk cleanups and restores once the broker has sent all retained messages.

        Only then is it known which of them already finished. A known Eviction that the broker did
        not send counts as deleted, unless the broker may have lost its retained messages.
        """
        self._context.journal.mark_recovered()
        self._bus_holds.record_snapshot(listing.unconfirmed)
        self.unavailable.synced = True
        for name, order in self._retained_orders.items():
            self._submit_order(name, order)
        self._retained_orders = {}
        if not listing.authoritative:
            return
        for key in (self._journalled | self.states.keys()) - self._assigned:
            self._context.inbox.feed(key, Assigned(eviction=None))

    def _assign(self, decoded: DecodedMessage) -> None:
        names = decoded.parsed_topic.names
        key = f"{names['namespace']}/{names['name']}"
        eviction: Eviction | None = decoded.message
        if eviction is None:
            self._assigned.discard(key)
        elif key not in self._assigned and len(self._assigned) >= EVICTIONS_MAX:
            self.refused += 1
            return
        else:
            self._assigned.add(key)

        if urgency_of(eviction) is Urgency.HARD_THRESHOLD:
            self._context.inbox.urgent_keys.add(key)
        else:
            self._context.inbox.urgent_keys.discard(key)
        self._context.inbox.feed(key, Assigned(eviction=eviction))

    def _observe(self, decoded: DecodedMessage) -> None:
        """Cache workload statistics for `Stopped` records, and detect restarted workloads.

        A retained Observation may be stale, so only a live one can show that a workload restarted.
        """
        observation: Observation | None = decoded.message
        if observation is None or observation.pods is None:
            return

        pods = observation.pods
        self.runtime_tasks.statistics = {
            pod.uid: pod.stats for pod in pods if pod.stats is not None
        }
        self._steering.observe(observation)
        self._process_stops.observe(observation)
        self._disks.layout = observation.layout or self._disks.layout
        self.order_tasks.boot_id = observation.boot_id
        if self._tasks is not None:
            self.runtime_tasks.observe(pods, self._tasks)
        if decoded.is_retained:
            return

        self.unavailable.observe(pods)
        self._outages.observe(observation)
        wanted = [pod for pod in pods if not self.executor.is_unwanted_restart(pod)]
        self._addresses.observe(wanted, is_complete=observation.pods_complete)
        self.order_tasks.restorer.observe(observation, self._tasks)

    def _receive_order(self, decoded: DecodedMessage) -> None:
        name = decoded.parsed_topic.names["name"]
        order = decoded.message
        self._retained_orders.pop(name, None)
        if decoded.is_retained and order is not None:
            self._retained_orders[name] = order
        else:
            self._submit_order(name, order)

    def _submit_order(self, name: str, order: Order | None) -> None:
        if self._tasks is not None:
            self.order_tasks.submit(name, order, self._tasks)

    def _adopt_retained(self, topic: str, decoded: DecodedMessage) -> None:
        """Sync the cache of this worker's own retained MQTT messages with what the broker delivers.

        This adds messages published before a restart and drops those that the controller deleted.
        """
        if decoded.message is None:
            self.publisher.adopt(topic, None)
        elif decoded.is_retained and topic not in self.publisher.published:
            self._context.epoch.raise_above(decoded.message.epoch)
            self.publisher.adopt(topic, decoded.message)
            self._record_addresses(topic, decoded.message)

    def _step(
        self, key: str, state: StopState, update: ResponderInput | Tick, now: Now
    ) -> tuple[StopState, Sequence[ResponderEffect]]:
        rules = self._context.rules(self._context.node)
        if rules is None:
            return state, ()

        # A budget also counts the workloads that evictd has stopped, which no runtime lists.
        if isinstance(update, LookupResult) and update.workloads is not None:
            pod = update.pod
            if pod is None or any(budget.covers(pod) for budget in rules.budgets):
                update = structs.replace(
                    update, workloads=self.unavailable.add_to(update.workloads, now)
                )

        after, effects = respond(rules, state, update, now)
        self.unavailable.track(key, after)
        self._process_stops.track(after)
        self._outages.track(state, update, after)
        # The Eviction is new, and other responders come first.
        if state.eviction is None and after.target and after.awaits_stop and not after.active:
            self._spawn(partial(self.runtime_tasks.note_running, key, after.target))
        if is_reattach_key(key):
            self.reattacher.track(key, update)

        if key in self._context.inbox.urgent_keys:  # The stop goes out before its report.
            return after, sorted(effects, key=lambda effect: 0 if isinstance(effect, Stop) else 1)
        return after, effects

    async def _perform(self, key: str, effect: ResponderEffect) -> None:
        match effect:
            case Stop():
                self._spawn(partial(self.runtime_tasks.stop, key, effect))
                if key in self._context.inbox.urgent_keys:
                    await anyio.sleep(STOP_HEAD_START_SECONDS)
            case Start():
                if (state := self.states.get(key)) and (pod := state.pod):
                    self._addresses.record_stop(qualified_name(pod), pod.uid, pod.addresses)
                self._spawn(partial(self.runtime_tasks.start, key, effect))
            case LookUpWorkload():
                self._spawn(partial(self.runtime_tasks.look_up, key, effect))
            case Publish(topic=topic, message=message):
                self.publisher.publish(topic, message)
                self._record_addresses(topic, message)
            case _:
                await self.publisher.perform(key, effect)

    def _spawn(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if self._tasks is not None:
            self._tasks.start_soon(work)

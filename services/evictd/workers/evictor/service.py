"""The evictor worker: decode MQTT messages, run the step function and publish its effects.

A Pressure is processed only once the observation with the same or a later sequence has arrived. On
startup, retained request and order statuses are buffered until the evictor's own requests have been
recovered, because they cannot be interpreted before that.

A Pressure is the evaluator's result for one observation. An order tells the responder to reclaim
disk space or to restore a workload. A hold is an operator's command that pauses evictions and
restores. In the inbox, a new input replaces a waiting one that has the same `slot`.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import anyio
from anyio.abc import TaskGroup

from evictd.bus import Delivery, RetainedSnapshot, attached
from evictd.bus.limits import REGISTRATION_BYTES_MAX, ByteBudget
from evictd.core import structs
from evictd.core.effects import BusEffect, BusEffects, Emit, Tick
from evictd.core.protocol.constants import ONLINE_STATUSES, PRESSURE_REQUESTERS
from evictd.core.time import Now
from evictd.core.usage import history as usage_history
from evictd.core.workload_rules.outages import list_reported
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage, MessageDecoder
from evictd.framework.ignored_message_events import Notices
from evictd.framework.loop import run_steps
from evictd.framework.node_ownership import ServedNodes
from evictd.framework.publisher import Publisher
from evictd.messages.events import encode_data
from evictd.messages.observations import merge_observation, observation_problems, sequence_of
from evictd.messages.validation.operator_commands import command_problems
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    OrderStatusUpdate,
    PressureUpdate,
    RequestStatusUpdate,
    RetainedRequest,
)
from evictd.rules.host.operator_commands import announce_holds
from evictd.rules.host.state import EvictorState
from evictd.system.storage.snapshot_file import SnapshotFile
from evictd.workers.evictor.hold_store import HoldStore
from evictd.workers.evictor.holds import HoldKeeper
from evictd.workers.evictor.inputs import (
    CommandUpdate,
    EvictorInput,
    FileHoldsUpdate,
    NodeRemoved,
    RecoveredState,
    RegistrationUpdate,
    ReportedUpdate,
    SavedUsage,
    StoppedUpdate,
)
from evictd.workers.evictor.message_validation import validate_message
from evictd.workers.evictor.step import decide
from evictd.workers.evictor.worker_outages import WorkerOutages
from evictd_schemas import Decision, EvictionRequest, Observation, OperatorCommand, Pressure, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.workers import WishAnswered
from evictd_schemas.topics import ParsedTopic, Role, Topic
from evictd_schemas.values.orders import CommandState

HOLDS_WAIT_SECONDS = 1.0
"""How long startup, shutdown and the reply to a command wait for the file of accepted holds."""


def to_input(topic: str, parsed: ParsedTopic[Any], message: Any) -> EvictorInput | None:
    """Convert a message to an evictor input, or None if it is irrelevant.

    A `message` of None means that the topic was cleared. Observations and Pressure messages go
    through `PressureJoiner` instead.
    """
    names = parsed.names
    match parsed.kind:
        case topics.EVICTION:
            return EvictionUpdate(
                namespace=names["namespace"], name=names["name"], eviction=message
            )
        case topics.REQUEST_STATUS if parsed.participant in PRESSURE_REQUESTERS:
            return RequestStatusUpdate(
                topic=topics.REQUEST.at(parsed.node, **names), status=message
            )
        case topics.ORDER_STATUS:
            return OrderStatusUpdate(name=names["name"], status=message)
        case topics.STOPPED:
            return StoppedUpdate(namespace=names["namespace"], name=names["name"], stopped=message)
        case topics.REGISTRATION:
            return RegistrationUpdate(name=parsed.participant, registration=message)
        case topics.OPERATOR_COMMAND:
            return CommandUpdate(topic=topic, command=message)
        case _:
            return None


def is_status_update(update: EvictorInput) -> bool:
    """Return whether the input is the status of one of the evictor's requests or orders.

    On startup these are buffered until the evictor has read back its own retained requests.
    """
    return isinstance(update, RequestStatusUpdate | OrderStatusUpdate)


@dataclass(frozen=True, kw_only=True)
class _MergedObservation:
    view: Observation
    is_retained: bool


@dataclass(frozen=True, kw_only=True)
class _PendingPressure:
    pressure: Pressure
    is_retained: bool


def _active_uids(observation: Observation) -> set[str]:
    return {pod.uid for pod in observation.pods or () if is_active(pod)}


class PressureJoiner:
    """Pairs a node's threshold results (Pressure) with the statistics they were computed from.

    The two arrive as separate MQTT messages, in either order. Results from before a pod exited are
    dropped: paired with the shorter pod list, they would evict another pod for pressure that the
    exit may have ended. The results for the newer observation follow.
    """

    def __init__(self) -> None:
        self._observed: _MergedObservation | None = None
        self._waiting: _PendingPressure | None = None
        self._exit_sequence: int | None = None
        """The first unevaluated observation in which a pod has exited. Later exits do not advance
        it, so that constant churn cannot hold up evictions."""

    @property
    def view(self) -> Observation | None:
        """The node's latest known signals and pods, merged across observations; None at first."""
        return None if self._observed is None else self._observed.view

    def add_observation(
        self, observation: Observation, *, is_retained: bool
    ) -> PressureUpdate | None:
        """Store new node statistics; return them with any threshold results that awaited them."""
        view = merge_observation(self.view, observation)
        if self._exit_sequence is not None:  # a new collector may start at a lower sequence
            self._exit_sequence = min(self._exit_sequence, sequence_of(view))
        elif self.view is not None and _active_uids(self.view) - _active_uids(view):
            self._exit_sequence = sequence_of(view)
        self._observed = _MergedObservation(view=view, is_retained=is_retained)
        return self._pop_ready()

    def add_pressure(self, pressure: Pressure, *, is_retained: bool) -> PressureUpdate | None:
        """Store threshold results; return them with their node statistics if those have arrived."""
        self._waiting = _PendingPressure(pressure=pressure, is_retained=is_retained)
        return self._pop_ready()

    def _pop_ready(self) -> PressureUpdate | None:
        observed = self._observed
        waiting = self._waiting
        if observed is None or waiting is None:
            return None
        if sequence_of(observed.view) < waiting.pressure.sequence:
            return None

        self._waiting = None
        if self._exit_sequence is not None and waiting.pressure.sequence < self._exit_sequence:
            return None
        self._exit_sequence = None

        return PressureUpdate(
            pressure=waiting.pressure,
            observation=observed.view,
            is_retained=observed.is_retained or waiting.is_retained,
        )


class Recovery:
    """Buffers one node's retained evictor messages until the broker has delivered them all."""

    def __init__(self) -> None:
        self._decision: Decision | None = None
        self._requests: dict[str, EvictionRequest] = {}
        self._statuses: dict[Hashable, EvictorInput] = {}

    def add_decision(self, decision: Decision) -> None:
        """Store the Decision retained by the previous evictor process."""
        self._decision = decision

    def add_request(self, topic: str, request: EvictionRequest) -> None:
        """Store an EvictionRequest retained by the previous evictor process."""
        self._requests[topic] = request

    def add_status(self, slot: Hashable, update: EvictorInput) -> None:
        """Buffer a retained status message until the evictor has read back its own requests."""
        self._statuses[slot] = update

    def complete(self) -> Iterator[tuple[Hashable, EvictorInput]]:
        """Yield the previous evictor process's retained messages, then the replies to them."""
        if self._decision is not None or self._requests:
            retained = tuple(
                RetainedRequest(topic=topic, request=request)
                for topic, request in self._requests.items()
            )
            yield RecoveredState, RecoveredState(decision=self._decision, requests=retained)
        yield from self._statuses.items()


MessageHandler = Callable[[str, DecodedMessage], None]


class Evictor:
    """The worker that decides what to reclaim, evict and restore on each served node.

    Its inbox is keyed by node. It also validates Pressure, Stopped, OrderStatus and commands.
    `context` supplies the bus, clock, inbox and configuration. Holds are stored in `holds_path`,
    and the local node's usage history in `usage_path`.
    """

    def __init__(
        self,
        context: WorkerContext[EvictorState, EvictorInput, BusEffect],
        holds_path: Path | None = None,
        usage_path: Path | None = None,
    ) -> None:
        self._context = context
        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.decoder = MessageDecoder(Role.EVICTOR, self.publisher, context.clock, self._validate)
        self.decoder.notices = Notices(context.node, Role.EVICTOR, self.publisher, context.clock)

        self.states: dict[str, EvictorState] = {}
        """The evictor's current state for each node, exposed for inspection."""
        self._joiners: dict[str, PressureJoiner] = {}
        self.served = ServedNodes(context.node, context.rules, self._joiners)

        self._recoveries: dict[str, Recovery] = {}
        self._snapshot_count = 0
        self._outages = WorkerOutages(is_standalone=context.is_standalone)
        self._registration_budget = ByteBudget(REGISTRATION_BYTES_MAX)

        self._usage_path = usage_path
        self._holds_path = holds_path
        self._hold_store = HoldStore(holds_path, context.run_blocking)
        self._holds = HoldKeeper(context, self._hold_store, self._feed_command)

        self._handlers: Mapping[Topic[Any], MessageHandler] = {
            topics.OBSERVATION: self._handle_observation,
            topics.PRESSURE: self._handle_pressure,
            topics.EVICTION: self._handle_update,
            topics.REQUEST_STATUS: self._handle_update,
            topics.ORDER_STATUS: self._handle_update,
            topics.STOPPED: self._handle_update,
            topics.REGISTRATION: self._handle_update,
            topics.OPERATOR_COMMAND: self._holds.receive_command,
            topics.HOLDS: self._holds.receive_list,
            topics.WORKER: self._handle_worker_status,
            topics.DECISION: self._recover_decision,
            topics.REQUEST: self._recover_request,
        }

    @property
    def filters(self) -> Sequence[str]:
        """The MQTT topic filters to subscribe to.

        They include the evictor's own Decisions and requests, from which it recovers its state.
        """
        scope = self._context.scope
        requesters = [topics.levels(requester) for requester in PRESSURE_REQUESTERS]
        return (
            topics.OBSERVATION.everywhere(scope),
            topics.PRESSURE.everywhere(scope),
            topics.EVICTION.everywhere(scope),
            topics.ORDER_STATUS.everywhere(scope),
            topics.STOPPED.everywhere(scope),
            topics.REGISTRATION.everywhere(scope),
            topics.OPERATOR_COMMAND.everywhere(scope),
            topics.HOLDS.everywhere(scope),
            topics.DECISION.everywhere(scope),
            topics.WORKER.at(self._context.node, worker=Role.CONTROLLER),
            topics.WORKER.at(self._context.node, worker=Role.RESPONDER),
            topics.WORKER.at(self._context.node, worker=topics.ALL),
            *(topics.REQUEST.everywhere(scope, **levels) for levels in requesters),
            *(topics.REQUEST_STATUS.everywhere(scope, **levels) for levels in requesters),
        )

    async def run(self) -> None:
        """Process messages until the inbox is closed or the task is cancelled."""
        async with anyio.create_task_group() as tasks:
            if self._usage_path is not None:
                tasks.start_soon(self._keep_usage_history, self._usage_path)
            await self._load_holds(tasks)
            with attached(self._context.bus, self):
                perform = partial(self._perform, tasks)
                await run_steps(self._step, EvictorState(), self._context, perform, self.states)
            await self._hold_store.wait_until_written(HOLDS_WAIT_SECONDS)
            tasks.cancel_scope.cancel()

    async def _load_holds(self, tasks: TaskGroup) -> None:
        """Start the hold storage. A slow read continues in the background."""
        if self._holds_path is None:
            await self._holds.load()
            return
        loaded = anyio.Event()

        async def load_and_store() -> None:
            await self._holds.load()
            loaded.set()
            await self._hold_store.run()

        tasks.start_soon(load_and_store)
        with anyio.move_on_after(HOLDS_WAIT_SECONDS):
            await loaded.wait()

    async def _keep_usage_history(self, path: Path) -> None:
        """Load the history in the background, so that no eviction waits for it, and save it."""
        node, run_blocking = self._context.node, self._context.run_blocking
        await SnapshotFile(path, usage_history.encode, usage_history.decode, run_blocking).keep(
            lambda histories: self._feed(node, SavedUsage(histories=histories)),
            lambda: self.states.get(node, EvictorState()).usage.histories or None,
        )

    async def _perform(self, tasks: TaskGroup, node: str, effect: BusEffect) -> None:
        """Perform an effect. Only the reply to a command waits until the holds are on disk."""
        data = read_data(effect.event) if isinstance(effect, Emit) else None
        if not isinstance(effect, Emit) or not isinstance(data, WishAnswered):
            await self.publisher.perform(node, effect)
        elif self._hold_store.is_writing:
            tasks.start_soon(self._reply_when_stored, node, effect, data)
        else:
            self._reply(node, effect, data)

    async def _reply_when_stored(self, node: str, effect: Emit, data: WishAnswered) -> None:
        await self._hold_store.wait_until_written(HOLDS_WAIT_SECONDS)
        self._reply(node, effect, data)

    def _reply(self, node: str, effect: Emit, data: WishAnswered) -> None:
        """Publish the reply to a command, with a warning if its hold is not stored."""
        event = effect.event
        command = data.command
        warning = ""
        if command and command.state == CommandState.IN_FORCE:
            warning = self._holds.describe_unstored(node, command.command)

        if warning:
            data = structs.replace(
                data,
                message=f"{data.message} ({warning})",
                warning="; ".join(filter(None, (data.warning, warning))),
            )
            event = structs.replace(event, data=encode_data(data))

        self.publisher.emit(effect.topic, event)

    def problems(self) -> Sequence[str]:
        """Describe why holds might be lost."""
        return self._holds.describe_problems()

    def statistics(self) -> Mapping[str, float]:
        """Return the counters published in the worker's status."""
        return {
            "nodes": len(self._joiners),
            "refused": self.served.refused,
            "rejected": self.decoder.rejected,
        }

    def deliver(self, delivery: Delivery) -> None:
        """Decode an MQTT message and queue it in its node's inbox."""
        parsed = topics.parse(delivery.topic)
        if parsed is None or self._holds.is_publishing:
            return
        if not self.served.accepts(parsed.node, delivery.topic):
            return
        if parsed.kind is topics.REGISTRATION and not self._admit_registration(delivery):
            return  # The controller reports that it is over the limit.

        handler = self._handlers.get(parsed.kind)
        decoded = None if handler is None else self.decoder.open(delivery)
        if handler is not None and decoded is not None:
            handler(delivery.topic, decoded)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Queue the recovered state once all retained messages have been delivered.

        Other workers' missing topics were already delivered as deletions, and
        the evictor's own messages remain valid whether or not the broker still has them.
        """
        self._snapshot_count += 1
        if self._snapshot_count == 1:
            self._recover_superseded(listing.select_superseded(topics.DECISION))

        self._holds.reconcile(listing.unconfirmed)
        self._outages.record_reconnect(listing.unconfirmed, self._context.clock.now().boot_seconds)

        for node, recovery in self._recoveries.items():
            for slot, update in recovery.complete():
                self._feed(node, update, (self._snapshot_count, slot))
        self._recoveries.clear()

    def _handle_observation(self, _topic: str, decoded: DecodedMessage) -> None:
        node = decoded.parsed_topic.node
        if decoded.message is not None:
            joiner = self._joiners.setdefault(node, PressureJoiner())
            self._feed_if_ready(
                node, joiner.add_observation(decoded.message, is_retained=decoded.is_retained)
            )

    def _handle_pressure(self, _topic: str, decoded: DecodedMessage) -> None:
        node = decoded.parsed_topic.node
        if decoded.message is not None:
            joiner = self._joiners.setdefault(node, PressureJoiner())
            self._feed_if_ready(
                node, joiner.add_pressure(decoded.message, is_retained=decoded.is_retained)
            )
        elif node != self._context.node:  # the evaluator has expired a remote node
            self._joiners.pop(node, None)
            self._feed(node, NodeRemoved())

    def _admit_registration(self, delivery: Delivery) -> bool:
        if delivery.payload:
            return self._registration_budget.reserve(delivery.topic, len(delivery.payload))
        self._registration_budget.release(delivery.topic)
        return True

    def _handle_worker_status(self, topic: str, decoded: DecodedMessage) -> None:
        """Track outages of the controller and responder, and adopt what the responder reports."""
        status = decoded.message
        worker = decoded.parsed_topic.names["worker"]
        if worker != topics.ALL:
            self._outages.record_status(topic, status, self._context.clock.now().boot_seconds)
        if worker != Role.CONTROLLER and status is not None and status.status in ONLINE_STATUSES:
            uids = {qualified_name(pod): pod.uid for pod in list_reported(status)}
            self._feed(self._context.node, ReportedUpdate(uids=uids))

        # This process's own status arrives late, and not at all while the broker is down.
        is_own = status is not None and status.epoch == self._context.epoch.epoch
        if status is not None and status.file_holds is not None and not is_own:
            self.observe_file_holds(status.file_holds)

    def observe_file_holds(self, holds: tuple[OperatorCommand, ...]) -> None:
        """Obey the holds that the local node's responder has read from its hold file."""
        self._feed(self._context.node, FileHoldsUpdate(holds=holds))

    def _feed_command(self, node: str, topic: str, command: OperatorCommand | None) -> None:
        self._feed(node, CommandUpdate(topic=topic, command=command), topic)

    def _feed_if_ready(self, node: str, ready: EvictorInput | None) -> None:
        if ready is not None:
            self._feed(node, ready)

    def _handle_update(self, topic: str, decoded: DecodedMessage) -> None:
        """Queue a message as an input, buffering retained statuses until recovery ends."""
        update = to_input(topic, decoded.parsed_topic, decoded.message)
        if update is None:
            return
        if decoded.is_retained and is_status_update(update):
            self._recovery(decoded.parsed_topic.node).add_status(topic, update)
        else:
            self._feed(decoded.parsed_topic.node, update, topic)

    def _recover_decision(self, topic: str, decoded: DecodedMessage) -> None:
        """Save the previous evictor process's retained Decision message for restart recovery.

        Live messages from a competing publisher are left to the MQTT connection to handle.
        """
        if self._adopt_if_from_previous_run(topic, decoded):
            self._recovery(decoded.parsed_topic.node).add_decision(decoded.message)

    def _recover_superseded(self, payloads: Mapping[str, bytes]) -> None:
        """Recover from the previous process's Decisions that this process has already replaced.

        That happens if a pass runs before the broker is reached. The bus does not deliver them
        then.
        """
        for topic, payload in payloads.items():
            decoded = self.decoder.open(Delivery(topic=topic, payload=payload, is_retained=True))
            if decoded is not None and decoded.message is not None:
                self._recovery(decoded.parsed_topic.node).add_decision(decoded.message)

    def _recover_request(self, topic: str, decoded: DecodedMessage) -> None:
        if self._adopt_if_from_previous_run(topic, decoded):
            self._recovery(decoded.parsed_topic.node).add_request(topic, decoded.message)

    def _adopt_if_from_previous_run(self, topic: str, decoded: DecodedMessage) -> bool:
        """Return whether an earlier evictor process left this retained MQTT message.

        If so, raise this process's epoch so that its own messages count as newer.
        """
        if not decoded.is_retained or decoded.message is None or topic in self.publisher.published:
            return False
        self._context.epoch.raise_above(decoded.message.epoch)
        return True

    def _recovery(self, node: str) -> Recovery:
        return self._recoveries.setdefault(node, Recovery())

    def _feed(self, node: str, update: EvictorInput, slot: Hashable = None) -> None:
        self._context.inbox.feed(node, update, slot=slot)

    def _validate(self, parsed: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
        if parsed.kind is topics.OBSERVATION:
            joiner = self._joiners.get(parsed.node)
            return observation_problems(
                parsed.node, message, None if joiner is None else joiner.view
            )
        if parsed.kind is topics.OPERATOR_COMMAND:
            return tuple(command_problems(parsed.participant, message))
        return validate_message(parsed.node, message)

    def _step(
        self, node: str, state: EvictorState, update: EvictorInput | Tick, now: Now
    ) -> tuple[EvictorState, BusEffects]:
        rules = self._context.rules(node)
        if isinstance(update, PressureUpdate) and node == self._context.node:
            is_connected = self._context.is_connected()
            outage = self._outages.last_outage(now.boot_seconds, is_connected=is_connected)
            update = structs.replace(update, outage_boot_seconds=outage)

        if rules is None:
            return EvictorState(), ()
        state, effects = decide(rules, state, update, now)
        state, announcements = announce_holds(state)
        return state, (*announcements, *effects)

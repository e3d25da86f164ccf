"""The controller worker, which connects `reconcile` to MQTT and the journal.

It does the work of upstream's evictionrequest-controller, and of the API server before it:

1. `Controller.deliver` validates a request, report, registration or observation, and queues an
   input for each target that it affects. Targets of node-pressure requests are served first.
2. `Controller._step` passes each input to `eviction_requests.reconcile`.
3. `Controller._perform` publishes the results, once the journal has stored them.

A target's requests and reports are applied in their order of arrival. During a snapshot of the
broker's retained messages they wait in a `SnapshotBuffer`, and `Recovery` goes first. Only the
evictor's requests, and the reports of an Eviction that no withdrawal can cancel, do not wait.

A target is the workload instance that a request asks to evict, and its `key` is
`node/namespace/name/uid`. A report is a responder's message about its progress. A live message has
just been published, as opposed to retained. A hand-written one was published without evictd's
commands or libraries, and gets a notice (an event) if a part of it has no effect.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import anyio

from evictd.bus import Delivery, RetainedSnapshot, attached
from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import (
    ControllerEffect,
    Emit,
    Publish,
    Retract,
    SaveToHistory,
    Tick,
    without_revision,
)
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.time import Now
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage, MessageDecoder, RevisionTracker
from evictd.framework.ignored_message_events import Notices
from evictd.framework.journal.interface import Row
from evictd.framework.loop import run_steps
from evictd.framework.node_ownership import ServedNodes
from evictd.framework.publisher import Publisher
from evictd.messages.observations import NODE_EXPIRY_SECONDS
from evictd.messages.validation.authorship import is_hand_written
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import has_eviction_intent
from evictd.rules.eviction_requests.heartbeat_deadlines import SNAPSHOT_GRACE_SECONDS
from evictd.rules.eviction_requests.progress_report_merging import (
    ReportDisposition,
    classify_report,
)
from evictd.rules.eviction_requests.reconcile import reconcile
from evictd.rules.eviction_requests.state import ReportUpdate, TargetState
from evictd.workers.controller import demo
from evictd.workers.controller.ignored_input import (
    describe_unused_results,
    describe_unused_terms,
    explain_missed_withdrawal,
    explain_missing_pod_list,
    explain_missing_responder,
    explain_repeated_report,
)
from evictd.workers.controller.message_routing import MessageRouter
from evictd.workers.controller.recovery import Recovery, is_independent_of_broker
from evictd.workers.controller.rejected_requests import RejectedRequests
from evictd.workers.controller.request_intake import RequestIntake
from evictd.workers.controller.request_retention import RequestRetention
from evictd.workers.controller.responder_presence import (
    ResponderPresence,
    awaits_stop,
    list_status_topics,
)
from evictd.workers.controller.snapshot_buffer import SnapshotBuffer
from evictd.workers.controller.target_index import parse_key
from evictd.workers.controller.target_queue import (
    QueuedInput,
    QueueItem,
    ReceivedMessage,
    TargetQueue,
    measure_delivery,
)
from evictd_schemas import AcceptedHolds, Eviction, OperatorCommand, RequestStatus, topics
from evictd_schemas.topics import ParsedTopic, Role
from evictd_schemas.values.events import IgnoreCause
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

BACKLOG_BYTES_MAX = 16 << 20
"""The capacity for waiting requests and custom reports.

A message about an accepted request may be its withdrawal, so it is admitted up to twice this size.
"""
OVERLOADED = Problem(
    field="$", reason="too many messages are waiting; publish this one again later"
)

NODE_EXPIRY_CHECK_SECONDS = 3_600.0
"""The interval between checks for remote nodes that have stopped sending observations."""
SNAPSHOT_TIMEOUT_SECONDS = 2.0
"""How long a retained request of the evictor waits for the rest of the first snapshot."""
POD_LIST_WAIT_SECONDS = 2.0
"""A hand-written request waits this long without a notice, since it can overtake an observation."""


class Controller:
    """The worker that turns EvictionRequests into Evictions and activates their responders.

    `context` provides the bus, clock, journal and configuration. Pass the host's `boot_id` if the
    clock measures time since that boot.
    """

    def __init__(
        self,
        context: WorkerContext[TargetState, QueueItem, ControllerEffect],
        *,
        boot_id: str | None = None,
    ) -> None:
        self._context = context
        self._boot_id = boot_id

        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.decoder = MessageDecoder(
            Role.CONTROLLER, self.publisher, context.clock, self._validate
        )
        self.notices = Notices(context.node, Role.CONTROLLER, self.publisher, context.clock)
        self.decoder.notices = self.notices

        self.states: dict[str, TargetState] = {}
        """The current state of each target, by target key."""
        self.ignored = 0
        """The number of responder reports dropped without a rejection, such as late ones."""
        self.revisions = RevisionTracker()

        self._router = MessageRouter(self.states)
        self._retention = RequestRetention(context, self.notices, self._router.index.request)
        self._queue = TargetQueue(context.inbox)
        self._buffer = SnapshotBuffer()
        self._responders = ResponderPresence(context.node if context.has_local_responder else None)

        self._rejected = RejectedRequests(self.publisher, context.clock)
        self._intake = RequestIntake(
            self.decoder, self._router, self._retention, self._rejected, self.revisions
        )
        self.decoder.on_rejection = self._intake.answer_rejection
        self._recovery = Recovery(
            context,
            self.states,
            publisher=self.publisher,
            router=self._router,
            queue=self._queue,
            intake=self._intake,
            retention=self._retention,
            rejected=self._rejected,
        )

        self._nodes: dict[str, float] = {}
        """When each node was last observed (or else first seen), in seconds since boot."""
        self.served = ServedNodes(context.node, context.rules, self._nodes, self.notices)

        self._demo_holds: dict[str, tuple[OperatorCommand, ...]] = {}
        self._enforce_deadlines_from: float | None = None
        """In seconds since boot. None until the retained messages have arrived."""
        self._pod_list_timers: dict[str, asyncio.TimerHandle] = {}
        """By topic, the timers of requests that have just arrived for a node without pods."""

    @property
    def filters(self) -> Sequence[str]:
        """The MQTT topic filters to subscribe to.

        They include the controller's own output, so that it can recover from a lost journal.
        """
        scope = self._context.scope
        kinds = (
            topics.EVICTION,
            topics.REQUEST_STATUS,
            topics.REQUEST,
            topics.REPORT,
            topics.REGISTRATION,
            topics.OBSERVATION,
            topics.HOLDS,
        )
        return (
            self._retention.bridge_topic,
            *list_status_topics(scope),
            *(kind.everywhere(scope) for kind in kinds),
        )

    @property
    def retain_flag_filter(self) -> str:
        """The topic filter of the requests, which must be retained to outlast a restart."""
        return topics.REQUEST.everywhere(self._context.scope)

    def observe_retain_flag(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Note whether the broker retains a request, withdrawal or deletion."""
        self._retention.observe(topic, payload, is_retained=is_retained)

    async def run(self) -> None:
        """Serve until the inbox is closed or the task is cancelled."""
        journal = self._context.journal
        self._retention.withdrawals.load(await journal.records())
        rows = await journal.rows()
        self._recovery.load(rows)

        # Only events are repeated. Recovery decides which objects to publish.
        events = [
            Row[TargetState, ControllerEffect](
                key=row.key,
                state=None,
                effects=[effect for effect in row.effects if isinstance(effect, Emit)],
            )
            for row in rows
        ]
        async with anyio.create_task_group() as tasks:
            with attached(self._context.bus, self):
                tasks.start_soon(self._time_out_snapshot)
                tasks.start_soon(self._expire_silent_nodes)
                await run_steps(
                    self._step,
                    TargetState(),
                    self._context,
                    self._perform,
                    self.states,
                    saved_rows=events,
                )
            tasks.cancel_scope.cancel()

    def statistics(self) -> Mapping[str, float]:
        """Return the counters published in the worker's status."""
        return {
            "nodes": len(self._nodes),
            "refused": self.served.refused,
            "rejected": self.decoder.rejected,
            "ignored": self.ignored,
        }

    def deliver(self, delivery: Delivery) -> None:
        """Decode an MQTT message and queue an update for each workload that it affects."""
        parsed = topics.parse(delivery.topic)
        if parsed is None:
            self._retention.observe_bridge(delivery)
        elif parsed.kind is topics.WORKER:
            self._responders.record_status(delivery.topic, delivery.payload)
            for key in self._router.index.keys_of(parsed.node):
                self._explain_missing_responder(parsed.node, self.states.get(key, TargetState()))
        elif delivery.topic != self._retention.writing_topic and self._serves(
            parsed.node, delivery.topic
        ):
            self._route(parsed, delivery)

    def _route(self, parsed: ParsedTopic[Any], delivery: Delivery) -> None:
        if parsed.kind is topics.REPORT:
            self._router.index.track_report(delivery.topic, present=bool(delivery.payload))
        if parsed.kind in (topics.REQUEST, topics.REPORT):
            self._receive(parsed, delivery)
            return

        decoded = self.decoder.open(delivery)
        if decoded is None:
            return
        if parsed.kind is topics.REGISTRATION:
            now = self._context.clock.now()
            self._queue.add(self._router.route_registration(decoded, now))
        elif parsed.kind is topics.OBSERVATION:
            self._handle_observation(parsed.node, decoded)
        elif parsed.kind is topics.HOLDS:
            self._handle_holds(parsed.node, decoded.message or AcceptedHolds())
        elif decoded.is_retained:
            self._record_previous_output(delivery.topic, decoded)

    def _receive(self, parsed: ParsedTopic[Any], delivery: Delivery) -> None:
        """Queue a request or report, or keep it until the current snapshot is complete."""
        if self._is_overloaded(parsed, delivery):
            self.decoder.reject(parsed, delivery, (OVERLOADED,))
        elif delivery.is_retained or (self._buffer.is_open and not self._may_overtake(parsed)):
            self._buffer.add(delivery)
        else:
            self._buffer.discard(delivery.topic)
            self._apply(parsed, delivery)

    def _is_overloaded(self, parsed: ParsedTopic[Any], delivery: Delivery) -> bool:
        """Return whether a message would leave less room in the backlog than it takes.

        Large messages therefore cannot shut out small ones.
        """
        if parsed.participant in (*PRESSURE_REQUESTERS, DEFAULT_RESPONDER):
            return False

        is_accepted = self._router.index.request(delivery.topic) is not None
        limit_bytes = 2 * BACKLOG_BYTES_MAX if is_accepted else BACKLOG_BYTES_MAX
        free_bytes = limit_bytes - self._queue.size_bytes - self._buffer.size_bytes
        return free_bytes < 2 * measure_delivery(delivery)

    def _may_overtake(self, parsed: ParsedTopic[Any]) -> bool:
        """Return whether a live request or report applies whatever the snapshot contains."""
        if parsed.kind is topics.REQUEST:
            return parsed.participant in PRESSURE_REQUESTERS

        names = parsed.names
        key = self._router.index.key_of_eviction(parsed.node, names["namespace"], names["name"])
        if key is None or self._queue.is_paused(key):
            return False
        return is_independent_of_broker(self.states.get(key, TargetState()))

    def _apply(self, parsed: ParsedTopic[Any], delivery: Delivery) -> None:
        """Validate a request or report that need not wait any longer, and queue its inputs."""
        if parsed.kind is topics.REPORT:
            self._queue_report(parsed, delivery)
        elif not self._recovery.has_snapshot:
            self._recovery.apply_early(delivery)
        elif (message := self._intake.open(delivery)) is not None:
            self._explain_request(delivery.topic, message.decoded)
            self._queue.add(self._router.route_request(delivery.topic, message.decoded), message)

    def _handle_observation(self, node: str, decoded: DecodedMessage) -> None:
        """Queue the targets whose pods have changed, as upstream's pod informer does."""
        self._nodes[node] = self._context.clock.now().boot_seconds

        keys = self._router.index.keys_of(node)
        for key in demo.list_reset_targets(self._context.rules(node), keys):
            self._router.observations.drop(key)

        self._queue.add(self._router.route_observation(decoded))
        if decoded.message is None:
            self._release_node(node)

    def _handle_holds(self, node: str, accepted: AcceptedHolds) -> None:
        """Pass the operator's pauses of evictions (holds) to a demo node's simulated responder."""
        self._demo_holds.pop(node, None)
        rules = self._context.rules(node)
        if rules is None or not rules.simulated:
            return

        if accepted.holds:
            self._demo_holds[node] = tuple(accepted.holds.values())
        for key in self._router.index.keys_of(node):
            self._context.inbox.feed(key, Tick())

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Apply the retained messages once all have arrived, then resume responder deadlines."""
        buffered = self._buffer.close()
        live_topics = {delivery.topic for delivery in buffered.live}
        requests = {
            topic: delivery for topic, delivery in buffered.retained.items() if _is_request(topic)
        }

        if self._recovery.has_snapshot:
            self._recovery.apply_snapshot(listing, requests, live_topics)
        else:
            for topic in self._recovery.apply_first_snapshot(listing, requests, live_topics):
                self._clear(topic)

        # Reversed, so that the earliest message of each topic remains.
        first_live = {delivery.topic: delivery for delivery in reversed(buffered.live)}
        for topic, delivery in first_live.items():
            if topic not in requests:
                self._queue.add(self._intake.route_missed_deletion(delivery))

        # Reports come after requests, so that none activates a responder of a withdrawn request.
        reports = [item for topic, item in buffered.retained.items() if topic not in requests]
        for delivery in (*reports, *buffered.live):
            if (parsed := topics.parse(delivery.topic)) is not None:
                self._apply(parsed, delivery)

        # Heartbeats that were sent during the outage get time to arrive.
        now = self._context.clock.now()
        self._enforce_deadlines_from = now.boot_seconds + SNAPSHOT_GRACE_SECONDS
        for key in tuple(self.states):
            self._context.inbox.feed(key, Tick())

    async def _time_out_snapshot(self) -> None:
        """Apply the evictor's retained requests if the broker does not finish its snapshot."""
        await anyio.sleep(SNAPSHOT_TIMEOUT_SECONDS)
        for delivery in tuple(self._buffer.retained):
            parsed = topics.parse(delivery.topic)
            if parsed is not None and parsed.kind is topics.REQUEST and self._may_overtake(parsed):
                self._buffer.discard(delivery.topic)
                self._apply(parsed, delivery)

    async def _expire_silent_nodes(self) -> None:
        """Periodically drop remote nodes that no longer send observations."""
        while True:
            await anyio.sleep(NODE_EXPIRY_CHECK_SECONDS)
            latest = self._context.clock.now().boot_seconds - NODE_EXPIRY_SECONDS
            for node, seen_boot_seconds in tuple(self._nodes.items()):
                if node != self._context.node and seen_boot_seconds <= latest:
                    self._queue.add(self._router.forget(node))
                    del self._nodes[node]

    def _explain_request(self, topic: str, decoded: DecodedMessage) -> None:
        """Explain why a live, hand-written request or withdrawal does less than it seems to."""
        parsed = decoded.parsed_topic
        request = decoded.message
        if decoded.is_retained or not is_hand_written(parsed, request):
            return

        if request is not None and has_eviction_intent(request):
            self.notices.publish_all(
                topic, IgnoreCause.INVALID_VALUE, describe_unused_terms(request.spec)
            )
            if self._lacks_pod_list(parsed.node) and topic not in self._pod_list_timers:
                self._pod_list_timers[topic] = asyncio.get_running_loop().call_later(
                    POD_LIST_WAIT_SECONDS, self._explain_wait, parsed.node, topic
                )
        elif topic not in self._retention.withdrawals:
            active = self._router.list_active_requests(parsed, request)
            if active:
                self.notices.publish(
                    topic, IgnoreCause.UNKNOWN_REQUEST, explain_missed_withdrawal(active)
                )

    def _lacks_pod_list(self, node: str) -> bool:
        observation = self._router.observations.latest(node)
        return observation is None or observation.pods is None

    def _explain_wait(self, node: str, topic: str) -> None:
        del self._pod_list_timers[topic]
        request = self._router.index.request(topic)
        if request is not None and has_eviction_intent(request) and self._lacks_pod_list(node):
            self.notices.publish(
                topic, IgnoreCause.MISSING_OBSERVATION, explain_missing_pod_list(node)
            )

    def _has_responder(self, node: str) -> bool:
        """Return whether a worker would carry out a stop. Assumed until the statuses are known."""
        rules = self._context.rules(node)
        is_real = rules is not None and not rules.simulated
        is_known = self._recovery.has_snapshot and self._context.is_connected()
        return not (is_real and is_known) or self._responders.is_connected(node)

    def _explain_missing_responder(self, node: str, state: TargetState) -> None:
        if self._has_responder(node):
            return
        for eviction in filter(awaits_stop, state.evictions):
            names = {"namespace": eviction.metadata.namespace, "name": eviction.metadata.name}
            topic = topics.EVICTION.at(node, **names)
            self.notices.publish(
                topic, IgnoreCause.MISSING_RESPONDER, explain_missing_responder(node)
            )

    def _explain_report(self, topic: str, decoded: DecodedMessage, state: TargetState) -> None:
        """Explain why an accepted, hand-written report does less than it seems to."""
        responder = decoded.parsed_topic.participant
        report = decoded.message
        self.notices.publish_all(
            topic, IgnoreCause.INVALID_VALUE, describe_unused_results(responder, report)
        )

        is_repeated = state.run.reports.get(responder) == without_revision(report)
        if is_repeated and not decoded.has_ignored_fields:  # Those have their own notice.
            explanation = explain_repeated_report(report)
            self.notices.publish(
                topic, IgnoreCause.REPEATED_REPORT, explanation, variant=report.eviction_uid
            )

    def _queue_report(self, parsed: ParsedTopic[Any], delivery: Delivery) -> None:
        decoded = self.decoder.open(delivery)
        if decoded is None or not self.revisions.is_newer(delivery.topic, decoded.message):
            return
        if decoded.message is None:
            return

        recovered_key = self._recovery.previous.key_of_eviction(
            parsed.node, parsed.names["namespace"], parsed.names["name"]
        )
        message = ReceivedMessage(delivery=delivery, decoded=decoded)
        if (entry := self._router.route_report(decoded, recovered_key)) is not None:
            self._queue.add([entry], message)
        else:
            disposition = (
                ReportDisposition.IGNORED if decoded.is_retained else ReportDisposition.REJECTED
            )
            self._answer_report(message, disposition, TargetState())

    def _answer_report(
        self, message: ReceivedMessage, disposition: ReportDisposition, state: TargetState
    ) -> None:
        """Tell a responder if its report has no effect, or less than it seems to."""
        topic = message.delivery.topic
        decoded = message.decoded
        parsed = decoded.parsed_topic
        match disposition:
            case ReportDisposition.ACCEPTED:
                if not decoded.is_retained and is_hand_written(parsed, decoded.message):
                    self._explain_report(topic, decoded, state)
            case ReportDisposition.IGNORED:
                self.ignored += 1
                eviction = None if decoded.is_retained else self._router.eviction(parsed)
                if eviction is not None and decoded.message.eviction_uid != eviction.metadata.uid:
                    uid = eviction.metadata.uid
                    reason = f"evictionUid must be the Eviction's metadata.uid, {uid}"
                    self.notices.publish(topic, IgnoreCause.OTHER_EVICTION, reason)
            case ReportDisposition.REJECTED:
                problem = Problem(
                    field="topic", reason=self._router.explain_rejected_report(parsed)
                )
                self.decoder.reject(parsed, message.delivery, (problem,))

    def _record_previous_output(self, topic: str, decoded: DecodedMessage) -> None:
        """Note a retained Eviction or request status that an earlier run has published."""
        message = decoded.message
        if message is None or topic in self.publisher.published:
            return

        # Subscribers drop older revisions, so this run must publish with a higher epoch.
        self._context.epoch.raise_above(message.epoch)
        if self._recovery.has_snapshot:
            return
        if isinstance(message, Eviction):
            self._recovery.previous.add_eviction(decoded.parsed_topic.node, message)
        elif isinstance(message, RequestStatus):
            self._recovery.previous.statuses[topic.removesuffix("/status")] = message

    def _validate(self, parsed: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
        rules = self._rules(parsed.node)
        if rules is None:
            return ()
        return self._router.validate(rules, parsed, message, self._context.clock.now())

    def _serves(self, node: str, topic: str) -> bool:
        """Return whether this controller is responsible for a node, and if so, track the node."""
        if not self.served.accepts(node, topic):
            return False
        self._nodes.setdefault(node, self._context.clock.now().boot_seconds)
        return True

    def _release_node(self, node: str) -> None:
        """Stop tracking a remote node after its retained Observation message was deleted.

        The node is kept if it still has EvictionRequests or Evictions.
        """
        if node != self._context.node and not self._router.index.keys_of(node):
            del self._nodes[node]

    def _rules(self, node: str) -> ControllerRules | None:
        rules = self._context.rules(node)
        if rules is None:
            return None
        return ControllerRules(
            node=node,
            mode=rules.mode,
            simulated=rules.simulated,
            holds=self._demo_holds.get(node, ()),
            hard_requesters=rules.hard_requesters,
            registrations=self._router.registry.registrations(node),
            lost_boot_seconds=self._router.registry.lost_since(node),
            boot_id=self._boot_id,
            era=self._boot_id or f"epoch {self._context.epoch.epoch}",
            silence_from_boot_seconds=self._enforce_deadlines_from,
            has_responder=self._has_responder(node),
            has_restores=self._responders.has_restores(node),
            pod_list=self._router.observations.pod_list(node),
        )

    async def _perform(self, key: str, effect: ControllerEffect) -> None:
        """Publish a message, delete a retained message or set a timer, as `reconcile` requested.

        Names are reused, so a topic is left alone once it belongs to another object.
        """
        match effect:
            case SaveToHistory():
                pass  # The journal has already stored it.
            case Retract(topic=topic):
                if not self._router.index.is_in_use(topic) and not self._is_rejected(topic):
                    self._clear(topic)
            case Publish(topic=topic, message=RequestStatus() as status):
                if self._owns_status(key, topic):
                    self.publisher.publish(topic, status)
            case _:
                await self.publisher.perform(key, effect)

    def _owns_status(self, key: str, topic: str) -> bool:
        """Return whether no later request has taken the topic of a target's request status."""
        owner = self._router.index.key_of_request(topic.removesuffix("/status"))
        return owner in (None, key) and not self._is_rejected(topic)

    def _is_rejected(self, status_topic: str) -> bool:
        return status_topic.removesuffix("/status") in self._rejected

    def _clear(self, topic: str) -> None:
        """Delete a retained message and, for an Eviction, all responder reports under it."""
        self.publisher.retract(topic)
        for report in self._router.index.pop_reports(topic):
            self.publisher.retract(report)
            self.revisions.retire(report)

    def _step(
        self, key: str, state: TargetState, item: QueueItem, now: Now
    ) -> tuple[TargetState, Sequence[ControllerEffect]]:
        """Reconcile one target, and update the indexes that route messages to it."""
        update = self._queue.take(key, item)
        self._recovery.record_step(key)

        target = parse_key(key)
        rules = self._rules(target.node)
        must_wait = self._buffer.is_open and not is_independent_of_broker(state)
        if rules is None or (isinstance(update, Tick) and must_wait):
            return state, ()  # The end of the snapshot brings another `Tick`.

        if isinstance(item, QueuedInput) and isinstance(update, ReportUpdate):
            self._answer_report(item.message, classify_report(state, update, now), state)

        number = self._router.index.next_number(target)
        if not self._recovery.has_snapshot:
            number = max(number, self._recovery.previous.next_number(target))
        rules = structs.replace(rules, next_number=number)
        after, effects = reconcile(rules, state, update, now, demo.select_responder(rules))

        self._router.index.update(key, state, after)
        self._queue.update_priority(key, after)
        self._explain_missing_responder(target.node, after)

        # An empty state means that the target has no requests or Evictions left.
        if after == TargetState():
            self._router.observations.drop(key)
            self._context.inbox.forget_timer(key)
            return after, effects

        epoch = self._context.epoch
        return structs.replace(after, revision=(epoch.epoch, epoch.rev)), effects


def _is_request(topic: str) -> bool:
    parsed = topics.parse(topic)
    return parsed is not None and parsed.kind is topics.REQUEST

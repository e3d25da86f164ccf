"""The controller worker, which connects `reconcile` to MQTT and the journal.

It does the work of upstream's evictionrequest-controller, and of the API server before it:

1. `Controller.deliver` validates a request, report, registration or observation, and queues an
   input for each target that it affects. Targets of node-pressure requests are served first.
2. `Controller._step` passes each input to `eviction_requests.reconcile`.
3. `Controller._perform` publishes the results, once the journal has stored them.

At startup, retained requests and reports are buffered until the broker has also delivered the
statuses and Evictions of the previous run. Objects therefore keep their UIDs even if the journal
was lost. Live messages are never buffered.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import anyio

from evictd.controller import demo
from evictd.controller.ignored_input import (
    describe_unused_results,
    describe_unused_terms,
    explain_missed_withdrawal,
    explain_missing_pod_list,
    explain_repeated_report,
)
from evictd.controller.message_routing import InboxEntry, MessageRouter, parse_key, target_key
from evictd.controller.request_retention import RequestRetention
from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import ControllerEffect, Retract, SaveToHistory, Tick, without_revision
from evictd.core.observations import NODE_EXPIRY_SECONDS
from evictd.core.protocol.constants import EVICTD
from evictd.core.time import Now
from evictd.core.validation.authorship import is_hand_written
from evictd.core.validation.problem import Problem
from evictd.eviction_requests.clock_jumps import has_plausible_times
from evictd.eviction_requests.conditions import has_eviction_intent, is_pressure_request
from evictd.eviction_requests.events import request_topic, status_topic
from evictd.eviction_requests.heartbeat_deadlines import SNAPSHOT_GRACE_SECONDS
from evictd.eviction_requests.metadata import eviction_topic
from evictd.eviction_requests.progress_report_merging import ReportDisposition
from evictd.eviction_requests.reconcile import reconcile
from evictd.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    RequestUpdate,
    TargetState,
)
from evictd.eviction_requests.validation import eviction_problems
from evictd.infra.bus import Delivery, RetainedSnapshot, attached
from evictd.infra.ignored_message_events import Notices
from evictd.infra.limits import ByteBudget
from evictd.infra.worker.context import WorkerContext
from evictd.infra.worker.decoder import DecodedMessage, MessageDecoder, RevisionTracker
from evictd.infra.worker.inbox import Inbox
from evictd.infra.worker.loop import run_steps
from evictd.infra.worker.node_ownership import ServedNodes
from evictd.infra.worker.publisher import Publisher
from evictd_schemas import Eviction, RequestStatus, topics
from evictd_schemas.topics import ParsedTopic, Role, Topic

BUFFERED_TOPICS = (topics.REQUEST, topics.REPORT)
BUFFER_BYTES_MAX = 16 << 20
"""Retained messages beyond this size are processed at once, like live ones."""

NODE_EXPIRY_CHECK_SECONDS = 3_600.0
"""The interval between checks for remote nodes that have stopped sending observations."""
SNAPSHOT_TIMEOUT_SECONDS = 2.0
"""The longest wait for retained messages at startup, so a broker outage cannot block evictions."""
POD_LIST_WAIT_SECONDS = 2.0
"""A hand-written request waits this long without a notice, since it can overtake an observation."""


class StartupSnapshot:
    """Collects the retained messages that arrive when the controller first subscribes.

    - `buffering`: requests and reports are still being buffered.
    - `missing_topics`: requests in the journal that the broker has not delivered yet.
    - `complete`: all retained messages have arrived, and missing requests have been handled.
    """

    def __init__(self) -> None:
        self.buffering = True
        self.complete = False
        self.missing_topics: set[str] = set()
        self._buffered: dict[str, Delivery] = {}
        self._budget = ByteBudget(BUFFER_BYTES_MAX)
        self._statuses: dict[str, RequestStatus] = {}
        self._evictions: dict[str, list[Eviction]] = {}
        self._keys: dict[tuple[str, str, str], str] = {}

    def buffer(self, kind: Topic[Any], delivery: Delivery) -> bool:
        """Buffer a retained request or report, and return whether it was buffered.

        A live message discards any buffered message on its topic.
        """
        self._buffered.pop(delivery.topic, None)
        if delivery.payload:
            self.missing_topics.discard(delivery.topic)

        if not self.buffering or not delivery.listed or kind not in BUFFERED_TOPICS:
            return False
        if not self._budget.reserve(delivery.topic, len(delivery.payload)):
            return False
        self._buffered[delivery.topic] = delivery
        return True

    def recover(self, topic: str, decoded: DecodedMessage) -> None:
        """Store an Eviction or request status that a previous controller run published."""
        if isinstance(decoded.message, Eviction):
            self._recover_eviction(decoded.parsed_topic.node, decoded.message)
        elif isinstance(decoded.message, RequestStatus):
            self._statuses[topic.removesuffix("/status")] = without_revision(decoded.message)

    def close(self) -> list[Delivery]:
        """Stop buffering and return the buffered messages."""
        self.buffering = False
        buffered, self._buffered = self._buffered, {}
        self._budget = ByteBudget(0)
        return list(buffered.values())

    def entries(
        self, router: MessageRouter, requests: Iterable[tuple[str, DecodedMessage]]
    ) -> Iterator[InboxEntry]:
        """Yield work queue entries for the EvictionRequests and Evictions found at startup.

        A workload's recovered Evictions share one entry with its requests, so they are applied
        together.
        """
        by_key: dict[str, list[InboxEntry]] = {}
        for topic, decoded in requests:
            if decoded.message is None:
                yield from router.route_request(topic, decoded)
            else:
                routed = router.route_present_request(topic, decoded, self._statuses.get(topic))
                by_key.setdefault(routed.key, []).append(routed)

        for key, evictions in self._evictions.items():
            updates = [entry.update for entry in by_key.pop(key, ())]
            update = EvictionsRecovered(
                evictions=tuple(evictions),
                requests=tuple(item for item in updates if isinstance(item, RequestUpdate)),
                sighted=router.observations.snapshot(key),
            )
            yield InboxEntry(key=key, update=update, slot=("recalled",))

        # The remaining targets have requests, but no Eviction.
        for entries in by_key.values():
            yield from entries

    def key_of_eviction(self, node: str, namespace: str, name: str) -> str | None:
        """Return the key of the workload that an Eviction read from the broker at startup targets.

        Such an Eviction may not be in the controller's index yet. Return None if it is unknown.
        """
        return self._keys.get((node, namespace, name))

    def _recover_eviction(self, node: str, eviction: Eviction) -> None:
        metadata = eviction.metadata
        pod = eviction.spec.target.pod
        problems = eviction_problems(EVICTD, eviction, None)
        if pod is None or any(problems) or not has_plausible_times(eviction):
            return  # A controller cannot have published this.

        key = str(target_key(node, metadata.namespace, pod))
        self._keys[node, metadata.namespace, metadata.name] = key
        self._evictions.setdefault(key, []).append(without_revision(eviction))


def _is_report(delivery: Delivery) -> bool:
    parsed = topics.parse(delivery.topic)
    return parsed is not None and parsed.kind is topics.REPORT


class TargetQueue:
    """The controller's per-workload work queue, which serves node-pressure evictions first."""

    def __init__(self, inbox: Inbox[ControllerInput]) -> None:
        self._inbox = inbox

    def add(self, entries: Iterable[InboxEntry]) -> None:
        for entry in entries:
            update = entry.update
            if isinstance(update, RequestUpdate) and is_pressure_request(update.request):
                self._inbox.urgent_keys.add(entry.key)
            self._inbox.feed(entry.key, update, slot=entry.slot)

    def update_priority(self, key: str, state: TargetState) -> None:
        """Reconcile a workload first while it has a node-pressure eviction request."""
        if any(is_pressure_request(tracked.request) for tracked in state.requests):
            self._inbox.urgent_keys.add(key)
        else:
            self._inbox.urgent_keys.discard(key)


class Controller:
    """The worker that turns EvictionRequests into Evictions and activates their responders.

    `context` provides the bus, clock, journal and configuration. Pass the host's `boot_id` if the
    clock measures time since that boot.
    """

    def __init__(
        self,
        context: WorkerContext[TargetState, ControllerInput, ControllerEffect],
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

        self.cases: dict[str, TargetState] = {}
        """The current state of each target, by target key."""
        self.ignored = 0
        """The number of responder reports dropped without a rejection, such as late ones."""
        self.revisions = RevisionTracker()

        self._router = MessageRouter(self.cases)
        self._retention = RequestRetention(
            context, self.notices, self._router.index.request, self.publisher.published.get
        )
        self._queue = TargetQueue(context.inbox)

        self._nodes: dict[str, float] = {}
        """When each node was last observed (or else first seen), in seconds since boot."""
        self.served = ServedNodes(context.node, context.rules, self._nodes)

        self._startup = StartupSnapshot()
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
        )
        return (self._retention.bridge_topic, *(kind.everywhere(scope) for kind in kinds))

    @property
    def retain_flag_filter(self) -> str:
        """The topic filter of the requests, which must be retained to outlast a restart."""
        return topics.REQUEST.everywhere(self._context.scope)

    def observe_retain_flag(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Note whether the broker retains a request, withdrawal or deletion."""
        self._retention.observe(topic, payload, is_retained=is_retained)

    async def run(self) -> None:
        """Serve until the inbox is closed or the task is cancelled."""
        await self._restore()
        async with anyio.create_task_group() as tasks:
            with attached(self._context.bus, self):
                tasks.start_soon(self._time_out_snapshot)
                tasks.start_soon(self._expire_silent_nodes)
                await run_steps(self._step, TargetState(), self._context, self._perform, self.cases)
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
        elif delivery.topic != self._retention.writing_topic and self._serves(parsed.node):
            self._route(parsed, delivery)

    def _route(self, parsed: ParsedTopic[Any], delivery: Delivery) -> None:
        if parsed.kind is topics.REPORT:
            self._router.index.track_report(delivery.topic, present=bool(delivery.payload))
        if self._startup.buffer(parsed.kind, delivery):
            return

        decoded = self.decoder.open(delivery)
        if decoded is None or not self._is_current(delivery, decoded):
            return

        if parsed.kind is topics.REQUEST:
            self._explain_request(delivery.topic, decoded)
            self._queue.add(self._router.route_request(delivery.topic, decoded))
        elif parsed.kind is topics.REPORT:
            self._handle_report(delivery, decoded)
        elif parsed.kind is topics.REGISTRATION:
            now = self._context.clock.now()
            self._queue.add(self._router.route_registration(decoded, now))
        elif parsed.kind is topics.OBSERVATION:
            self._handle_observation(parsed.node, decoded)
        elif decoded.listed:
            # A retained Eviction or request status is the output of an earlier run.
            self._retention.compare_status(delivery.topic, delivery.payload)
            self._recover(delivery.topic, decoded)

    def _handle_observation(self, node: str, decoded: DecodedMessage) -> None:
        """Queue the targets whose pods have changed, as upstream's pod informer does."""
        self._nodes[node] = self._context.clock.now().boot_seconds

        keys = self._router.index.keys_of(node)
        for key in demo.list_reset_targets(self._context.rules(node), keys):
            self._router.observations.drop(key)

        self._queue.add(self._router.route_observation(decoded))
        if decoded.message is None:
            self._release_node(node)

    def listed(self, listing: RetainedSnapshot) -> None:
        """Process the retained messages once all have arrived, then resume responder deadlines."""
        self._flush_buffered()
        for topic, renewal in self._retention.release(listing):
            self._queue.add(self._router.route_request(topic, renewal))

        # Requests that the broker no longer has were either deleted meanwhile or lost.
        if not self._startup.complete:
            self._startup.complete = True
            missing = self._startup.missing_topics
            self._queue.add(
                self._router.route_missing_requests(missing, authoritative=listing.authoritative)
            )
        self._queue.add(
            self._router.route_missing_requests(listing.unconfirmed, authoritative=False)
        )

        # Heartbeats that were sent during the outage get time to arrive.
        now = self._context.clock.now()
        self._enforce_deadlines_from = now.boot_seconds + SNAPSHOT_GRACE_SECONDS
        self._reconcile_all()

    async def _restore(self) -> None:
        """Load the journal and republish its objects in case the broker lost them."""
        self._retention.withdrawals.load(await self._context.journal.records())

        for row in await self._context.journal.rows():
            if row.state is None:
                continue
            self.cases[row.key] = row.state
            self._router.index.restore(row.key, row.state)
            self._queue.update_priority(row.key, row.state)

            node = parse_key(row.key).node
            for tracked in row.state.requests:
                self._retention.restore(request_topic(node, tracked), tracked.request)
                self.publisher.publish(status_topic(node, tracked), tracked.status)
            for eviction in row.state.evictions:
                self.publisher.publish(eviction_topic(node, eviction), eviction)

        # Each of these counts as missing until the broker delivers it.
        self._startup.missing_topics = {topic for topic, _ in self._router.index.request_topics()}

    async def _time_out_snapshot(self) -> None:
        """Start reconciling after a timeout if the broker has not sent its retained messages."""
        await anyio.sleep(SNAPSHOT_TIMEOUT_SECONDS)
        if self._startup.complete:
            return
        self._flush_buffered()
        self._reconcile_all()

    async def _expire_silent_nodes(self) -> None:
        """Periodically drop remote nodes that no longer send observations."""
        while True:
            await anyio.sleep(NODE_EXPIRY_CHECK_SECONDS)
            latest = self._context.clock.now().boot_seconds - NODE_EXPIRY_SECONDS
            for node, seen_boot_seconds in tuple(self._nodes.items()):
                if node != self._context.node and seen_boot_seconds <= latest:
                    self._queue.add(self._router.forget(node))
                    del self._nodes[node]

    def _flush_buffered(self) -> None:
        """Process buffered messages, requests first so that reports find their Evictions."""
        if not self._startup.buffering:
            return
        buffered = self._startup.close()

        requests = self._decode_each(item for item in buffered if not _is_report(item))
        by_topic = ((delivery.topic, decoded) for delivery, decoded in requests)
        self._queue.add(self._startup.entries(self._router, by_topic))

        for delivery, decoded in self._decode_each(filter(_is_report, buffered)):
            self._handle_report(delivery, decoded)

    def _decode_each(
        self, deliveries: Iterable[Delivery]
    ) -> Iterator[tuple[Delivery, DecodedMessage]]:
        """Validate lazily, so that each request counts toward the limits of the next one."""
        for delivery in deliveries:
            decoded = self.decoder.open(delivery)
            if decoded is not None and self._is_current(delivery, decoded):
                yield delivery, decoded

    def _is_current(self, delivery: Delivery, decoded: DecodedMessage) -> bool:
        """Return False for a duplicate, out-of-order or outdated request or report."""
        kind = decoded.parsed_topic.kind
        if kind not in (topics.REQUEST, topics.REPORT):
            return True
        is_newer = self.revisions.is_newer(delivery.topic, decoded.message)
        return is_newer and (kind is topics.REPORT or self._retention.admit(delivery, decoded))

    def _explain_request(self, topic: str, decoded: DecodedMessage) -> None:
        """Explain why a live, hand-written request or withdrawal does less than it seems to."""
        parsed = decoded.parsed_topic
        request = decoded.message
        if decoded.listed or not is_hand_written(parsed, request):
            return

        if request is not None and has_eviction_intent(request):
            self.notices.publish_all(topic, "InvalidValue", describe_unused_terms(request.spec))
            if self._lacks_pod_list(parsed.node) and topic not in self._pod_list_timers:
                self._pod_list_timers[topic] = asyncio.get_running_loop().call_later(
                    POD_LIST_WAIT_SECONDS, self._explain_wait, parsed.node, topic
                )
        elif topic not in self._retention.withdrawals:
            active = self._router.list_active_requests(parsed, request)
            if active:
                self.notices.publish(topic, "UnknownRequest", explain_missed_withdrawal(active))

    def _lacks_pod_list(self, node: str) -> bool:
        observation = self._router.observations.latest(node)
        return observation is None or observation.pods is None

    def _explain_wait(self, node: str, topic: str) -> None:
        del self._pod_list_timers[topic]
        request = self._router.index.request(topic)
        if request is not None and has_eviction_intent(request) and self._lacks_pod_list(node):
            self.notices.publish(topic, "MissingObservation", explain_missing_pod_list(node))

    def _explain_report(self, topic: str, decoded: DecodedMessage, state: TargetState) -> None:
        """Explain why an accepted, hand-written report does less than it seems to."""
        responder = decoded.parsed_topic.participant
        report = decoded.message
        self.notices.publish_all(topic, "InvalidValue", describe_unused_results(responder, report))

        is_repeated = state.run.reports.get(responder) == without_revision(report)
        if is_repeated and not decoded.has_ignored_fields:  # Those have their own notice.
            explanation = explain_repeated_report(report)
            self.notices.publish(topic, "RepeatedReport", explanation, variant=report.eviction_uid)

    def _handle_report(self, delivery: Delivery, decoded: DecodedMessage) -> None:
        """Queue, ignore or reject a responder's report.

        Nothing is rejected during startup, when the report's Eviction may not have arrived yet.
        """
        if decoded.message is None:
            return

        parsed = decoded.parsed_topic
        recovered_key = self._startup.key_of_eviction(
            parsed.node, parsed.names["namespace"], parsed.names["name"]
        )
        now = self._context.clock.now()
        disposition, entry = self._router.route_report(delivery.topic, decoded, recovered_key, now)

        if disposition is ReportDisposition.ACCEPTED:
            self._queue.add((entry,))
            if not decoded.listed and is_hand_written(parsed, decoded.message):
                self._explain_report(delivery.topic, decoded, self.cases[entry.key])
        elif disposition is ReportDisposition.IGNORED or not self._startup.complete:
            self.ignored += 1
            eviction = None if decoded.listed else self._router.eviction(parsed)
            if eviction is not None and decoded.message.eviction_uid != eviction.metadata.uid:
                reason = f"evictionUid must be the Eviction's metadata.uid, {eviction.metadata.uid}"
                self.notices.publish(delivery.topic, "OtherEviction", reason)
        else:
            reason = self._router.explain_rejected_report(parsed)
            self.decoder.reject(parsed, delivery, (Problem(field="topic", reason=reason),))

    def _recover(self, topic: str, decoded: DecodedMessage) -> None:
        """Recover a retained Eviction or request status that is missing from the journal."""
        if decoded.message is None or topic in self.publisher.published:
            return

        # Subscribers drop older revisions, so this run must publish with a higher epoch.
        self._context.epoch.raise_above(decoded.message.epoch)
        if self._startup.buffering:
            self._startup.recover(topic, decoded)

    def _reconcile_all(self) -> None:
        """Requeue every tracked workload, to recompute timers after a restart or reconnect."""
        for key in tuple(self.cases):
            self._context.inbox.feed(key, Tick())

    def _validate(self, parsed: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
        rules = self._rules(parsed.node)
        if rules is None:
            return ()
        return self._router.validate(rules, parsed, message, self._context.clock.now())

    def _serves(self, node: str) -> bool:
        """Return whether this controller is responsible for a node, and if so, track the node."""
        if not self.served.accepts(node):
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
            hard_requesters=rules.hard_requesters,
            registrations=self._router.registry.registrations(node),
            lost_boot_seconds=self._router.registry.lost_since(node),
            boot_id=self._boot_id,
            era=self._boot_id or f"epoch {self._context.epoch.epoch}",
            silence_from_boot_seconds=self._enforce_deadlines_from,
            pod_list=self._router.observations.pod_list(node),
        )

    async def _perform(self, key: str, effect: ControllerEffect) -> None:
        """Publish a message, delete a retained message or set a timer, as `reconcile` requested.

        Names are reused, so a deletion (possibly replayed after a restart) is skipped if its topic
        now belongs to another object.
        """
        match effect:
            case SaveToHistory():
                pass  # The journal has already stored it.
            case Retract(topic=topic):
                if not self._router.index.is_in_use(topic):
                    self._clear(topic)
            case _:
                await self.publisher.perform(key, effect)

    def _clear(self, topic: str) -> None:
        """Delete a retained message and, for an Eviction, all responder reports under it."""
        self.publisher.retract(topic)
        for report in self._router.index.pop_reports(topic):
            self.publisher.retract(report)
            self.revisions.retire(report)

    def _step(
        self, key: str, state: TargetState, update: ControllerInput, now: Now
    ) -> tuple[TargetState, Sequence[ControllerEffect]]:
        """Reconcile one target, and update the indexes that route messages to it."""
        target = parse_key(key)
        rules = self._rules(target.node)
        if rules is None:
            return state, ()

        rules = structs.replace(rules, next_number=self._router.index.next_number(target))
        after, effects = reconcile(rules, state, update, now, demo.select_responder(rules))

        self._router.index.update(key, state, after)
        self._queue.update_priority(key, after)
        if after == TargetState():
            self._router.observations.drop(key)
            self._context.inbox.forget_timer(key)
        return after, effects

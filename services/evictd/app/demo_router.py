"""Queue hand-published test messages for demo nodes, so each gets its own eviction decision.

These messages are observations, which describe a node's resource usage. Workers normally skip
duplicate observations and keep only the newest of a burst, but a user who publishes a test message
three times expects three results. The evaluator's process therefore delivers the next one only when
the previous one has had its effect. The other workers see only the numbered copy that the evaluator
republishes. The samples of the `DemoCollector` take the same path, ahead of any waiting message.

A custom evictor publishes no Decision. Its result is a request, or a Pressure that calls for none.

Observations that carry a `sequence`, and all messages of real hosts, pass through unchanged.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import msgspec
import structlog

from evictd.app.demo_collector import DemoCollector, try_decode
from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.presence import read_status
from evictd.core.compiled_config import Rules
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import is_custom
from evictd.framework.node_ownership import NODES_MAX
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import Decision, Observation, Pressure, Timestamp, topics
from evictd_schemas.events.workers import MessageRejected
from evictd_schemas.topics import ParsedTopic, Role

RESULT_TIMEOUT_SECONDS = 5.0
"""Longest wait for the effect of one observation, for example while the evictor is down."""
QUEUE_LENGTH_MAX = 1_000
QUEUE_BYTES_MAX = 4 << 20
"""Limits on waiting observations, summed over all nodes."""
REPEAT_WINDOW = timedelta(hours=1)
"""An observation that is further behind its predecessor is stale, not a repetition."""

log = structlog.get_logger(__name__)


@dataclass
class _Queue:
    """A demo node's waiting test messages, and the progress of the one being processed."""

    timer: asyncio.Handle
    waiting: deque[Delivery]
    previous_sequence: int | None
    """The `sequence` of the last Decision before the current observation.

    None without one, or if it began a reclaim, whose outcome can have the same `sequence`.
    """
    decided: bool = False
    requests: dict[str, bool] = field(default_factory=dict)
    """Whether each eviction request seen since the current observation is still open, by topic.

    A request is open until the controller has cleared its status. The requester's deletion uses
    another connection, and can overtake the `Evicted` event from which the evaluator learns of the
    stop.
    """

    def record_decision(self, node: str, decision: Decision) -> None:
        """Note the current observation's Decision, and its requests, which may not have arrived.

        A Decision does not count if it is about the previous observation, as after a timer or a
        finished eviction. Neither does a reclaim, whose outcome is open until the next sample.
        """
        if decision.sequence != self.previous_sequence and decision.action != "Reclaim":
            self.decided = True
            for name in decision.eviction_requests:
                self.requests.setdefault(f"{topics.ROOT}/{node}/evictionrequests/{name}", True)


class DemoRouter(Router):
    """A message router that delivers hand-published usage data for demo nodes one at a time.

    `evaluates` is true if this process evaluates eviction thresholds for nodes other than its own.
    """

    filters = (
        topics.OBSERVATION.everywhere(),
        topics.PRESSURE.everywhere(),
        topics.ORDER.everywhere(),
        topics.EVICTION.everywhere(),
        topics.DECISION.everywhere(),
        topics.REQUEST.everywhere(domain="evictd.io"),
        topics.REQUEST_STATUS.everywhere(domain="evictd.io"),
        topics.EVENT.everywhere(worker="evaluator", reason=MessageRejected.reason),
    )

    def __init__(self, rules: Callable[[str], Rules | None], *, evaluates: bool) -> None:
        super().__init__()
        self._rules = rules
        self._evaluates = evaluates
        self._queues: dict[str, _Queue] = {}
        self._collector = DemoCollector(self, self._demo_rules, self._submit_sample)
        if evaluates:
            self.attach(self)

    def incoming(self, delivery: Delivery, *, retain: bool) -> None:
        """Queue a demo node's unnumbered observation or its deletion, and pass on anything else.

        A process without the evaluator drops an unnumbered one, and gets the numbered copy later.
        """
        node = self._demo_node(delivery)
        if node is not None and self._evaluates and not delivery.payload:
            self._enqueue(node, delivery)
        elif node is None or not _is_unnumbered(delivery.payload):
            super().incoming(delivery, retain=retain)
        elif self._evaluates:
            self._enqueue(node, delivery)

    def deliver(self, delivery: Delivery) -> None:
        """Follow the effects of a demo node's observations."""
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None or self._demo_rules(parsed_topic.node) is None:
            return
        queue = None if delivery.is_retained else self._queues.get(parsed_topic.node)
        if queue is not None and parsed_topic.kind is topics.PRESSURE:
            self._track_pressure(queue, parsed_topic.node, delivery)
        if parsed_topic.kind in (
            topics.OBSERVATION,
            topics.PRESSURE,
            topics.ORDER,
            topics.EVICTION,
        ):
            self._collector.follow(parsed_topic, delivery, samples=queue is not None)
        elif queue is not None:
            self._track_result(queue, parsed_topic, delivery)

    def _track_result(
        self, queue: _Queue, parsed_topic: ParsedTopic[Any], delivery: Delivery
    ) -> None:
        """Deliver a demo node's next queued test message once the current one is fully processed.

        That is when it has been rejected as invalid, or has led to an eviction decision and no
        eviction request remains open.
        """
        if parsed_topic.kind is topics.REQUEST:
            if delivery.payload:
                queue.requests[delivery.topic] = True
                queue.decided |= self._has_custom_evictor(parsed_topic.node)
        elif parsed_topic.kind is topics.REQUEST_STATUS:
            queue.requests[delivery.topic.removesuffix("/status")] = bool(delivery.payload)
        elif parsed_topic.kind is topics.DECISION and (
            decision := try_decode(delivery.payload, Decision)
        ):
            queue.record_decision(parsed_topic.node, decision)
        else:  # a rejection, or the deletion of the node's Decision
            queue.decided = True
        self._advance_if_done(queue, parsed_topic.node)

    def _track_pressure(self, queue: _Queue, node: str, delivery: Delivery) -> None:
        """Expect nothing from a custom evictor unless a threshold calls for an eviction."""
        pressure = try_decode(delivery.payload, Pressure)
        if pressure is not None and self._has_custom_evictor(node):
            queue.decided |= not any(item.due and item.fresh for item in pressure.thresholds)
            self._advance_if_done(queue, node)

    def _advance_if_done(self, queue: _Queue, node: str) -> None:
        if queue.decided and not any(queue.requests.values()):
            queue.timer.cancel()
            queue.timer = asyncio.get_running_loop().call_soon(self._advance, node)

    def _has_custom_evictor(self, node: str) -> bool:
        status = read_status(self.retained.get(topics.WORKER.at(node, worker=Role.EVICTOR), b""))
        return status is not None and is_custom(status) and status.status in ONLINE_STATUSES

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the notification that the broker has sent all its retained messages."""

    def _demo_node(self, delivery: Delivery) -> str | None:
        """Return the node's name if this is a live observation of a demo node."""
        parsed_topic = topics.parse(delivery.topic)
        if (
            delivery.is_retained
            or parsed_topic is None
            or parsed_topic.kind is not topics.OBSERVATION
        ):
            return None
        return parsed_topic.node if self._demo_rules(parsed_topic.node) else None

    def _demo_rules(self, node: str) -> Rules | None:
        rules = self._rules(node)
        return rules if rules is not None and rules.simulated else None

    def _submit_sample(self, sample: Observation) -> None:
        if self._demo_rules(sample.node) is None:
            return
        topic = topics.OBSERVATION.at(sample.node)
        waiting = deque([Delivery(topic=topic, payload=msgspec.json.encode(sample))])
        if (queue := self._queues.get(sample.node)) is not None:
            queue.timer.cancel()
            waiting += queue.waiting
        self._release(sample.node, waiting)

    def _enqueue(self, node: str, delivery: Delivery) -> None:
        sizes = [len(item.payload) for queue in self._queues.values() for item in queue.waiting]
        has_space = len(sizes) < QUEUE_LENGTH_MAX and sum(sizes) < QUEUE_BYTES_MAX
        if node in self._queues and has_space:
            self._queues[node].waiting.append(delivery)
        elif node not in self._queues and len(self._queues) < NODES_MAX:
            self._release(node, deque([delivery]))
        else:
            log.warning("dropped a demo observation because the queue is full", demo_node=node)

    def _advance(self, node: str) -> None:
        if waiting := self._queues.pop(node).waiting:
            if not waiting[0].payload and self._link is not None:
                # Observations republished while this deletion waited have overwritten it.
                self._link.outgoing(waiting[0].topic, b"", retain=True)
            self._release(node, waiting)

    def _release(self, node: str, waiting: deque[Delivery]) -> None:
        """Deliver the first of a node's waiting messages, and start waiting for its effect."""
        delivery = waiting.popleft()
        has_effect = bool(delivery.payload) or topics.DECISION.at(node) in self.retained
        timeout = RESULT_TIMEOUT_SECONDS if has_effect else 0
        timer = asyncio.get_running_loop().call_later(timeout, self._advance, node)
        decision = try_decode(self.retained.get(topics.DECISION.at(node), b""), Decision)
        previous = None if decision is None or decision.action == "Reclaim" else decision.sequence
        self._queues[node] = _Queue(timer, waiting, previous)
        payload = delivery.payload and _renew(node, delivery.payload, decision)
        super().incoming(Delivery(topic=delivery.topic, payload=payload), retain=not payload)


def _renew(node: str, payload: bytes, decision: Decision | None) -> bytes:
    """Edit a test message so that workers treat it as a new measurement, not as a duplicate.

    Removes `node`, which makes the evaluator assign a sequence number, and moves a repeated
    timestamp just past the previous one.
    """
    document: dict[str, Any] = msgspec.json.decode(payload)
    if document.get("node") == node:
        del document["node"]  # the evaluator numbers and republishes incomplete observations
    # Without a previous decision or a valid time there is nothing to adjust.
    with suppress(KeyError, ValueError, OverflowError, *DECODE_ERRORS):
        time = msgspec.convert(document["time"], Timestamp)
        previous = max(decision.evaluated.values() if decision else ())
        if previous - REPEAT_WINDOW < time <= previous:
            document["time"] = previous + timedelta(milliseconds=1)
    return msgspec.json.encode(document)


def _is_unnumbered(payload: bytes) -> bool:
    if len(payload) > topics.PAYLOAD_BYTES_MAX:
        return False
    try:
        return msgspec.json.decode(payload, type=dict).get("sequence") is None
    except DECODE_ERRORS:
        return False

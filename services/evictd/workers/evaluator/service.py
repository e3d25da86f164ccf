"""The evaluator worker: queue MQTT messages, run the step function and publish its effects.

A shorthand is a hand-written observation that omits fields. The evaluator completes it and
publishes it again, so that every worker sees the same data. A notice is an event that tells the
publisher why a message, or a part of it, has no effect.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from evictd.bus import Delivery, RetainedSnapshot, attached
from evictd.core.effects import BusEffect, BusEffects, Tick
from evictd.core.time import Now
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import DecodedMessage, MessageDecoder
from evictd.framework.ignored_message_events import Notices
from evictd.framework.loop import run_steps
from evictd.framework.node_ownership import ServedNodes
from evictd.framework.publisher import Publisher
from evictd.messages.observations import merge_observation, observation_problems
from evictd.messages.validation.decoding import Decoded
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorInput,
    EvaluatorState,
    NodeRemoved,
    ObservationUpdate,
    ReclaimUpdate,
    RecoveredPressure,
)
from evictd.workers.evaluator.demo import DemoNodes
from evictd.workers.evaluator.ignored_input import explain_ignored_input
from evictd.workers.evaluator.step import evaluate, forget_node, is_node_expired
from evictd_schemas import Observation, Pressure, topics
from evictd_schemas.events.evictions import Evicted
from evictd_schemas.topics import ParsedTopic, Role
from evictd_schemas.values.events import IgnoreCause


class Evaluator:
    """The worker that validates observations and publishes node pressure.

    The inbox of `context` is keyed by node name. `decoder` decodes and validates incoming messages.
    """

    def __init__(self, context: WorkerContext[EvaluatorState, EvaluatorInput, BusEffect]) -> None:
        self._context = context
        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.notices = Notices(context.node, Role.EVALUATOR, self.publisher, context.clock)
        self.decoder = MessageDecoder(
            Role.EVALUATOR, self.publisher, context.clock, self._validate, self._complete
        )
        self.decoder.notices = self.notices

        self.states: dict[str, EvaluatorState] = {}
        """The evaluator state of each node, exposed for status displays."""
        self._nodes: set[str] = {context.node}
        self.served = ServedNodes(context.node, context.rules, self._nodes, self.notices)

        self._observations: dict[str, Observation] = {}
        self._demo = DemoNodes(self._observations)

    @property
    def filters(self) -> Sequence[str]:
        """Topic filters for observations, earlier pressure, and reclaim and eviction results."""
        scope = self._context.scope
        return (
            topics.OBSERVATION.everywhere(scope),
            topics.PRESSURE.everywhere(scope),
            topics.ORDER_STATUS.everywhere(scope),
            topics.EVENT.everywhere(scope, worker=Role.CONTROLLER, reason=Evicted.reason),
        )

    async def run(self) -> None:
        """Serve until the inbox is closed or the task is cancelled."""
        with attached(self._context.bus, self):
            await run_steps(
                self._step, EvaluatorState(), self._context, self.publisher.perform, self.states
            )

    def statistics(self) -> Mapping[str, float]:
        """Return the counters to include in the worker's status message."""
        return {
            "nodes": len(self.states),
            "refused": self.served.refused,
            "rejected": self.decoder.rejected,
        }

    def deliver(self, delivery: Delivery) -> None:
        """Decode a message and queue it for its node."""
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None or not self._serves(parsed_topic.node, delivery.topic):
            return
        decoded = self.decoder.open(delivery)
        if decoded is None:
            return

        if decoded.is_shorthand:
            self._republish(delivery.topic, decoded)
        elif parsed_topic.kind is topics.OBSERVATION:
            self._observe(parsed_topic.node, decoded)
        elif parsed_topic.kind is topics.EVENT and decoded.message is not None:
            self._demo.record_event(parsed_topic.node, decoded.message)
        elif parsed_topic.kind is topics.PRESSURE:
            self._recover(parsed_topic, decoded)
        elif parsed_topic.kind is topics.ORDER_STATUS and decoded.message is not None:
            update = ReclaimUpdate(status=decoded.message)
            self._context.inbox.feed(parsed_topic.node, update, slot=delivery.topic)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing when the broker has finished delivering retained messages.

        Each was handled on arrival, and the bus republishes any Pressure that the broker has lost.
        """

    def _complete(self, decoded: Decoded) -> Decoded:
        return self._demo.complete(decoded, self._context.clock.now().utc)

    def _republish(self, topic: str, decoded: DecodedMessage) -> None:
        """Republish a hand-written observation with omitted fields filled in, for all workers."""
        if decoded.is_retained:
            explanation = (
                "the observation was published while the evaluator was offline; publish it again"
            )
            self.notices.publish(topic, IgnoreCause.RETAINED_SHORTHAND, explanation)
            return

        observation = self._demo.accept(decoded.message)
        payload = msgspec.json.encode(observation)
        self._context.bus.relay(topic, payload, retain=observation.pods is not None)

    def _observe(self, node: str, decoded: DecodedMessage) -> None:
        if decoded.message is None:
            if node != self._context.node:
                self._forget(node)
                self._context.inbox.feed(node, NodeRemoved())
            return

        # A retained observation was published earlier, and has had its notices.
        is_retained = decoded.is_retained
        previous = self._observations.get(node)
        if not is_retained and (rules := self._context.rules(node)) is not None:
            for cause, text in explain_ignored_input(rules, decoded.message, previous):
                self.notices.publish(topics.OBSERVATION.at(node), cause, text, variant=text)

        self._observations[node] = merge_observation(previous, decoded.message)
        if decoded.message.pods is not None and not is_retained:
            self._demo.record_listing(node)
        update = ObservationUpdate(observation=decoded.message, is_retained=is_retained)
        self._context.inbox.feed(node, update)

    def _recover(self, parsed_topic: ParsedTopic[Any], decoded: DecodedMessage) -> None:
        """Recover state from a previous run's retained Pressure message.

        Live messages from other publishers on this topic are handled by the bus connection.
        """
        pressure = decoded.message
        if not decoded.is_retained or not isinstance(pressure, Pressure):
            return
        if topics.PRESSURE.at(parsed_topic.node) not in self.publisher.published:
            self._context.epoch.raise_above(pressure.epoch)
            self._context.inbox.feed(parsed_topic.node, RecoveredPressure(pressure=pressure))

    def _validate(self, parsed_topic: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
        if parsed_topic.kind is not topics.OBSERVATION:
            return ()
        return observation_problems(
            parsed_topic.node, message, self._observations.get(parsed_topic.node)
        )

    def _serves(self, node: str, topic: str) -> bool:
        """Whether this evaluator serves the node.

        If it no longer does, schedule the node's cleanup.
        """
        if self.served.accepts(node, topic):
            self._nodes.add(node)
            return True
        if node in self._nodes:
            self._context.inbox.feed(node, Tick())
        return False

    def _forget(self, node: str) -> None:
        self._observations.pop(node, None)
        self._demo.forget(node)
        self._nodes.discard(node)
        self.publisher.published.pop(topics.PRESSURE.at(node), None)

    def _step(
        self, node: str, state: EvaluatorState, update: EvaluatorInput, now: Now
    ) -> tuple[EvaluatorState, BusEffects]:
        rules = self._context.rules(node)
        if rules is None:  # another evaluator serves it now
            self._forget(node)
            return EvaluatorState(), ()
        if isinstance(update, Tick) and node != self._context.node and is_node_expired(state, now):
            self._forget(node)
            return forget_node(node)
        return evaluate(rules, state, update, now)

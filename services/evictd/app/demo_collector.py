"""Stand in for the collector of demo nodes: repeat their samples, and remove idle nodes.

`core.demo.samples` decides what to publish. This module keeps the timers.

A demo node runs nothing, and a user publishes its observations by hand. A soft threshold or a
reclaim needs a later observation, which a real node's collector would send. This module supplies
that as a sample.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import msgspec

from evictd.bus import Bus, Delivery
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.protocol.constants import COLLECTION_SECONDS
from evictd.framework.node_ownership import NODES_MAX
from evictd.messages.demo_samples import repeat_sample, sample_after_period, sample_after_reclaim
from evictd.messages.validation.authorship import is_hand_published
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import Eviction, Observation, Order, Pressure, topics
from evictd_schemas.topics import ParsedTopic
from evictd_schemas.values.orders import OrderKind

IDLE_SECONDS = 1_800.0
"""A node without a new observation is removed. This exceeds the default heartbeat deadline."""
STARTUP_SECONDS = 10.0
"""The least wait before a removal, so that worker statuses can identify a node as a real host."""


@dataclass
class _Node:
    last: Observation
    """The newest observation, without its pods."""
    expiry: asyncio.Handle
    accepts_samples: bool
    next_sample: asyncio.Handle | None = None

    def cancel_sample(self) -> None:
        if self.next_sample is not None:
            self.next_sample.cancel()


class DemoCollector:
    """Follows the messages of demo nodes, and passes further samples to `submit`.

    `rules` returns None for any node whose stops are not simulated.
    """

    def __init__(
        self,
        bus: Bus,
        rules: Callable[[str], Rules | None],
        submit: Callable[[Observation], None],
    ) -> None:
        self._bus = bus
        self._rules = rules
        self._submit = submit
        self._nodes: dict[str, _Node] = {}

    def follow(self, parsed: ParsedTopic[Any], delivery: Delivery, *, samples: bool) -> None:
        """Note a demo node's message.

        `samples` says whether this module may add samples. It is false if the user's observations
        have their own sequence numbers, with which a sample's could collide.
        """
        if parsed.kind is topics.OBSERVATION:
            self._record(parsed.node, delivery, accepts_samples=samples)
        elif parsed.kind is topics.EVICTION and (node := self._nodes.get(parsed.node)):
            self._sample_after_stop(node, try_decode(delivery.payload, Eviction))
        elif samples and (node := self._nodes.get(parsed.node)) is not None:
            if parsed.kind is topics.PRESSURE and (
                pressure := try_decode(delivery.payload, Pressure)
            ):
                self._schedule_sample(node, pressure)
            elif parsed.kind is topics.ORDER and (order := try_decode(delivery.payload, Order)):
                self._reclaim(node, order)

    def _record(self, name: str, delivery: Delivery, *, accepts_samples: bool) -> None:
        observation = try_decode(delivery.payload, Observation)
        if delivery.payload and (observation is None or observation.node != name):
            return  # The evaluator rejects it, or republishes it in complete form.
        if (previous := self._nodes.pop(name, None)) is not None:
            previous.expiry.cancel()
            previous.cancel_sample()
        if observation and is_hand_published(observation) and len(self._nodes) < NODES_MAX:
            age = (
                (datetime.now(UTC) - observation.time).total_seconds()
                if delivery.is_retained
                else 0
            )
            seconds = max(STARTUP_SECONDS, IDLE_SECONDS - max(0, age))
            layout = observation.layout or (previous.last.layout if previous else None)
            self._nodes[name] = _Node(
                last=structs.replace(observation, pods=None, layout=layout),
                expiry=asyncio.get_running_loop().call_later(seconds, self._expire, name),
                accepts_samples=accepts_samples,
            )

    def _schedule_sample(self, node: _Node, pressure: Pressure) -> None:
        rules = self._rules(node.last.node)
        if rules is None or pressure.sequence != node.last.sequence:
            return
        if (sample := sample_after_period(rules, node.last, pressure)) is not None:
            node.cancel_sample()
            seconds = (sample.time - node.last.time).total_seconds()
            node.next_sample = asyncio.get_running_loop().call_later(seconds, self._submit, sample)

    def _reclaim(self, node: _Node, order: Order) -> None:
        if order.kind == OrderKind.RECLAIM and order.signal in node.last.signals:
            node.cancel_sample()
            sample = sample_after_reclaim(node.last, order.signal)
            node.next_sample = asyncio.get_running_loop().call_soon(self._submit, sample)

    def _sample_after_stop(self, node: _Node, eviction: Eviction | None) -> None:
        """Schedule a sample that drops a pod whose stop was simulated.

        That must happen before the Eviction, the only record of the stop, is deleted. An eviction
        for pressure needs no such sample, since the Decision records its victim.
        """
        is_requested_stop = (
            eviction is not None
            and any(responder.simulated for responder in eviction.status.responders)
            and not (eviction.status.reason and eviction.status.reason.signal)
        )
        if is_requested_stop and node.accepts_samples and node.next_sample is None:
            sample = repeat_sample(node.last, node.last.time, renewed=())
            node.next_sample = asyncio.get_running_loop().call_later(
                COLLECTION_SECONDS / 2, self._submit, sample
            )

    def _expire(self, name: str) -> None:
        self._nodes.pop(name).cancel_sample()
        if self._rules(name) is not None:
            self._bus.relay(topics.OBSERVATION.at(name), b"", retain=True)


def try_decode[Message](payload: bytes, message_type: type[Message]) -> Message | None:
    """Decode a message, or return None if it is a deletion or invalid."""
    try:
        return msgspec.json.decode(payload, type=message_type)
    except DECODE_ERRORS:
        return None

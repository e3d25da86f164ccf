"""Run a worker's decoder and publisher on an in-memory bus."""

from collections.abc import Sequence
from typing import Any

from tests.bus_recorder import BusRecorder

from evictd.bus import Delivery, Router
from evictd.bus.revision_counter import Epoch
from evictd.framework.decoder import MessageDecoder
from evictd.framework.publisher import Publisher
from evictd.messages.validation.problem import Problem
from evictd.system.clock import LoopClock
from evictd_schemas import topics
from evictd_schemas.topics import ParsedTopic, Role

NODE = "edge-7"
WISH = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="person", name="hold")
EVERYTHING = (f"{topics.ROOT}/#",)


class MessagingHarness:
    """A worker's decoder and publisher on a router, with a subscriber that records all messages."""

    def __init__(self, role: Role = Role.EVICTOR) -> None:
        self.router, self.subscriber, self.worker = (
            Router(),
            BusRecorder(EVERYTHING),
            BusRecorder(EVERYTHING),
        )
        self.router.attach(self.subscriber)
        self.epoch = Epoch(10)
        self.woken: list[tuple[str, float]] = []
        self.publisher = Publisher(
            self.router, self.epoch, self.worker, lambda key, at: self.woken.append((key, at))
        )
        self.decoder = MessageDecoder(role, self.publisher, LoopClock(), self._admit)
        self.problems: Sequence[Problem] = ()

    def _admit(self, _place: ParsedTopic[Any], _message: Any) -> Sequence[Problem]:
        return self.problems

    def open(self, payload: bytes, topic: str = WISH) -> Any:
        return self.decoder.open(Delivery(topic=topic, payload=payload))

"""Pass events through the gateway's notification logic, on virtual time."""

import asyncio
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import NamedTuple

import looptime

from evictd.gateway.notifications.messages import Message
from evictd.gateway.notifications.outbox import Outbox
from evictd.gateway.notifications.selection import NoticeSelector
from evictd.gateway.notifications.situation import Hold
from evictd.infra.concurrency import cancel_and_wait
from evictd.simulation.clock import START
from evictd_schemas import Event, Pod
from evictd_schemas.integrations import Notifications

NODE = "vps"


class Delivery(NamedTuple):
    """A notification, with the time at which it was sent."""

    seconds: float
    title: str
    body: str
    severity: str
    is_urgent: bool

    def __str__(self) -> str:
        return f"{self.title}\n{self.body}"


@dataclass(kw_only=True)
class FixedSituation:
    """A `Situation` that a test sets, on the event loop's clock. By default, nothing has ended."""

    origin_seconds: float = field(default_factory=lambda: asyncio.get_running_loop().time())
    running: dict[str, str] = field(default_factory=dict)
    """The UID of each running workload."""
    relieved: set[str] = field(default_factory=set)
    healthy: set[str] = field(default_factory=set)
    holds: dict[str, Hold] = field(default_factory=dict)

    @property
    def seconds(self) -> float:
        return asyncio.get_running_loop().time() - self.origin_seconds

    @property
    def now(self) -> datetime:
        return START + timedelta(seconds=self.seconds)

    def is_known(self, node: str) -> bool:
        return node == NODE

    def is_running_again(self, node: str, stopped: dict[str, str]) -> bool:
        return node == NODE and all(self.running.get(n, uid) != uid for n, uid in stopped.items())

    def has_pressure_ended(self, node: str, signal: str) -> bool:
        return node == NODE and signal in self.relieved

    def is_healthy(self, node: str) -> bool:
        return node in self.healthy

    def find_hold(self, node: str, name: str, service: str) -> Hold | None:
        return (self.holds.get(name) or self.holds.get(service)) if node == NODE else None


def list_messages(events: Iterable[Event]) -> list[Delivery]:
    """Return the messages for a simulation's events. Call it outside an event loop."""
    with closing(looptime.new_event_loop()) as loop:
        return loop.run_until_complete(deliver_events(events))


async def deliver_events(
    events: Iterable[Event],
    pods: Iterable[Pod] = (),
    situation: FixedSituation | None = None,
    settings: Notifications | None = None,
) -> list[Delivery]:
    """Return an operator's messages, with their seconds since `START`. It needs `looptime`."""
    deliveries: list[Delivery] = []
    present = situation or FixedSituation()
    selector = NoticeSelector(settings or Notifications(), present)

    async def deliver(message: Message) -> None:
        parts = message.title, message.body, message.severity, message.is_urgent
        deliveries.append(Delivery(present.seconds, *parts))

    outbox = Outbox("test", deliver, present)
    task = asyncio.create_task(outbox.run())
    selector.observe(NODE, pods)
    for event in events:
        await asyncio.sleep(round((event.time - present.now).total_seconds(), 1))
        if notice := selector.select(NODE, event, present.seconds):
            outbox.add(notice)
    await asyncio.sleep(300)
    await cancel_and_wait(task)
    return deliveries

"""Pass events through the gateway's notification logic, on virtual time."""

import asyncio
from collections.abc import Iterable
from contextlib import closing
from datetime import datetime
from typing import NamedTuple

import looptime

from evictd.gateway.notifications.outbox import Outbox
from evictd.gateway.notifications.selection import NoticeSelector
from evictd.infra.concurrency import cancel_and_wait
from evictd.simulation.clock import START
from evictd_schemas import Event, Pod
from evictd_schemas.integrations import Notifications


class Message(NamedTuple):
    """A delivered notification."""

    seconds: float
    title: str
    body: str
    severity: str


def list_messages(events: Iterable[Event]) -> list[Message]:
    """Return the messages for a simulation's events. Call it outside an event loop."""
    with closing(looptime.new_event_loop()) as loop:
        return loop.run_until_complete(deliver_events(events, START))


async def deliver_events(
    events: Iterable[Event], start: datetime, pods: Iterable[Pod] = ()
) -> list[Message]:
    """Return an operator's messages, with their seconds since `start`. It needs `looptime`."""
    messages: list[Message] = []
    loop = asyncio.get_running_loop()
    selector, origin = NoticeSelector(Notifications()), loop.time()

    async def deliver(title: str, body: str, severity: str) -> None:
        title = title.removeprefix("evictd on edge-7: ")
        messages.append(Message(loop.time() - origin, title, body, severity))

    outbox = Outbox("test", deliver)
    task = asyncio.create_task(outbox.run())
    selector.observe("edge-7", pods)
    for event in events:
        await asyncio.sleep(round(origin + (event.time - start).total_seconds() - loop.time(), 1))
        notice = selector.build("edge-7", event, loop.time())
        if notice and selector.accept(notice, loop.time()):
            outbox.add(notice)
    await asyncio.sleep(300)
    await cancel_and_wait(task)
    return messages

"""Pass events through the gateway's notification logic. Tests that use this need `looptime`."""

import asyncio
from typing import NamedTuple

from evictd.gateway.notifications.outbox import Outbox
from evictd.gateway.notifications.selection import NoticeSelector
from evictd.infra.concurrency import cancel_and_wait
from evictd_schemas.integrations import Notifications


class Message(NamedTuple):
    seconds: float
    title: str
    body: str
    severity: str


async def deliver_events(events, start, pods=()):
    """Return the messages that an operator receives, with their seconds since `start`."""
    loop, messages = asyncio.get_running_loop(), []
    selector, origin = NoticeSelector(Notifications()), loop.time()

    async def deliver(title, body, severity):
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

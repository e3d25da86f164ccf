"""Run an outbox with its file on virtual time."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta

from evictd.interfaces.gateway.notifications.outbox import Outbox
from evictd.interfaces.gateway.notifications.saved_notices import SavedNotices
from evictd.interfaces.gateway.notifications.selection import NoticeSelector
from evictd.interfaces.simulation.clock import START
from evictd.system.concurrency import cancel_and_wait
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import FixedSituation

URL = "ntfys://ntfy.example.com/secret-topic"


class Gateway:
    """One URL's outbox and file. A delivery takes `delay` seconds, and fails while `is_down`."""

    def __init__(self, directory, *, is_down=False, url=URL):
        self.situation, self.is_down, self.delay, self.sent = FixedSituation(), is_down, 0.5, []
        self.selector = NoticeSelector(Notifications(), self.situation)
        self.saved = SavedNotices(directory, lambda: {url: self.outbox.backlog})
        self.outbox = Outbox("test", self.deliver, self.situation, self.saved.mark_changed)

    async def deliver(self, message):
        await asyncio.sleep(self.delay)
        return "unreachable" if self.is_down else self.sent.append(message)

    def add(self, *events):
        for item in events:
            self.outbox.add(self.selector.select("vps", item, self.situation.seconds))

    @asynccontextmanager
    async def running(self, downtime=timedelta()):
        self.situation.origin_seconds -= downtime.total_seconds()
        saving = self.saved.run(lambda _url, item: self.outbox.resume(item), START + downtime)
        tasks = [asyncio.create_task(work) for work in (saving, self.outbox.run())]
        await asyncio.sleep(0.1)
        yield self
        assert not any(task.done() for task in tasks)
        for task in tasks:
            await cancel_and_wait(task)
        await self.saved.close()

    def list_names(self):
        """Return the workloads in the order in which the messages name them."""
        words = (word for item in self.sent for word in item.body.split())
        return list(dict.fromkeys(word.strip("`.,:") for word in words if word.startswith("w/")))

"""Keep one outbox for each configured URL, across reloads and restarts.

A *notice* is one item to report. An *outbox* queues and sends the notices for one URL, and its
*backlog* is what it has not delivered yet.

A service's token is part of its URL, so correcting the token replaces the URL. A new URL therefore
inherits the backlog of a removed one.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path

import anyio
import structlog

from evictd.core import structs
from evictd.interfaces.gateway.notifications import apprise_process
from evictd.interfaces.gateway.notifications.alarm_rules import DELIVERY
from evictd.interfaces.gateway.notifications.messages import Message
from evictd.interfaces.gateway.notifications.notices import Notice
from evictd.interfaces.gateway.notifications.outbox import Backlog, Outbox
from evictd.interfaces.gateway.notifications.saved_notices import SavedNotices, find_successors
from evictd.interfaces.gateway.notifications.situation import Situation
from evictd.system import apprise_installation
from evictd.system.concurrency import in_thread
from evictd_schemas.worker_status import DeliveryFailure

log = structlog.get_logger(__name__)


class Deliveries:
    """Sends each notice to every URL. The object is falsy while no URL is configured.

    `list_unfinished` returns notices that have not been added yet, but must outlast a restart.
    """

    def __init__(
        self,
        directory: Path,
        situation: Situation,
        list_unfinished: Callable[[], Iterable[Notice]] = tuple,
    ) -> None:
        self._situation = situation
        self._list_unfinished = list_unfinished
        self.saved = SavedNotices(directory, self._list_backlogs)
        self._sending = {True: anyio.Lock(), False: anyio.Lock()}
        """By `is_urgent`. Only one child process of each kind runs, as memory may be scarce."""
        self._outboxes: dict[str, Outbox] = {}
        self._reconfigured = asyncio.Event()
        self.problem = ""
        """Why no notification can be sent, or empty."""

    def __bool__(self) -> bool:
        return bool(self._outboxes)

    def add(self, notice: Notice) -> None:
        """Queue a notice for every URL.

        An alarm about a failing URL is not queued for that URL. It could arrive only once the URL
        works again, and would then be false.
        """
        for outbox in self._outboxes.values():
            if not (notice.wording.is_alarm and notice.topic == DELIVERY.key.format(outbox.name)):
                outbox.add(notice)

    def list_failures(self) -> tuple[DeliveryFailure, ...]:
        """Return the URLs whose latest delivery has failed."""
        outboxes = self._outboxes.values()
        return tuple(structs.replace(o.failure, target=o.name) for o in outboxes if o.failure)

    def configure(self, urls: Sequence[str]) -> list[str]:
        """Switch to these URLs, and say what becomes of the waiting messages."""
        previous, self._outboxes = self._outboxes, {}
        for index, url in enumerate(urls):
            name = apprise_process.describe_target(index, url)
            self._outboxes[url] = previous.get(url) or Outbox(
                name, partial(self._deliver, url), self._situation, self.saved.mark_changed
            )
            self._outboxes[url].name = name
        self._reconfigured.set()
        if previous and previous.keys() != self._outboxes.keys():
            self.saved.mark_changed()
        successors = find_successors({url: item.backlog for url, item in previous.items()}, urls)
        return [
            self._hand_over(outbox, self._outboxes.get(successors.get(url, "")))
            for url, outbox in previous.items()
            if outbox.backlog.notices and (outbox.failure or url not in self._outboxes)
        ]

    async def run(self) -> None:
        """Run each outbox for as long as its URL is configured. Close `saved` afterwards."""
        scopes: dict[Outbox, anyio.CancelScope] = {}
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self.saved.run, self._resume, self._situation.now)
            while True:
                self._reconfigured.clear()
                for outbox in scopes.keys() - self._outboxes.values():
                    scopes.pop(outbox).cancel()
                for outbox in self._outboxes.values():
                    if outbox not in scopes:
                        scopes[outbox] = anyio.CancelScope()
                        tasks.start_soon(_run_in_scope, outbox, scopes[outbox])
                await self._check_installation()
                await self._reconfigured.wait()

    def _hand_over(self, outbox: Outbox, successor: Outbox | None) -> str:
        count = outbox.backlog.count_incidents()
        messages = f"{count} waiting message{'' if count == 1 else 's'}"
        if successor is None:
            return f"dropped {messages} for the removed {outbox.name}"
        if successor is outbox:
            outbox.wake()
            return f"retrying {messages} for {outbox.name}"
        successor.resume(structs.replace(outbox.backlog, failure=None))
        return f"moved {messages} to the new {successor.name}"

    async def _check_installation(self) -> None:
        if not self._outboxes or await in_thread(apprise_installation.is_installed):
            self.problem = ""
        else:
            self.problem = f"cannot send notifications: {apprise_installation.NOT_INSTALLED}"
            log.error("cannot send notifications", problem=apprise_installation.NOT_INSTALLED)

    async def _deliver(self, url: str, message: Message) -> str | None:
        async with self._sending[message.is_urgent]:
            return await apprise_process.deliver(
                url, message.title, message.body, message.severity, is_urgent=message.is_urgent
            )

    def _list_backlogs(self) -> dict[str, Backlog]:
        unfinished = tuple(self._list_unfinished())
        backlogs = {url: outbox.backlog for url, outbox in self._outboxes.items()}
        return {
            url: structs.replace(backlog, notices=(*backlog.notices, *unfinished))
            for url, backlog in backlogs.items()
        }

    def _resume(self, url: str, backlog: Backlog) -> None:
        self._outboxes[url].resume(backlog)


async def _run_in_scope(outbox: Outbox, scope: anyio.CancelScope) -> None:
    with scope:
        await outbox.run()

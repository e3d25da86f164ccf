"""Follow the gateway's events and open problems, and pass notices to `Deliveries`.

A *notice* is one item for a notification. This module connects their four sources: the
`NoticeSelector` for single events, `DrainSummaries` for the many events of a drain, `Limitations`
for permanent limitations of a host, and `ProblemWatch` for open problems.
"""

import asyncio
from pathlib import Path

import anyio

from evictd.client import Change
from evictd.core.protocol.drains import record_drain
from evictd.interfaces.gateway.notifications.delivery import Deliveries
from evictd.interfaces.gateway.notifications.drains import DrainSummaries
from evictd.interfaces.gateway.notifications.limitations import Limitations
from evictd.interfaces.gateway.notifications.live_situation import LiveSituation
from evictd.interfaces.gateway.notifications.notices import Notice
from evictd.interfaces.gateway.notifications.problem_watch import ProblemWatch
from evictd.interfaces.gateway.notifications.selection import DEMO_KEYS, NoticeSelector
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.views.resources.evictions import end_time
from evictd_schemas import topics
from evictd_schemas.events import read_data
from evictd_schemas.events.workers import ProtectionDegraded

DRAIN_CHECK_SECONDS = 0.5


class Notifier:
    """Create this before the gateway's state receives messages, so that it misses no event.

    While no URL is configured, it ignores all events, so that none counts as already reported.
    """

    def __init__(self, state: GatewayState, directory: Path) -> None:
        self._state = state
        self._situation = LiveSituation(state)
        self._selector = NoticeSelector(state.configuration.notifications, self._situation)
        self.deliveries = Deliveries(directory, self._situation, self._list_unfinished_drains)
        self._limitations = Limitations(directory, self.deliveries.add)
        self._problems = ProblemWatch(state, self._situation, directory, self.deliveries.add)
        self._drains = DrainSummaries()
        self._drain_began = asyncio.Event()
        state.subscribe(self._handle_change)
        self.configure()

    def configure(self) -> list[str]:
        """Apply the current settings, and say what becomes of the waiting messages."""
        settings = self._state.configuration.notifications
        self._selector.configure(settings)
        return self.deliveries.configure(settings.urls)

    async def run(self) -> None:
        # Load the alarms first, because saved notices are checked against them before being sent.
        await self._problems.load()
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._limitations.run)
                tasks.start_soon(self.deliveries.run)
                tasks.start_soon(self._summarize_drains)
                await self._problems.run()
        finally:
            self._state.cache.flush()  # The last result of a drain may have only just arrived.
            await self.deliveries.saved.close()

    def _list_unfinished_drains(self) -> list[Notice]:
        return [item for item in self._drains.list_pending() if item.kind in self._selector.kinds]

    def _handle_change(self, change: Change) -> None:
        if not self.deliveries:
            return
        self._problems.mark_changed(change.parsed_topic.node)
        if change.parsed_topic.kind is topics.OBSERVATION and change.found is not None:
            self._selector.observe(change.parsed_topic.node, change.found.message.pods or ())
        if (
            change.parsed_topic.kind is not topics.EVENT
            or change.found is None
            or change.is_retained
        ):
            return
        node = change.parsed_topic.node
        event = change.found.message
        now_seconds = anyio.current_time()
        if self._drains.collect(node, event, self._situation.now, now_seconds):
            self._drain_began.set()
            self.deliveries.saved.mark_changed()
            return

        data, is_demo = read_data(event), self._state.is_demo(node)
        # `ProblemWatch` reports the problem behind such an event, but a demo node has no problems.
        if data.mirrors_problem and not is_demo:
            return
        notice = self._selector.select(node, event, now_seconds, is_demo=is_demo)
        if notice is None:
            return
        if isinstance(data, ProtectionDegraded) and data.permanent:
            self._limitations.add(data.message, notice)
        else:
            self._add(notice)

    async def _summarize_drains(self) -> None:
        while await self._drain_began.wait():
            await anyio.sleep(DRAIN_CHECK_SECONDS)
            now_seconds = anyio.current_time()
            for notice in self._drains.pop_ended(
                self._is_draining, self._list_drained, now_seconds
            ):
                keys = DEMO_KEYS if self._state.is_demo(notice.node) else (notice.id,)
                if self._selector.accept(notice, keys, now_seconds):
                    self._add(notice)
            if not self._drains:
                self._drain_began.clear()
                self.deliveries.saved.mark_changed()

    def _is_draining(self, node: str) -> bool:
        statuses = (
            item.message.status for item in self._state.cache.objects(topics.EVICTION, node)
        )
        return any(record_drain(item.reason) and end_time(item) is None for item in statuses)

    def _list_drained(self, node: str) -> list[str]:
        entries = self._state.cache.objects(topics.STOPPED, node)
        return [entry.parsed_topic.namespaced_name for entry in entries if entry.message.drain]

    def _add(self, notice: Notice) -> None:
        self._problems.overhear(notice)
        self.deliveries.add(notice)

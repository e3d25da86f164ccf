"""Follow the gateway's events and node health, and pass notices to one outbox per URL."""

import asyncio
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

import anyio
import structlog

from evictd.client import Change
from evictd.core.drains import record_drain
from evictd.core.events.envelope import read_data
from evictd.core.events.workers import ProtectionDegraded
from evictd.gateway.notifications import apprise_process
from evictd.gateway.notifications.drains import DrainSummaries
from evictd.gateway.notifications.limitations import Limitations
from evictd.gateway.notifications.notices import (
    TEXT_LENGTH_MAX,
    Notice,
    degraded_notice,
)
from evictd.gateway.notifications.outbox import Outbox
from evictd.gateway.notifications.selection import NoticeSelector
from evictd.gateway.state import GatewayState
from evictd.infra import apprise_installation
from evictd.infra.concurrency import in_thread
from evictd.views.evictions import end_time
from evictd.views.gateway_health import explain_gateway_failure
from evictd.views.running_configuration import list_file_errors
from evictd_schemas import topics

DRAIN_CHECK_SECONDS = 0.5
HEALTH_CHECK_SECONDS = 20.0
"""A node must fail two checks in a row, so that restarting a worker notifies no one."""

log = structlog.get_logger(__name__)


class Notifier:
    """Create it before the gateway's state receives messages, so that it misses no event.

    Without a URL it ignores everything, so that nothing counts as reported.
    """

    def __init__(self, state: GatewayState, directory: Path) -> None:
        self._state = state
        self._selector = NoticeSelector(state.configuration.notifications)
        self._limitations = Limitations(directory, self._add)
        self._drains = DrainSummaries()
        self._drain_began = asyncio.Event()
        self._sending = anyio.Lock()  # one child process at a time, since memory may be scarce
        self._outboxes: dict[str, Outbox] = {}
        self._reconfigured = asyncio.Event()
        self.problem = ""
        """Why no notification can be sent, or empty."""
        state.subscribe(self._handle_change)
        self.configure()

    def configure(self) -> None:
        """Apply the current settings. A URL that stays keeps its waiting notices and rate limit."""
        settings = self._state.configuration.notifications
        self._selector.configure(settings)
        previous, self._outboxes = self._outboxes, {}
        for index, url in enumerate(settings.urls):
            name = apprise_process.describe_target(index, url)
            self._outboxes[url] = previous.get(url) or Outbox(name, partial(self._deliver, url))
            self._outboxes[url].name = name
        self._reconfigured.set()

    async def run(self) -> None:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._limitations.run)
            tasks.start_soon(self._run_outboxes)
            tasks.start_soon(self._summarize_drains)
            await self._watch_health()

    async def _run_outboxes(self) -> None:
        """Run each outbox for as long as its URL is configured."""
        scopes: dict[Outbox, anyio.CancelScope] = {}
        async with anyio.create_task_group() as tasks:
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

    async def _check_installation(self) -> None:
        if not self._outboxes or await in_thread(apprise_installation.is_installed):
            self.problem = ""
        else:
            self.problem = f"cannot send notifications: {apprise_installation.NOT_INSTALLED}"
            log.error("cannot send notifications", problem=apprise_installation.NOT_INSTALLED)

    async def _deliver(self, url: str, title: str, body: str, severity: str) -> str | None:
        async with self._sending:
            return await apprise_process.deliver(url, title, body, severity)

    def _handle_change(self, change: Change) -> None:
        if not self._outboxes:
            return
        if change.place.kind is topics.OBSERVATION and change.found is not None:
            self._selector.observe(change.place.node, change.found.message.pods or ())
        if change.place.kind is not topics.EVENT or change.found is None or change.listed:
            return
        node, event = change.place.node, change.found.message
        if self._drains.collect(node, event, anyio.current_time()):
            self._drain_began.set()
            return
        if (notice := self._selector.build(node, event, time.monotonic())) is None:
            return
        if isinstance(data := read_data(event), ProtectionDegraded) and data.permanent:
            self._limitations.add(notice)
        else:
            self._add(notice)

    async def _summarize_drains(self) -> None:
        while await self._drain_began.wait():
            await anyio.sleep(DRAIN_CHECK_SECONDS)
            for notice in self._drains.pop_ended(self._is_draining, anyio.current_time()):
                self._add(notice)
            if not self._drains:
                self._drain_began.clear()

    def _is_draining(self, node: str) -> bool:
        statuses = (
            item.message.status for item in self._state.cache.objects(topics.EVICTION, node)
        )
        return any(record_drain(item.reason) and end_time(item) is None for item in statuses)

    async def _watch_health(self) -> None:
        """Report a lasting problem once. A worker that has crashed cannot publish an event."""
        failed_checks: dict[tuple[str, str], int] = {}
        while True:
            await anyio.sleep(HEALTH_CHECK_SECONDS)
            problems = self._find_problems() if self._outboxes else ()
            failed_checks = {key: failed_checks.get(key, 0) + 1 for key in problems}
            for (node, problem), count in failed_checks.items():
                if count == 2:
                    self._add(degraded_notice(node, problem, problem[:TEXT_LENGTH_MAX]))

    def _find_problems(self) -> list[tuple[str, str]]:
        if not self._state.is_ready:
            return [(self._state.local_node, "the gateway is not connected to the broker")]
        nodes, local = self._state.list_nodes().items, self._state.local_node
        problems = [(item.node, item.message) for item in nodes if item.message and not item.demo]
        workers = [entry.message for entry in self._state.cache.objects(topics.WORKER, local)]
        # A node's health leaves out its gateway, which alone reads some of the files.
        for problem in (
            explain_gateway_failure(workers),
            *list_file_errors(self._state.cache, local),
        ):
            if problem and not any(problem in known for _, known in problems):
                problems.append((local, problem))
        return problems

    def _add(self, notice: Notice) -> None:
        if self._state.is_demo(notice.node):
            # A demo shows that notifications work, but it can repeat its evictions forever.
            notice = replace(notice, key="demo")
        if self._selector.accept(notice, time.monotonic()):
            for outbox in self._outboxes.values():
                outbox.add(notice)


async def _run_in_scope(outbox: Outbox, scope: anyio.CancelScope) -> None:
    with scope:
        await outbox.run()

"""Review each node's open problems as they change, and keep the alarms across a restart.

An *alarm* records that the operator has been notified of an urgent problem. A *review* compares a
node's alarms with its open problems, and produces a *notice* for each difference. `NodeAlarms`
decides that, and this module schedules the reviews and stores the alarms.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

import anyio
import msgspec

from evictd.core.bounded import store_recent
from evictd.interfaces.gateway.notifications.alarms import AlarmRecord, NodeAlarms
from evictd.interfaces.gateway.notifications.live_situation import LiveSituation
from evictd.interfaces.gateway.notifications.notices import Notice
from evictd.interfaces.gateway.notifications.saved_notices import DELAY_SECONDS, SHUTDOWN_SECONDS
from evictd.interfaces.gateway.state import NODES_MAX, GatewayState
from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.problems.coverage import list_unlisted_services
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile

ALARMS_FILE = "gateway-alarms.json"
READ_SECONDS = 2.0
"""If the disk hangs, repeating an alarm is better than sending none."""
REVIEW_SECONDS = 1.0
"""The shortest time between two reviews of a node."""
SWEEP_SECONDS = 10.0
"""Every node is reviewed this often, since one that falls silent causes no message."""


class ProblemWatch:
    """Passes the notices about open problems to `send`, while any URL is configured."""

    def __init__(
        self,
        state: GatewayState,
        situation: LiveSituation,
        directory: Path,
        send: Callable[[Notice], None],
    ) -> None:
        self._state = state
        self._situation = situation
        self._send = send
        self._file = StateFile(directory / ALARMS_FILE, in_thread)
        self._changed: set[str] = set()
        self._has_changes = asyncio.Event()
        self._is_unsaved = asyncio.Event()

    def mark_changed(self, node: str) -> None:
        if node in self._state.nodes:
            self._changed.add(node)
            self._has_changes.set()

    def overhear(self, notice: Notice) -> None:
        """Pass on the notice about an event, which can make an alarm or its all-clear needless."""
        alarms = self._get_alarms(notice.node)
        if alarms.find(notice.topic):
            self._is_unsaved.set()
        alarms.overhear(notice)

    async def load(self) -> None:
        decode = msgspec.json.Decoder(dict[str, AlarmRecord]).decode
        for node, record in (await self._file.read(decode, READ_SECONDS) or {}).items():
            self._get_alarms(node).record = record

    async def run(self) -> None:
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._save_changes)
                await self._review_changes()
        finally:
            if self._is_unsaved.is_set():
                with anyio.move_on_after(SHUTDOWN_SECONDS, shield=True):
                    await self._save()

    async def _review_changes(self) -> None:
        state = self._state
        sweep_seconds = anyio.current_time()
        while True:
            with anyio.CancelScope(deadline=sweep_seconds):
                await self._has_changes.wait()
            self._has_changes.clear()
            nodes, self._changed = self._changed, set()
            if anyio.current_time() >= sweep_seconds:
                sweep_seconds = anyio.current_time() + SWEEP_SECONDS
                nodes = {state.local_node, *state.nodes}
            for node in sorted(nodes) if state.configuration.notifications.urls else ():
                self._review(node)
                await asyncio.sleep(0)
            await anyio.sleep(REVIEW_SECONDS)

    def _review(self, node: str) -> None:
        state = self._state
        settings = self._state.configuration.notifications
        if state.is_ready:
            present = state.read_node(node)
        elif node == state.local_node:
            silence = state.describe_disconnection()
            present = NodeState(node=node, time=self._situation.now, silence=silence)
        else:
            return
        alarms = self._get_alarms(node)
        before = msgspec.json.encode(alarms.record)
        for notice in (
            *alarms.review(find_problems(present), settings),
            *alarms.mention(list_unlisted_services(present), settings),
        ):
            self._send(notice)
        if msgspec.json.encode(alarms.record) != before:
            self._is_unsaved.set()
        if alarms.has_delayed_news:
            self.mark_changed(node)

    def _get_alarms(self, node: str) -> NodeAlarms:
        alarms = self._situation.alarms.get(node) or NodeAlarms(node, self._situation)
        store_recent(self._situation.alarms, node, alarms, NODES_MAX + 1)
        return alarms

    async def _save_changes(self) -> None:
        while await self._is_unsaved.wait():
            # The notices are saved first, so that a crash repeats an alarm instead of losing it.
            await anyio.sleep(2 * DELAY_SECONDS)
            await self._save()

    async def _save(self) -> None:
        self._is_unsaved.clear()
        records = ((node, alarms.record) for node, alarms in self._situation.alarms.items())
        content = msgspec.json.encode({n: item for n, item in records if item != AlarmRecord()})
        await self._file.write(partial(bytes, content))

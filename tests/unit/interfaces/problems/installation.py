"""The real workers and the real notifier around a modeled host, on virtual time.

Only the collector, the workers' presence, the disk and the notification service are stand-ins.
"""

import asyncio
from functools import partial
from pathlib import Path

import anyio
import msgspec
from tests.unit.interfaces.problems.modeled_host import NODE, ModeledHost

from evictd.app.live_configuration import LiveConfiguration
from evictd.bus import Router
from evictd.config import load_text
from evictd.interfaces.gateway.notifications import apprise_process, delivery
from evictd.interfaces.gateway.notifications.notifier import Notifier
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.simulation.node import BUILDERS, SimulatedCollector, SimulatedNode
from evictd.system.clock import LoopClock
from evictd.system.concurrency import cancel_and_wait, inline
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder.service import DefaultResponder
from evictd_schemas import GatewayStatus, WorkerStatus, topics
from evictd_schemas.topics import Role
from lab.incidents.notifications import Delivery

SETTINGS = """
mode: act
candidates: auto
lastResort: none
notifications: {urls: ['json://localhost']}
"""


def keep_files_in_memory(monkeypatch):
    """Virtual time waits for no thread."""
    contents = {}

    async def read(file, decode, _seconds=None):
        return decode(contents[file._path]) if file._path in contents else None

    async def write(file, encode, _seconds=None):
        if file._path:
            contents[file._path] = encode()

    monkeypatch.setattr(StateFile, "read", read)
    monkeypatch.setattr(StateFile, "write", write)
    monkeypatch.setattr(delivery, "in_thread", inline)
    monkeypatch.setattr(delivery.apprise_installation, "is_installed", lambda: True)


class Installation:
    """A restart keeps only the retained messages, the journals and the state files."""

    def __init__(self, monkeypatch):
        self.clock, self._router = LoopClock(), Router()
        self.messages = []
        self.is_refusing = False
        self.refused_since = None
        self._live = LiveConfiguration(load_text(SETTINGS, "test").configuration, NODE)
        self.host = ModeledHost(self.clock, self._live.rules_for(NODE))
        self._collector = SimulatedCollector(self.host, self._router, self.clock)
        self._node = SimulatedNode(
            machine=self.host, rules=self._live.rules_for, clock=self.clock, bus=self._router
        )
        responder = partial(DefaultResponder, restarts_file=Path("restarts.json"))
        monkeypatch.setitem(
            BUILDERS, Role.RESPONDER, lambda context, host: responder(context, [host])
        )
        monkeypatch.setattr(apprise_process, "deliver", self._deliver)
        keep_files_in_memory(monkeypatch)

    @property
    def summary(self):
        return self._gateway.summarize(NODE)

    def start(self):
        self.host.watched_since = self.host.seconds
        self._node.journals.pop(Role.EVICTOR, None)
        self._workers = {role: self._node.worker(role) for role in BUILDERS}
        self._gateway = GatewayState(self._live, self._router, clock=self.clock)
        self._notifier = Notifier(self._gateway, Path())
        parts = (*self._workers.values(), self._gateway.cache, self._notifier)
        self._tasks = [asyncio.create_task(part.run()) for part in parts]

    async def stop(self):
        for task in self._tasks:
            assert not task.done(), task.result()
            await cancel_and_wait(task)
        self._router.detach(self._gateway.cache)

    def publish(self, topic, message, *, retain=True):
        self._router.publish(topic, msgspec.json.encode(message) if message else b"", retain=retain)

    async def run(self, seconds, step=10):
        """Take a sample every `step` seconds, and more often during a growth."""
        end = self.host.seconds + seconds
        while self.host.seconds < end:
            starts = (item.growing_since for item in self.host.containers.values())
            is_growing = any(start and self.host.seconds - start < 10 for start in starts)
            await anyio.sleep(1 if is_growing else step - 1)
            self._collector.sample()
            await anyio.sleep(0.5)
            self._publish_status()
            await anyio.sleep(0.5)

    def _publish_status(self):
        responder, failures = (
            self._workers[Role.RESPONDER],
            self._notifier.deliveries.list_failures(),
        )
        status = WorkerStatus(
            worker=topics.ALL,
            status="ready",
            epoch=self._node.epoch,
            outages=responder.list_outages(),
            unready_restarts=responder.list_unready_restarts(),
            gateway=GatewayStatus(serving=True, delivery_failures=failures),
        )
        self.publish(topics.WORKER.at(NODE, worker=topics.ALL), status)

    async def _deliver(self, _url, title, body, severity, *, is_urgent):
        if self.is_refusing:
            self.refused_since = self.refused_since or self.host.seconds
            return "the service is unavailable"
        self.refused_since = None
        self.messages.append(Delivery(self.host.seconds, title, body, severity, is_urgent))
        return None

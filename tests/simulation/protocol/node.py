"""Run the real workers, supervisor, journals and bus code as processes that can be killed."""

import asyncio
import sqlite3
from contextlib import AsyncExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace

import pytest
from tests.simulation.protocol import broker as fake_client
from tests.simulation.protocol.broker import Connection

from evictd.bus import mqtt, receive_queue, retain_flag_monitor, sender, side_connection
from evictd.bus.address import Address
from evictd.core.effects import ControllerEffect
from evictd.framework import health, supervisor
from evictd.framework.journal import sqlite
from evictd.framework.supervisor import Process, WorkerSpec
from evictd.interfaces.simulation.node import BOOT_ID, CollectorWorker
from evictd.rules.eviction_requests.state import TargetState
from evictd.system.concurrency import inline
from evictd.system.storage.stored_holds import read_stored_holds
from evictd.workers.controller.service import Controller
from evictd.workers.evaluator.service import Evaluator
from evictd.workers.evictor.service import Evictor
from evictd.workers.responder.policy.state import ResponderEffect, StopState
from evictd.workers.responder.service import DefaultResponder
from evictd_schemas.topics import Role

CURRENT_PROCESS = ContextVar("current_process")


@dataclass(kw_only=True)
class WorkerProcess:
    """One run of some workers. Once it is killed, nothing that it does has an effect."""

    roles: tuple
    network_seconds: float
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
    connections: list = field(default_factory=list)
    is_killed: bool = False
    task: asyncio.Task = None
    supervisor: object = None


class Journal(sqlite.SqliteJournal):
    """The real journal on a disk that takes virtual time, and that can be full."""

    def __init__(self, node, *arguments):
        super().__init__(*arguments)
        self._node = node
        self._process = CURRENT_PROCESS.get()

    async def _in_thread(self, function, _threads=None):
        if not self._process.is_killed:
            await asyncio.sleep(self._node.disk_seconds)
        if self._process.is_killed:
            raise asyncio.CancelledError
        return function()

    def _write_batch(self, batch):
        if self._node.is_disk_full:
            raise sqlite3.OperationalError("database or disk is full")
        super()._write_batch(batch)


class Node:
    """A host's worker processes. `listener` sees the bus as the controller does."""

    def __init__(self, machine, rules, broker, directory, *, clock, random, listener):
        self.directory = directory
        self.is_disk_full = False
        self.disk_seconds = random.choice((0.001, 0.01, 0.04))
        self.processes = {}
        self._machine = machine
        self._rules = rules
        self._broker = broker
        self._clock = clock
        self._random = random
        self._listener = listener
        self._started = []

    @contextmanager
    def patched(self):
        """Replace the sockets, threads, clocks and random numbers that the workers use."""
        time = SimpleNamespace(
            monotonic=asyncio.get_running_loop().time,
            time=self._read_time,
            time_ns=lambda: int(self._read_time() * 1e9),
        )
        replacements = {
            (mqtt, side_connection): {
                "connect": self._connect,
                "receive": Connection.receive,
                "get_socket": lambda _client: None,
            },
            (mqtt, retain_flag_monitor): {"subscribe": Connection.subscribe},
            (mqtt,): {
                "ping": Connection.ping,
                "random": SimpleNamespace(SystemRandom=lambda: self._random),
            },
            (sender,): {"publish_nowait": Connection.publish_nowait},
            (supervisor, health): {"in_thread": inline},
            (supervisor, sqlite, sender, receive_queue): {"time": time},
            (supervisor._Supervisor,): {"_monitor_topics": lambda _self: asyncio.sleep(0)},
        }
        with pytest.MonkeyPatch.context() as patch:
            for modules, values in replacements.items():
                for module in modules:
                    for name, value in values.items():
                        patch.setattr(module, name, value)
            yield

    def start(self, roles):
        delay_seconds = self._random.choice((0.0002, 0.002, 0.02))
        process = self.processes[roles] = WorkerProcess(roles=roles, network_seconds=delay_seconds)
        process.task = asyncio.create_task(self._run(process))
        self._started.append(process)

    def kill(self, roles):
        process = self.processes.pop(roles)
        process.is_killed = True
        for connection in process.connections:
            connection.kill()
        process.task.cancel()

    async def stop(self, roles):
        """Shut a process down, as SIGTERM does."""
        process = self.processes.pop(roles)
        process.stopping.set()
        await process.task

    async def close(self):
        """End all processes, and raise the exception of any that has crashed by itself."""
        for roles in tuple(self.processes):
            self.kill(roles)
        await asyncio.wait([process.task for process in self._started])
        for process in self._started:
            if not process.task.cancelled():
                process.task.result()

    def find_process(self, role):
        """Return the running process that has a role, if any."""
        return next((item for item in self.processes.values() if role in item.roles), None)

    def is_connected(self, role):
        process = self.find_process(role)
        running = None if process is None else process.supervisor
        return running is not None and self._broker.is_running and running._is_connected()

    def delete_journal(self, role):
        for path in self.directory.glob(f"{role}.journal*"):
            path.unlink()

    def _read_time(self):
        return self._clock.now().utc.timestamp()

    def _connect(self, _address, _client_id, will=None):
        return fake_client.connect(self._broker, CURRENT_PROCESS.get(), will)

    async def _run(self, process):
        CURRENT_PROCESS.set(process)
        specs = [spec for spec in self._list_specs() if spec.role in process.roles]
        settings = Process(
            node=self._machine.node,
            address=Address(host="broker"),
            rules={self._machine.node: self._rules}.get,
            state_directory=self.directory,
            listeners=(self._listener,) if Role.CONTROLLER in process.roles else (),
        )

        async with AsyncExitStack() as stack:
            journals = {}
            for spec in filter(lambda spec: spec.state, specs):
                path = self.directory / f"{spec.role}.journal"
                journal = Journal(self, path, spec.state, spec.effects)
                stack.callback(journal._store.close)
                journals[spec.role] = await stack.enter_async_context(journal)
            process.supervisor = supervisor._Supervisor(settings, specs, journals, self._clock)
            await process.supervisor.run(process.stopping)

    def _list_specs(self):
        responder = partial(
            DefaultResponder,
            runtimes=(self._machine,),
            hold_file=self.directory / "hold",
            read_stored_holds=partial(read_stored_holds, self.directory, self._machine.node),
        )
        evictor = partial(Evictor, holds_path=self.directory / "accepted-holds.json")
        return (
            WorkerSpec(role=Role.COLLECTOR, build=partial(CollectorWorker, self._machine)),
            WorkerSpec(role=Role.EVALUATOR, build=Evaluator),
            WorkerSpec(role=Role.EVICTOR, build=evictor),
            WorkerSpec(
                role=Role.CONTROLLER,
                build=partial(Controller, boot_id=BOOT_ID),
                state=TargetState,
                effects=ControllerEffect,
            ),
            WorkerSpec(
                role=Role.RESPONDER, build=responder, state=StopState, effects=ResponderEffect
            ),
        )

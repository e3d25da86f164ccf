"""A test harness that runs the real workers against a simulated host on virtual time."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import anyio
import msgspec
from anyio.abc import TaskGroup
from tests.bus_recorder import BusRecorder

from evictd.bus import Router
from evictd.core.compiled_config import Rules
from evictd.interfaces.simulation.node import (
    BUILDERS,
    SimulatedCollector,
    SimulatedMachine,
    SimulatedNode,
)
from evictd.system.clock import LoopClock
from evictd_schemas.topics import Role

NODE = "edge-7"


class EventLog(BusRecorder):
    """Records bus messages and filters events by worker."""

    def reasons(self, worker: Role) -> list[str]:
        """Return the reasons of a worker's events in order, deduplicated by event ID."""
        seen = {event.id: event for event in self.events() if event.source.endswith(f"/{worker}")}
        return [str(event.data["reason"]) for event in seen.values()]


class Harness:
    """A simulated host with its bus, clock and workers."""

    def __init__(self, machine: SimulatedMachine, rules: Rules) -> None:
        self.machine = machine
        self.router, self.clock, self.event_log = Router(), LoopClock(), EventLog()
        self.router.attach(self.event_log)
        self._node = SimulatedNode(
            machine=machine,
            rules=lambda name: rules if name == machine.node else None,
            clock=self.clock,
            bus=self.router,
        )

    @asynccontextmanager
    async def running(self, *excluded: Role) -> AsyncIterator[TaskGroup]:
        """Run the collector and all workers except `excluded`; cancel them on exit."""
        async with anyio.create_task_group() as tasks:
            for role in BUILDERS:
                if role not in excluded:
                    tasks.start_soon(self.run_worker, role)
            tasks.start_soon(SimulatedCollector(self.machine, self.router, self.clock).run)
            yield tasks
            tasks.cancel_scope.cancel()

    @asynccontextmanager
    async def running_with_restart(self, role: Role, seconds: float) -> AsyncIterator[None]:
        """Run all workers, cancelling one after `seconds` and restarting it a second later."""
        async with self.running(role) as tasks:
            with anyio.move_on_after(seconds):
                await self.run_worker(role)
            await anyio.sleep(1)
            tasks.start_soon(self.run_worker, role)
            yield

    async def run_worker(self, role: Role) -> None:
        """Run a new instance of a worker with its existing journal."""
        await self._node.worker(role).run()

    def retained(self, topic: str, kind: Any) -> Any:
        """Decode a topic's retained message, or return None if there is none."""
        payload = self.router.retained.get(topic)
        return None if payload is None else msgspec.json.decode(payload, type=kind)

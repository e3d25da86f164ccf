"""A simulated host, its collector, and two ways to run it with the real workers.

`SimulatedMachine` is a `Runtime` whose workloads follow scripted memory curves. `SimulatedNode`
runs the workers around it on an in-memory bus, for the demo and tests. `run_simulated_node`
connects it to a real broker, where another evictd instance makes the decisions.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any
from uuid import UUID, uuid5

import anyio
import msgspec

from evictd.app.extensions import NodeExtensions
from evictd.bus import Bus, Delivery, RetainedSnapshot, Router, attached
from evictd.bus.address import Address
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import Rules
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import MIB
from evictd.core.time import Now
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import Journal, MemoryJournal
from evictd.framework.supervisor import Process, WorkerSpec, run_workers
from evictd.messages.demo_detection import SIMULATED_MACHINE
from evictd.runtimes import Change, ChangeKind, Listing, Workload
from evictd.system.clock import Clock, SystemClock
from evictd.system.concurrency import DECODE_ERRORS, inline, wait_for_stop_signal
from evictd.workers.controller.service import Controller
from evictd.workers.evaluator.service import Evaluator
from evictd.workers.evictor.service import Evictor
from evictd.workers.responder.policy.state import ResponderEffect, StopState
from evictd.workers.responder.service import DefaultResponder
from evictd_schemas import (
    DeclaredResponder,
    MemoryStatistics,
    Observation,
    Pod,
    PodReference,
    PodStatistics,
    Pressure,
    ProcessStatistics,
    SignalReading,
    topics,
)
from evictd_schemas.topics import Role

UID_NAMESPACE = UUID("8f7a3b52-6f0e-5c53-9c1c-6c2b7d1c4e11")
"""Namespace for deterministic workload UIDs, which are the same on every run."""
BOOT_ID = str(uuid5(UID_NAMESPACE, "boot"))

Curve = Callable[[float], float]
"""Maps the seconds since a workload started to its memory usage in MiB."""

PERIOD_SECONDS_MIN = 0.25
"""Minimum interval between observations, which limits the message rate."""
Worker = Evaluator | Evictor | Controller | DefaultResponder


def steady(mib: float) -> Curve:
    """Return a memory curve with constant usage."""
    return lambda _seconds: mib


def growing(start_mib: float, mib_per_second: float, top_mib: float) -> Curve:
    """Return a memory curve that grows linearly from `start_mib` to `top_mib`."""
    return lambda seconds: min(top_mib, start_mib + mib_per_second * max(0.0, seconds))


def stepping(mib: float, at_seconds: float, then_mib: float) -> Curve:
    """Return a memory curve that jumps from `mib` to `then_mib` at `at_seconds`."""
    return lambda seconds: mib if seconds < at_seconds else then_mib


@dataclass(kw_only=True)
class SimulatedWorkload:
    """A workload with scripted memory usage.

    It exits `stop_seconds` after SIGTERM, or is killed when its grace period ends.
    """

    namespace: str
    name: str
    memory: Curve
    request_mib: int = 0
    priority: int = 0
    critical: bool = False
    protected: bool = False
    restart_above: str = ""
    restore: str = "auto"
    action: str = "stop"
    group: str | None = None
    depends_on: tuple[str, ...] = ()
    starts_at_seconds: float = 0
    stop_seconds: float = 0.2
    grace_seconds: int = 10
    responders: tuple[DeclaredResponder, ...] = ()
    instance: int = 1
    started_at_seconds: float | None = None
    stopped: bool = False

    @property
    def uid(self) -> str:
        """The UID of the current instance, which changes on every restart."""
        return str(uuid5(UID_NAMESPACE, f"{self.namespace}/{self.name}/{self.instance}"))

    @property
    def reference(self) -> PodReference:
        """The namespace, name and UID of the current instance."""
        return PodReference(namespace=self.namespace, name=self.name, uid=self.uid)


@dataclass(kw_only=True)
class SimulatedMachine:
    """A host with simulated memory and workloads. Its time advances only through `observe`."""

    node: str
    memory_mib: int
    workloads: list[SimulatedWorkload] = field(default_factory=list)
    interval_seconds: float = 1.0
    name: str = "simulated"
    killed: list[PodReference] = field(default_factory=list)
    """Every workload instance terminated by `stop`, in order."""
    _changes: anyio.Event | None = None
    _now_seconds: float = 0

    def add(self, workload: SimulatedWorkload) -> SimulatedWorkload:
        """Add a workload to the host and return it."""
        self.workloads.append(workload)
        return workload

    def observe(self, now: Now, sequence: int | None = None) -> Observation:
        """Advance to `now` and return the Observation that a collector would publish."""
        self._now_seconds = now.boot_seconds
        pods = tuple(self._build_pod(workload, now.utc) for workload in self._running())
        available = self.memory_mib * MIB - sum(self._used_bytes(item) for item in self._running())
        reading = SignalReading(
            available=max(0, available),
            capacity=self.memory_mib * MIB,
            time=now.utc,
            views={"working_set": max(0, available), "mem_available": max(0, available)},
        )
        return Observation(
            node=self.node,
            time=now.utc,
            sequence=sequence,
            boot_id=BOOT_ID,
            uptime_seconds=now.boot_seconds,
            interval_seconds=self.interval_seconds,
            signals={MEMORY_AVAILABLE: reading},
            pods=pods,
        )

    async def list(self) -> Listing:
        """List the running workloads."""
        return Listing(
            workloads=tuple(
                Workload(pod=self._build_pod(workload, None)) for workload in self._running()
            )
        )

    async def watch(self) -> AsyncIterator[Change]:
        """Yield a change notification whenever a workload is started or stopped."""
        while True:
            self._changes = self._changes or anyio.Event()
            await self._changes.wait()
            yield Change(kind=ChangeKind.LOST)

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Simulate SIGTERM, followed by SIGKILL if the workload outlasts its grace period."""
        workload = self._find(pod.namespace, pod.name)
        if workload is None:
            return StopOutcome(result=StopResult.NOT_FOUND, why="the workload is no longer running")
        if workload.uid != pod.uid:
            return StopOutcome(
                result=StopResult.OTHER_UID, why="the workload has restarted with a new UID"
            )
        grace = workload.grace_seconds if grace_seconds is None else grace_seconds
        await anyio.sleep(min(workload.stop_seconds, grace))
        killed = workload.stop_seconds > grace
        if workload.uid == pod.uid and not workload.stopped:
            workload.stopped = True
            self.killed.append(pod)
            self._notify_watchers()
        return StopOutcome(
            result=StopResult.GONE, why="SIGKILL after the grace period" if killed else "SIGTERM"
        )

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Start a new instance of a stopped workload."""
        del runtime_id
        for workload in self.workloads:
            if (workload.namespace, workload.name) == (namespace, name):
                return self._start_workload(workload)
        return StartOutcome(result=StartResult.NOT_FOUND, why="the workload does not exist")

    async def close(self) -> None:
        """Do nothing: a simulated runtime has no resources to release."""

    def _start_workload(self, workload: SimulatedWorkload) -> StartOutcome:
        if not workload.stopped:
            return StartOutcome(result=StartResult.RUNNING)
        workload.instance += 1
        workload.stopped = False
        workload.started_at_seconds = None
        self._notify_watchers()
        return StartOutcome(result=StartResult.STARTED)

    def _notify_watchers(self) -> None:
        if self._changes is not None:
            self._changes.set()
            self._changes = None

    def _find(self, namespace: str, name: str) -> SimulatedWorkload | None:
        for workload in self._running():
            if (workload.namespace, workload.name) == (namespace, name):
                return workload
        return None

    def _running(self) -> tuple[SimulatedWorkload, ...]:
        running = tuple(
            workload
            for workload in self.workloads
            if not workload.stopped and workload.starts_at_seconds <= self._now_seconds
        )
        for workload in running:
            if workload.started_at_seconds is None:
                workload.started_at_seconds = self._now_seconds
        return running

    def _used_bytes(self, workload: SimulatedWorkload) -> int:
        started = workload.started_at_seconds or 0.0
        return int(workload.memory(self._now_seconds - started) * MIB)

    def _build_pod(self, workload: SimulatedWorkload, time: datetime | None) -> Pod:
        return Pod(
            namespace=workload.namespace,
            name=workload.name,
            uid=workload.uid,
            runtime=self.name,
            runtime_id=f"{workload.name}-{workload.instance}",
            priority=workload.priority,
            critical=workload.critical,
            protected=workload.protected,
            restart_above=workload.restart_above,
            labelled=True,
            restore=workload.restore,
            action=workload.action,
            group=workload.group,
            depends_on=workload.depends_on,
            termination_grace_period_seconds=workload.grace_seconds,
            requests={"memory": workload.request_mib * MIB} if workload.request_mib else {},
            eviction_responders=workload.responders,
            stats=PodStatistics(
                memory=MemoryStatistics(time=time, working_set_bytes=self._used_bytes(workload)),
                process_stats=ProcessStatistics(process_count=1),
            ),
        )


class SimulatedCollector:
    """Periodically publishes a simulated host's memory and workload statistics.

    Like the real collector, it numbers its observations, honors `nextObservationSeconds`, and
    samples early when an eviction, disk cleanup or restore changes status.
    """

    def __init__(self, machine: SimulatedMachine, bus: Bus, clock: Clock) -> None:
        self._machine = machine
        self._bus = bus
        self._clock = clock
        self._sample_requested = anyio.Event()
        self._next_seconds = machine.interval_seconds
        self._sequence = int(clock.now().utc.timestamp() * 1000)

    @property
    def filters(self) -> Sequence[str]:
        node = self._machine.node
        return (
            topics.PRESSURE.at(node),
            topics.EVICTION.everywhere(node),
            topics.ORDER_STATUS.everywhere(node),
        )

    def deliver(self, delivery: Delivery) -> None:
        if delivery.topic != topics.PRESSURE.at(self._machine.node):
            self._sample_requested.set()
        elif delivery.payload:
            with suppress(*DECODE_ERRORS):  # the next sample produces a new Pressure
                self._update_interval(msgspec.json.decode(delivery.payload, type=Pressure))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing once all retained messages have arrived: there is no state to recover."""

    def _update_interval(self, pressure: Pressure) -> None:
        requested = pressure.next_observation_seconds
        self._next_seconds = self._machine.interval_seconds if requested is None else requested

    async def run(self) -> None:
        """Publish observations periodically until cancelled."""
        with attached(self._bus, self):
            while True:
                self.sample()
                await self._wait_for_next_sample()

    def sample(self) -> None:
        """Publish one observation now."""
        self._sequence += 1
        observation = self._machine.observe(self._clock.now(), self._sequence)
        topic = topics.OBSERVATION.at(self._machine.node)
        self._bus.publish(topic, msgspec.json.encode(observation), retain=True, publisher=self)

    async def _wait_for_next_sample(self) -> None:
        await anyio.sleep(PERIOD_SECONDS_MIN)
        delay_seconds = min(self._next_seconds, self._machine.interval_seconds) - PERIOD_SECONDS_MIN
        with anyio.move_on_after(max(0.0, delay_seconds)):
            await self._sample_requested.wait()
        self._sample_requested = anyio.Event()


BUILDERS: Mapping[Role, Callable[[WorkerContext[Any, Any, Any], SimulatedMachine], Worker]] = {
    Role.CONTROLLER: lambda context, _: Controller(context),
    Role.EVICTOR: lambda context, _: Evictor(context),
    Role.EVALUATOR: lambda context, _: Evaluator(context),
    Role.RESPONDER: lambda context, machine: DefaultResponder(context, (machine,)),
}


@dataclass(kw_only=True)
class SimulatedNode:
    """The real evaluator, evictor, controller and responder, running against a simulated host.

    Journals are kept in memory and survive worker restarts.
    """

    machine: SimulatedMachine
    rules: Callable[[str], Rules | None]
    clock: Clock
    bus: Bus = field(default_factory=Router)
    epoch: int = 1
    journals: dict[Role, Journal[Any, Any]] = field(default_factory=dict)

    def worker(self, role: Role) -> Worker:
        """Create a worker as after a restart, keeping its journal and raising its epoch."""
        self.epoch += 1
        inbox: Inbox[Any] = Inbox(self.clock)
        context: WorkerContext[Any, Any, Any] = WorkerContext(
            node=self.machine.node,
            scope=self.machine.node,
            bus=self.bus,
            epoch=Epoch(self.epoch),
            inbox=inbox,
            clock=self.clock,
            journal=self.journals.setdefault(role, MemoryJournal()),
            run_blocking=inline,
            rules=self.rules,
        )
        return BUILDERS[role](context, self.machine)

    async def run(self) -> None:
        """Run all four workers until cancelled."""
        async with anyio.create_task_group() as workers:
            for role in BUILDERS:
                workers.start_soon(self.worker(role).run)


class CollectorWorker:
    """Adapts `SimulatedCollector` to the worker interface of `run_workers`."""

    def __init__(self, machine: SimulatedMachine, context: WorkerContext[Any, Any, Any]) -> None:
        self._collector = SimulatedCollector(machine, context.bus, context.clock)

    async def run(self) -> None:
        """Publish observations until cancelled."""
        await self._collector.run()


async def run_simulated_node(
    machine: SimulatedMachine,
    rules: Callable[[str], Rules | None],
    address: Address,
    state_directory: Path,
) -> None:
    """Run a simulated host's collector and responder against a broker until SIGTERM.

    `rules` looks up the node's eviction settings, which the responder checks before acting. Each
    worker has its own connection, because a combined `all` worker would stop other evictd instances
    from making decisions for this node.
    """
    stopping = asyncio.Event()
    now_seconds = SystemClock().now().boot_seconds
    for workload in machine.workloads:
        workload.starts_at_seconds += now_seconds
    specs = (
        WorkerSpec(role=Role.COLLECTOR, build=partial(CollectorWorker, machine), home_only=True),
        WorkerSpec(
            role=Role.RESPONDER,
            build=lambda context: DefaultResponder(context, (machine,)),
            state=StopState,
            effects=ResponderEffect,
            home_only=True,
        ),
    )
    process = Process(
        node=machine.node,
        address=address,
        rules=rules,
        state_directory=state_directory,
        machine=SIMULATED_MACHINE,
        extensions=NodeExtensions(),
    )
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(_stop_on_signal, stopping)
        for spec in specs:
            tasks.start_soon(partial(run_workers, process, (spec,), stopping=stopping))


async def _stop_on_signal(stopping: asyncio.Event) -> None:
    await wait_for_stop_signal()
    stopping.set()

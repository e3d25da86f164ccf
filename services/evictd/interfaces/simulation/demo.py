"""Run `evictd demo`: soft and hard evictions on a simulated host, in under a minute.

The demo scripts only the workloads' behavior. The real workers make the decisions, and the output
shows the messages that they publish.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime

import anyio
import msgspec
from anyio.abc import TaskGroup

from evictd.bus import Bus, Delivery, RetainedSnapshot, Router, attached
from evictd.core.compiled_config import KUBELET, Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import MIB
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.core.text.plain_words import name_participant
from evictd.interfaces.simulation.node import (
    SimulatedCollector,
    SimulatedMachine,
    SimulatedNode,
    SimulatedWorkload,
    growing,
    steady,
    stepping,
)
from evictd.system.clock import Clock, SystemClock
from evictd_schemas import DeclaredResponder, Event, Eviction, Observation, Report, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import event_title
from evictd_schemas.values.decision import Candidates, Mode
from evictd_schemas.values.eviction import ResponderState

NODE = "demo-1"
DRAIN_RESPONDER = "demo.evictd.io/save"
HARD_MIB = 500
SOFT_MIB = 1024
DB_GROWS_SECONDS = 13.0
DB_SHRINKS_SECONDS = 36.0
DURATION_SECONDS = 44.0
"""The demo ends after this time, even if work is still in progress."""
Printer = Callable[[str], None]


class DrainResponder:
    """A demo responder that simulates saving a workload's data before it is stopped.

    Once Active, it reports progress `steps` times, `step_seconds` apart, and then completes.
    """

    def __init__(
        self,
        node: str,
        name: str,
        bus: Bus,
        clock: Clock,
        *,
        steps: int = 3,
        step_seconds: float = 1.0,
    ) -> None:
        self._node = node
        self.name = name
        self._bus = bus
        self._clock = clock
        self._steps = steps
        self._step_seconds = step_seconds
        self._draining: dict[str, anyio.CancelScope] = {}
        self._tasks: TaskGroup | None = None

    @property
    def filters(self) -> Sequence[str]:
        return (topics.EVICTION.everywhere(self._node),)

    def deliver(self, delivery: Delivery) -> None:
        parsed = topics.parse(delivery.topic)
        if parsed is None or self._tasks is None:
            return
        eviction = (
            msgspec.json.decode(delivery.payload, type=Eviction) if delivery.payload else None
        )
        if eviction is not None and self._is_active(eviction):
            if eviction.metadata.uid not in self._draining:
                self._draining[eviction.metadata.uid] = anyio.CancelScope()
                self._tasks.start_soon(self._drain, eviction)
        elif eviction is not None and eviction.metadata.uid in self._draining:
            self._draining.pop(eviction.metadata.uid).cancel()

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: this responder has no state to recover."""

    async def run(self) -> None:
        """Respond to Evictions until cancelled."""
        async with anyio.create_task_group() as self._tasks:
            with attached(self._bus, self):
                await anyio.sleep_forever()

    def _is_active(self, eviction: Eviction) -> bool:
        return any(
            entry.name == self.name and entry.state == ResponderState.ACTIVE
            for entry in eviction.status.target_responders
        )

    async def _drain(self, eviction: Eviction) -> None:
        with self._draining[eviction.metadata.uid]:
            for step in range(1, self._steps + 1):
                await anyio.sleep(self._step_seconds)
                self._report(eviction, f"saved {step} of {self._steps} parts", None)
            self._report(eviction, "all data saved", self._clock.now().utc)

    def _report(self, eviction: Eviction, message: str, completed: datetime | None) -> None:
        report = Report(
            eviction_uid=eviction.metadata.uid,
            heartbeat_time=self._clock.now().utc,
            completion_time=completed,
            message=message,
        )
        topic = topics.REPORT.at(
            self._node,
            namespace=eviction.metadata.namespace,
            name=eviction.metadata.name,
            **topics.levels(self.name),
        )
        self._bus.publish(topic, msgspec.json.encode(report), retain=True, publisher=self)


def build_machine(*, drains: bool = True) -> SimulatedMachine:
    """Create a simulated 4 GiB host running a web shop.

    A batch job grows slowly and, if `drains` is set, has a responder. A cache grows in a burst.
    The database takes the batch job's memory for a while; when it shrinks, the job is restored.
    """
    shop = SimulatedMachine(node=NODE, memory_mib=4096)
    busy = stepping(1200, DB_GROWS_SECONDS, 1750)
    shop.add(
        SimulatedWorkload(
            namespace="shop",
            name="db",
            memory=lambda seconds: 800 if seconds >= DB_SHRINKS_SECONDS else busy(seconds),
            request_mib=1024,
            priority=1000,
        )
    )
    shop.add(SimulatedWorkload(namespace="shop", name="web", memory=steady(700), request_mib=800))
    shop.add(
        SimulatedWorkload(
            namespace="shop",
            name="batch",
            memory=growing(600, 110, 1250),
            request_mib=600,
            responders=(DeclaredResponder(name=DRAIN_RESPONDER, priority=10000),) if drains else (),
        )
    )
    shop.add(
        SimulatedWorkload(
            namespace="shop",
            name="cache",
            memory=growing(200, 500, 1350),
            restore="manual",
            request_mib=256,
            starts_at_seconds=22,
        )
    )
    return shop


def rules_for(node: str) -> Callable[[str], Rules | None]:
    """Return a function that maps `node` to the demo's rules, and other nodes to None."""
    return lambda name: _build_rules(node) if name == node else None


def _build_rules(node: str) -> Rules:
    """Build the demo's eviction settings: hard below 500 MiB free, soft below 1 GiB for 3 s."""
    return Rules(
        node=node,
        mode=Mode.ACT,
        profile=KUBELET,
        candidates=Candidates.ALL,
        thresholds=(
            Threshold(
                signal=MEMORY_AVAILABLE,
                value=Amount(quantity=HARD_MIB * MIB, text=f"{HARD_MIB}Mi"),
            ),
            Threshold(
                signal=MEMORY_AVAILABLE,
                value=Amount(quantity=SOFT_MIB * MIB, text="1Gi"),
                grace_seconds=3,
            ),
        ),
        transition_seconds=6,
        maximum_pod_grace_seconds=10,
    )


class EventPrinter:
    """A bus listener that prints events and responder reports as they arrive."""

    def __init__(self, echo: Printer, clock: Clock) -> None:
        self._echo = echo
        self._clock = clock
        self._start_seconds = clock.now().boot_seconds
        self._available_mib: int | None = None

    @property
    def filters(self) -> Sequence[str]:
        return (
            topics.OBSERVATION.at(NODE),
            topics.EVENT.everywhere(NODE),
            topics.REPORT.everywhere(NODE),
        )

    def deliver(self, delivery: Delivery) -> None:
        parsed = topics.parse(delivery.topic)
        if parsed is None or not delivery.payload:
            return
        message = msgspec.json.decode(delivery.payload, type=parsed.kind.message)
        match message:
            case Observation():
                self._record_memory(message)
            case Event():
                data = read_data(message)
                self.print_row(event_title(data.reason, is_restart=data.is_restart), data.message)
            case _:
                if message.message:
                    self.print_row(name_participant(parsed.participant), message.message)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing once all retained messages have arrived: the demo starts without any."""

    def print_row(self, reason: str, text: str) -> None:
        """Print a message with the elapsed time and the available memory."""
        seconds = self._clock.now().boot_seconds - self._start_seconds
        self._echo(f"{seconds:5.1f}s  {self._format_memory():>9}  {reason:<28} {text}")

    def _record_memory(self, observation: Observation) -> None:
        available = observation.signals[MEMORY_AVAILABLE].available
        self._available_mib = int(available) // MIB

    def _format_memory(self) -> str:
        return "" if self._available_mib is None else f"{self._available_mib} MiB"


async def run_demo(echo: Printer, clock: Clock) -> None:
    """Run the demo with the real workers on an in-memory bus."""
    bus: Bus = Router()
    shop = build_machine()
    origin = clock.now().boot_seconds
    for workload in shop.workloads:
        workload.starts_at_seconds += origin
    printer = EventPrinter(echo, clock)
    bus.attach(printer)
    echo(f"Simulating a host with 4 GiB of memory ({datetime.now(UTC):%Y-%m-%d %H:%M} UTC).")
    echo(f"Hard threshold: {HARD_MIB} MiB available. Soft threshold: {SOFT_MIB} MiB for 3 s.")
    node = SimulatedNode(machine=shop, rules=rules_for(NODE), clock=clock, bus=bus)
    with anyio.move_on_after(DURATION_SECONDS):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(node.run)
            tasks.start_soon(DrainResponder(NODE, DRAIN_RESPONDER, bus, clock).run)
            tasks.start_soon(SimulatedCollector(shop, bus, clock).run)
    echo("Demo finished. A running evictd publishes these events over MQTT: evictd/v1/+/events/#")


def run(echo: Printer) -> None:
    """Run the demo in real time, passing each output line to `echo`."""
    anyio.run(run_demo, echo, SystemClock())

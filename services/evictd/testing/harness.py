"""A test harness that runs a responder against the real controller, without a broker.

The test adds workloads and requests evictions. The harness uses the event loop's clock, so with
virtual time (for example, looptime) long deadlines pass instantly.

    async with responder_harness(Responder(name="acme.io/drain", respond=drain)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        assert harness.reports("web")[-1].message == "everything is saved"
        eviction = await harness.finish("web")
"""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any, cast
from uuid import UUID, uuid5

import anyio
import msgspec
from anyio.abc import TaskGroup

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.revision_counter import Epoch
from evictd.core import structs
from evictd.core.backoff import BackOff
from evictd.core.compiled_config import Rules
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.responder.api import Responder
from evictd.responder.broker_connection import ResponderIdentity, ResponderPresence
from evictd.responder.handler_runner import ResponderRunner
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.controller.responder_presence import awaits_stop
from evictd.workers.controller.service import Controller
from evictd_schemas import (
    DeclaredResponder,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    Observation,
    Pod,
    PodTarget,
    Reason,
    Report,
    Target,
    topics,
)
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NODE = "stage-1"
NAMESPACE = "shop"
REQUESTER = "stage.evictd.io/mover"
HARD_REQUESTER = "evictd.io/node-pressure"
"""A requester that is allowed to request Hard evictions."""
UID_NAMESPACE = UUID("a2f1c0de-6f0b-5a53-9c52-3b7d7d0f7a55")
"""UUID namespace that makes workload UIDs reproducible across test runs."""
PRIORITY = 10_000
POLL_SECONDS = 0.05
POLL_SECONDS_MAX = 1.0
"""The polling interval of `until` doubles up to this limit."""
UNTIL_SECONDS = 7_200.0
"""Default timeout of `until`, long enough for the deadlines of three responders to expire."""


class ResponderHarness:
    """An in-memory node for testing a responder.

    `name` arguments are workload names in the namespace `shop`.
    """

    def __init__(self, responder: Responder, tasks: TaskGroup) -> None:
        self.responder = responder
        self.bus = Router()
        self.clock = LoopClock()
        self._tasks = tasks
        self._pods: dict[str, Pod] = {}
        self._instance_count = 0
        self._sequence = 0
        self._reports: list[tuple[str, Report]] = []
        self._responder_scope: anyio.CancelScope | None = None
        self._responder_exited = anyio.Event()
        self._presence = self._create_presence()
        self.runner = self._create_runner()
        """The runner that calls the responder's handlers."""

    def eviction(self, name: str) -> Eviction | None:
        """Return the workload's latest Eviction, or None if it has none."""
        matching = [
            item
            for item in self.evictions()
            if item.spec.target.pod and item.spec.target.pod.name == name
        ]
        return max(matching, key=lambda item: (item.epoch, item.rev), default=None)

    def evictions(self) -> list[Eviction]:
        """Return all Evictions, including finished ones."""
        return [
            msgspec.json.decode(payload, type=Eviction)
            for topic, payload in self.bus.retained.items()
            if topics.matches(topics.EVICTION.everywhere(NODE), topic)
        ]

    def state(self, name: str) -> str | None:
        """Return the responder's state in the workload's Eviction, or None if it has no entry."""
        eviction = self.eviction(name)
        chain = () if eviction is None else eviction.status.target_responders
        return next((item.state for item in chain if item.name == self.responder.name), None)

    def reports(self, name: str) -> list[Report]:
        """Return all reports that the responder published for a workload, oldest first."""
        return [report for pod, report in self._reports if pod == name]

    async def evict(self, name: str, *, dry_run: bool = False, **fields: Any) -> None:
        """Request a workload's eviction, first adding the workload if it does not exist.

        `fields` are passed to the request spec, for example `type` or `deadline_seconds`.
        """
        if name not in self._pods:
            await self.add(name)
        await self._request(REQUESTER, name, dry_run=dry_run, **fields)

    async def add(
        self, name: str, *, labels: Mapping[str, str] | None = None, named: bool = True
    ) -> Pod:
        """Add a workload, replacing any instance with the same name.

        With `named`, the workload declares the responder. Otherwise the responder's selector must
        match its labels.
        """
        self._instance_count += 1
        declared = DeclaredResponder(
            name=self.responder.name, priority=self.responder.priority or PRIORITY
        )
        self._pods[name] = Pod(
            namespace=NAMESPACE,
            name=name,
            uid=str(uuid5(UID_NAMESPACE, f"{name} {self._instance_count}")),
            labels=dict(labels or {}),
            eviction_responders=(declared,) if named else (),
        )
        await self.observe()
        return self._pods[name]

    async def remove(self, name: str) -> None:
        """Remove a workload from the node, as if it had exited."""
        del self._pods[name]
        await self.observe()

    async def finish(self, name: str) -> Eviction:
        """Wait for the built-in responder's turn, stop the workload, and return the final Eviction.

        Until this is called, the Eviction stays open, so that a test can still withdraw it. A dry
        run leaves the workload running. Raises `TimeoutError` if that turn never comes.
        """
        await self.until(lambda: (found := self.eviction(name)) and awaits_stop(found))
        eviction = cast("Eviction", self.eviction(name))

        is_stopped = not eviction.status.dry_run
        report = Report(
            eviction_uid=eviction.metadata.uid,
            completion_time=self.clock.now().utc,
            target_gone=is_stopped,
        )
        levels = topics.levels(DEFAULT_RESPONDER)
        topic = topics.REPORT.at(NODE, namespace=NAMESPACE, name=eviction.metadata.name, **levels)
        self.bus.publish(topic, msgspec.json.encode(report), retain=True)
        await self.settle()

        if is_stopped:
            await self.remove(name)
        return cast("Eviction", self.eviction(name))

    async def withdraw(self, name: str) -> None:
        """Withdraw all eviction requests for a workload."""
        for requester in (REQUESTER, HARD_REQUESTER):
            self.bus.publish(_request_topic(requester, name), b"", retain=True)
        await self.settle()

    async def force(self, name: str) -> None:
        """Request a Hard eviction, which interrupts every responder except the built-in one."""
        await self._request(
            HARD_REQUESTER, name, type="Hard", reason=Reason(signal="memory.available")
        )

    async def observe(self) -> None:
        """Publish an Observation that lists the current workloads."""
        self._sequence += 1
        observation = Observation(
            node=NODE,
            time=self.clock.now().utc,
            sequence=self._sequence,
            signals={},
            pods=tuple(self._pods.values()),
        )
        self.bus.publish(topics.OBSERVATION.at(NODE), msgspec.json.encode(observation), retain=True)
        await self.settle()

    async def lose_contact(self) -> None:
        """Simulate a broker outage long enough to cancel the responder's handlers."""
        self.runner.set_broker_reachable(reachable=False)
        await self.settle()

    async def find_contact(self) -> None:
        """Simulate reconnecting to the broker."""
        self.runner.set_broker_reachable(reachable=True)
        await self.settle()

    async def die(self) -> None:
        """Simulate a crash: stop the responder and publish its MQTT last will."""
        await self._stop_responder()
        self.bus.publish(self._presence.identity.topic, self._presence.will(), retain=True)
        await self.settle()

    async def restart(self) -> None:
        """Shut the responder down cleanly, if it is running, and start it with empty state."""
        await self._stop_responder()
        self._presence = self._create_presence()
        self.runner = self._create_runner()
        await self.play()

    async def play(self) -> None:
        """Start and register the responder."""
        self._responder_exited = anyio.Event()
        self._responder_scope = await self._tasks.start(self._run_responder)
        self._presence.connect()
        self.bus.publish(
            self._presence.identity.topic, self._presence.encode_status("ready"), retain=True
        )
        await self.settle()

    async def after(self, seconds: float) -> None:
        """Sleep for `seconds`, then let queued messages be processed."""
        await anyio.sleep(seconds)
        await self.settle()

    async def until(self, holds: Callable[[], object], seconds: float = UNTIL_SECONDS) -> None:
        """Wait until `holds()` is true. Raises `TimeoutError` after `seconds`."""
        back_off = BackOff(POLL_SECONDS, POLL_SECONDS_MAX)
        with anyio.fail_after(seconds):
            while not holds():  # noqa: ASYNC110 - an arbitrary condition has no event
                await anyio.sleep(back_off.pause_seconds())

    async def settle(self) -> None:
        """Sleep briefly so that the controller and responder process their queued messages."""
        await anyio.sleep(POLL_SECONDS)

    async def _run_responder(self, *, task_status: anyio.abc.TaskStatus[anyio.CancelScope]) -> None:
        with anyio.CancelScope() as scope:
            task_status.started(scope)
            await self.runner.run()
        self._responder_exited.set()

    async def _stop_responder(self) -> None:
        if self._responder_scope is not None:
            self._responder_scope.cancel()
            await self._responder_exited.wait()
            self._responder_scope = None

    async def _request(self, requester: str, name: str, **fields: Any) -> None:
        pod = self._pods[name]
        spec = EvictionRequestSpec(
            target=Target(pod=PodTarget(name=pod.name, uid=pod.uid)),
            requester=requester,
            intent="Eviction",
            **fields,
        )
        payload = msgspec.json.encode(EvictionRequest(spec=spec))
        self.bus.publish(_request_topic(requester, name), payload, retain=True)
        await self.settle()

    def _create_presence(self) -> ResponderPresence:
        self._instance_count += 1
        identity = ResponderIdentity(
            node=NODE,
            worker=Role.ANY_RESPONDER.value,
            roles=(),
            start_time=self.clock.now().utc,
            responder=self.responder,
        )
        return ResponderPresence(identity, Epoch(self._instance_count))

    def _create_runner(self) -> ResponderRunner:
        return ResponderRunner(self.responder, NODE, self.bus, self.clock, self._presence.epoch)

    def controller(self) -> Controller:
        """Create a production controller on the harness's in-memory bus."""
        inbox: Inbox[Any] = Inbox(self.clock)
        return Controller(
            WorkerContext(
                node=NODE,
                scope=NODE,
                bus=self.bus,
                epoch=Epoch(1),
                inbox=inbox,
                clock=self.clock,
                journal=MemoryJournal(),
                run_blocking=inline,
                rules=lambda node: Rules(node=node, mode=Mode.ACT),
            )
        )

    @property
    def filters(self) -> tuple[str, ...]:
        """The topic filter for the responder's reports."""
        return (topics.REPORT.everywhere(NODE, **topics.levels(self.responder.name)),)

    def deliver(self, delivery: Delivery) -> None:
        """Record a published report under its workload's name."""
        if not delivery.payload:
            return
        report = msgspec.json.decode(delivery.payload, type=Report)
        eviction = self.bus.retained.get(delivery.topic.partition("/responders/")[0])
        if eviction is not None:
            pod = msgspec.json.decode(eviction, type=Eviction).spec.target.pod
            self._reports.append(("" if pod is None else pod.name, structs.replace(report, rev=0)))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: the bus starts without retained messages."""


@asynccontextmanager
async def responder_harness(responder: Responder) -> AsyncIterator[ResponderHarness]:
    """Run a responder on an in-memory node for the duration of the block."""
    async with anyio.create_task_group() as tasks:
        harness = ResponderHarness(responder, tasks)
        harness.bus.attach(harness)
        tasks.start_soon(harness.controller().run)
        await harness.settle()
        await harness.play()
        yield harness
        tasks.cancel_scope.cancel()


def _request_topic(requester: str, name: str) -> str:
    return topics.REQUEST.at(NODE, **topics.levels(requester), namespace=NAMESPACE, name=name)

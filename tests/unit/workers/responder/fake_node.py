"""A harness that runs the built-in responder with an in-memory bus, runtime and journal."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import Rules
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.rules.eviction_requests.progress_report_merging import with_responder_status
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.disk_reclaim import Disks
from evictd.workers.responder.policy.state import ResponderEffect, ResponderInput, StopState
from evictd.workers.responder.service import DefaultResponder
from evictd_schemas import (
    Eviction,
    EvictionSpec,
    EvictionStatus,
    Metadata,
    Pod,
    PodReference,
    PodTarget,
    Reason,
    Report,
    ResponderStatus,
    Stopped,
    Target,
    TargetResponder,
    topics,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NODE = "edge-7"
START = datetime(2026, 1, 1, tzinfo=UTC)
WEB = Pod(namespace="shop", name="web", uid="", termination_grace_period_seconds=30)


def topic(name: str = "web-1") -> str:
    return topics.EVICTION.at(NODE, namespace="shop", name=name)


def report_topic(name: str = "web-1") -> str:
    domain, _, key = DEFAULT_RESPONDER.partition("/")
    return topics.REPORT.at(NODE, namespace="shop", name=name, domain=domain, key=key)


def eviction(
    pod: PodReference,
    *,
    name: str = "web-1",
    state: str = "Active",
    grace: int | None = None,
    dry_run: bool = False,
) -> Eviction:
    return Eviction(
        metadata=Metadata(namespace=pod.namespace, name=name, uid=f"uid of {name}"),
        spec=EvictionSpec(target=Target(pod=PodTarget(name=pod.name, uid=pod.uid))),
        status=EvictionStatus(
            node=NODE,
            target_responders=(TargetResponder(name=DEFAULT_RESPONDER, priority=100, state=state),),
            responders=(ResponderStatus(name=DEFAULT_RESPONDER, start_time=START),),
            grace_period_seconds=grace,
            dry_run=dry_run,
            reason=Reason(signal="memory.available"),
        ),
    )


class FakeNode:
    """A node whose bus, runtime and journal persist across responder restarts."""

    filters = ("#",)

    def __init__(self, *runtimes: Any, mode: Mode = Mode.ACT) -> None:
        self.bus = Router()
        self.runtime = FakeRuntime()
        self.runtimes = runtimes or (self.runtime,)
        self.journal: MemoryJournal[StopState, ResponderEffect] = MemoryJournal()
        self.rules = Rules(node=NODE, mode=mode)
        self.hold_file: Path | None = None
        self.addresses_file: Path | None = None
        self.restarts_file: Path | None = None
        self.disks: Disks | None = None
        self.received: list[Delivery] = []
        self.runs = 0
        self.has_controller = True
        self.bus.attach(self)

    def forget_journal(self) -> None:
        """Simulate losing the journal file."""
        self.journal = MemoryJournal()

    def deliver(self, delivery: Delivery) -> None:
        self.received.append(delivery)
        if self.has_controller and delivery.topic.endswith(DEFAULT_RESPONDER) and delivery.payload:
            asyncio.get_running_loop().call_soon(self.confirm_report, delivery.topic)

    def confirm_report(self, where):
        """Copy a report's point of no return to a requested Eviction, as the controller does."""
        eviction_topic = where.partition("/responders/")[0]
        current, report = self.retained(eviction_topic, Eviction), self.retained(where, Report)
        if current is None or report is None or not current.status.requesters:
            return

        entry = current.status.responders[-1]
        if entry.point_of_no_return != report.point_of_no_return:
            entry = msgspec.structs.replace(entry, point_of_no_return=report.point_of_no_return)
            self.publish(with_responder_status(current, entry), eviction_topic)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the end of the retained snapshot."""

    def publish(self, message: Any, where: str = "") -> None:
        payload = b"" if message is None else msgspec.json.encode(message)
        self.bus.publish(where or topic(), payload, retain=True, publisher=self)

    def reports(self, where: str = "") -> list[Report]:
        return [
            msgspec.json.decode(delivery.payload, type=Report)
            for delivery in self.received
            if delivery.topic == (where or report_topic()) and delivery.payload
        ]

    def retained(self, where: str, kind: Any) -> Any:
        payload = self.bus.retained.get(where)
        return None if payload is None else msgspec.json.decode(payload, type=kind)

    def stopped(self) -> Stopped | None:
        record: Stopped | None = self.retained(
            topics.STOPPED.at(NODE, namespace="shop", name="web"), Stopped
        )
        return record

    @asynccontextmanager
    async def run_responder(self) -> AsyncIterator[DefaultResponder]:
        """Run a responder for the duration of the block, then cancel it as if it had crashed."""
        self.runs += 1
        clock = LoopClock(START)
        inbox: Inbox[ResponderInput] = Inbox(clock)
        responder = DefaultResponder(
            WorkerContext(
                node=NODE,
                scope=NODE,
                bus=self.bus,
                epoch=Epoch(self.runs * 1000),
                inbox=inbox,
                clock=clock,
                journal=self.journal,
                run_blocking=inline,
                rules=lambda node: self.rules if node == NODE else None,
            ),
            self.runtimes,
            self.hold_file,
            self.disks,
            addresses_file=self.addresses_file,
            restarts_file=self.restarts_file,
        )
        running = asyncio.create_task(responder.run())
        await asyncio.sleep(0.1)
        try:
            yield responder
            if running.done():
                running.result()
        finally:
            running.cancel()
            await asyncio.wait([running])
            inbox.close()


async def evict_web(node: FakeNode) -> PodReference:
    """Start shop/web, evict it, and wait for its `Stopped` record."""
    web = node.runtime.begin(WEB)
    node.publish(eviction(web))
    await asyncio.sleep(1)
    assert node.stopped() is not None
    return web

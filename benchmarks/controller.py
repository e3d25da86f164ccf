"""Measure the controller's heartbeat latency and restart time by number of active Evictions.

Run `python -m benchmarks.controller` from the repository root.

The controller uses a SQLite journal and an in-memory bus. Latency runs from a responder report to
the updated Eviction, including the journal commit. Each heartbeat targets a different random
workload, because repeated reports are rate-limited. Finally, a new controller recovers from the
journal onto an empty bus.
"""

from __future__ import annotations

import asyncio
import random
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from typing import Any
from uuid import UUID

import msgspec

from evictd.controller.service import Controller
from evictd.controller.state import TargetState
from evictd.core.compiled_config import Mode, Rules
from evictd.core.effects import ControllerEffect
from evictd.core.protocol.constants import DEFAULT_RESPONDER
from evictd.infra.bus import Delivery, RetainedSnapshot, Router
from evictd.infra.clock import SystemClock
from evictd.infra.concurrency import in_thread
from evictd.infra.gc_tuning import raise_gc_threshold
from evictd.infra.journal.sqlite import SqliteJournal
from evictd.infra.revision_counter import Epoch
from evictd.infra.worker_loop import Inbox, WorkerContext
from evictd_schemas import Eviction, topics

NODE = "edge"
COUNTS = (100, 1_000, 10_000)
HEARTBEATS = 100
SETTLE_SECONDS = 10.0
"""Time for journal writes and status updates to finish before the heartbeats start."""
TIMEOUT_SECONDS = 120.0
RULES = Rules(node=NODE, mode=Mode.ACT)


class Subscriber:
    """Records the latest Evictions and which requests have a status."""

    filters = ("evictd/v1/+/evictions/+/+", "evictd/v1/+/evictionrequests/#")

    def __init__(self) -> None:
        self.evictions: dict[str, bytes] = {}
        self._statuses: set[str] = set()
        self._awaited: str | int = ""
        self._received = asyncio.Event()

    def deliver(self, delivery: Delivery) -> None:
        if delivery.topic.endswith("/status"):
            self._statuses.add(delivery.topic)
        elif delivery.topic.count("/") == 5:
            self.evictions[delivery.topic] = delivery.payload
        count = min(len(self.evictions), len(self._statuses))
        if self._awaited in (delivery.topic, count):
            self._received.set()

    def listed(self, listing: RetainedSnapshot) -> None:
        """Ignore the retained snapshot."""

    def expect(self, awaited: str | int) -> None:
        """Set what `wait` waits for: a topic, or a number of Evictions and request statuses."""
        self._awaited = awaited
        self._received.clear()

    async def wait(self) -> None:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self._received.wait()


@asynccontextmanager
async def run_controller(router: Router, folder: Path, epoch: int) -> AsyncIterator[Controller]:
    """Run a controller on the journal in `folder`."""
    clock = SystemClock()
    inbox: Inbox[Any] = Inbox(clock)
    async with SqliteJournal[TargetState, ControllerEffect](
        folder / "journal", TargetState, ControllerEffect
    ) as journal:
        context: WorkerContext[TargetState, Any, ControllerEffect] = WorkerContext(
            node=NODE,
            scope=NODE,
            bus=router,
            epoch=Epoch(epoch),
            inbox=inbox,
            clock=clock,
            journal=journal,
            run_blocking=in_thread,
            rules=lambda node: RULES if node == NODE else None,
        )
        worker = Controller(context)
        running = asyncio.create_task(worker.run())
        yield worker
        inbox.close()
        await running


def workload_uid(number: int) -> str:
    return str(UUID(int=number + 1))


def publish(router: Router, topic: str, message: dict[str, Any]) -> None:
    router.publish(topic, msgspec.json.encode(message), retain=True)


async def request_evictions(router: Router, subscriber: Subscriber, count: int) -> None:
    """Publish `count` workloads, request each one's eviction, and wait for the Evictions."""
    subscriber.expect(count)
    pods = [{"namespace": "s", "name": f"w{n}", "uid": workload_uid(n)} for n in range(count)]
    now = datetime.now(UTC).isoformat()
    observation = {"node": NODE, "time": now, "sequence": 1, "signals": {}, "pods": pods}
    publish(router, topics.OBSERVATION.at(NODE), observation)
    for number in range(count):
        segments = {"domain": "acme.io", "key": "mover", "namespace": "s", "name": f"w{number}"}
        target = {"pod": {"name": f"w{number}", "uid": workload_uid(number)}}
        spec = {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}
        publish(router, topics.REQUEST.at(NODE, **segments), {"spec": spec})
    await subscriber.wait()


async def time_heartbeat(router: Router, subscriber: Subscriber, topic: str, message: str) -> float:
    """Return the seconds from publishing a report to receiving the updated Eviction."""
    eviction = msgspec.json.decode(subscriber.evictions[topic], type=Eviction)
    domain, _, key = DEFAULT_RESPONDER.partition("/")
    segments = {"namespace": "s", "name": eviction.metadata.name, "domain": domain, "key": key}
    report = {"evictionUid": eviction.metadata.uid, "message": message}
    payload = msgspec.json.encode(report)
    subscriber.expect(topic)
    begun = time.perf_counter()
    router.publish(topics.REPORT.at(NODE, **segments), payload, retain=True)
    await subscriber.wait()
    return time.perf_counter() - begun


async def measure(count: int, folder: Path) -> str:
    """Benchmark `count` active Evictions and return a Markdown table row."""
    router, subscriber = Router(), Subscriber()
    router.attach(subscriber)
    async with run_controller(router, folder, 1):
        begun = time.perf_counter()
        await request_evictions(router, subscriber, count)
        request_seconds = time.perf_counter() - begun
        await asyncio.sleep(SETTLE_SECONDS)
        chosen = random.sample(sorted(subscriber.evictions), k=HEARTBEATS)
        cpu_seconds = time.thread_time()
        seconds = [
            await time_heartbeat(router, subscriber, topic, "in progress") for topic in chosen
        ]
        cpu_seconds = (time.thread_time() - cpu_seconds) / HEARTBEATS
    restart_seconds = await time_restart(count, folder)
    p90 = sorted(seconds)[len(seconds) * 9 // 10]
    return (
        f"| {count:,} | {1e3 * median(seconds):.2f} | {1e3 * p90:.2f} "
        f"| {1e3 * cpu_seconds:.2f} | {1e3 * request_seconds / count:.2f} | {restart_seconds:.2f} |"
    )


async def time_restart(count: int, folder: Path) -> float:
    """Return the seconds a new controller takes to republish its state to an empty bus."""
    router, subscriber = Router(), Subscriber()
    router.attach(subscriber)
    begun = time.perf_counter()
    subscriber.expect(count)
    async with run_controller(router, folder, 2):
        await subscriber.wait()
        return time.perf_counter() - begun


def main() -> None:
    raise_gc_threshold()
    print("| active Evictions | heartbeat, ms | p90, ms ", end="")
    print("| CPU, ms | request, ms | restart, s |")
    print("|---|---|---|---|---|---|")
    for count in COUNTS:
        with tempfile.TemporaryDirectory() as folder:
            print(asyncio.run(measure(count, Path(folder))), flush=True)


if __name__ == "__main__":
    main()

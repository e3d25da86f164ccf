"""A fake host made of procfs and cgroup files, a stub runtime and a collector harness."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from uuid import NAMESPACE_URL, uuid5

import anyio
import msgspec
import pytest
from blockbuster import BlockBuster

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.revision_counter import Epoch
from evictd.config import load_text, rules_of
from evictd.core.effects import StartOutcome, StopOutcome
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.messages.observations import observation_problems
from evictd.runtimes import Change, ChangeKind, Listing, Workload, WorkloadPaths
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.collector.service import Collector
from evictd_schemas import Event, Observation, Pod, PodReference, topics
from evictd_schemas.sources import FileSystemSources, Sources

FIXTURES = Path(__file__).parents[3] / "fixtures"
MIB = 1 << 20
RULES = rules_of(load_text("{}", "test").configuration, "edge")
NODE = "edge"


@pytest.fixture(scope="session")
def blocking_call_detector() -> BlockBuster:
    """Allow blocking calls on the event loop in `inline`, and for fake host files."""
    detector = BlockBuster()
    for function in detector.functions.values():
        function.can_block_in("evictd/system/concurrency.py", "inline")
        function.can_block_in("collector/conftest.py", "write")
    return detector


class NoPsiTrigger:
    """A PSI trigger that never fires, for use on virtual time."""

    armed = False

    async def arm(self, relative: Path, wake: Callable[[], None]) -> None:
        """Do nothing."""

    def disarm(self) -> None:
        """Do nothing."""


class Host:
    """The procfs and cgroup v2 files of a fake host, in a temporary directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.proc = root / "proc"
        self.cgroups = root / "cgroup"
        self.memory(available_mib=3000)
        self.pressure()
        self.write("proc/sys/kernel/pid_max", "4194304\n")
        self.write("proc/sys/kernel/threads-max", "30000\n")
        self.write("proc/sys/kernel/random/boot_id", "7e6c0d4e-5b1e-4f5e-9a1f-6c1d7f4a2b10\n")
        self.write("proc/loadavg", "0.10 0.20 0.30 2/500 4711\n")
        self.kills(0)
        self.write("cgroup/cgroup.controllers", "cpu memory pids\n")
        self.write("cgroup/memory.stat", f"anon {500 * MIB}\nfile {700 * MIB}\ninactive_file 0\n")

    def write(self, relative: str, content: str) -> Path:
        """Write a file relative to the fake host's root."""
        path = self.root / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)  # much faster than truncating, which makes ext4 flush
        path.write_text(content)
        return path

    def fixture(self, relative: str, kind: str, name: str) -> Path:
        """Copy a captured kernel file from the fixtures into the fake host."""
        return self.write(relative, (FIXTURES / kind / name).read_text())

    def memory(self, available_mib: int, total_mib: int = 4096) -> None:
        """Write `/proc/meminfo`."""
        kib = 1024
        self.write(
            "proc/meminfo",
            f"MemTotal: {total_mib * kib} kB\nMemFree: {available_mib * kib // 2} kB\n"
            f"MemAvailable: {available_mib * kib} kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n",
        )

    def pressure(self, some: float = 0.0, full: float = 0.0) -> None:
        """Write the memory and I/O PSI files."""
        lines = (
            f"some avg10={some:.2f} avg60=0.00 avg300=0.00 total=0\n"
            f"full avg10={full:.2f} avg60=0.00 avg300=0.00 total=0\n"
        )
        self.write("proc/pressure/memory", lines)
        self.write("proc/pressure/io", lines)

    def kills(self, count: int) -> None:
        """Set the number of OOM kills since boot."""
        self.write("proc/vmstat", f"nr_free_pages 1\noom_kill {count}\n")

    def group(self, name: str, *, usage_mib: int, inactive_mib: int = 0, kills: int = 0) -> Path:
        """Create a v2 cgroup with the given statistics."""
        self.write(f"cgroup/{name}/memory.current", f"{usage_mib * MIB}\n")
        self.write(
            f"cgroup/{name}/memory.stat",
            f"anon {(usage_mib - inactive_mib) * MIB}\ninactive_file {inactive_mib * MIB}\n",
        )
        self.write(f"cgroup/{name}/memory.events", f"oom {kills}\noom_kill {kills}\n")
        self.write(f"cgroup/{name}/pids.current", "3\n")
        return self.root / "cgroup" / name

    def sources(self, interval_seconds: float = 10.0) -> Sources:
        """Return collector settings that read from the fake host."""
        return Sources(
            proc_path=str(self.proc),
            cgroup_path=str(self.cgroups),
            file_systems=FileSystemSources(nodefs=str(self.root)),
            interval_seconds=interval_seconds,
        )


class StubRuntime:
    """A runtime whose workloads, delays and errors are set by the test."""

    def __init__(self, name: str = "stub") -> None:
        self.name = name
        self.data_root: str | None = None
        self.workloads: tuple[Workload, ...] = ()
        self.problems: tuple[str, ...] = ()
        self.complete = True
        self.takes_seconds = 0.0
        self.error: Exception | None = None
        self.hints_after_seconds: list[float] = []
        self.hint = Change(kind=ChangeKind.STARTED)
        self.hints_error: Exception | None = None
        self.lists = 0

    async def list(self) -> Listing:
        self.lists += 1
        if self.takes_seconds:
            await anyio.sleep(self.takes_seconds)
        if self.error is not None:
            raise self.error
        return Listing(
            workloads=self.workloads,
            complete=self.complete,
            problems=self.problems,
            data_root=self.data_root,
        )

    async def watch(self) -> AsyncIterator[Change]:
        for seconds in self.hints_after_seconds:
            await anyio.sleep(seconds)
            yield self.hint
        if self.hints_error is not None:
            error, self.hints_error = self.hints_error, None
            raise error
        await anyio.sleep_forever()

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        raise AssertionError(f"a collector stopped {pod} within {grace_seconds}")

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        raise AssertionError(f"a collector started {namespace}/{name}, {runtime_id}")

    async def close(self) -> None:
        """Do nothing."""


class Watcher:
    """Validates and records the collector's observations, and records its events."""

    filters = (topics.OBSERVATION.at(NODE), topics.EVENT.everywhere(NODE))

    def __init__(self) -> None:
        self.observations: list[tuple[float, Observation]] = []
        self.events: list[Event] = []

    def deliver(self, delivery: Delivery) -> None:
        if "/events/" in delivery.topic:
            self.events.append(msgspec.json.decode(delivery.payload, type=Event))
        elif not delivery.is_retained:
            seconds = round(asyncio.get_running_loop().time(), 3)
            decoded = msgspec.json.decode(delivery.payload, type=Observation)
            previous = self.observations[-1][1] if self.observations else None
            assert observation_problems(NODE, decoded, previous) == ()
            self.observations.append((seconds, decoded))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the retained message snapshot."""

    @property
    def times(self) -> list[float]:
        return [seconds for seconds, _ in self.observations]

    @property
    def last(self) -> Observation:
        return self.observations[-1][1]

    @property
    def reasons(self) -> list[str]:
        return [event.data["reason"] for event in self.events]


class CollectorHarness:
    """Runs a collector on an in-memory bus with a `Watcher` attached."""

    def __init__(self, sources: Sources, runtimes: tuple[Any, ...]) -> None:
        self.router = Router()
        self.watcher = Watcher()
        self.router.attach(self.watcher)
        clock = LoopClock()
        self.context: WorkerContext[Any, Any, Any] = WorkerContext(
            node=NODE,
            scope=NODE,
            bus=self.router,
            epoch=Epoch(1),
            inbox=Inbox(clock),
            clock=clock,
            journal=MemoryJournal(),
            run_blocking=inline,
            rules=lambda _: RULES,
        )
        self.sources = sources
        self.runtimes = runtimes

    def publish(self, topic: str, message: object) -> None:
        """Publish a retained message as another worker would."""
        self.router.publish(topic, msgspec.json.encode(message), retain=True)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Watcher]:
        self.collector = Collector(self.context, self.sources, self.runtimes, NoPsiTrigger())
        task = asyncio.create_task(self.collector.run())
        try:
            yield self.watcher
        finally:
            self.context.inbox.close()
            await task
            self.context = replace(self.context, inbox=Inbox(self.context.clock))


@pytest.fixture
def host(tmp_path: Path) -> Host:
    """An idle host with 4 GiB of memory."""
    return Host(tmp_path)


@pytest.fixture
def runtime() -> StubRuntime:
    """A runtime without workloads."""
    return StubRuntime()


@pytest.fixture
def workload() -> Callable[..., Workload]:
    """A factory for workloads, optionally with a cgroup directory."""

    def make(name: str, cgroup: Path | None = None, **fields: object) -> Workload:
        path = None if cgroup is None else str(cgroup)
        pod = Pod(namespace="shop", name=name, uid=str(uuid5(NAMESPACE_URL, name)), runtime="stub")
        return Workload(
            pod=pod,
            paths=WorkloadPaths(
                memory_cgroup=path, pids_cgroup=path, unified_cgroup=path, **fields
            ),
        )

    return make


@pytest.fixture
def harness(host: Host, runtime: StubRuntime) -> CollectorHarness:
    return CollectorHarness(host.sources(), (runtime,))

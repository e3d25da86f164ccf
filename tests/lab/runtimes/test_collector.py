"""The collector against a real kernel: cgroup memory, PSI, filesystems and PIDs."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.lab.cgroup_sampling import cgroup_sources, eventually

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.revision_counter import Epoch
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.runtimes.cgroup.runtime import CgroupRuntime
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.workers.collector.schedule import KernelPsiTrigger, register_trigger
from evictd.workers.collector.service import Collector
from evictd_schemas import Event, Observation, Pod, topics
from evictd_schemas.sources import Sources

NODE = "lab"
MIB = 1 << 20
STALL = "psi.memory.some.avg10"
HOG = """
import mmap, sys, time
sys.stdin.readline()
held = mmap.mmap(-1, int(sys.argv[1]), flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
for offset in range(0, len(held), 4096):
    held[offset] = 1
print("held", flush=True)
time.sleep(60)
"""
THRASH = """
import mmap, sys
sys.stdin.readline()
with open(sys.argv[1], "rb") as file:
    held = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
while True:
    for offset in range(0, len(held), 4096):
        held[offset]
"""
SLEEPERS = """
import subprocess, sys
sys.stdin.readline()
children = [subprocess.Popen(["sleep", "60"]) for _ in range(int(sys.argv[1]))]
print("held", flush=True)
children[0].wait()
"""
FILE_SYSTEMS = """
import json, os, subprocess, sys
from pathlib import Path
from evictd.workers.collector.sources import disk
folder, proc = Path(sys.argv[1]), Path("/proc")
nodefs, imagefs, bound = folder / "nodefs", folder / "imagefs", folder / "bound"
for place in (nodefs, imagefs, bound):
    place.mkdir()
image = folder / "image"
with image.open("wb") as file:
    file.truncate(64 << 20)
subprocess.run(["mkfs.ext4", "-q", "-N", "2048", "-m", "0", image], check=True)
subprocess.run(["mount", "-o", "loop", image, nodefs], check=True)
subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m,nr_inodes=1000", "tmpfs", imagefs],
               check=True)
subprocess.run(["mount", "--bind", imagefs, bound], check=True)
def measure(place):
    system = disk.read(str(place), proc)
    return [system.device, system.available_bytes, system.capacity_bytes, system.inodes_free,
            system.inodes]
results = {"nodefs": measure(nodefs), "imagefs": measure(imagefs), "bound": measure(bound)}
(imagefs / "blob").write_bytes(b"x" * (24 << 20))
for number in range(500):
    (nodefs / str(number)).touch()
results |= {"fuller": measure(nodefs), "filled": measure(imagefs)}
print(json.dumps(results))
"""

Start = Callable[..., "subprocess.Popen[str]"]


class Watcher:
    """Records the collector's observations and events."""

    filters = (topics.OBSERVATION.at(NODE), topics.EVENT.everywhere(NODE))

    def __init__(self) -> None:
        self.observations: list[Observation] = []
        self.events: list[Event] = []

    def deliver(self, delivery: Delivery) -> None:
        if "/events/" in delivery.topic:
            self.events.append(msgspec.json.decode(delivery.payload, type=Event))
        else:
            self.observations.append(msgspec.json.decode(delivery.payload, type=Observation))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the retained snapshot, which is empty."""

    def has_signals(self, *signals: str) -> bool:
        """Check the latest observation for these signals. A sample may omit slow sources."""
        return bool(self.observations) and set(signals) <= set(self.observations[-1].signals)

    def available(self, signal: str) -> float:
        return self.observations[-1].signals[signal].available

    def pod(self, name: str) -> Pod | None:
        pods = self.observations[-1].pods or ()
        return next((pod for pod in pods if pod.name == name), None)


@asynccontextmanager
async def collecting(sources: Sources, runtimes: tuple[Any, ...] = ()) -> AsyncIterator[Watcher]:
    """Run a collector with real threads, the system clock and kernel PSI triggers."""
    router, watcher, clock = Router(), Watcher(), SystemClock()
    router.attach(watcher)
    context: WorkerContext[Any, Any, Any] = WorkerContext(
        node=NODE,
        scope=NODE,
        bus=router,
        epoch=Epoch(1),
        inbox=Inbox(clock),
        clock=clock,
        journal=MemoryJournal(),
        run_blocking=in_thread,
        rules=lambda _: None,
    )
    task = asyncio.create_task(Collector(context, sources, runtimes).run())
    try:
        await eventually(lambda: watcher.has_signals("memory.available", "pid.available"))
        yield watcher
    finally:
        context.inbox.close()
        await task


@pytest.fixture
def start() -> Iterator[Start]:
    """Yield a function that starts a program in a cgroup, blocked until `release`."""
    running: list[subprocess.Popen[str]] = []

    def begin(group: Any, program: str, *arguments: object) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [sys.executable, "-c", program, *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        running.append(process)
        group.add(process.pid)
        return process

    yield begin
    for process in running:
        with process:  # do not read the pipes: child processes may still hold them open
            process.kill()


def release(process: subprocess.Popen[str]) -> None:
    """Unblock a program that is waiting on stdin."""
    assert process.stdin is not None
    process.stdin.write("\n")
    process.stdin.flush()


async def test_capped_cgroup_is_observed_as_a_node(capped_cgroup: Any, start: Start) -> None:
    web = await in_thread(lambda: capped_cgroup.child("web"))
    hog = await in_thread(lambda: start(web, HOG, 300 * MIB))
    runtime = CgroupRuntime(capped_cgroup.name, own_process_id=os.getpid())
    async with collecting(cgroup_sources(capped_cgroup.name), (runtime,)) as watcher:
        await eventually(lambda: watcher.pod("web"))
        before = watcher.available("memory.available")
        await in_thread(lambda: release(hog))
        await eventually(lambda: before - watcher.available("memory.available") > 290 * MIB)
        assert watcher.observations[-1].signals["memory.available"].capacity == 1024 * MIB
        await eventually(lambda: _working_set(watcher, "web") > 290 * MIB)
        pod = watcher.pod("web")
        assert pod is not None
        assert pod.stats is not None
        assert pod.stats.process_stats is not None
        assert pod.stats.process_stats.process_count == 1
        await eventually(lambda: watcher.observations[-1].pods_complete)
        await in_thread(hog.kill)
        await eventually(
            lambda: watcher.pod("web") is None and watcher.observations[-1].pods_complete
        )
    await runtime.close()


async def test_fast_allocation_triggers_an_early_sample(capped_cgroup: Any, start: Start) -> None:
    """The last sample may lag by up to 10%, since a smaller drop does not trigger another."""
    web = await in_thread(lambda: capped_cgroup.child("web"))
    hog = await in_thread(lambda: start(web, HOG, 400 * MIB))
    async with collecting(cgroup_sources(capped_cgroup.name, interval_seconds=60)) as watcher:
        await in_thread(lambda: release(hog))
        await in_thread(lambda: hog.stdout.readline() if hog.stdout else "")
        await eventually(lambda: watcher.available("memory.available") < 624 / 0.9 * MIB, 15)


async def test_page_cache_is_not_counted_as_used(
    capped_cgroup: Any, start: Start, tmp_path: Path
) -> None:
    web = await in_thread(lambda: capped_cgroup.child("web"))
    blob = tmp_path / "blob"
    await in_thread(lambda: _write_uncached(blob, 150))
    program = (
        "import sys, time\nsys.stdin.readline()\nwith open(sys.argv[1], 'rb') as file:\n"
        "    while file.read(1 << 20): pass\nprint('held', flush=True)\ntime.sleep(60)\n"
    )
    reader = await in_thread(lambda: start(web, program, blob))
    async with collecting(cgroup_sources(capped_cgroup.name)) as watcher:
        before = watcher.available("memory.available")
        await in_thread(lambda: release(reader))
        await in_thread(lambda: reader.stdout.readline() if reader.stdout else "")
        count = len(watcher.observations)
        await eventually(lambda: len(watcher.observations) > count + 1)
        used = await in_thread(lambda: _usage(web.memory))
        assert used > 140 * MIB
        assert before - watcher.available("memory.available") < 30 * MIB


async def test_psi_trigger_wakes_the_collector(
    capped_cgroup: Any, start: Start, tmp_path: Path
) -> None:
    assert capped_cgroup.unified is not None
    web = await in_thread(lambda: capped_cgroup.child("web"))
    await in_thread(lambda: _limit(web.memory, 32 * MIB))
    blob = tmp_path / "blob"
    await in_thread(lambda: _write_uncached(blob, 160))
    thrash = await in_thread(lambda: start(web, THRASH, blob))
    async with collecting(cgroup_sources(capped_cgroup.name, interval_seconds=60)) as watcher:
        await eventually(lambda: watcher.has_signals(STALL))
        assert watcher.available(STALL) > 90
        count = len(watcher.observations)
        await in_thread(lambda: release(thrash))
        await eventually(lambda: len(watcher.observations) > count, 15)
        await eventually(lambda: watcher.has_signals(STALL) and watcher.available(STALL) < 99, 15)


async def test_psi_trigger_is_released_when_its_cgroup_is_removed(capped_cgroup: Any) -> None:
    """The descriptor stays ready forever, which would make the event loop spin."""
    assert capped_cgroup.unified is not None
    group = await in_thread(lambda: capped_cgroup.child("short"))
    stalls = KernelPsiTrigger(in_thread)
    await stalls.arm(group.unified / "memory.pressure", lambda: None)
    assert stalls.armed
    await in_thread(group.remove)
    await eventually(lambda: not stalls.armed)


def test_psi_trigger_needs_no_capability(tmp_path: Path) -> None:
    """Registration falls back to a two-second window if the kernel rejects shorter ones."""
    descriptor = register_trigger(Path("/proc/pressure/memory"))
    assert descriptor is not None
    os.close(descriptor)
    assert register_trigger(tmp_path / "nowhere") is None


async def test_pid_capacity_is_the_parent_cgroup_limit(capped_cgroup: Any, start: Start) -> None:
    await in_thread(lambda: (capped_cgroup.pids / "pids.max").write_text("60"))
    web = await in_thread(lambda: capped_cgroup.child("web"))
    sleepers = await in_thread(lambda: start(web, SLEEPERS, 50))
    runtime = CgroupRuntime(capped_cgroup.name, own_process_id=os.getpid())
    async with collecting(cgroup_sources(capped_cgroup.name), (runtime,)) as watcher:
        await in_thread(lambda: release(sleepers))
        await eventually(lambda: watcher.available("pid.available") == 9)
        assert watcher.observations[-1].signals["pid.available"].capacity == 60
        await eventually(lambda: _process_count(watcher, "web") == 51)
    await runtime.close()


async def test_oom_event_names_its_victim(capped_cgroup: Any, start: Start) -> None:
    """A second process keeps the cgroup listed after the OOM kill."""
    web = await in_thread(lambda: capped_cgroup.child("web"))
    await in_thread(lambda: _limit(web.memory, 48 * MIB))
    await in_thread(lambda: start(web, SLEEPERS, 1))
    hog = await in_thread(lambda: start(web, HOG, 200 * MIB))
    runtime = CgroupRuntime(capped_cgroup.name, own_process_id=os.getpid())
    async with collecting(cgroup_sources(capped_cgroup.name), (runtime,)) as watcher:
        await eventually(lambda: watcher.pod("web"))
        await in_thread(lambda: release(hog))
        # OOM kills elsewhere on the host cause events too, but those have no victims.
        await eventually(lambda: any(event.data.get("victims") for event in watcher.events))
    await runtime.close()
    event = next(event for event in watcher.events if event.data.get("victims"))
    assert event.data["reason"] == "SystemOOM"
    assert event.subject == f"{capped_cgroup.name}/web"


def test_filesystems_are_distinguished_by_device(tmp_path: Path) -> None:
    finished = subprocess.run(
        ["unshare", "-m", "--propagation", "private", sys.executable, "-c", FILE_SYSTEMS, tmp_path],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert finished.returncode == 0, finished.stderr
    results = json.loads(finished.stdout)
    device, available, capacity, free, inodes = range(5)
    assert results["nodefs"][device] != results["imagefs"][device] == results["bound"][device]
    assert results["nodefs"][inodes] == 2048
    assert results["imagefs"][capacity] == 32 * MIB
    assert results["imagefs"][available] - results["filled"][available] >= 24 * MIB
    assert results["nodefs"][free] - results["fuller"][free] == 500
    assert tmp_path.as_posix() not in Path("/proc/self/mountinfo").read_text()


def _working_set(watcher: Watcher, name: str) -> int:
    pod = watcher.pod(name)
    if pod is None or pod.stats is None or pod.stats.memory is None:
        return 0
    return pod.stats.memory.working_set_bytes or 0


def _process_count(watcher: Watcher, name: str) -> int:
    pod = watcher.pod(name)
    if pod is None or pod.stats is None or pod.stats.process_stats is None:
        return 0
    return pod.stats.process_stats.process_count or 0


def _limit(memory_group: Path, bytes_max: int) -> None:
    """Set the memory limit on cgroup v1 or v2."""
    first = memory_group / "memory.limit_in_bytes"
    (first if first.exists() else memory_group / "memory.max").write_text(str(bytes_max))


def _usage(memory_group: Path) -> int:
    """Return memory usage including page cache, on cgroup v1 or v2."""
    first = memory_group / "memory.usage_in_bytes"
    return int((first if first.exists() else memory_group / "memory.current").read_text())


def _write_uncached(blob: Path, mebibytes: int) -> None:
    """Write a file and drop it from the page cache."""
    with blob.open("wb") as file:
        for _ in range(mebibytes):
            file.write(os.urandom(MIB))
        file.flush()
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

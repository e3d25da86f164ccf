"""A hung data source delays only one sample. These tests use real threads."""

import threading
from typing import Any

import anyio
import msgspec
import pytest

from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.workers.collector import sampler
from evictd.workers.collector.sampler import Sampler
from evictd.workers.collector.sources import disk, psi
from evictd_schemas import SignalReading
from evictd_schemas.sources import FileSystemSources

WAIT_SECONDS = 1.0
"""How long a sample waits for its sources; generous enough for a busy test host."""
MOUNTS = "27 1 254:0 / / rw - ext4 /dev/vda rw\n40 27 0:77 / /images rw - nfs far:/images rw\n"


async def test_a_hung_mount_is_waited_for_once_and_read_by_one_thread_only(
    host: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.write("proc/self/mountinfo", MOUNTS)
    released, reads, answered = threading.Event(), [], []
    read = disk.read

    def hanging(directory: str, proc: Any, previous: disk.FileSystem | None) -> disk.FileSystem:
        if directory == "/images":
            reads.append(directory)
            released.wait(30)
            return read(str(host.root), proc, previous)
        return read(directory, proc, previous)

    monkeypatch.setattr(disk, "read", hanging)
    monkeypatch.setattr(sampler, "SOURCE_WAIT_SECONDS", WAIT_SECONDS)
    paths = FileSystemSources(nodefs=str(host.root), imagefs="/images")
    clock, late_result = SystemClock(), anyio.Event()
    host_sampler = Sampler(
        sources=msgspec.structs.replace(host.sources(), file_systems=paths),
        runtimes=(),
        clock=clock,
        run_blocking=in_thread,
        on_late_result=lambda name: (answered.append(name), late_result.set()),
    )
    durations = []
    async with anyio.create_task_group() as tasks:
        for _ in range(4):
            started = clock.now().boot_seconds
            sample = await host_sampler.sample(tasks)
            durations.append(clock.now().boot_seconds - started)
        assert durations[0] >= WAIT_SECONDS
        assert min(durations[1:]) < WAIT_SECONDS / 2
        assert reads == ["/images"]
        assert {"memory.available", "nodefs.available"} <= set(sample.readings.signals)
        assert "imagefs.available" not in sample.readings.signals
        assert sample.readings.layout is not None
        assert sample.readings.layout.dedicated_image_fs  # known from the mount table
        released.set()
        with anyio.fail_after(20):
            await late_result.wait()
        sample = await host_sampler.sample(tasks)
    assert answered == ["file system /images"]
    assert sample.readings.signals["imagefs.available"].time is not None


async def test_slow_psi_source_is_not_reported_as_unsupported(
    host: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = threading.Event()

    def slow(*_: Any) -> dict[str, SignalReading]:
        released.wait(30)
        return {}

    monkeypatch.setattr(psi, "read", slow)
    monkeypatch.setattr(sampler, "SOURCE_WAIT_SECONDS", WAIT_SECONDS)
    late_result = anyio.Event()
    host_sampler = Sampler(
        sources=host.sources(),
        runtimes=(),
        clock=SystemClock(),
        run_blocking=in_thread,
        on_late_result=lambda _: late_result.set(),
    )
    async with anyio.create_task_group() as tasks:
        assert not (await host_sampler.sample(tasks)).limitations
        released.set()
        with anyio.fail_after(20):
            await late_result.wait()
        assert "(no PSI)" in (await host_sampler.sample(tasks)).limitations[0]

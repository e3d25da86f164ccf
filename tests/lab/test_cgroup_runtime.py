"""The cgroup runtime against real cgroups and processes."""

from __future__ import annotations

import os
import signal
import subprocess
import threading
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import anyio
import pytest
from tests.lab.conftest import until
from tests.runtimes.runtime_contract import RuntimeContract, killed_after, listed, running

from evictd.core.effects import StopResult
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas import PodReference

EXITS_ON_SIGTERM = "{enter}; exec sleep 1000"
IGNORES_SIGTERM = "trap '' TERM; {enter}; while :; do sleep 1; done"
"""Sets the trap before joining the cgroup, so SIGTERM is ignored as soon as it is listed."""


def wait_for_next_tick() -> None:
    """Wait for a new clock tick: processes started in the same tick would share a workload UID."""
    ticks_per_second = os.sysconf("SC_CLK_TCK")

    def tick() -> int:
        return int(time.clock_gettime(time.CLOCK_BOOTTIME) * ticks_per_second)

    now = tick()
    pause = threading.Event()
    while tick() == now:
        pause.wait(0.001)


class CgroupBench:
    """Runs workloads in children of the capped cgroup."""

    def __init__(self, parent: Any, places: CgroupPaths | None = None) -> None:
        self.parent = parent
        self.protected: set[str] = set()
        self.started: dict[str, list[subprocess.Popen[bytes]]] = {}
        self.runtime = CgroupRuntime(
            f"/{parent.name}",
            own_process_id=os.getpid(),
            paths=places,
            settings_for=self._settings,
        )

    def _settings(self, namespace: str, name: str) -> WorkloadSettings | None:
        assert namespace == self.parent.name
        return WorkloadSettings(protect=True) if name in self.protected else None

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        if protected:
            self.protected.add(name)
        process = await anyio.to_thread.run_sync(
            self.begin, name, IGNORES_SIGTERM if deaf else EXITS_ON_SIGTERM
        )
        # The runtime lists the workload as soon as it has joined the first hierarchy.
        last = self.parent.directories[-1] / name / "cgroup.procs"
        await anyio.to_thread.run_sync(until, lambda: str(process.pid) in last.read_text().split())

    async def end(self, name: str) -> None:
        await anyio.to_thread.run_sync(self.finish, name)

    def begin(self, name: str, script: str) -> subprocess.Popen[bytes]:
        """Start a shell script that joins the cgroup at its `{enter}` placeholder."""
        wait_for_next_tick()
        directories = [directory / name for directory in self.parent.directories]
        for directory in directories:
            directory.mkdir(exist_ok=True)
        enter = "; ".join(f"echo $$ > {directory}/cgroup.procs" for directory in directories)
        process = subprocess.Popen(
            ["sh", "-c", script.format(enter=enter)], stdin=subprocess.DEVNULL
        )
        self.started.setdefault(name, []).append(process)
        return process

    def finish(self, name: str) -> None:
        """Kill every process in the workload's cgroup."""
        for process in self.started.pop(name, []):
            process.kill()
            process.wait()
        for directory in self.parent.directories:
            for listing in (directory / name).glob("cgroup.procs"):
                for number in listing.read_text().split():
                    with suppress(ProcessLookupError):  # an orphaned `sleep` can end by itself
                        os.kill(int(number), signal.SIGKILL)

    def reap(self) -> None:
        """Kill and reap all started processes."""
        for name in tuple(self.started):
            self.finish(name)


class TestCgroupRuntime(RuntimeContract):
    """The runtime contract and kernel-specific behaviour on the host's cgroup layout."""

    starts = False

    @pytest.fixture
    async def bench(self, capped_cgroup: Any) -> AsyncIterator[CgroupBench]:
        bench = CgroupBench(capped_cgroup)
        yield bench
        await bench.runtime.close()
        await anyio.to_thread.run_sync(bench.reap)

    async def test_listing_includes_cgroup_paths_and_main_pid(self, bench: CgroupBench) -> None:
        web = await running(bench, "web")
        where = web.whereabouts
        for directory in (where.memory_cgroup, where.pids_cgroup, where.unified_cgroup):
            assert directory is not None
            assert directory.endswith(f"/{bench.parent.name}/web")
        assert where.main_process_id == bench.started["web"][0].pid

    async def test_repopulated_cgroup_gets_a_new_uid(self, bench: CgroupBench) -> None:
        first = await running(bench, "web")
        assert (await bench.runtime.stop(first.reference, 5)).result is StopResult.GONE
        second = await running(bench, "web")
        assert second.pod.uid != first.pod.uid

    async def test_stop_kills_children_that_ignore_sigterm(self, bench: CgroupBench) -> None:
        web = await running(bench, "web", deaf=True)
        outcome = await bench.runtime.stop(web.reference, 1)
        assert outcome.why.startswith("SIGTERM, then ")
        assert killed_after(outcome, 1)
        assert await anyio.to_thread.run_sync(bench.parent.processes) == set()

    async def test_cgroup_containing_evictd_is_protected(self, bench: CgroupBench) -> None:
        web = await running(bench, "web")
        runtime = CgroupRuntime(f"/{bench.parent.name}", own_process_id=bench.started["web"][0].pid)
        workload = await listed(runtime, "web")
        assert workload is not None
        assert workload.pod.protected
        assert workload.pod.managed_by == "evictd"
        outcome = await runtime.stop(web.reference, 0)
        assert outcome.result is StopResult.REFUSED
        assert outcome.why == "the cgroup is managed by evictd"

    async def test_engine_cgroup_is_neither_listed_nor_stopped(self, bench: CgroupBench) -> None:
        await running(bench, "web")
        await bench.start("docker")
        assert await listed(bench.runtime, "docker") is None
        reference = PodReference(namespace=bench.parent.name, name="docker", uid="any")
        outcome = await bench.runtime.stop(reference, 0)
        assert (outcome.result, outcome.why) == (StopResult.REFUSED, "the cgroup belongs to docker")
        for directory in bench.parent.directories:
            await anyio.Path(directory / "web" / "kubepods").mkdir()
        web = await listed(bench.runtime, "web")
        assert web is not None
        assert web.pod.managed_by == "kubelet"
        assert bench.started["docker"][0].poll() is None

    async def test_empty_cgroup_is_not_listed(self, bench: CgroupBench) -> None:
        for directory in bench.parent.directories:
            await anyio.Path(directory / "idle").mkdir()
        assert await listed(bench.runtime, "idle") is None

    async def test_memory_limit_is_reported_only_when_set(self, bench: CgroupBench) -> None:
        web = await running(bench, "web")
        assert web.pod.limits == {}
        assert web.pod.requests == {}
        limit = Path(str(web.whereabouts.memory_cgroup)) / "memory.limit_in_bytes"
        if not await anyio.Path(limit).exists():
            limit = limit.with_name("memory.max")
        await anyio.Path(limit).write_text(str(64 << 20))
        limited = await listed(bench.runtime, "web")
        assert limited is not None
        assert limited.pod.limits == {"memory": 64 << 20}


class TestV1Only(RuntimeContract):
    """Without cgroup v2, the runtime sends SIGKILL to each process."""

    starts = False

    @pytest.fixture
    def places(self, capped_cgroup: Any, tmp_path: Path) -> CgroupPaths:
        for name, directory in (("memory", capped_cgroup.memory), ("pids", capped_cgroup.pids)):
            (tmp_path / name).symlink_to(directory.parent)
        return CgroupPaths(cgroup=tmp_path)

    @pytest.fixture
    async def bench(self, capped_cgroup: Any, places: CgroupPaths) -> AsyncIterator[CgroupBench]:
        bench = CgroupBench(capped_cgroup, places)
        yield bench
        await bench.runtime.close()
        await anyio.to_thread.run_sync(bench.reap)


class TestV2Only(RuntimeContract):
    """With cgroup v2, the runtime uses `cgroup.kill`."""

    starts = False

    @pytest.fixture
    async def bench(self, capped_cgroup: Any) -> AsyncIterator[CgroupBench]:
        bench = CgroupBench(capped_cgroup, CgroupPaths(cgroup=capped_cgroup.unified.parent))
        yield bench
        await bench.runtime.close()
        await anyio.to_thread.run_sync(bench.reap)

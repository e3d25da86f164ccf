"""The cgroup runtime against real cgroups and processes."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import anyio
import pytest
from tests.lab.cgroup_bench import CgroupBench
from tests.unit.runtimes.runtime_contract import RuntimeContract, killed_after, listed, running

from evictd.core.effects import StopResult
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd_schemas import PodReference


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
        where = web.paths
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
        limit = Path(str(web.paths.memory_cgroup)) / "memory.limit_in_bytes"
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

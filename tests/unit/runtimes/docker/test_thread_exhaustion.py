"""The Docker runtime reports failures instead of crashing when no thread can be started."""

from collections.abc import Callable
from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.docker.engine_double import EngineDouble
from tests.unit.runtimes.docker.image_engine import ImageEngine
from tests.waiting import until

from evictd.core.effects import StopResult
from evictd.core.errors import HostError
from evictd.runtimes.docker import DockerPaths, DockerRuntime, Engine
from evictd.runtimes.settings import DeadContainers, LongLogs, ReclaimOptions, UnusedImages
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder.disk_reclaim import Disks
from evictd.workers.responder.hold_file import Holds
from evictd_schemas.sources import Sources

NO_THREAD = "no thread can be started"


async def fail_to_start_thread[T](function: Callable[[], T]) -> T:
    del function
    raise HostError(NO_THREAD)


async def always_continue() -> bool:
    return True


@pytest.fixture
def reclaims() -> ReclaimOptions:
    """Options that enable every reclaim step."""
    return ReclaimOptions(
        unused_images=UnusedImages(unused_seconds=0.0, minimum_age_seconds=0.0),
        dead_containers=DeadContainers(exited_seconds=0.0),
        long_logs=LongLogs(above_bytes=1),
    )


async def test_stop_and_network_check_do_not_raise(double: EngineDouble, tmp_path: Path) -> None:
    container_id = double.add("1", "web")
    listed = DockerRuntime(Engine(double.address), paths=empty_host_paths(tmp_path))
    (web,) = (await listed.list()).workloads
    await listed.close()
    docker = DockerRuntime(
        Engine(double.address), paths=empty_host_paths(tmp_path), run_blocking=fail_to_start_thread
    )
    with pytest.raises(HostError, match=NO_THREAD):
        await docker.list()
    outcome = await docker.stop(web.reference, 3)
    assert (outcome.result, outcome.why) == (StopResult.FAILED, NO_THREAD)
    assert double.inspections[container_id]["State"]["Running"] is True
    sharer = double.add("2", "torrent")
    double.inspections[sharer]["HostConfig"] = {"NetworkMode": f"container:{container_id}"}
    detached = await docker.find_detached("_", "web", container_id)
    assert not detached.pods
    assert len(detached.problems) <= 1
    await docker.close()


async def test_reclaim_reports_the_failure(
    store: ImageEngine, reclaims: ReclaimOptions, tmp_path: Path
) -> None:
    store.image("old")
    docker = DockerRuntime(
        Engine(store.address),
        paths=empty_host_paths(tmp_path),
        reclaims=reclaims,
        run_blocking=fail_to_start_thread,
    )
    outcomes = [
        await docker.reclaim(step, stopped=(), should_continue=always_continue)
        for step in docker.reclaim_steps
    ]
    dry_runs = [await docker.preview_reclaim(step, stopped=()) for step in docker.reclaim_steps]
    assert {
        outcome.step for outcome in outcomes if outcome.error == NO_THREAD
    } <= docker.reclaim_steps
    assert any(outcome.error == NO_THREAD for outcome in (*outcomes, *dry_runs))
    await docker.close()


async def test_image_tracking_continues_without_state_file(
    store: ImageEngine, reclaims: ReclaimOptions, tmp_path: Path
) -> None:
    store.image("old")
    store.information["DockerRootDir"] = str(tmp_path)
    docker = DockerRuntime(
        Engine(store.address),
        paths=empty_host_paths(tmp_path),
        reclaims=reclaims,
        image_memory=tmp_path / "uses",
        run_blocking=fail_to_start_thread,
    )
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(docker.track_usage)
        await until(lambda: sum("images/json" in call for call in store.calls) > 1)
        tasks.cancel_scope.cancel()
    await docker.close()
    assert not await in_thread((tmp_path / "uses").exists)


async def test_state_hold_and_disk_reads_return_none(tmp_path: Path) -> None:
    file = StateFile(tmp_path / "kept", fail_to_start_thread)
    assert await file.read(bytes.decode, 1.0) is None
    await file.write(lambda: b"kept", 1.0)
    assert await file.read(bytes.decode, 1.0) is None
    assert (
        await Holds(tmp_path / "hold", fail_to_start_thread, SystemClock()).hold_reason(
            "a/b", hard=True
        )
        is None
    )
    assert await Disks(Sources(), fail_to_start_thread).free_space("nodefs.available") is None


def empty_host_paths(directory: Path) -> DockerPaths:
    """Return paths for a host without cgroups."""
    return DockerPaths(cgroup=directory, proc=directory, own_process=directory)

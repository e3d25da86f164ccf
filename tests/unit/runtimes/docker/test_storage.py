"""What an engine stores, for the disk inventory."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.core.errors import PeerError
from evictd.runtimes.docker import DockerPaths, DockerRuntime, Engine
from evictd.runtimes.storage import StoredMount, UsagePart

SNAPSHOTS = "/data/containerd/io.containerd.snapshotter.v1.overlayfs"
CONTAINERD = {"Driver": "overlayfs", "DriverStatus": [["type", "io.containerd.snapshotter.v1"]]}
LISTS = {
    "Images": [{"Size": 50, "SharedSize": 20}, {"Size": 30, "SharedSize": 20}],
    "Containers": [{"Id": "a", "SizeRw": 7}, {"Id": "b"}],
    "Volumes": [
        {"Name": "data", "UsageData": {"Size": 9}},
        {"Name": "nfs", "UsageData": {"Size": -1}},
    ],
    "BuildCache": [{"Size": 5, "Shared": True}, {"Size": 3}, {"Size": 1, "InUse": True}],
}
SUMMARIES = {
    f"{name.removesuffix('s')}Usage": {"TotalSize": 61, "Items": items}
    for name, items in LISTS.items()
}


class StorageEngine(EngineDouble):
    usage: Any = None

    def _lookup(self, path: str, words: list[str]) -> Any:
        return self.usage if path == "system/df" else super()._lookup(path, words)


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[StorageEngine]:
    async with StorageEngine(tmp_path / "engine.sock") as engine:
        engine.information |= {"DockerRootDir": "/docker", "Driver": "overlay2"}
        yield engine


@pytest.fixture
def proc(tmp_path: Path) -> Path:
    (tmp_path / "7").mkdir()
    mount = f"1 0 0:44 / / rw - overlay overlay rw,upperdir={SNAPSHOTS}/snapshots/3/fs\n"
    (tmp_path / "7/mountinfo").write_text(mount)
    return tmp_path


@pytest.fixture
async def runtime(engine: StorageEngine, proc: Path) -> AsyncIterator[DockerRuntime]:
    runtime = DockerRuntime(Engine(engine.address), paths=DockerPaths(proc=proc))
    yield runtime
    await runtime.close()


async def test_exited_container_keeps_the_layer_that_it_had_while_running(
    engine: StorageEngine, runtime: DockerRuntime
) -> None:
    engine.information |= CONTAINERD
    details = engine.inspections[number := engine.add("a", "web")]
    details["State"]["Pid"] = 7
    details["HostConfig"] = {"LogConfig": {"Type": "local"}}
    details["Mounts"] = [
        {"Type": "volume", "Name": "data", "Source": "/docker/v", "RW": False},
        {"Type": "bind", "Source": "/", "RW": False},
    ]
    await runtime.list_storage()
    engine.listing[0]["State"], details["State"]["Pid"] = "exited", 0
    await runtime.list_storage()
    storage = await runtime.list_storage()
    (web,) = storage.containers
    assert (web.workload, web.is_running, web.layer) == (
        "_/web",
        False,
        f"{SNAPSHOTS}/snapshots/3/fs",
    )
    assert web.log_file == f"/docker/containers/{number}/local-logs/container.log"
    assert web.mounts == (StoredMount(source="/docker/v", volume="data"),)
    assert storage.image_directories[0] == SNAPSHOTS
    assert engine.calls.count(f"GET containers/{number}/json") == 2


async def test_failed_inspection_makes_the_list_incomplete(
    engine: StorageEngine, runtime: DockerRuntime
) -> None:
    engine.information["Driver"] = "zfs"
    engine.refused.add(f"GET containers/{engine.add('a', 'web')}")
    engine.add("b", "db")
    storage = await runtime.list_storage()
    assert [container.name for container in storage.containers] == ["db"]
    assert (storage.is_complete, storage.image_directories) == (False, ())


@pytest.mark.parametrize("usage", [{"LayersSize": 61, **LISTS}, SUMMARIES], ids=["1.41", "1.52"])
@pytest.mark.parametrize(("information", "images"), [({}, 61), (CONTAINERD, 60)])
async def test_shared_layers_count_once(
    engine: StorageEngine, runtime: DockerRuntime, usage: Any, information: Any, images: int
) -> None:
    engine.usage, engine.information = usage, engine.information | information
    assert (await runtime.measure_storage(set(UsagePart))).sizes == {
        UsagePart.IMAGES: {"": images},
        UsagePart.LAYERS: {"a": 7, "b": 0},
        UsagePart.VOLUMES: {"data": 9},
        UsagePart.BUILD_CACHE: {"": 4},
    }
    assert engine.calls[-1].count("type=") == 4


async def test_podman_is_not_asked_for_build_cache(
    engine: StorageEngine, runtime: DockerRuntime
) -> None:
    engine.information["BuildahVersion"] = "1.28.2"
    engine.refused.add("GET system/df")
    usage = await runtime.measure_storage({UsagePart.BUILD_CACHE})
    assert usage.sizes == {UsagePart.BUILD_CACHE: {"": 0}}
    with pytest.raises(PeerError, match=r"^disk usage: .*403"):
        await runtime.measure_storage({UsagePart.VOLUMES})

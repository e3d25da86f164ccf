"""The engine's data root has thresholds, and so does a ZFS pool."""

import os
from dataclasses import replace

import pytest
from msgspec import structs
from tests.unit.workers.collector.conftest import CollectorHarness
from tests.waiting import until

from evictd.config import load_text, rules_of
from evictd.workers.collector.sources import disk

GI = 1 << 30
DATA_THRESHOLD = "thresholds: [{name: data, signal: 'disk:data.available', below: 5%}]"


@pytest.fixture
def mount(host, monkeypatch):
    """Return a function that mounts a file system with these Gi used and free."""
    lines, sizes = {}, {}

    def mount(point, used, free, kind="ext4", source="disk"):
        path = host.root / point
        host.write(f"./{point}/docker/file", "")
        sizes[str(path)] = os.statvfs_result((GI, GI, used + free, free, free, 99, 99, 99, 0, 255))
        lines.setdefault(point, f"1 0 8:{len(lines)} / {path} rw - {kind} {source} rw\n")
        host.write("proc/self/mountinfo", "".join(lines.values()))
        return str(path)

    monkeypatch.setattr(os, "statvfs", lambda path: sizes[os.path.normpath(path)])
    return mount


@pytest.mark.parametrize(
    ("settings", "configuration", "is_imagefs"),
    [({}, "{}", True), ({"exclude": ("/data",)}, "{}", False), ({}, DATA_THRESHOLD, False)],
)
async def test_disk_of_the_data_root_is_imagefs_even_without_containers(
    host, runtime, mount, *, settings, configuration, is_imagefs
):
    root = mount("", 50, 50)
    mount("data", 95, 5)
    runtime.data_root = "/data/docker"
    sources = host.sources()
    file_systems = structs.replace(sources.file_systems, nodefs=root, **settings)
    sources = structs.replace(sources, root_path=root, file_systems=file_systems)
    harness = CollectorHarness(sources, (runtime,))
    rules = rules_of(load_text(configuration, "test").configuration, "edge")
    harness.context = replace(harness.context, rules=lambda _: rules)

    async with harness.running() as watcher:
        await until(lambda: watcher.observations)

    _, first = watcher.observations[0]
    assert first.signals["imagefs.available"].available == (5 if is_imagefs else 50) * GI
    assert first.layout.dedicated_image_fs is is_imagefs
    assert ("disk:data.available" in first.signals) is (configuration == DATA_THRESHOLD)


def test_zfs_capacity_is_that_of_the_pool(host, mount):
    dataset = mount("docker", 2, 400, "zfs", "tank/docker")
    mount("media", 598, 400, "zfs", "tank/media")
    mount("other", 300, 400, "zfs", "backup/other")
    first = disk.read(dataset, host.proc)

    mount("docker", 2, 10)
    mount("media", 988, 10)
    second = disk.read(dataset, host.proc, first)
    third = disk.read(dataset, host.proc, second)

    assert {item.capacity_bytes for item in (first, second, third)} == {1000 * GI}
    assert third.available_bytes == 10 * GI


def test_zfs_dataset_with_a_quota_keeps_its_own_capacity(host, mount):
    dataset = mount("docker", 2, 8, "zfs", "tank/docker")
    mount("media", 598, 400, "zfs", "tank/media")
    assert disk.read(dataset, host.proc).capacity_bytes == 10 * GI

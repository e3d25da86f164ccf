"""Measuring volumes and bind mounts below a fake host root."""

import os
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from msgspec import structs

from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.paths import find_workload_paths
from evictd.runtimes.interface import WritableMount
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources import disk
from evictd.workers.collector.sources.disk_write_estimate import estimate_written, read_statistics
from evictd_schemas import Pod, PodStatistics

TIME = datetime(2026, 1, 1, tzinfo=UTC)
EARLIER = datetime(2025, 12, 31, tzinfo=UTC)
DEVICES = {"nodefs": "8:1", "imagefs": "8:2", "containerfs": "8:2"}
MIB = 1 << 20


class Host:
    """A host with a separate data root and a network share, mounted read-only as under Compose."""

    def __init__(self, directory: Path) -> None:
        self.root, self.proc = directory / "root", directory / "proc"
        self.seconds = self.tick_seconds = 0.0
        (self.proc / "self").mkdir(parents=True)
        (self.proc / "self/mountinfo").write_text(
            f"1 0 8:1 / {self.root} ro - ext4 /dev/sda1 rw,errors=remount-ro\n"
            f"2 1 8:2 / {self.root}/docker rw - xfs /dev/sda2 rw\n"
            f"3 1 0:50 / {self.root}/srv/net\\040share rw - nfs4 nas:/ rw\n"
            f"4 1 7:0 / {self.root}/image ro - squashfs /dev/loop0 ro,errors=continue\n"
        )
        for name in (
            "srv/a/file",
            "srv/ab/file",
            "srv/net share/file",
            "docker/v/file",
            "image/file",
        ):
            (self.root / name).parent.mkdir(parents=True)
            (self.root / name).write_bytes(os.urandom(MIB))
        self.scanner = DiskScanner(10, self._read_clock, self.root, self.proc)

    def _read_clock(self) -> float:
        self.seconds += self.tick_seconds
        return self.seconds

    def scan(self, *sources: list[str], is_bind: bool = False) -> list[Pod]:
        """Scan one workload per list of mount sources. `proc` doubles as their cgroup."""
        workloads = [
            Workload(
                pod=Pod(namespace="shop", name=f"w{index}", uid=f"w{index}"),
                paths=WorkloadPaths(
                    memory_cgroup=str(self.proc),
                    mounts=tuple(
                        WritableMount(source=path, destination=path, is_bind=is_bind)
                        for path in paths
                    ),
                ),
            )
            for index, paths in enumerate(sources)
        ]
        usage = self.scanner.scan(workloads, TIME, DEVICES)
        return [disk.with_storage(workload.pod, usage) for workload in workloads]


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def stats(pod: Pod) -> PodStatistics:
    return pod.stats or PodStatistics()


def sizes(pod: Pod) -> list[tuple[str | None, int]]:
    return [(item.file_system, (item.used_bytes or 0) // MIB) for item in stats(pod).volume]


@pytest.mark.parametrize(
    ("sources", "expected"),
    [
        pytest.param(["/srv/a", "/docker/v"], [("imagefs", 1), ("nodefs", 1)], id="two disks"),
        pytest.param(["/srv/a/file"], [("nodefs", 1)], id="single file"),
        pytest.param(["/srv/net share"], [], id="unmonitored"),
        pytest.param(["/"], [("nodefs", 2)], id="other mounts inside"),
        pytest.param(["/srv/a", "/srv", "/srv/"], [("nodefs", 2)], id="nested"),
    ],
)
def test_usage_counts_once_on_its_file_system(
    host: Host, sources: list[str], expected: list[tuple[str, int]]
) -> None:
    (pod,) = host.scan(sources)
    assert (sizes(pod), pod.disk_usage_error) == (expected, None)
    assert pod.volumes == (), "the kubelet's ranking and storage limits are unaffected"


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("/docker/v", [("imagefs", 1)]),
        ("../docker/v", [("imagefs", 1)]),
        ("net share", []),
        ("link", []),
    ],
)
def test_links_resolve_inside_host_root(
    host: Host, target: str, expected: list[tuple[str, int]]
) -> None:
    (host.root / "srv/link").symlink_to(target)
    assert sizes(host.scan(["/srv/link"])[0]) == expected


@pytest.mark.parametrize(("other", "shared"), [("/srv/a", True), ("/", True), ("/srv/ab", False)])
def test_overlapping_volumes_are_shared(host: Host, other: str, shared: bool) -> None:
    assert [stats(pod).volume[0].shared for pod in host.scan(["/srv/a"], [other])] == [shared] * 2


def test_bind_mount_is_shared_with_host(host: Host) -> None:
    assert stats(host.scan(["/srv/a"], is_bind=True)[0]).volume[0].shared


def test_missing_volume_is_reported(host: Host) -> None:
    (pod,) = host.scan(["/gone", "/srv/a"])
    assert sizes(pod) == [("nodefs", 1)]
    assert (
        pod.disk_usage_error == "volume size unknown: /gone cannot be read (check sources.rootPath)"
    )


def test_slow_walk_moves_to_the_background_until_a_scan_can_finish_it(host: Host) -> None:
    host.tick_seconds = 0.4
    error = host.scan(["/srv"])[0].disk_usage_error
    assert error == "volume size unknown: /srv is still being measured"
    host.tick_seconds = 0
    assert sizes(host.scan(["/srv"])[0]) == []
    host.tick_seconds = 0.4
    assert host.scanner.trees.advance(EARLIER, 10, lambda: False)
    host.tick_seconds = 0
    (pod,) = host.scan(["/srv"])
    assert (sizes(pod), pod.disk_usage_error) == ([("nodefs", 2)], None)
    assert [(item.infrequent, item.time) for item in stats(pod).volume] == [(True, EARLIER)]
    host.seconds += 60
    (volume,) = stats(host.scan(["/srv"])[0]).volume
    assert (volume.infrequent, volume.time) == (False, TIME)


def test_volume_returns_to_the_next_scan_after_a_brief_stall(host: Host) -> None:
    host.scan(["/srv"])
    host.tick_seconds = 0.4
    assert stats(host.scan(["/srv"])[0]).volume[0].infrequent
    host.tick_seconds = 0
    host.scanner.trees.advance(TIME, 1, lambda: False)
    assert not stats(host.scan(["/srv"])[0]).volume[0].infrequent


@pytest.mark.parametrize(
    ("memory", "io", "written"),
    [
        pytest.param("file 900\nfile_dirty 30", "8:0 rbytes=800 wbytes=70", 100, id="v2 writer"),
        pytest.param("file 900\nfile_dirty 0", "8:0 rbytes=900 wbytes=0", 0, id="v2 reader"),
        pytest.param("total_cache 900\ntotal_dirty 90", None, 900, id="v1 writer"),
        pytest.param("total_cache 0\ntotal_dirty 900", None, 600, id="v1 writer at its limit"),
        pytest.param("total_cache 900\ntotal_dirty 0", None, 0, id="v1 reader"),
        pytest.param("total_cache 900\ntotal_shmem 900", None, 900, id="tmpfs"),
        pytest.param("file 900", "8:0 wbytes=many", None, id="damaged"),
    ],
)
def test_own_writes_are_counted(
    host: Host, memory: str, io: str | None, written: int | None
) -> None:
    for memory_text, io_text in (("", ""), (memory, io or "")):
        (host.proc / "memory.stat").write_text(memory_text)
        if io is not None:
            (host.proc / "io.stat").write_text(io_text)
        host.seconds += 10
        pod, _ = host.scan(["/srv/a"], ["/srv/a"])
    assert stats(pod).written_bytes == written


def test_only_writable_mounts_are_listed(tmp_path: Path) -> None:
    mounts = [
        {"Type": "bind", "Source": "/srv", "Destination": "/read", "RW": False},
        {"Type": "bind", "Source": "/srv", "Destination": "/write", "RW": True},
        {"Type": "volume", "Source": "/docker/v", "Destination": "/data", "RW": True},
        {"Type": "tmpfs", "Source": "", "Destination": "/run", "RW": True},
        {"Type": "bind", "Source": "/docker/containers", "Destination": "/logs", "RW": True},
    ]
    details = {"Id": "a" * 64, "Mounts": mounts, "LogPath": f"/docker/containers/{'a' * 64}/a.log"}
    container = msgspec.convert(details, ContainerDetails)
    paths = find_workload_paths(container, "cgroupfs", locate(tmp_path), tmp_path)
    assert [(item.destination, item.is_bind) for item in paths.mounts] == [
        ("/write", True),
        ("/data", False),
    ]


def test_read_only_image_has_no_signals_but_read_only_bind_mount_does(host: Host) -> None:
    image = disk.read(str(host.root / "image"), host.proc)
    assert (image.device, disk.build_signals("nodefs", image)) == ("7:0", {})
    assert "nodefs.available" in disk.build_signals("nodefs", disk.read(str(host.root), host.proc))


def test_mount_table_is_read_again_only_if_the_mount_may_have_changed(host: Host) -> None:
    first = disk.read(str(host.root), host.proc)
    renamed = structs.replace(first, device="known")
    assert disk.read(str(host.root), host.proc, renamed).device == "known"
    for changed in ({"device_number": -1}, {"read_only": True}):
        outdated = structs.replace(renamed, **changed)
        assert disk.read(str(host.root), host.proc, outdated).device == first.device


def test_synced_writes_count_on_cgroup_v1(tmp_path: Path) -> None:
    (tmp_path / "7").mkdir()
    (tmp_path / "cgroup.procs").write_text("7\n8\n")
    (tmp_path / "memory.stat").write_text("total_cache 4096\ntotal_dirty 0\n")
    readings = []
    for written in (100, 900):
        (tmp_path / "7/io").write_text(
            f"write_bytes: {written}\ncancelled_write_bytes: {written}\n"
        )
        readings.append(read_statistics(WorkloadPaths(memory_cgroup=str(tmp_path)), tmp_path))
    assert estimate_written(*readings, 10, has_peers=True) == 800

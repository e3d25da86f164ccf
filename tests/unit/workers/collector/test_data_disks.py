"""Finding and walking data disks, with real files and a fake mount table."""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from evictd.core.signals.data_disks import DISKS_MAX, mount_point_of, name_disk, signals_of
from evictd.core.signals.names import find_signal
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.interface import WritableMount
from evictd.runtimes.storage import EngineStorage, EngineUsage, UsagePart
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.inventory import consumers
from evictd.workers.collector.inventory.accounting import Accountant
from evictd.workers.collector.sources.data_disks import (
    EXCLUDED,
    INVISIBLE,
    DataDiskReader,
    DiskQuery,
)
from evictd.workers.collector.sources.disk import FileSystem
from evictd_schemas import Moment, Pod
from evictd_schemas.sources import FileSystemSources, Sources
from evictd_schemas.topics import segment_problem

MIB = 1 << 20
DATA = "disk:mnt:data"
DEVICES = dict.fromkeys(("nodefs", "imagefs", "containerfs"), "8:1")
ROOT_DISK = FileSystem(
    device="8:1", capacity_bytes=900 * MIB, available_bytes=500 * MIB, inodes=9000, inodes_free=5000
)
VOLUME = "/var/docker/volumes/share/_data"


class Host:
    """Records in `touched` each path that is examined, and in `listed` each that is walked."""

    def __init__(self, directory, monkeypatch):
        self.root, self.proc, self.mounts = directory / "root", directory / "proc", {}
        (self.proc / "self").mkdir(parents=True)
        (self.root / "var/docker/volumes").mkdir(parents=True)
        self.mount("", "8:1")
        self.mount("/mnt/data", "8:17")
        self.mount("/nas", "0:50", "nfs4")
        self.exclude()
        self.seconds, self.data = 0, structs.replace(ROOT_DISK, device="8:17")
        self.scanner = DiskScanner(10, lambda: self.seconds, self.root, self.proc)
        self.touched, self.scanned = [], []
        for name in ("stat", "lstat", "statvfs", "readlink", "scandir"):
            monkeypatch.setattr(os, name, self._record(getattr(os, name)))

    def _record(self, call):
        def recorded(path, *arguments, **options):
            self.touched.append(str(path).removeprefix(str(self.root)))
            self.scanned += self.touched[-1:] if call.__name__ == "scandir" else []
            return call(path, *arguments, **options)

        return recorded

    def mount(self, point, device, kind="ext4", options="rw", inner="/"):
        (self.root / point[1:]).mkdir(parents=True, exist_ok=True)
        self.mounts[point] = f"1 0 {device} {inner} {self.root}{point} ro - {kind} x {options}\n"
        self.unmount(None)

    def unmount(self, point):
        self.mounts.pop(point, None)
        (self.proc / "self/mountinfo").write_text("".join(self.mounts.values()))

    def write(self, path, mebibytes):
        file = self.root / path[1:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(mebibytes * MIB))
        return file

    def use(self, mebibytes=0, inodes=0):
        self.data = structs.replace(
            self.data,
            available_bytes=self.data.available_bytes - mebibytes * MIB,
            inodes_free=self.data.inodes_free - inodes,
        )

    def exclude(self, *paths):
        places = {"root_path": str(self.root), "proc_path": str(self.proc)}
        self.reader = DataDiskReader(
            Sources(file_systems=FileSystemSources(exclude=paths), **places)
        )

    def find(self, *sources, **fields):
        self.touched.clear()
        return self.reader.read(DiskQuery(devices=DEVICES, mounts=frozenset(sources), **fields))

    def scan(self, *sources, enforced=()):
        """Scan a workload with these mounts a minute later, and return the inventory."""
        self.seconds += 60
        self.time = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=self.seconds)
        self.scanned.clear()
        mounts = tuple(WritableMount(source=path, destination=path) for path in sources)
        pod = Pod(namespace="shop", name="db", uid="db")
        workloads = [Workload(pod=pod, paths=WorkloadPaths(mounts=mounts))]
        systems = {**dict.fromkeys(DEVICES, ROOT_DISK), DATA: self.data}
        assert self.scanner.start_if_due(self.seconds, 0, systems)
        self.usage = self.scanner.scan(workloads, self.time, DEVICES, frozenset(enforced))
        scan = self.scanner.summarize(workloads, self.time, self.usage)
        storage = EngineStorage(product="docker", data_root="/var/docker")
        engine = EngineUsage(time=self.time, sizes={part: {"": 0} for part in UsagePart})
        for _ in range(2):
            self.scanner.trees.advance(self.time, 10, lambda: False)
            surveyor = consumers.Surveyor(scan, self.scanner.trees, storage, engine, {})
            survey = surveyor.take(Moment(time=self.time), ())
        assert UsagePart.VOLUMES not in surveyor.wanted, "the engine would walk every volume"
        return Accountant().build(survey)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Host(tmp_path, monkeypatch)


def list_sizes(inventory, index=1):
    items = inventory.file_systems[index].items
    return {item.name: item.used_bytes // MIB for item in items if item.name}


@given(st.lists(st.text("aZ.:%+# é$-_\\", min_size=3, max_size=8), max_size=4))
def test_every_mount_point_has_valid_signals_that_lead_back_to_it(parts):
    point = "/" + "/".join(parts)
    for signal in signals_of(name_disk(point)):
        assert (segment_problem(signal), mount_point_of(signal)) == (None, point)
        assert find_signal(signal).label.endswith(f" at {point}")


@pytest.mark.parametrize(
    "signal",
    [
        "a.available",
        "disk:a",
        "disk:a.free",
        "disk:/a.available",
        "disk:%0A.available",
        "disk:%2E%2E.available",
    ],
)
def test_malformed_signal_is_unknown(signal):
    assert find_signal(signal) is None


@pytest.mark.parametrize("source", ["/mnt/data/db", "/mnt/data/db/file", "/link", "/mnt", VOLUME])
def test_disk_is_found_through_any_path_without_a_walk(machine, source):
    machine.write("/mnt/data/db/file", 0)
    (machine.root / "link").symlink_to("/mnt/data/db")
    machine.mount(VOLUME, "8:17", inner="/db")
    assert (list(machine.find(source, "/var").watched), machine.scanned) == ([DATA], [])


def test_sockets_images_and_kernel_files_are_no_disks(machine):
    machine.mount("/run", "0:20", "tmpfs")
    machine.mount("/sys", "0:21", "sysfs")
    machine.mount("/snap", "7:1", "squashfs", "ro")
    os.mkfifo(machine.root / "run/pipe")
    found = machine.find("/run/pipe", "/sys", "/snap", "/missing")
    assert (found.watched, found.unwatched) == ({}, {"/missing": INVISIBLE})


@pytest.mark.parametrize("kind", ["nfs4", "cifs", "fuse.rclone"])
@pytest.mark.parametrize("source", ["/nas/films", "/link/new", "/"])
def test_network_mount_is_named_but_never_touched(machine, kind, source):
    machine.mount("/nas", "0:50", kind)
    (machine.root / "link").symlink_to("nas/films")
    found = machine.find(source, enforced=frozenset({"/nas"}))
    assert found.unwatched == {"/nas": f"its type is {kind}, which can hang"}
    machine.scan(source)
    assert not [path for path in machine.touched if path.startswith("/nas")]


def test_disk_outlasts_its_container_until_it_is_unmounted(machine):
    assert not machine.find().watched
    machine.find("/mnt/data")
    assert list(machine.find().watched) == [DATA]
    machine.unmount("/mnt/data")
    assert not machine.find("/mnt/data", enforced=frozenset({"/mnt/data"})).watched


def test_excluded_disk_is_watched_only_if_it_has_a_threshold(machine):
    machine.exclude("/mnt/data/")
    found = machine.find("/mnt/data")
    assert (found.watched, found.unwatched) == ({}, {"/mnt/data": EXCLUDED})
    assert list(machine.find(enforced=frozenset({"/mnt/data"})).watched) == [DATA]


def test_disks_beyond_the_limit_are_named(machine):
    for number in range(DISKS_MAX + 2):
        machine.mount(f"/tank/{number}", f"0:{100 + number}", "zfs")
    found = machine.find("/tank")
    assert (len(found.watched), len(found.unwatched)) == (DISKS_MAX, 2)


def test_layers_and_logs_are_located_separately_and_remembered(machine):
    assert machine.find(layer="/not/visible").layers_on is None
    for found in (machine.find(layer="/var", logs="/mnt/data"), machine.find()):
        assert (found.layers_on, found.logs_on, *found.watched) == ("nodefs", DATA, DATA)


@pytest.mark.parametrize(("source", "item"), [("/mnt/data/db",) * 2, ("/mnt", "/mnt/data")])
@pytest.mark.parametrize("growth", [{"mebibytes": 3}, {"inodes": 500}])
def test_disk_is_walked_only_while_it_fills_and_after_a_cleanup(machine, source, item, growth):
    def stay_idle():
        for _ in range(30):
            inventory = machine.scan(source)
            assert not [path for path in machine.scanned if path.startswith("/mnt/data")]
            assert machine.usage["db"].volumes_error is None
        return inventory

    machine.write("/mnt/data/db/table", 3)
    assert stay_idle().problems == (f"{consumers.IDLE}: /mnt/data",)
    machine.use(**growth)
    assert list_sizes(machine.scan(source)) == list_sizes(stay_idle()) == {item: 3}
    volume = machine.usage["db"].volumes[-1]
    assert (volume.file_system, volume.time) == (DATA, machine.time)
    machine.write("/mnt/data/db/table", 1)
    machine.use(-50)
    assert list_sizes(machine.scan(source)) == {item: 1}


def test_idle_disk_with_a_threshold_is_walked_once(machine):
    machine.write("/mnt/data/table", 3)
    for is_walked in (True, False):
        assert list_sizes(machine.scan("/mnt/data", enforced=["/mnt/data"])) == {"/mnt/data": 3}
        assert ("/mnt/data" in machine.scanned) == is_walked


def test_low_disk_is_marked(machine):
    machine.use(inodes=4_900)
    assert [one.low_signals for one in machine.scan().file_systems] == [(), (f"{DATA}.inodesFree",)]


@pytest.mark.parametrize("point", [VOLUME, f"{VOLUME}/inner"])
def test_background_walk_does_not_enter_a_mount_that_has_appeared(machine, point):
    machine.write(f"{VOLUME}/empty", 0)
    machine.scan()
    machine.mount(point, "0:51", "nfs4")
    film = machine.write(f"{point}/film", 6)
    machine.touched.clear()
    machine.seconds += 700
    machine.scanner.trees.advance(machine.time, 10, lambda: False)
    assert not [path for path in machine.touched if path.startswith(point)]
    film.unlink()
    machine.unmount(point)
    assert list_sizes(machine.scan(), 0) == {}


def test_hard_links_between_items_are_reported(machine):
    film = machine.write("/torrents/film", 4)
    os.link(film, film.with_name("copy"))
    other = machine.write("/media/other", 2)
    os.link(other, other.with_name("copy"))
    assert machine.scan("/torrents", "/media").problems == ()
    os.link(film, machine.root / "media/film")
    assert machine.scan("/torrents", "/media").problems == (
        "hard links may count twice: the bind mount /torrents, the bind mount /media",
    )


def test_path_that_is_too_long_is_reported(machine, monkeypatch):
    monkeypatch.chdir(machine.write("/app/file", 1).parent)
    for _ in range(25):
        Path("x" * 200).mkdir()
        monkeypatch.chdir("x" * 200)
    monkeypatch.chdir(machine.root)
    assert machine.scan("/app").problems == (f"{consumers.PARTIAL}: the bind mount /app",)


def test_volumes_beyond_the_limit_are_reported(machine, monkeypatch):
    monkeypatch.setattr(consumers, "VOLUMES_MAX", 2)
    for number in range(3):
        assert machine.scan().problems == ()
        machine.write(f"/var/docker/volumes/{number}/_data/file", 0)
    (problem,) = machine.scan().problems
    assert "left out, whatever their size: unused volumes beyond the first 2 " in problem

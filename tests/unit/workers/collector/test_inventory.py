"""The disk inventory of a fake host: real files, a fake mount table and a stub engine."""

import asyncio
import os
import shutil
from collections.abc import Callable, Set
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest
from msgspec import structs
from structlog.testing import capture_logs

from evictd.core.errors import PeerError
from evictd.core.time import Now
from evictd.core.usage import history as usage_history
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.interface import WritableMount
from evictd.runtimes.storage import (
    CleanupPolicy,
    EngineStorage,
    EngineUsage,
    Retention,
    StoredContainer,
    StoredMount,
    UsagePart,
)
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.inventory.accounting import Accountant, DiskConsumer, Extent, Survey
from evictd.workers.collector.inventory.consumers import Surveyor
from evictd.workers.collector.inventory.pods import survey_pods
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.sources.disk import FileSystem
from evictd_schemas import (
    DiskInventory,
    DiskItem,
    Layout,
    Moment,
    Pod,
    Pressure,
    SignalReading,
    Stopped,
    ThresholdStatus,
    UsageChange,
    topics,
)
from evictd_schemas.values.observation import ItemKind, ItemState

TIME = datetime(2026, 1, 1, tzinfo=UTC)
MIB = 1 << 20
DISK = FileSystem(
    device="8:1",
    capacity_bytes=1_000 * MIB,
    available_bytes=850 * MIB,
    reserved_bytes=50 * MIB,
    inodes=10_000,
    inodes_free=9_000,
)
NAMES = ("nodefs", "imagefs", "containerfs")
FILES = {
    "var/docker/overlay2/image/file": 9,
    "var/docker/overlay2/web/diff/file": 2,
    "var/docker/overlay2/job/diff/file": 3,
    "var/docker/containers/web/web-json.log": 4,
    "var/docker/containers/web/web-json.log.1": 1,
    "var/docker/volumes/data/_data/file": 6,
    "var/docker/volumes/old/_data/file": 7,
    "var/other": 8,
}
DATA = "/var/docker/volumes/data/_data"


def container(name: str, *mounts: StoredMount, is_running: bool = True) -> StoredContainer:
    return StoredContainer(
        id=name,
        workload=f"shop/{name}",
        name=name,
        is_running=is_running,
        layer=f"/var/docker/overlay2/{name}/diff",
        log_file=f"/var/docker/containers/{name}/{name}-json.log",
        mounts=mounts,
    )


class Host:
    """Has one disk, whose directory `/var/docker/volumes` is also mounted at `/alias`."""

    def __init__(self, directory: Path) -> None:
        self.root, proc = directory / "root", directory / "proc"
        for name, mebibytes in FILES.items():
            self.write(name, mebibytes)
        self.write("alias/data/_data/file", 6)
        (proc / "self").mkdir(parents=True)
        (proc / "self/mountinfo").write_text(
            f"1 0 8:1 / {self.root} ro - ext4 /dev/sda1 rw\n"
            f"2 1 8:1 /var/docker/volumes {self.root}/alias ro - ext4 /dev/sda1 rw\n"
            f"3 1 0:50 / {self.root}/nas rw - nfs4 nas:/ rw\n"
        )
        self.scanner, self.accountant = DiskScanner(10, root=self.root, proc=proc), Accountant()
        self.storage = EngineStorage(
            product="docker",
            data_root="/var/docker",
            image_directories=("/var/docker/overlay2", "/var/docker/buildkit"),
        )
        self.sizes = {part: {"": 2 * MIB} for part in UsagePart}
        self.stopped: dict[str, Stopped] = {}
        self.time = TIME

    def write(self, name: str, mebibytes: int) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_bytes(os.urandom(mebibytes * MIB))

    def take(self, *containers: StoredContainer, walks: bool = True) -> DiskInventory:
        """Scan the running containers, finish the background walks, and build the inventory."""
        workloads = [to_workload(one) for one in containers if one.is_running]
        self.time += timedelta(seconds=60)
        seconds = self.time.timestamp()
        assert self.scanner.start_if_due(seconds, 0, dict.fromkeys(NAMES, DISK))
        usage = self.scanner.scan(workloads, self.time, dict.fromkeys(NAMES, DISK.device))
        scan = self.scanner.summarize(workloads, self.time, usage)
        storage = structs.replace(self.storage, containers=containers)
        engine = EngineUsage(time=self.time, sizes=self.sizes)

        def survey() -> Survey:
            self.surveyor = Surveyor(scan, self.scanner.trees, storage, engine, self.stopped)
            return self.surveyor.take(Moment(time=self.time), ())

        if walks:
            survey()
            self.scanner.trees.advance(self.time, 10, lambda: False)
        return self.accountant.build(survey())


def to_workload(stored: StoredContainer) -> Workload:
    pod = Pod(
        namespace="shop", name=stored.id, uid=stored.id, runtime="docker", runtime_id=stored.id
    )
    mounts = tuple(
        WritableMount(source=one.source, destination=one.source) for one in stored.mounts
    )
    paths = WorkloadPaths(writable_layer=stored.layer, log_file=stored.log_file, mounts=mounts)
    return Workload(pod=pod, paths=paths)


@pytest.fixture
def disk_host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def summarize(inventory: DiskInventory) -> dict[str, int]:
    """Check that the items are sorted and add up, and return their sizes in MiB."""
    (system,) = inventory.file_systems
    sizes = [item.used_bytes for item in system.items]
    assert (sizes, sum(sizes)) == (sorted(sizes, reverse=True), system.used_bytes)
    assert sum(item.inodes_used or 0 for item in system.items) == system.inodes_used
    return {
        " ".join(filter(None, (item.kind, item.name, item.state))): round(item.used_bytes / MIB)
        for item in system.items
        if item.kind != ItemKind.SMALL_ITEMS
    }


def find(inventory: DiskInventory, kind: str) -> DiskItem:
    return next(item for item in inventory.file_systems[0].items if item.kind == kind)


WEB = container("web", StoredMount(source=DATA, volume="data"))
JOB = container("job", is_running=False)
LISTED = {
    "Layer shop/web Running": 2,
    "Logs shop/web Running": 5,
    "Layer shop/job Exited": 3,
    "Volume data Running": 6,
    "Volume old Unused": 7,
    "Images": 7,
    "BuildCache": 2,
    "Rest": 68,
}


def test_everything_is_listed_once(disk_host: Host) -> None:
    inventory = disk_host.take(WEB, JOB)
    assert (summarize(inventory), inventory.problems) == (LISTED, ())
    assert disk_host.surveyor.wanted == {UsagePart.BUILD_CACHE}


@pytest.mark.parametrize(
    "source", [DATA, "/alias/data/_data", "/var/../var/docker/volumes/data/_data/"]
)
def test_shared_volume_names_all_its_users(disk_host: Host, source: str) -> None:
    backup = structs.replace(
        container("backup", StoredMount(source=source)), layer=None, log_file=None
    )
    inventory = disk_host.take(WEB, JOB, backup)
    assert summarize(inventory) == LISTED
    (volume,) = (item for item in inventory.file_systems[0].items if item.name == "data")
    assert volume.workloads == ("shop/backup", "shop/web")


def test_bind_mounts_around_the_data_root_count_only_their_own_files(disk_host: Host) -> None:
    disk_host.write("top", 1)
    outer, inner = (
        structs.replace(container(name, StoredMount(source=source)), layer=None, log_file=None)
        for name, source in (("outer", "/"), ("inner", "/var"))
    )
    added = {"BindMount / Running": 1, "BindMount /var Running": 8, "Rest": 59}
    assert summarize(disk_host.take(WEB, JOB, outer, inner)) == LISTED | added


def test_stopped_workload_keeps_its_items_without_waiting_for_a_walk(disk_host: Host) -> None:
    disk_host.take(WEB, JOB)
    disk_host.stopped = {"shop/web": Stopped(uid="web", time=TIME)}
    disk_host.write("var/docker/containers/web/web-json.log", 10)
    inventory = disk_host.take(structs.replace(WEB, is_running=False), JOB, walks=False)
    stopped = {name: size for name, size in summarize(inventory).items() if "Stopped" in name}
    assert stopped == {
        "Logs shop/web Stopped": 11,
        "Volume data Stopped": 6,
        "Layer shop/web Stopped": 2,
    }
    logs = find(inventory, ItemKind.LOGS)
    assert (logs.path, logs.command) == (WEB.log_file, f"sudo tail {WEB.log_file}")
    assert logs.recent is None
    assert logs.trend is not None
    assert logs.trend.bytes == 6 * MIB


def test_pending_items_are_named_and_the_rest_has_no_growth_yet(disk_host: Host) -> None:
    first = disk_host.take(WEB, JOB, walks=False)
    assert first.problems == ("not measured yet: the layer of shop/job, the volume old, images",)
    assert summarize(first)["Rest"] == 87
    rest = find(disk_host.take(WEB, JOB), ItemKind.REST)
    assert (rest.recent, rest.trend) == (None, None)


def test_engine_measures_what_cannot_be_read(disk_host: Host) -> None:
    (disk_host.root / "var").rename(disk_host.root / "hidden")
    disk_host.sizes |= {
        UsagePart.IMAGES: {"": 7 * MIB},
        UsagePart.LAYERS: {"job": 3 * MIB},
        UsagePart.VOLUMES: {"data": 6 * MIB, "old": 7 * MIB},
    }
    inventory = disk_host.take(WEB, JOB)
    known = {name: size for name, size in LISTED.items() if "shop/web" not in name}
    assert summarize(inventory) == known | {"Rest": 75}
    assert "cannot be read (check sources.rootPath): the logs of shop/web" in inventory.problems


def test_container_that_was_removed_after_the_listing_is_no_problem(disk_host: Host) -> None:
    shutil.rmtree(disk_host.root / "var/docker/containers/web")
    inventory = disk_host.take(WEB, JOB)
    assert inventory.problems == ()
    assert LISTED.keys() - summarize(inventory).keys() == {"Logs shop/web Running"}


def test_layer_without_a_directory_is_taken_out_of_the_images(disk_host: Host) -> None:
    disk_host.sizes[UsagePart.LAYERS] = {"job": 3 * MIB}
    assert summarize(disk_host.take(WEB, structs.replace(JOB, layer=None))) == LISTED


def test_data_root_on_another_disk_is_left_out(disk_host: Host) -> None:
    disk_host.storage = EngineStorage(product="docker", data_root="/nas/docker")
    inventory = disk_host.take(structs.replace(JOB, layer="/nas/docker/job", log_file="/nas/log"))
    assert summarize(inventory) == {"Rest": 100}
    assert "set sources.fileSystems.imagefs" in inventory.problems[0]


def consumer(
    name: str, used_bytes: int, seconds: float, path: str = "", **fields: Any
) -> DiskConsumer:
    time = TIME + timedelta(seconds=seconds)
    item = DiskItem(kind="Volume", name=name, used_bytes=used_bytes, time=time, **fields)
    return DiskConsumer(
        file_system="nodefs", item=item, extents=(Extent(path, used_bytes, 0),) if path else ()
    )


def build(accountant: Accountant, seconds: float, *consumers: DiskConsumer) -> dict[str, DiskItem]:
    moment = Moment(time=TIME + timedelta(seconds=seconds))
    survey = Survey(moment=moment, file_systems={"nodefs": DISK}, consumers=consumers)
    return {item.name or item.kind: item for item in accountant.build(survey).file_systems[0].items}


def test_growth_shows_a_flood_at_once_and_a_trickle_across_a_restart() -> None:
    accountant = Accountant()
    for seconds in range(0, 2 * 86_400, 600):
        build(accountant, seconds, consumer("db", MIB + 100 * seconds, seconds))
    saved, accountant = usage_history.encode(accountant.histories), Accountant()
    accountant.histories = usage_history.decode(saved)
    end, size = 2 * 86_400, MIB + 200 * 86_400
    trend = build(accountant, end, consumer("db", size, end))["db"].trend
    assert trend is not None
    assert 22 * 3_600 <= trend.seconds <= 86_400
    assert trend.bytes == pytest.approx(100 * trend.seconds, abs=4)
    flood = consumer("db", size + 50 * MIB, end + 10)
    assert build(accountant, end + 10, flood)["db"].recent == UsageChange(
        seconds=10, bytes=50 * MIB
    )
    assert build(accountant, end + 30, flood)["db"].recent is None, "the measurement is old"


def test_rarely_measured_mount_does_not_shrink_as_a_volume_in_it_grows() -> None:
    accountant, photos = Accountant(), consumer("srv", 60 * MIB, 0, "/srv/")
    for seconds in (10, 20):
        items = build(
            accountant, seconds, photos, consumer("db", seconds * MIB, seconds, "/srv/db/")
        )
        assert items["srv"].used_bytes == 50 * MIB


def test_list_is_bounded_but_keeps_notable_items() -> None:
    many = [consumer(str(number), 2 * MIB + number, 0, inodes_used=1) for number in range(2_000)]
    notable = (consumer("files", 0, 0, inodes_used=5_000), consumer("down", 1, 0, state="Stopped"))
    survey = Survey(
        moment=Moment(time=TIME), file_systems={"nodefs": DISK}, consumers=[*many, *notable]
    )
    inventory = Accountant().build(survey)
    items = inventory.file_systems[0].items
    assert {"files", "down", "1999"} <= {item.name for item in items}
    assert len(items) <= 122
    assert sum(item.used_bytes for item in items) == 1 + sum(one.item.used_bytes for one in many)
    assert "exceed its used space by 3.8Gi" in inventory.problems[0]


COMPOSED = EngineStorage(
    product="docker", cleanup=CleanupPolicy(retention={"web": Retention(container="of Compose")})
)


@pytest.mark.parametrize("state", ItemState)
@pytest.mark.parametrize(
    "kind", [ItemKind.VOLUME, ItemKind.BIND_MOUNT, ItemKind.LAYER, ItemKind.LOGS]
)
def test_volumes_and_stopped_workloads_are_only_inspected(kind: ItemKind, state: ItemState) -> None:
    path = "/a b/$(reboot)-json.log"
    item = DiskItem(kind=kind, used_bytes=1, name="shop/web", state=state, path=path)
    command = add_remedy(item, "docker", "web", COMPOSED).command
    if (kind, state) == (ItemKind.LOGS, ItemState.RUNNING):
        assert command == f"sudo truncate -s 0 '{path}'"
    else:
        assert command in (f"sudo du -xhd1 '{path}'", f"sudo tail '{path}'", "docker diff web")


@pytest.mark.parametrize("path", ["/logs/web-json.log", "/logs/container.log"])
def test_remedy_for_a_stopped_workloads_log_says_what_frees_it(path: str) -> None:
    item = DiskItem(kind=ItemKind.LOGS, used_bytes=1, state=ItemState.STOPPED, path=path)
    remedy = add_remedy(item, "docker", "web", COMPOSED).remedy
    assert "frees the space" in remedy
    assert "max-size" in remedy


def test_kubelet_statistics_give_workloads_and_the_rest() -> None:
    statistics = {
        "containers": [
            {"rootfs": {"usedBytes": size * MIB}, "logs": {"usedBytes": MIB}} for size in (2, 3)
        ],
        "volume": [{"name": name, "usedBytes": 7 * MIB} for name in ("cache", "claim")],
    }
    volumes = [{"name": "cache", "kind": "emptyDir"}, {"name": "claim", "kind": "nfs"}]
    pod = {
        "namespace": "shop",
        "name": "web",
        "uid": "web",
        "stats": statistics,
        "volumes": volumes,
    }
    space = SignalReading(available=80 * MIB, capacity=100 * MIB)
    readings = Readings(
        now=Now(boot_seconds=0, utc=TIME),
        signals={"nodefs.available": space, "imagefs.available": space},
        layout=Layout(dedicated_image_fs=True),
        pods=(msgspec.convert(pod, Pod),),
        pods_complete=True,
    )
    assert [
        [(item.kind, item.used_bytes // MIB) for item in system.items]
        for system in Accountant().build(survey_pods(readings)).file_systems
    ] == [[("Rest", 11), ("Volume", 7), ("Logs", 2)], [("Rest", 15), ("Layer", 5)]]


class StubEngine:
    """Adds the storage of one exited container, whose layer only the engine can measure."""

    def __init__(self, runtime: Any) -> None:
        self.measurements, self.seconds, self.listing_seconds = 0, 0.0, 0.0
        self.error: PeerError | None = None
        runtime.list_storage, runtime.measure_storage = self.list_storage, self.measure_storage
        runtime.is_storage_outdated = False

    async def list_storage(self) -> EngineStorage:
        await asyncio.sleep(self.listing_seconds)
        return EngineStorage(product="docker", containers=(structs.replace(JOB, layer=None),))

    async def measure_storage(self, parts: Set[UsagePart]) -> EngineUsage:
        self.measurements += 1
        await asyncio.sleep(self.seconds)
        if self.error is not None:
            raise self.error
        return EngineUsage(time=TIME, sizes={part: {"job": 3 * MIB} for part in parts})


def read_inventory(harness: Any) -> DiskInventory:
    return msgspec.json.decode(harness.router.retained[topics.DISK.at("edge")], type=DiskInventory)


@pytest.mark.looptime
async def test_slow_engine_delays_neither_samples_nor_the_list(harness: Any, runtime: Any) -> None:
    engine = StubEngine(runtime)
    engine.seconds = 200
    async with harness.running() as watcher:
        await asyncio.sleep(195)
        assert read_inventory(harness).problems[0].startswith("not measured yet: the layer of")
        assert len(watcher.times) == 20
        await asyncio.sleep(10)
        assert find(read_inventory(harness), ItemKind.LAYER).state == ItemState.EXITED
        topic = topics.STOPPED.at("edge", namespace="shop", name="job")
        harness.publish(topic, Stopped(uid="job", time=TIME))
        await asyncio.sleep(2)
        assert find(read_inventory(harness), ItemKind.LAYER).state == ItemState.STOPPED
    assert engine.measurements == 1


@pytest.mark.looptime
async def test_refused_measurement_is_stated_without_an_event(
    harness: Any, host: Any, runtime: Any, workload: Callable[..., Workload]
) -> None:
    StubEngine(runtime).error = PeerError("403 Forbidden")
    layer = host.write("layer/file", "x" * MIB).parent
    runtime.workloads = (workload("web", writable_layer=str(layer)),)
    async with harness.running() as watcher:
        await asyncio.sleep(5)
    inventory = read_inventory(harness)
    assert inventory.problems[0] == "the engine's sizes are missing or outdated: 403 Forbidden"
    assert (find(inventory, ItemKind.LAYER).name, watcher.reasons) == ("shop/web", [])


@pytest.mark.looptime
async def test_failed_inventory_does_not_stop_the_samples(harness: Any, runtime: Any) -> None:
    StubEngine(runtime)
    runtime.list_storage = AsyncMock(side_effect=[KeyError, EngineStorage(product="docker")])
    with capture_logs() as logs:
        async with harness.running() as watcher:
            await asyncio.sleep(65)
    assert [entry["event"] for entry in logs] == ["failed to build the disk inventory"]
    assert (len(watcher.times), len(read_inventory(harness).file_systems)) == (7, 1)


@pytest.mark.looptime
async def test_engine_is_not_asked_for_sizes_while_memory_is_low(
    harness: Any, host: Any, runtime: Any
) -> None:
    engine = StubEngine(runtime)
    threshold = ThresholdStatus(
        signal="memory.available",
        operator="LessThan",
        value="4000Mi",
        grace_period_seconds=0,
        quantity=4_000 * MIB,
    )
    pressure = Pressure(node="edge", time=TIME, sequence=1, conditions=(), thresholds=(threshold,))
    engine.listing_seconds = 15
    async with harness.running():
        await asyncio.sleep(1)
        harness.publish(topics.PRESSURE.at("edge"), pressure)
        await asyncio.sleep(130)
        assert engine.measurements == 0
        host.memory(available_mib=8_000, total_mib=8_192)
        await asyncio.sleep(70)
    assert engine.measurements == 1

"""Malformed kernel files yield valid statistics or a `HostError` naming the file, never a crash."""

import os
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import anyio
import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec import Struct
from tests.corruption import random_corruptions, single_corruptions

from evictd.core.errors import HostError
from evictd.messages.observations import observation_problems
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources import disk, memory, pids, psi, workloads
from evictd_schemas import Observation, Pod, SignalReading

if TYPE_CHECKING:
    from tests.unit.workers.collector.conftest import CollectorHarness, Host, StubRuntime

pytestmark = pytest.mark.slow

NODE = "edge"
TIME = datetime(2026, 11, 30, tzinfo=UTC)
UID = "5f0c2f5e-7a57-4d8e-9a51-3d2c1b0a9f8e"
MOUNTS = (
    "21 1 8:2 / / rw,relatime shared:1 - ext4 /dev/sda2 rw\n"
    "30 21 0:26 / /proc rw,nosuid shared:12 - proc proc rw\n"
    "41 21 8:3 / /var/lib/my\\040data rw,relatime shared:20 - xfs /dev/sda3 rw\n"
)
STATUS = "Name:\tjob\nUmask:\t0022\nVmRSS:\t  5120 kB\nRssAnon:\t  4096 kB\nVmSwap:\t  0 kB\n"
ARCSTATS = "9 1 0x01 147 39984 1 2\nname type data\nsize 4 8589934592\nc_min 4 1073741824\n"


class Reader(Struct, frozen=True, kw_only=True):
    """A data source and the host files that it reads."""

    name: str
    files: tuple[str, ...]
    read: Callable[[Path], Any]


def signal_reader(read: Callable[..., dict[str, SignalReading]], scope: str | None) -> Any:
    """Wrap a signal source so that it reads from a fake host's root."""

    def reading(root: Path) -> dict[str, SignalReading]:
        return read(root / "proc", locate(root / "cgroup"), scope)

    return reading


def workload_reader(**paths: Any) -> Callable[[Path], tuple[Pod, ...]]:
    """Return a reader for one workload. String arguments are paths relative to the fake host."""

    def reading(root: Path) -> tuple[Pod, ...]:
        where = {
            name: str(root / path) if isinstance(path, str) else path
            for name, path in paths.items()
        }
        pod = Pod(namespace="shop", name="web", uid=UID, runtime="stub")
        workload = Workload(pod=pod, paths=WorkloadPaths(**where))
        return tuple(item.pod for item in workloads.measure((workload,), root / "proc"))

    return reading


def mounted(root: Path) -> dict[str, str]:
    return disk.mounted_devices({"nodefs": "/", "imagefs": "/var/lib/my data"}, root / "proc")


READERS = (
    Reader(
        name="memory",
        files=(
            "proc/meminfo",
            "proc/self/mountinfo",
            "proc/spl/kstat/zfs/arcstats",
            "proc/sys/vm/min_free_kbytes",
            "cgroup/memory.stat",
            "cgroup/cgroup.controllers",
        ),
        read=signal_reader(memory.read, None),
    ),
    Reader(
        name="cgroup v2 memory",
        files=tuple(
            f"cgroup/pods/{name}"
            for name in ("memory.stat", "memory.current", "memory.max", "memory.swap.max")
        ),
        read=signal_reader(memory.read, "/pods"),
    ),
    Reader(
        name="cgroup v1 memory",
        files=tuple(
            f"first/memory/pods/{name}"
            for name in ("memory.stat", "memory.usage_in_bytes", "memory.limit_in_bytes")
        ),
        read=lambda root: memory.read(root / "proc", locate(root / "first"), "/pods"),
    ),
    Reader(
        name="process ids",
        files=("proc/loadavg", "proc/sys/kernel/pid_max", "proc/sys/kernel/threads-max"),
        read=signal_reader(pids.read, None),
    ),
    Reader(
        name="cgroup PIDs",
        files=("cgroup/pods/pids.current", "cgroup/pods/pids.max"),
        read=signal_reader(pids.read, "/pods"),
    ),
    Reader(
        name="stalls",
        files=("proc/pressure/memory", "proc/pressure/io", "proc/self/mountinfo"),
        read=signal_reader(psi.read, None),
    ),
    Reader(
        name="kernel kills",
        files=("proc/vmstat",),
        read=lambda root: workloads.read_host_oom_kills(root / "proc"),
    ),
    Reader(name="mounts", files=("proc/self/mountinfo",), read=mounted),
    Reader(
        name="file system",
        files=("proc/self/mountinfo",),
        read=lambda root: disk.build_signals("nodefs", disk.read(str(root), root / "proc")),
    ),
    Reader(
        name="workload in a cgroup",
        files=tuple(
            f"cgroup/pods/{name}"
            for name in ("memory.stat", "memory.current", "memory.events", "pids.current")
        ),
        read=workload_reader(
            memory_cgroup="cgroup/pods", pids_cgroup="cgroup/pods", unified_cgroup="cgroup/pods"
        ),
    ),
    Reader(
        name="workload without accounting",
        files=("bare/cgroup.procs", "proc/7/status"),
        read=workload_reader(memory_cgroup="bare", main_process_id=7),
    ),
    Reader(
        name="workload without a cgroup",
        files=("proc/7/task/7/children", "proc/8/status"),
        read=workload_reader(main_process_id=7),
    ),
)


@pytest.fixture
def full_host(host: Host) -> Host:
    """A fake host with every file that the readers use."""
    host.fixture("proc/meminfo", "meminfo", "huge-pages-of-two-sizes.txt")
    host.write("proc/self/mountinfo", MOUNTS)
    host.write("proc/spl/kstat/zfs/arcstats", ARCSTATS)
    host.write("proc/sys/vm/min_free_kbytes", "67584\n")
    host.write("proc/7/task/7/children", "8 \n")
    for process in (7, 8):
        host.write(f"proc/{process}/status", STATUS)
    host.group("pods", usage_mib=300, inactive_mib=20)
    host.write("cgroup/pods/memory.max", "1073741824\n")
    host.write("cgroup/pods/memory.swap.max", "1073741824\n")
    host.write("cgroup/pods/memory.swap.current", "4096\n")
    host.write("cgroup/pods/pids.max", "1000\n")
    host.write("bare/cgroup.procs", "7\n8\n")
    host.write("first/memory/cgroup.procs", "")
    host.fixture("first/memory/pods/memory.stat", "cgroups", "v1-mostly-cache.txt")
    host.write("first/memory/pods/memory.usage_in_bytes", "1073741824\n")
    host.write("first/memory/pods/memory.limit_in_bytes", "9223372036854771712\n")
    return host


@pytest.mark.parametrize("reader", READERS, ids=lambda reader: reader.name)
def test_damaged_file_yields_valid_statistics_or_an_error_naming_it(
    full_host: Host, reader: Reader
) -> None:
    for name, text in _damaged_files(full_host, reader):
        _check(full_host, reader, name, text)


@pytest.mark.parametrize("reader", READERS, ids=lambda reader: reader.name)
@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_repeatedly_damaged_file_does_not_crash_its_reader(
    full_host: Host, reader: Reader, data: st.DataObject
) -> None:
    name = data.draw(st.sampled_from(reader.files))
    original = (full_host.root / name).read_text()
    try:
        _check(full_host, reader, name, data.draw(random_corruptions(original)))
    finally:
        full_host.write(name, original)


def _damaged_files(full_host: Host, reader: Reader) -> Iterator[tuple[str, str]]:
    for name in reader.files:
        original = (full_host.root / name).read_text()
        for text in single_corruptions(original):
            yield name, text
        full_host.write(name, original)


def _check(full_host: Host, reader: Reader, name: str, text: str) -> None:
    full_host.write(name, text)
    result = _read_or_error(reader, full_host.root)
    if isinstance(result, HostError):
        assert any(part in str(result) for part in Path(name).parts[-2:]), result
    else:
        assert _is_publishable(result), result


def _read_or_error(reader: Reader, root: Path) -> Any:
    try:
        return reader.read(root)
    except HostError as error:
        return error


def _is_publishable(result: Any) -> bool:
    """Return whether an observation containing this result would pass validation."""
    match result:
        case dict() if all(isinstance(value, SignalReading) for value in result.values()):
            fields: dict[str, Any] = {"signals": result}
        case tuple():
            fields = {"signals": {}, "pods": result}
        case _:
            return True
    original = Observation(node=NODE, time=TIME, sequence=1, **fields)
    return observation_problems(NODE, original, None) == ()


def test_implausible_filesystem_size_is_rejected(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Publishing it would get the whole observation rejected."""
    real = os.statvfs(host.root)
    claims = SimpleNamespace(
        f_blocks=2**63, f_frsize=4096, f_bfree=1, f_bavail=5, f_ffree=5, f_files=9, f_flag=0
    )
    monkeypatch.setattr(os, "statvfs", lambda _: claims)
    with pytest.raises(
        HostError, match=f"^{host.root} is on a file system with an implausible size"
    ):
        disk.read(str(host.root), host.proc)
    claims.f_blocks, claims.f_frsize = real.f_blocks, real.f_frsize
    assert disk.read(str(host.root), host.proc).inodes == 9


INVALID_PATHS = ("", "a\0b", "/no/a\0b/file", "/" + "x" * 5_000, "/dev/\udcff", "/dev/null")
"""Unusable paths that an engine or systemd might report for a workload."""


@pytest.mark.parametrize("path", INVALID_PATHS)
@pytest.mark.parametrize("field", ["memory_cgroup", "pids_cgroup", "unified_cgroup"])
def test_invalid_cgroup_path_yields_no_statistics(host: Host, field: str, path: str) -> None:
    pod = Pod(namespace="shop", name="web", uid=UID, runtime="stub")
    workload = Workload(pod=pod, paths=WorkloadPaths(**{field: path}))
    (item,) = workloads.measure((workload,), host.proc)
    assert item.pod.stats is None
    assert msgspec.json.encode(item)


@pytest.mark.parametrize("path", INVALID_PATHS[1:])
def test_invalid_layer_or_log_path_is_not_measured(path: str) -> None:
    pod = Pod(namespace="shop", name="web", uid=UID, runtime="stub")
    for field in ("writable_layer", "log_file"):
        workload = Workload(pod=pod, paths=WorkloadPaths(**{field: path}))
        counted = DiskScanner(10).scan([workload], TIME).get(UID)
        assert counted is not None
        assert counted.layer is None


@pytest.mark.parametrize("path", ["", ".", "/", "web-json.log"])
def test_log_path_must_be_an_absolute_file_name(path: str) -> None:
    """Otherwise unrelated files would be counted as rotated logs."""
    assert disk.measure_logs(Path(path), TIME) is None


@pytest.fixture
def unreadable(host: Host, request: pytest.FixtureRequest) -> None:
    """Replace a file with a directory, so that reading it fails even for root."""
    path = host.root / request.param
    path.unlink(missing_ok=True)
    path.mkdir(parents=True)


@pytest.mark.looptime
@pytest.mark.parametrize(
    ("unreadable", "failing"),
    [
        ("proc/self/mountinfo", {"memory", "stalls", "mounts", "file system {root}"}),
        ("proc/sys/kernel/random/boot_id", set()),
        ("proc/vmstat", {"kernel kills"}),
        ("proc/pressure/memory", {"stalls"}),
        ("proc/loadavg", {"process ids"}),
        ("proc/meminfo", {"memory"}),
    ],
    indirect=["unreadable"],
)
@pytest.mark.usefixtures("unreadable")
async def test_collector_reports_an_unreadable_file_and_keeps_sampling(
    host: Host, harness: CollectorHarness, failing: set[str]
) -> None:
    async with harness.running() as watcher:
        await anyio.sleep(60)
    assert len(watcher.observations) > 5
    result = harness.collector.sampler.problems()
    assert {name.split(": ")[0] for name in result} == {
        name.format(root=host.root) for name in failing
    }


@pytest.mark.looptime
@pytest.mark.parametrize("text", ["", "\n", "one\0two\n", "one\x1ctwo"])
async def test_invalid_boot_id_is_omitted(host: Host, harness: CollectorHarness, text: str) -> None:
    """Publishing it would get the whole observation rejected."""
    host.write("proc/sys/kernel/random/boot_id", text)
    async with harness.running() as watcher:
        await anyio.sleep(15)
    assert watcher.last.boot_id is None


@pytest.fixture
def texts(full_host: Host) -> dict[str, str]:
    """The original content of each host file."""
    names = {name for reader in READERS for name in reader.files}
    return {name: (full_host.root / name).read_text() for name in sorted(names)}


@pytest.mark.looptime
@pytest.mark.parametrize("seed", range(6))
async def test_collector_survives_and_recovers_from_repeated_file_damage(
    full_host: Host,
    harness: CollectorHarness,
    runtime: StubRuntime,
    texts: dict[str, str],
    seed: int,
) -> None:
    """Every observation published in the meantime must be valid."""
    generator = Random(seed)  # noqa: S311 - examples, not secrets
    group = str(full_host.root / "cgroup/pods")
    paths = (
        WorkloadPaths(memory_cgroup=group, pids_cgroup=group, unified_cgroup=group),
        WorkloadPaths(memory_cgroup=str(full_host.root / "bare"), main_process_id=7),
        WorkloadPaths(main_process_id=7),
    )
    runtime.workloads = tuple(
        Workload(
            pod=Pod(namespace="shop", name=f"w{index}", uid=f"{index}{UID[1:]}", runtime="stub"),
            paths=where,
        )
        for index, where in enumerate(paths)
    )
    damaged = {name: single_corruptions(text) for name, text in texts.items()}
    async with harness.running() as watcher:
        for _ in range(40):
            for name in generator.sample(sorted(texts), 3):
                full_host.write(
                    name, generator.choice((texts[name], *generator.sample(damaged[name], 3)))
                )
            await anyio.sleep(10)
        before = len(watcher.observations)
        for name, text in texts.items():
            full_host.write(name, text)
        await anyio.sleep(30)
    assert before >= 40
    assert harness.collector.sampler.problems() == []
    assert watcher.last.pods_complete
    assert {pod.name for pod in watcher.last.pods or ()} == {"w0", "w1", "w2"}
    assert all(pod.stats is not None for pod in watcher.last.pods or ())

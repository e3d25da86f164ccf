"""Deleted files that real processes hold open, read through the real procfs."""

import ctypes
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import patch

import pytest

from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources import disk
from evictd_schemas import Pod

TIME = datetime(2026, 1, 1, tzinfo=UTC)
MIB = 1 << 20
Hold = Callable[..., Workload]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "data").write_bytes(os.urandom(2 * MIB))
    return tmp_path / "data"


@pytest.fixture
def devices(tmp_path: Path) -> dict[str, str]:
    return {"nodefs": disk.read(str(tmp_path), Path("/proc")).device}


def create_memfd() -> int:
    """Call the C library, because some builds of Python lack `os.memfd_create`."""
    return ctypes.CDLL(None).memfd_create(b"cache", 0)


@pytest.fixture
def hold(tmp_path: Path, file: Path) -> Iterator[Hold]:
    """Start a workload of two processes that have `file` open, along with a memfd."""
    with ExitStack() as stack:

        def start(name: str, mode: str = "ab") -> Workload:
            with file.open(mode) as opened, os.fdopen(create_memfd(), "wb") as memory:
                memory.write(bytes(MIB))
                inherited = (opened.fileno(), memory.fileno())
                children = [
                    stack.enter_context(
                        subprocess.Popen(
                            ["cat"],
                            stdin=subprocess.PIPE,
                            stdout=subprocess.DEVNULL,
                            stderr=subprocess.DEVNULL,
                            pass_fds=inherited,
                        )
                    )
                    for _ in range(2)
                ]
            (tmp_path / name).mkdir()
            (tmp_path / name / "cgroup.procs").write_text("".join(f"{c.pid}\n" for c in children))
            paths = WorkloadPaths(pids_cgroup=str(tmp_path / name))
            return Workload(pod=Pod(namespace="shop", name=name, uid=name), paths=paths)

        yield start


def scan(
    scanner: DiskScanner, devices: dict[str, str], *workloads: Workload
) -> list[list[tuple[object, ...]]]:
    usage = scanner.scan(workloads, TIME, devices)
    pods = (disk.with_storage(workload.pod, usage) for workload in workloads)
    return [
        [
            (
                one.deleted,
                one.shared,
                one.file_system,
                (one.used_bytes or 0) // MIB,
                one.inodes_used,
            )
            for one in (pod.stats.volume if pod.stats else ())
        ]
        for pod in pods
    ]


def test_file_counts_once_for_its_writer_until_it_is_closed(
    hold: Hold, file: Path, devices: dict[str, str]
) -> None:
    scanner, workloads = DiskScanner(10), (hold("writer"), hold("x-reader", "rb"))
    assert scan(scanner, devices, *workloads) == [[], []]
    file.unlink()
    assert scan(scanner, devices, *workloads) == [[(True, False, "nodefs", 2, 1)], []]
    (file.parent / "writer/cgroup.procs").write_text("")
    assert scan(scanner, devices, *workloads) == [[(True, False, "nodefs", 0, 0)], []]
    (held,) = scanner.summarize(workloads, TIME, {}).deleted
    assert (held.uid, held.is_writable) == ("x-reader", False), "only the inventory lists it"


def test_file_with_another_link_is_not_counted(
    hold: Hold, file: Path, devices: dict[str, str]
) -> None:
    workload = hold("web")
    file.with_name("kept").hardlink_to(file)
    file.unlink()
    assert scan(DiskScanner(10), devices, workload) == [[]]


def test_file_on_an_unmonitored_mount_is_not_touched(hold: Hold, file: Path) -> None:
    workload = hold("web")
    file.unlink()
    with patch.object(os, "stat", wraps=os.stat) as stat:
        assert scan(DiskScanner(10), {"nodefs": "999:9"}, workload) == [[]]
    assert [call for call in stat.call_args_list if "/fd/" in str(call.args[0])] == []


def test_missing_capability_is_no_error(hold: Hold, file: Path, devices: dict[str, str]) -> None:
    scanner, workload = DiskScanner(10), hold("web")
    file.unlink()
    with patch.object(os, "readlink", side_effect=PermissionError):
        assert scanner.scan([workload], TIME, devices) == {}
    assert scanner.summarize([workload], TIME, {}).hidden == {"web"}

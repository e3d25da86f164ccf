"""Reading PSI, PIDs, file systems, OOM kills and workload usage from kernel files."""

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from evictd.core.errors import HostError
from evictd.core.signals import filesystems
from evictd.core.signals.filesystems import detect_layout
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.disk_usage import DiskScanner
from evictd.workers.collector.sources import disk, pids, psi, workloads
from evictd_schemas.sources import FileSystemSources, Sources

FIXTURES = Path(__file__).parents[3] / "fixtures"
MIB = 1 << 20
TIME = datetime(2026, 1, 1, tzinfo=UTC)
MOUNTS = (
    "27 1 254:0 / / rw - ext4 /dev/vda rw\n"
    "40 27 8:16 / /var/lib rw - ext4 /dev/sdb rw\n"
    "41 40 0:52 /@docker /var/lib/docker rw - btrfs /dev/sdc rw\n"
    "42 40 0:52 /@layers /var/lib/layers rw - btrfs /dev/sdc rw\n"
    "43 27 8:32 / /mnt/with\\040blank rw - ext4 /dev/sdd rw\n"
)


def test_psi_signal_is_100_minus_the_stall_percentage() -> None:
    averages = psi.parse((FIXTURES / "pressure/memory-thrashing.txt").read_text())
    assert averages == {"some": 70.24, "full": 57.59}
    assert psi.build_reading(57.59).available == 42.41


def test_host_scope_reads_host_psi(host: Any) -> None:
    host.pressure(some=12.5, full=3)
    signals = psi.read(host.proc, locate(host.cgroups), None)
    assert {name: reading.available for name, reading in signals.items()} == {
        "psi.memory.some.avg10": 87.5,
        "psi.memory.full.avg10": 97.0,
        "psi.io.full.avg10": 97.0,
    }


def test_psi_is_omitted_with_virtualized_meminfo(host: Any) -> None:
    """Inside a system container `/proc/pressure` is still the host's."""
    host.write("proc/self/mountinfo", f"50 22 0:40 /m {host.proc}/meminfo rw - fuse lxcfs rw\n")
    assert psi.read(host.proc, locate(host.cgroups), None) == {}


def test_cgroup_scope_reads_cgroup_psi(host: Any) -> None:
    host.write("cgroup/pods/memory.pressure", "some avg10=40.00 avg60=0.00 avg300=0.00 total=9\n")
    signals = psi.read(host.proc, locate(host.cgroups), "/pods")
    assert signals["psi.memory.some.avg10"].available == 60
    assert set(signals) == {"psi.memory.some.avg10"}


def test_cgroup_without_psi_files_has_no_psi_signals(host: Any) -> None:
    assert psi.read(host.proc, locate(host.cgroups), "/pods") == {}


@pytest.mark.parametrize("line", ["some avg60=1.00", "some avg10=oops", "some avg10=170.00", "x"])
def test_malformed_psi_line_is_rejected(line: str) -> None:
    with pytest.raises(HostError, match=r"cannot parse PSI line|has no valid avg10"):
        psi.parse(line)


def test_pid_capacity_is_the_lower_of_pid_max_and_threads_max(host: Any) -> None:
    host.write("proc/loadavg", "0.10 0.20 0.30 2/29500 4711\n")
    reading = pids.read(host.proc, locate(host.cgroups), None)["pid.available"]
    assert (reading.available, reading.capacity) == (500, 30000)


def test_available_pids_are_never_negative(host: Any) -> None:
    host.write("proc/loadavg", "0.10 0.20 0.30 2/30100 4711\n")
    assert pids.read(host.proc, locate(host.cgroups), None)["pid.available"].available == 0


@pytest.mark.parametrize(("used", "expected"), [(57, (3, 60)), (1, (29500, 30000))])
def test_pid_signal_uses_the_fuller_of_host_and_cgroup(
    host: Any, used: int, expected: tuple[int, int]
) -> None:
    host.write("cgroup/pods/pids.max", "60\n")
    host.write("cgroup/pods/pids.current", f"{used}\n")
    reading = pids.read(host.proc, locate(host.cgroups), "/pods")["pid.available"]
    assert (reading.available, reading.capacity) == expected


def test_unlimited_pids_cgroup_uses_the_host_limit(host: Any) -> None:
    host.write("cgroup/pods/pids.max", "max\n")
    host.write("cgroup/pods/pids.current", "57\n")
    reading = pids.read(host.proc, locate(host.cgroups), "/pods")["pid.available"]
    assert reading.capacity == 30000


def test_a_loadavg_without_threads_is_refused() -> None:
    with pytest.raises(HostError, match="loadavg"):
        pids.parse_thread_count("0.1 0.2 0.3\n")


def test_deepest_mount_determines_the_device() -> None:
    """Subvolumes of one pool share a device even though their `st_dev` differs."""
    assert disk.find_device(MOUNTS, "/home") == "254:0"
    assert disk.find_device(MOUNTS, "/var/lib/dockerish") == "8:16"
    assert disk.find_device(MOUNTS, "/var/lib/docker/images") == "0:52"
    assert disk.find_device(MOUNTS, "/var/lib/layers") == "0:52"
    assert disk.find_device(MOUNTS, "/mnt/with blank/x") == "8:32"
    assert disk.find_device("", "/") is None


def test_latest_mount_on_a_mount_point_wins() -> None:
    over = MOUNTS + "60 27 0:99 / /var/lib rw - tmpfs tmpfs rw\n"
    assert disk.find_device(over, "/var/lib/x") == "0:99"


@pytest.mark.parametrize(
    ("imagefs", "containerfs", "dedicated"),
    [("a", "a", (False, False)), ("b", "b", (True, False)), ("b", "a", (True, True))],
)
def test_the_layout_follows_from_devices(
    imagefs: str, containerfs: str, dedicated: tuple[bool, bool]
) -> None:
    devices = {"nodefs": "a", "imagefs": imagefs, "containerfs": containerfs}
    layout = detect_layout(devices)
    assert (layout.dedicated_image_fs, layout.dedicated_container_fs) == dedicated
    assert layout.error is None


def test_layout_has_an_error_until_all_devices_are_known() -> None:
    assert (
        detect_layout({"nodefs": "a"}).error
        == "the device of imagefs, containerfs is not known yet"
    )


def test_imagefs_defaults_to_nodefs_and_containerfs_to_imagefs() -> None:
    assert set(filesystems.filesystem_paths(Sources()).values()) == {"/"}
    paths = filesystems.filesystem_paths(Sources(file_systems=FileSystemSources(imagefs="/images")))
    assert (paths["nodefs"], paths["containerfs"]) == ("/", "/images")


def test_filesystem_without_an_inode_limit_has_no_inode_signal() -> None:
    system = disk.FileSystem(
        device="1:1", available_bytes=5, capacity_bytes=9, inodes_free=0, inodes=0
    )
    assert set(disk.build_signals("imagefs", system)) == {"imagefs.available"}


def test_missing_directory_error_names_it(host: Any) -> None:
    with pytest.raises(HostError, match="/nowhere: No such file"):
        disk.read("/nowhere", host.proc)


def test_oom_kills_are_read_on_cgroup_v1_and_v2(host: Any) -> None:
    host.kills(7)
    assert workloads.read_host_oom_kills(host.proc) == 7
    assert workloads.read_cgroup_oom_counts(host.group("web", usage_mib=1, kills=2)) == (2, 2)
    host.write("v1/memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n")
    host.write("v1/child/memory.oom_control", "oom_kill 1\n")
    assert workloads.read_cgroup_oom_counts(host.root / "v1") == (4, None)
    assert workloads.read_cgroup_oom_counts(host.root / "nowhere") == (None, None)


def test_oom_kill_count_is_none_on_old_kernels(host: Any) -> None:
    host.write("proc/vmstat", "nr_free_pages 1\n")
    assert workloads.read_host_oom_kills(host.proc) is None


def test_workload_is_measured_from_its_cgroup(host: Any, workload: Callable[..., Workload]) -> None:
    web = workload("web", host.group("web", usage_mib=100, inactive_mib=40))
    (result,) = workloads.measure([web], host.proc)
    assert result.pod.stats is not None
    assert result.pod.stats.memory is not None
    assert result.pod.stats.memory.usage_bytes == 100 * MIB
    assert result.pod.stats.memory.working_set_bytes == 60 * MIB
    assert result.pod.stats.process_stats is not None
    assert result.pod.stats.process_stats.process_count == 3
    assert result.pod.stats.containers[0].memory == result.pod.stats.memory


def test_hybrid_cgroup_host_reads_statistics_from_v1(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """The v2 cgroup with the same path has no memory, OOM or PID counters."""
    host.write("hybrid/memory/web/memory.usage_in_bytes", f"{100 * MIB}\n")
    statistics = f"total_rss {9 * MIB}\ntotal_inactive_file {40 * MIB}\n"
    host.write("hybrid/memory/web/memory.stat", statistics)
    host.write("hybrid/memory/web/memory.oom_control", "oom_kill_disable 0\noom_kill 2\n")
    host.write("hybrid/pids/web/pids.current", "3\n")
    host.write("hybrid/unified/web/cgroup.procs", "11\n")
    paths = {
        f"{name}_cgroup": str(host.root / "hybrid" / name / "web")
        for name in ("memory", "pids", "unified")
    }
    web = structs.replace(workload("web"), paths=WorkloadPaths(**paths))
    (result,) = workloads.measure([web], host.proc)
    assert result.pod.stats is not None
    assert result.pod.stats.memory is not None
    assert result.pod.stats.memory.working_set_bytes == 60 * MIB
    assert result.pod.stats.memory.rss_bytes == 9 * MIB
    assert not result.pod.stats.memory.estimated
    assert result.pod.stats.process_stats is not None
    assert result.pod.stats.process_stats.process_count == 3
    assert result.kill_count == 2


def test_memory_is_estimated_from_processes_without_accounting(
    host: Any, workload: Callable[..., Workload]
) -> None:
    host.write("cgroup/web/cgroup.procs", "11\n")
    host.write("cgroup/web/inner/cgroup.procs", "12\n13\n")
    for process in (11, 12):  # PID 13 has already exited
        host.write(f"proc/{process}/status", "Name:\tx\nRssAnon:\t1024 kB\nVmSwap:\t512 kB\n")
    status = host.proc / "12" / "status"
    status.write_bytes(status.read_bytes().replace(b"x", b"\xc3"))  # truncated UTF-8 name
    (result,) = workloads.measure([workload("web", host.cgroups / "web")], host.proc)
    assert result.pod.stats is not None
    assert result.pod.stats.memory is not None
    assert result.pod.stats.memory.estimated
    assert result.pod.stats.memory.rss_bytes == 2 * MIB
    assert result.pod.stats.memory.swap_bytes == MIB
    assert result.pod.stats.process_stats is not None
    assert result.pod.stats.process_stats.process_count == 3


def test_workload_without_a_cgroup_is_measured_by_its_process_tree(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """This occurs with rootless engines on cgroup v1. Each thread lists its own children."""
    for process in (11, 12, 13, 14):
        host.write(f"proc/{process}/status", "Name:\tx\nRssAnon:\t1024 kB\n")
    host.write("proc/11/task/11/children", "12 ")
    host.write("proc/11/task/15/children", "13 ")
    host.write("proc/13/task/13/children", "14 ")
    (result,) = workloads.measure([workload("web", main_process_id=11)], host.proc)
    assert result.pod.stats is not None
    assert result.pod.stats.memory is not None
    assert result.pod.stats.memory.estimated
    assert result.pod.stats.memory.rss_bytes == 4 * MIB
    assert result.pod.stats.process_stats is not None
    assert result.pod.stats.process_stats.process_count == 4


def test_log_usage_includes_rotated_files(
    tmp_path: Path, workload: Callable[..., Workload]
) -> None:
    for name in ("web-json.log", "web-json.log.1", "other.log"):
        (tmp_path / name).write_bytes(b"x" * 8192)
    web = workload("web", log_file=str(tmp_path / "web-json.log"))
    pod = disk.with_storage(web.pod, DiskScanner(10).scan([web], TIME))
    assert pod.stats is not None
    assert pod.stats.containers[0].logs is not None
    assert pod.stats.containers[0].logs.inodes_used == 2
    assert pod.stats.ephemeral_storage is not None
    assert pod.stats.ephemeral_storage.used_bytes == pod.stats.containers[0].logs.used_bytes


def test_inaccessible_storage_paths_report_unknown_usage(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """A containerized collector may not have the engine's directories mounted."""
    web = workload("web", writable_layer="/nowhere/a", log_file="/nowhere/b.log")
    pod = disk.with_storage(web.pod, DiskScanner(10).scan([web], TIME))
    assert pod.stats is None
    assert "layer size unknown: cannot read" in (pod.disk_usage_error or "")


def test_exited_workload_is_skipped(host: Any, workload: Callable[..., Workload]) -> None:
    gone = workload("gone", host.cgroups / "gone", main_process_id=99)
    assert workloads.measure([gone], host.proc) == ()


def test_workload_with_an_invisible_cgroup_is_still_listed(
    host: Any, workload: Callable[..., Workload]
) -> None:
    """A missing cgroup directory does not prove an exit, and unknown usage is not zero."""
    host.write("proc/99/status", "Name:\tx\n")
    running = workload("running", host.cgroups / "elsewhere", main_process_id=99)
    unknown = workload("unknown")
    results = workloads.measure([running, unknown], host.proc)
    assert [result.pod.name for result in results] == ["running", "unknown"]
    assert results[1].pod.stats is None


def test_one_unreadable_workload_does_not_hide_the_others(
    host: Any, workload: Callable[..., Workload]
) -> None:
    odd = workload("odd", host.group("odd", usage_mib=5))
    host.write("cgroup/odd/memory.stat", "anon lots\n")
    fine = workload("fine", host.group("fine", usage_mib=5))
    results = workloads.measure([odd, fine], host.proc)
    assert results[0].pod.stats is None
    assert "cannot measure shop/odd" in (results[0].problem or "")
    assert results[1].pod.stats is not None

"""Memory and swap signals, computed from captured and synthetic kernel files."""

from pathlib import Path
from typing import Any

import pytest

from evictd.core.errors import HostError
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.sources import kernel_files, memory

FIXTURES = Path(__file__).parents[3] / "fixtures"
KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30


def captured(name: str) -> dict[str, int]:
    return memory.parse_meminfo((FIXTURES / "meminfo" / name).read_text())


def test_huge_pages_of_every_size_are_subtracted() -> None:
    """Hugetlb is 12 GiB, of which only 4 GiB are pages of the default size."""
    host_memory = memory.compute_host_memory(captured("huge-pages-of-two-sizes.txt"))
    assert host_memory.huge_pages_bytes == 12 * GIB
    assert host_memory.available_bytes == host_memory.total_bytes - 12 * GIB


def test_an_old_kernel_counts_huge_pages_of_the_default_size() -> None:
    assert memory.huge_pages_bytes({"HugePages_Total": 2048, "Hugepagesize": 2 * MIB}) == 4 * GIB


def test_reserved_huge_pages_are_not_available() -> None:
    """With 64 GiB total, a 14 GiB working set and 48 GiB of huge pages, 2 GiB are available."""
    counters = {"MemTotal": 64 * GIB, "MemAvailable": 3 * GIB, "Hugetlb": 48 * GIB}
    signals = memory.build_host_signals(memory.compute_host_memory(counters), 14 * GIB)
    reading = signals["memory.available"]
    assert (reading.available, reading.capacity) == (2 * GIB, 64 * GIB)


@pytest.mark.parametrize(
    ("minimum_free", "available"), [(0, 629332 * KIB), (67584 * KIB, 437986 * KIB)]
)
def test_missing_mem_available_is_estimated(minimum_free: int, available: int) -> None:
    """The estimate is free memory, file pages and slab minus watermarks, without shared memory."""
    host_memory = memory.compute_host_memory(
        captured("no-available-line.txt"), minimum_free_bytes=minimum_free
    )
    assert host_memory.estimated
    assert host_memory.available_bytes == available


def test_estimate_falls_back_to_cached_minus_shmem() -> None:
    counters = {"MemFree": 10, "Cached": 100, "Buffers": 5, "Shmem": 60}
    assert memory.estimate_available_bytes(counters, 0) == 55


def test_a_truncated_file_names_the_missing_key() -> None:
    with pytest.raises(HostError, match="MemAvailable is missing"):
        memory.compute_host_memory(captured("two-lines-only.txt"))


def test_swap_is_a_separate_signal() -> None:
    host_memory = memory.compute_host_memory(captured("swap-untouched.txt"))
    signals = memory.build_host_signals(host_memory, None)
    assert signals["swap.available"].available == 6016076 * KIB
    assert signals["swap.available"].capacity == 6016076 * KIB
    assert signals["memory.available"].capacity == 6016080 * KIB
    assert signals["memory.available"].views["mem_available"] == 3134744 * KIB


def test_working_set_is_estimated_from_meminfo_without_a_root_cgroup() -> None:
    host_memory = memory.compute_host_memory(captured("swap-untouched.txt"))
    reading = memory.build_host_signals(host_memory, None)["memory.available"]
    used = (1409928 + 1017988 + 195748 - 351472) * KIB
    assert reading.available == reading.views["working_set"] == 6016080 * KIB - used


def test_swap_signal_is_omitted_without_swap() -> None:
    host_memory = memory.compute_host_memory({"MemTotal": GIB, "MemAvailable": 1, "SwapTotal": 0})
    assert "swap.available" not in memory.build_host_signals(host_memory, 0)


def test_swap_that_underflows_publishes_no_signal() -> None:
    """A container's virtualized meminfo can report a value just below 2^64."""
    counters = {"MemTotal": GIB, "MemAvailable": 1, "SwapTotal": 8, "SwapFree": (1 << 64) - 4096}
    assert "swap.available" not in memory.build_host_signals(
        memory.compute_host_memory(counters), 0
    )


def test_reclaimable_zfs_arc_counts_as_available() -> None:
    """900 MB available plus a 5 GB ARC with a 400 MB minimum gives 5.5 GB."""
    stats = "13 1 0x01\nname type data\nc_min 4 400000000\nsize 4 5000000000\n"
    spare = memory.spare_arc_bytes(stats)
    counters = {"MemTotal": 12_000_000_000, "MemAvailable": 900_000_000}
    host_memory = memory.compute_host_memory(counters, spare_arc_bytes=spare)
    assert host_memory.available_bytes == 5_500_000_000


def test_zfs_arc_without_c_min_is_ignored() -> None:
    assert memory.spare_arc_bytes("size 4 5000\n") == 0


@pytest.mark.parametrize(
    "content",
    ["MemTotal: 0 kB\nMemAvailable: 1 kB\n", "MemTotal: 18446744073709551615 kB\n"],
)
def test_implausible_mem_total_is_rejected(content: str) -> None:
    with pytest.raises(HostError, match="MemTotal of"):
        memory.compute_host_memory(memory.parse_meminfo(content))


def test_negative_value_error_names_the_key() -> None:
    with pytest.raises(HostError, match="MemAvailable: '-5' is not a number"):
        memory.parse_meminfo("MemTotal: 4 kB\nMemAvailable: -5 kB\n")


def test_available_is_never_above_the_total() -> None:
    host_memory = memory.compute_host_memory({"MemTotal": 10, "MemAvailable": 25})
    assert host_memory.available_bytes == 10


def test_cache_heavy_v1_cgroup_has_a_small_working_set(tmp_path: Path) -> None:
    """The page-aligned maximum in `memory.limit_in_bytes` means unlimited."""
    cgroup = tmp_path
    (cgroup / "memory.usage_in_bytes").write_text("2869575680\n")
    (cgroup / "memory.limit_in_bytes").write_text("9223372036854771712\n")
    captured_stat = (FIXTURES / "cgroups/v1-mostly-cache.txt").read_text()
    (cgroup / "memory.stat").write_text(captured_stat)
    read = memory.read_cgroup_memory(cgroup)
    assert read is not None
    assert read.working_set_bytes == 215773184
    assert (read.anonymous_bytes, read.swap_bytes, read.limit_bytes) == (675840, 0, None)
    assert read.usage_bytes - read.cache_bytes < 30_000_000


def test_working_set_subtracts_inactive_file_pages_including_descendants() -> None:
    """Like `docker stats`, use `total_inactive_file` on v1 and `inactive_file` on v2."""
    counters = {"inactive_file": 1, "total_inactive_file": 30}
    assert memory.working_set_bytes(100, counters) == 70
    assert memory.working_set_bytes(100, {"inactive_file": 30}) == 70
    assert memory.working_set_bytes(20, {"inactive_file": 30}) == 0


def test_cache_heavy_v2_cgroup_separates_cache_from_anonymous_memory(tmp_path: Path) -> None:
    usage = 2471755776 + 8532865024 + 2065149952
    (tmp_path / "memory.current").write_text(f"{usage}\n")
    (tmp_path / "memory.max").write_text("max\n")
    (tmp_path / "memory.stat").write_text((FIXTURES / "cgroups/v2-cache-heavy.txt").read_text())
    read = memory.read_cgroup_memory(tmp_path)
    assert read is not None
    assert read.working_set_bytes == 10_134_310_912
    assert (read.anonymous_bytes, read.shared_bytes) == (2471755776, 4096)
    assert 2_400_000_000 < read.usage_bytes - read.cache_bytes < 2_600_000_000
    assert read.limit_bytes is None


def test_v2_limit_is_the_lowest_among_ancestors(tmp_path: Path) -> None:
    child = tmp_path / "parent" / "child"
    child.mkdir(parents=True)
    (tmp_path / "parent" / "memory.max").write_text("5000\n")
    (child / "memory.max").write_text("max\n")
    (child / "memory.current").write_text("100\n")
    (child / "memory.stat").write_text("anon 100\n")
    read = memory.read_cgroup_memory(child)
    assert read is not None
    assert read.limit_bytes == 5000


@pytest.mark.parametrize("written", ["max", "18446744073709551615", "9223372036854771712"])
def test_unlimited_values_read_as_none(tmp_path: Path, written: str) -> None:
    (tmp_path / "limit").write_text(written + "\n")
    assert kernel_files.read_limit(tmp_path / "limit") is None


def test_limit_above_2_to_the_62_is_unlimited(tmp_path: Path) -> None:
    for amount, limit in ((0, 0), (1 << 61, 1 << 61), (1 << 62, 1 << 62), ((1 << 62) + 1, None)):
        (tmp_path / "limit").write_text(f"{amount}\n")
        assert kernel_files.read_limit(tmp_path / "limit") == limit


def test_host_working_set_comes_from_the_root_cgroup(host: Any) -> None:
    """The v2 root has no usage file, so its usage is `anon` plus `file`."""
    reading = memory.read(host.proc, locate(host.cgroups), None)["memory.available"]
    assert reading.available == (4096 - 1200) * MIB
    assert reading.views == {"working_set": 2896 * MIB, "mem_available": 3000 * MIB}


def test_cgroup_namespace_root_is_not_used_as_the_host_root(host: Any) -> None:
    host.write("cgroup/cgroup.events", "populated 1\n")
    reading = memory.read(host.proc, locate(host.cgroups), None)["memory.available"]
    assert reading.views == {"mem_available": 3000 * MIB}
    assert reading.available == 3000 * MIB


def test_virtualized_meminfo_is_not_combined_with_the_root_cgroup(host: Any) -> None:
    host.write("proc/self/mountinfo", f"50 22 0:40 /m {host.proc}/meminfo rw - fuse lxcfs rw\n")
    reading = memory.read(host.proc, locate(host.cgroups), None)["memory.available"]
    assert "working_set" not in reading.views


def test_cgroup_available_memory_is_limit_minus_working_set(host: Any) -> None:
    host.group("pods", usage_mib=700, inactive_mib=200)
    host.write("cgroup/pods/memory.max", f"{GIB}\n")
    reading = memory.read(host.proc, locate(host.cgroups), "/pods")["memory.available"]
    assert (reading.available, reading.capacity) == (524 * MIB, 1024 * MIB)
    assert reading.views["mem_available"] == 524 * MIB


def test_unlimited_cgroup_uses_the_host_capacity(host: Any) -> None:
    host.group("pods", usage_mib=96)
    reading = memory.read(host.proc, locate(host.cgroups), "/pods")["memory.available"]
    assert (reading.available, reading.capacity) == (4000 * MIB, 4096 * MIB)


def test_v2_cgroup_swap_limit_is_used(host: Any) -> None:
    host.group("pods", usage_mib=96)
    host.write("cgroup/pods/memory.swap.max", "1000\n")
    host.write("cgroup/pods/memory.swap.current", "400\n")
    signals = memory.read(host.proc, locate(host.cgroups), "/pods")
    assert (signals["swap.available"].available, signals["swap.available"].capacity) == (600, 1000)


def test_missing_cgroup_error_names_it(host: Any) -> None:
    with pytest.raises(HostError, match="memory cgroup /pods does not exist"):
        memory.read(host.proc, locate(host.cgroups), "/pods")

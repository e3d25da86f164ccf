"""The scan for large and growing processes outside all workloads."""

import time
from pathlib import Path

import anyio
import pytest
from tests.unit.workers.evictor.harnesses.evictor import START, EvictorHarness, pod_of, rules_of

from evictd.core.time import Now
from evictd.runtimes import Workload, WorkloadPaths
from evictd.system.concurrency import in_thread
from evictd.workers.collector.host_processes import ProcessScanner
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.sources import host_processes
from evictd_schemas import HostProcess
from evictd_schemas.sources import Sources


@pytest.fixture
def proc(tmp_path: Path) -> Path:
    for pid, (name, size) in enumerate([("sh", 1), ("sh", 2), ("java", 9), ("bad", "x")], 1):
        directory = tmp_path / str(pid)
        directory.mkdir()
        (directory / "status").write_text(f"Name:\t{name}\nRssAnon:\t{size} kB\nThreads:\t2\n")
    (tmp_path / "5").mkdir()  # a process that has just exited
    return tmp_path


def find_largest(proc, workloads, cgroup=None):
    return host_processes.find_largest(host_processes.scan(proc, workloads, cgroup))


def test_processes_are_summed_by_name_and_unreadable_ones_skipped(proc: Path) -> None:
    assert find_largest(proc, ()) == (
        HostProcess(name="java", pid=3, memory_bytes=9216, threads=2),
        HostProcess(name="sh", pid=2, count=2, memory_bytes=3072, threads=4),
    )


def test_workloads_and_processes_outside_the_monitored_cgroup_are_excluded(proc: Path) -> None:
    (proc / "cgroup.procs").write_text("1\n3\n")
    found = find_largest(proc, [WorkloadPaths(main_process_id=3)], cgroup=proc)
    assert [(process.pid, process.count) for process in found] == [(1, 1)]


def test_number_of_reads_is_bounded(proc: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_processes, "READS_MAX", 2)
    assert [process.pid for process in find_largest(proc, ())] == [1]


def write_process(proc, pid, mib, *, name="app", start=500, cgroup="/system.slice/app.service"):
    (proc / str(pid)).mkdir(exist_ok=True)
    files = {
        "status": f"Name:\t{name}\nRssAnon:\t{mib * 1024} kB\n",
        "stat": f"{pid} ({name}) S{' 1' * 18} {start} 0",
        "cgroup": f"0::{cgroup}\n",
        "oom_score_adj": "0\n",
    }
    for file, content in files.items():
        (proc / str(pid) / file).write_text(content)


def track(tracker, proc, seconds):
    now = Now(utc=START, boot_seconds=seconds)
    return tracker.measure(tracker.choose(host_processes.scan(proc, ()), now))


def test_small_process_that_grows_is_tracked_ahead_of_large_ones(tmp_path):
    tracker = host_processes.ProcessTracker(tmp_path)
    for pid in range(10, 40):
        write_process(tmp_path, pid, 500)
    write_process(tmp_path, 50, 5, name="a) b")
    assert 50 not in [process.pid for process in track(tracker, tmp_path, 10)]
    write_process(tmp_path, 50, 9, name="a) b")
    first, *others = track(tracker, tmp_path, 20)
    assert (first.name, first.memory_bytes, first.unit) == ("a) b", 9 << 20, "app.service")
    assert len(others) == 9


def test_large_process_stays_tracked_while_many_small_ones_fluctuate(tmp_path):
    tracker = host_processes.ProcessTracker(tmp_path)
    write_process(tmp_path, 50, 900)
    for scan, size in enumerate((5, 9, 5, 9)):
        for pid in range(10, 40):
            write_process(tmp_path, pid, size)
        tracked = [process.pid for process in track(tracker, tmp_path, 60 * scan)]
        assert 50 in tracked
        assert len(set(tracked)) == len(tracked) == 10


def test_container_process_and_reused_pid_are_not_tracked(tmp_path):
    tracker = host_processes.ProcessTracker(tmp_path)
    write_process(tmp_path, 10, 500, cgroup=f"/system.slice/docker-{'a' * 64}.scope")
    write_process(tmp_path, 11, 500)
    tracked = track(tracker, tmp_path, 10)
    assert [process.pid for process in tracked] == [11]
    write_process(tmp_path, 11, 500, start=900)
    assert tracker.measure(tracked) == ()


@pytest.mark.parametrize(
    "guest",
    [
        "/lxc.payload.db",
        "/../../lxc.payload.db",
        "/lxc.monitor.db",
        "/lxc.payload/db",
        "/lxc/101",
        "/qemu.slice/100.scope",
        "/machine.slice/machine-qemu\\x2d1\\x2dweb.scope",
        "/machine.slice/systemd-nspawn@web.service",
        "/machine/qemu-1-web.libvirt-qemu",
    ],
)
@pytest.mark.parametrize("is_the_host", [False, True])
def test_process_of_a_guest_is_tracked_only_from_within_it(tmp_path, guest, is_the_host):
    write_process(tmp_path, 1, 0, cgroup=f"{guest if is_the_host else ''}/init.scope")
    write_process(tmp_path, 10, 500, cgroup=f"{guest}/system.slice/postgresql.service")
    write_process(tmp_path, 11, 400, cgroup="/system.slice/lxc-backup.service")
    tracked = track(host_processes.ProcessTracker(tmp_path), tmp_path, 10)
    assert [process.pid for process in tracked] == [10] * is_the_host + [11]


class Scans:
    """Takes samples with a scanner on a manual clock, and counts the scans."""

    def __init__(self, proc, monkeypatch):
        self.count, self.seconds, self.cpu_seconds = 0, 0, 0
        self.stall_seconds_per_scan = self.cpu_seconds_per_scan = 0
        monkeypatch.setattr(time, "thread_time", lambda: self.cpu_seconds)
        self._harness = EvictorHarness(rules_of("memory.available<1Gi"))
        sources = Sources(proc_path=str(proc), cgroup_path=str(proc))
        self.scanner, scan = ProcessScanner(sources, self, in_thread), host_processes.scan

        def counted(*arguments):
            self.count += 1
            self.cpu_seconds += self.cpu_seconds_per_scan
            self.seconds += self.cpu_seconds_per_scan + self.stall_seconds_per_scan
            return scan(*arguments)

        monkeypatch.setattr(host_processes, "scan", counted)

    def now(self):
        return Now(utc=START, boot_seconds=self.seconds)

    async def sample(self, available, after, workloads=()):
        self.seconds += after
        update = self._harness.evaluate(available)
        self.scanner.on_pressure(update.pressure)
        signals = update.observation.signals
        readings = Readings(
            now=self.now(), signals=signals, layout=None, pods=(), pods_complete=True
        )
        async with anyio.create_task_group() as tasks:
            self.scanner.start_measuring(tasks, workloads)
            self.scanner.scan_if_due(tasks, workloads, readings)
        return self.count, len(self.scanner.largest)


@pytest.mark.anyio
async def test_scans_are_rare_unless_unexplained_usage_rises_or_pressure_is_near(proc, monkeypatch):
    scans = Scans(proc, monkeypatch)
    steps = [("8Gi", 0), ("8Gi", 50), ("8Gi", 10), ("7Gi", 1), ("1200Mi", 1), ("1200Mi", 4)]
    results = [await scans.sample(*step) for step in (*steps, ("1200Mi", 1), ("8Gi", 10))]
    assert results == [(1, 0), (1, 0), (2, 0), (3, 0), (4, 2), (4, 2), (5, 2), (5, 0)]


@pytest.mark.anyio
@pytest.mark.parametrize(("stall", "cpu", "count"), [(2, 0, 2), (0, 2, 1)])
async def test_costly_scan_postpones_the_next_but_a_stalled_one_does_not(
    proc, monkeypatch, stall, cpu, count
):
    scans = Scans(proc, monkeypatch)
    scans.stall_seconds_per_scan, scans.cpu_seconds_per_scan = stall, cpu
    await scans.sample("8Gi", 0)
    await scans.sample("7Gi", 1)
    assert scans.count == count
    await scans.sample("6Gi", 5)
    assert scans.count == count + 1


@pytest.mark.anyio
async def test_process_of_a_newly_listed_workload_is_dropped_before_the_next_scan(
    tmp_path, monkeypatch
):
    await in_thread(lambda: write_process(tmp_path, 10, 500))
    scans = Scans(tmp_path, monkeypatch)
    await scans.sample("8Gi", 0)
    await scans.sample("8Gi", 1)
    assert [process.pid for process in scans.scanner.tracked] == [10]
    workload = Workload(pod=pod_of("web"), paths=WorkloadPaths(main_process_id=10))
    assert await scans.sample("8Gi", 1, [workload]) == (1, 0)
    assert scans.scanner.tracked == ()

"""Scan the host's processes in the background, and measure the growing ones with each sample.

A host process is one outside all workloads. A scan reads all of them, and chooses the few that are
growing or largest. Those are tracked: every sample measures them again.
"""

import math
import time
from collections.abc import Sequence
from pathlib import Path

from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core.signals.names import MEMORY_AVAILABLE, STALL_SIGNALS, resource_of
from evictd.core.workloads.pods import reclaimable_bytes
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import locate
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking
from evictd.workers.collector.background_reader import Probe
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.schedule import DROP_CAPACITY_FRACTION
from evictd.workers.collector.sources import host_processes, kernel_files
from evictd_schemas import HostProcess, Pressure, ThresholdStatus, TrackedProcess
from evictd_schemas.sources import Sources
from evictd_schemas.values.pressure import Resource

NEAR_RATIO = 1.5
"""Below this multiple of a threshold, scans are frequent and the largest programs are reported."""
NEAR_INTERVAL_SECONDS = 5.0
INTERVAL_SECONDS = 60.0
BUSY_FRACTION = 0.02
"""The largest share of a core spent on scans that are closer than `NEAR_INTERVAL_SECONDS`.

Only CPU time counts: a scan that stalled on memory must not postpone the next one by minutes.
"""


def _is_near(threshold: ThresholdStatus) -> bool:
    """Return whether a memory or PID threshold is met, or its signal is within `NEAR_RATIO`."""
    if resource_of(threshold.signal) not in (Resource.MEMORY, Resource.PIDS):
        return False
    if threshold.met or threshold.available is None or threshold.signal in STALL_SIGNALS:
        return threshold.met
    return threshold.available < (threshold.quantity or 0) * NEAR_RATIO


class _Scan(Struct, frozen=True):
    largest: tuple[HostProcess, ...]
    tracked: tuple[TrackedProcess, ...]
    workloads: frozenset[WorkloadPaths]
    """The paths of the workloads whose processes were left out."""


class ProcessScanner:
    """Holds the largest host programs and the tracked host processes. No sample waits for it."""

    def __init__(self, sources: Sources, clock: Clock, run_blocking: RunBlocking) -> None:
        self._sources = sources
        self._proc = Path(sources.proc_path)
        self._clock = clock
        self._tracker = host_processes.ProcessTracker(self._proc)
        self._scans = Probe("host processes", lambda: run_blocking(self._timed_scan), clock)
        self._usage = Probe("host process usage", lambda: run_blocking(self._measure), clock)
        self._near_resources: set[Resource | None] = set()
        """Which of memory and PIDs are near or past an eviction threshold."""
        self._workloads: Sequence[Workload] = ()
        self._started_seconds = -math.inf
        self._least_unexplained = math.inf
        """The lowest result of `_measure_unexplained` since the last scan."""
        self._scan_cpu_seconds = 0.0

    @property
    def largest(self) -> tuple[HostProcess, ...]:
        """The largest programs; empty unless memory or PIDs are near an eviction threshold."""
        return self._scans.value.largest if self._near_resources and self._scans.value else ()

    @property
    def is_memory_near(self) -> bool:
        """Whether memory is near or past an eviction threshold."""
        return Resource.MEMORY in self._near_resources

    @property
    def tracked(self) -> tuple[TrackedProcess, ...] | None:
        """The tracked processes as last measured; None if that is unknown."""
        return self._usage.value

    def on_pressure(self, pressure: Pressure) -> None:
        """Note whether memory or PIDs are near or past an eviction threshold."""
        self._near_resources = {
            resource_of(threshold.signal) for threshold in filter(_is_near, pressure.thresholds)
        }

    def start_measuring(self, tasks: TaskGroup, workloads: Sequence[Workload]) -> None:
        """Measure the tracked processes while a full sample is being taken."""
        self._workloads = workloads
        self._usage.consume()
        if self._scans.value is not None:
            self._usage.start(tasks)

    def scan_if_due(
        self, tasks: TaskGroup, workloads: Sequence[Workload], readings: Readings
    ) -> None:
        """Scan at an interval, or at once if untracked memory outside the workloads has risen."""
        self._scans.consume()
        interval_seconds = NEAR_INTERVAL_SECONDS if self._near_resources else INTERVAL_SECONDS

        unexplained, tolerance = self._measure_unexplained(readings)
        self._least_unexplained = min(self._least_unexplained, unexplained)
        if unexplained - self._least_unexplained > tolerance:
            interval_seconds = 0

        now_seconds = self._clock.now().boot_seconds
        rest_seconds = min(self._scan_cpu_seconds / BUSY_FRACTION, NEAR_INTERVAL_SECONDS)
        if now_seconds - self._started_seconds >= max(interval_seconds, rest_seconds):
            self._started_seconds = now_seconds
            self._workloads = workloads
            self._least_unexplained = unexplained
            self._scans.start(tasks)

    def _measure_unexplained(self, readings: Readings) -> tuple[float, float]:
        """Return the memory that no workload or tracked process uses, and its normal variation."""
        memory = readings.signals.get(MEMORY_AVAILABLE)
        if memory is None:
            return 0, math.inf
        used = memory.capacity - memory.views.get("mem_available", memory.available)
        used -= sum(reclaimable_bytes(pod.stats) for pod in readings.pods if pod.stats)
        used -= sum(process.memory_bytes for process in self.tracked or ())
        return used, memory.capacity * DROP_CAPACITY_FRACTION

    def _timed_scan(self) -> _Scan:
        started_seconds = time.thread_time()
        try:
            return self._scan()
        finally:
            self._scan_cpu_seconds = time.thread_time() - started_seconds

    def _scan(self) -> _Scan:
        sources, workloads = self._sources, self._workloads
        hierarchies = locate(Path(sources.cgroup_path))

        def scan(root: Path | None, scope: str | None) -> list[HostProcess]:
            cgroup = None if scope is None else kernel_files.find_cgroup(root, scope)
            if scope is not None and cgroup is None:
                return []
            return host_processes.scan(self._proc, [item.paths for item in workloads], cgroup)

        # `processes` are the candidates for tracking, and `shown` those for the largest programs.
        processes = shown = scan(hierarchies.memory, sources.memory.cgroup)

        # Under PID pressure alone, the largest programs are those of the cgroup that lacks PIDs.
        if self._near_resources == {Resource.PIDS} and sources.pids.cgroup != sources.memory.cgroup:
            shown = scan(hierarchies.pids, sources.pids.cgroup)
        return _Scan(
            host_processes.find_largest(shown),
            self._tracker.choose(processes, self._clock.now()),
            frozenset(workload.paths for workload in workloads),
        )

    def _measure(self) -> tuple[TrackedProcess, ...]:
        """Measure the tracked processes, except those of workloads listed since the last scan."""
        scan = self._scans.value or _Scan((), (), frozenset())
        new = {item.paths for item in self._workloads} - scan.workloads
        members = host_processes.list_members(self._proc, new)
        return self._tracker.measure(item for item in scan.tracked if item.pid not in members)

"""Scan the host's processes in the background while memory or PIDs are close to a threshold."""

from collections.abc import Sequence
from pathlib import Path

from anyio.abc import TaskGroup

from evictd.collector.background_reader import Probe
from evictd.collector.sources import kernel_files, largest_host_processes
from evictd.core.signals.names import STALL_SIGNALS, Resource, resource_of
from evictd.infra.clock import Clock
from evictd.infra.concurrency import RunBlocking
from evictd.runtimes import Workload
from evictd.runtimes.cgroup_mounts import locate
from evictd_schemas import HostProcess, Pressure, ThresholdStatus
from evictd_schemas.sources import Sources

NEAR_RATIO = 1.5
"""Scans begin below this multiple of a threshold, so that a result is ready at the breach."""
INTERVAL_SECONDS = 5.0
BUSY_FRACTION = 0.02
"""The largest share of time spent scanning. Slow scans lengthen the interval."""


def _is_near(threshold: ThresholdStatus) -> bool:
    if resource_of(threshold.signal) not in (Resource.MEMORY, Resource.PIDS):
        return False
    if threshold.met or threshold.available is None or threshold.signal in STALL_SIGNALS:
        return threshold.met
    return threshold.available < (threshold.quantity or 0) * NEAR_RATIO


class ProcessScanner:
    """Holds the latest list of large host processes. A sample never waits for a scan."""

    def __init__(self, sources: Sources, clock: Clock, run_blocking: RunBlocking) -> None:
        self._sources = sources
        self._clock = clock
        self._probe = Probe("host processes", lambda: run_blocking(self._scan), clock)
        self._resources: set[Resource | None] = set()
        self._workloads: Sequence[Workload] = ()
        self._started_seconds = float("-inf")

    def on_pressure(self, pressure: Pressure) -> None:
        """Enable process scans only while memory or PIDs are near or past an eviction threshold."""
        self._resources = {
            resource_of(threshold.signal) for threshold in filter(_is_near, pressure.thresholds)
        }

    def take(
        self, tasks: TaskGroup, workloads: Sequence[Workload], *, may_scan: bool = True
    ) -> tuple[HostProcess, ...]:
        """Return the largest host processes from the last scan, and start a new scan if one is due.

        The result is empty unless memory or PIDs are near an eviction threshold.
        """
        self._probe.consume()
        if not self._resources:
            self._probe.value = None
            return ()
        now_seconds = self._clock.now().boot_seconds
        interval_seconds = max(INTERVAL_SECONDS, self._probe.duration_seconds / BUSY_FRACTION)
        if may_scan and now_seconds - self._started_seconds >= interval_seconds:
            self._started_seconds, self._workloads = now_seconds, workloads
            self._probe.start(tasks)
        return self._probe.value or ()

    def _scan(self) -> tuple[HostProcess, ...]:
        sources = self._sources
        hierarchies = locate(Path(sources.cgroup_path))
        root, scope = hierarchies.pids, sources.pids.cgroup
        if Resource.MEMORY in self._resources:
            root, scope = hierarchies.memory, sources.memory.cgroup
        return largest_host_processes.find_largest(
            Path(sources.proc_path),
            [workload.whereabouts for workload in self._workloads],
            None if scope is None else kernel_files.find_cgroup(root, scope),
        )

"""Read the host's memory, PSI and PID signals, and the kernel's count of OOM kills.

A signal is one measure of the host, such as `memory.available`. PSI is the kernel's pressure stall
information. A probe reads one source in the background, and keeps its latest result.
"""

from pathlib import Path
from typing import Any

import anyio
from anyio.abc import TaskGroup

from evictd.core.time import Now
from evictd.runtimes.cgroup.mounts import Hierarchies, locate
from evictd.workers.collector import events, observation
from evictd.workers.collector.background_reader import Probe, ProbeFactory
from evictd.workers.collector.listings import Listings
from evictd.workers.collector.sources import memory, pids, psi, workloads
from evictd.workers.collector.sources.allocatable import AllocatableMeter
from evictd_schemas import SignalReading
from evictd_schemas.sources import Sources

Signals = dict[str, SignalReading]


class HostSignals:
    """Reads the host's signals other than disk space, and its count of OOM kills.

    `gauges` are the probes of memory, PSI and PIDs, which a workload's exit changes at once.
    """

    def __init__(self, sources: Sources, listings: Listings, probes: ProbeFactory) -> None:
        self._sources = sources
        self._proc = Path(sources.proc_path)
        self._hierarchies: Hierarchies | None = None
        self.pid_warning: str | None = None
        self.psi_warning: str | None = None

        meter = AllocatableMeter(self._proc, sources.memory.cgroup)
        self.memory = probes.create(
            "memory", lambda: meter.read(self.hierarchies(), listings.workloads)
        )
        self._psi = probes.create("stalls", self._read_psi)
        self.gauges = [self.memory, self._psi, probes.create("process ids", self._read_pids)]
        self.kills = probes.create(
            "kernel kills", lambda: workloads.read_host_oom_kills(self._proc)
        )

    def hierarchies(self) -> Hierarchies:
        """Return the mounted cgroup hierarchies, searching again while one is missing. Blocking."""
        known = self._hierarchies
        if known is None or known.memory is None or known.pids is None:
            known = self._hierarchies = locate(Path(self._sources.cgroup_path))
        return known

    def stall_file(self) -> Path | None:
        """Return the memory PSI file of the monitored host or cgroup, or None. Blocking."""
        paths = psi.pressure_files(self._proc, self.hierarchies(), self._sources.memory.cgroup)
        return paths.get("memory")

    def collect(self, now: Now) -> Signals:
        """Merge the latest readings by signal name. Unreadable sources are left out."""
        signals: Signals = {}
        for gauge in self.gauges:
            gauge.consume()
            signals |= timestamp_if_stale(gauge, gauge.value or {}, now)
        return signals

    async def reread(self, tasks: TaskGroup) -> None:
        """Read memory, PSI and PIDs again after a workload has exited.

        The first read may predate the release of its resources, and stale pressure would evict
        another workload needlessly. For that reason the sample also waits for slow reads.
        """
        async with anyio.create_task_group() as reads:
            for gauge in self.gauges:
                reads.start_soon(gauge.refresh, tasks)

    def read_memory(self) -> Signals:
        """Read only the memory and PSI signals, for a quick sample after a breach. Blocking."""
        stalls = self._read_psi() if self._psi.value else {}
        return stalls | memory.read(self._proc, self.hierarchies(), self._sources.memory.cgroup)

    def _read_psi(self) -> Signals:
        location = self._proc, self.hierarchies(), self._sources.memory.cgroup
        signals = psi.read(*location)
        if any(name.startswith("psi.memory.") for name in signals):
            self.psi_warning = None
        elif self.psi_warning is None:
            self.psi_warning = events.describe_missing_psi(psi.suggest_remedy(*location))
        return signals

    def _read_pids(self) -> Signals:
        self.pid_warning = pids.namespace_warning(self._proc)
        return pids.read(self._proc, self.hierarchies(), self._sources.pids.cgroup)


def timestamp_if_stale(probe: Probe[Any], signals: Signals, now: Now) -> Signals:
    """Give the signals their own timestamp if the probe read them before this sample."""
    if probe.taken is None or probe.taken.boot_seconds >= now.boot_seconds:
        return signals
    return observation.with_timestamp(signals, probe.taken.utc)

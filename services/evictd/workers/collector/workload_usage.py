"""Measure the memory and processes of the listed workloads, and find those that grow most.

When memory falls below a threshold, a quick partial sample measures only those growing workloads
again.
"""

from heapq import nlargest
from pathlib import Path

from evictd.core.workloads.pods import memory_bytes
from evictd.workers.collector.background_reader import Probe, ProbeFactory
from evictd.workers.collector.host_signals import HostSignals
from evictd.workers.collector.listings import Listings
from evictd.workers.collector.sources import workloads
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import MemoryStatistics

GROWING_MAX = 4
"""A partial sample measures this many workloads at most: those that grew most."""

Usage = tuple[frozenset[str], tuple[MeasuredWorkload, ...]]
"""The UIDs that a scan covered, and those workloads that were still running."""


class WorkloadUsage:
    """Scans the workloads' cgroups, and holds the result that the current sample uses."""

    def __init__(
        self, proc: Path, listings: Listings, host: HostSignals, probes: ProbeFactory
    ) -> None:
        self._proc = proc
        self._listings = listings
        self._host = host
        self._meter = workloads.WorkloadMeter(proc)
        self._scanned: frozenset[str] = frozenset()
        self._growing: frozenset[str] = frozenset()

        self.probe: Probe[Usage] = probes.create("workload usage", self._measure)
        self.measured: tuple[MeasuredWorkload, ...] = ()
        self.memory_bytes: dict[str, int] = {}
        """By UID. Each scan gets a new dictionary, so an earlier one can be kept for comparison."""
        self.is_accounted = True
        """Whether the kernel has a memory controller. Without one, usage is estimated."""

    def take(self) -> None:
        """Adopt the latest finished scan."""
        self.probe.consume()
        if self.probe.value is not None:
            self._scanned, self.measured = self.probe.value
            self.memory_bytes = {
                item.pod.uid: 0 if item.pod.stats is None else memory_bytes(item.pod.stats)
                for item in self.measured
            }

    def covers_listing(self) -> bool:
        """Return whether the adopted scan covered every listed workload."""
        return all(workload.pod.uid in self._scanned for workload in self._listings.workloads)

    def track_growth(self, before: dict[str, int]) -> None:
        """Select the workloads that have grown most since their usage was `before`."""
        after = self.memory_bytes
        growth = {uid: used - before.get(uid, 0) for uid, used in after.items()}
        # Ties go to the largest workloads, one of which may only have paused.
        self._growing = frozenset(
            nlargest(GROWING_MAX, after, lambda uid: (growth[uid], after[uid]))
        )

    def read_growing(self) -> dict[str, MemoryStatistics | None]:
        """Measure only the workloads that were growing, for a partial sample. Blocking."""
        return {
            workload.pod.uid: workloads.read_memory_statistics(workload.paths, self._proc)
            for workload in self._listings.workloads
            if workload.pod.uid in self._growing
        }

    def _measure(self) -> Usage:
        self.is_accounted = self._host.hierarchies().memory is not None
        listed = self._listings.workloads
        # Growing workloads come first, so that their usage matches the signals just read.
        measured = self._meter.measure(listed, first=self._growing)
        return frozenset(workload.pod.uid for workload in listed), measured

"""Read all of the host's data sources and combine them into one sample.

`host_signals`, `workload_usage` and `storage` hold the sources. This module decides in which order
they are read, and when one must be read again.

A slow source does not delay the sample: its last result is used, with its original timestamp. If a
runtime is slow or failing, its known workloads are still measured and the list is marked
incomplete. The sample waits longer only if it could otherwise not explain a change.

A probe reads one source in the background. A listing is a runtime's list of workloads, and a usage
scan reads their cgroups. A partial sample is a quick update of the last full one, for when memory
falls below a threshold. `before` is each workload's memory in an earlier usage scan, by UID.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import anyio
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import PSI_STARVED
from evictd.core.time import Now
from evictd.core.usage import starvation
from evictd.runtimes import Runtime, Workload
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking
from evictd.workers.collector import events, observation, partial_sample
from evictd.workers.collector.background_reader import Probe, ProbeFactory
from evictd.workers.collector.disk_usage import Scan
from evictd.workers.collector.host_signals import HostSignals, Signals, timestamp_if_stale
from evictd.workers.collector.listings import Coverage, Listings
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.runtime_memory_fallback import RuntimeUsage
from evictd.workers.collector.sources import disk, memory
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd.workers.collector.storage import Storage
from evictd.workers.collector.workload_usage import WorkloadUsage
from evictd_schemas import MemoryStatistics
from evictd_schemas.sources import Sources

SOURCE_WAIT_SECONDS = 0.1
"""How long a sample waits for its sources. Kernel files and a healthy engine respond sooner."""

UNRESPONSIVE_SECONDS = 2.0
"""A source is reported as unresponsive after this time, well before it counts as failed."""

OVERDUE_SCAN_SECONDS = 1.0
"""While a usage scan has run for this long, samples are incomplete: their usage is outdated."""

REUSE_SECONDS = 2.0
"""How long partial samples can build on a full one. Near a threshold, one is due each second."""


class Sample(Struct, frozen=True, kw_only=True):
    """One sample's readings, with its source failures, warnings and OOM kill count."""

    readings: Readings
    coverage: Coverage
    measured: tuple[MeasuredWorkload, ...]
    kill_count: int | None
    failures: dict[str, str]
    diagnoses: Mapping[str, tuple[str, str]] = {}
    """The cause and the remedy of each failure that has a known remedy."""
    problems: tuple[str, ...]
    unwatched_disks: Mapping[str, str] = {}
    """Why a file system that a container writes to has no signals, by mount point."""
    limitations: tuple[str, ...] = ()
    """Further problems, which last until the host is changed."""


class Sampler:
    """Samples the host's signals and workloads.

    `on_late_result` is called with a source's name when its result misses the sample, and `on_scan`
    with each finished disk usage scan. `get_rules` returns the node's present settings.
    """

    def __init__(
        self,
        *,
        sources: Sources,
        runtimes: Sequence[Runtime],
        clock: Clock,
        run_blocking: RunBlocking,
        on_late_result: Callable[[str], None],
        on_scan: Callable[[Scan], None] = lambda _scan: None,
        get_rules: Callable[[], Rules | None] = lambda: None,
    ) -> None:
        self._get_rules = get_rules
        self._clock = clock
        self._on_late_result = on_late_result

        probes = ProbeFactory(clock, run_blocking, on_late_result)
        self._listings = Listings(runtimes, clock, on_late_result)
        self.host = HostSignals(sources, self._listings, probes)
        self._usage = WorkloadUsage(Path(sources.proc_path), self._listings, self.host, probes)
        self._runtime_usage = RuntimeUsage(runtimes, clock)
        self._storage = Storage(sources, runtimes, self._listings, probes, on_scan)
        self.trees = self._storage.scanner.trees

        self._latest: Sample | None = None
        self._is_listing_outdated = True
        self._partial = Probe("partial sample", lambda: run_blocking(self._read_partial), clock)

    @property
    def workloads(self) -> tuple[Workload, ...]:
        """The most recently listed workloads of all runtimes."""
        return self._listings.workloads

    @property
    def has_unread_signals(self) -> bool:
        """Whether a source of signals has neither answered nor failed yet."""
        return (
            any(gauge.is_unread for gauge in self.host.gauges) or self._storage.has_unread_signals
        )

    async def sample(self, tasks: TaskGroup) -> Sample:
        """Measure the host and its workloads, reusing the last values of slow sources."""
        now = self._clock.now()
        self._is_listing_outdated = False

        # 1. List the workloads, and find the disks that they use.
        await self._read(
            tasks,
            [*self._storage.list_filesystem_probes(), self.host.kills, *self._listings.probes],
        )
        coverage, problems = self._listings.take()
        disks = self._storage.renew_disk_query(now, self._get_rules())
        if self._latest is None:
            # Until the engine's data is located, a reclaim could run for the wrong disk.
            await self._read(tasks, disks, UNRESPONSIVE_SECONDS)
        if self._storage.adopt_data_root():
            await self._read(tasks, self._storage.list_filesystem_probes())
            disks = self._storage.renew_disk_query(now, self._get_rules())

        # 2. Read signals and usage together, so that they add up even if the listing was slow.
        before = self._usage.memory_bytes
        await self._read(tasks, [*self.host.gauges, self._usage.probe, *disks])
        self._usage.take()

        # 3. Read again whatever does not add up.
        is_first = self._latest is None and bool(self.workloads)
        if is_first:
            # With no earlier sample to compare with, read the signals between two scans.
            before = self._usage.memory_bytes
            await self.host.reread(tasks)
        if is_first or self._is_scan_outdated(before):
            # Outdated usage would evict the wrong workload, or miss the victim of an OOM kill.
            await self._rescan(tasks)
        if self._is_decline_unexplained(before):
            # The cause may be a new workload. Until it is listed, a bystander could be evicted.
            await self._listings.refresh(tasks)
            coverage, problems = self._listings.take()
            if not self._usage.covers_listing():
                await self._rescan(tasks)
        self._usage.track_growth(before)

        # A workload that exits after it was listed shows only as a drop in its usage, which
        # takes two scans to see.
        after = self._usage.memory_bytes
        has_drop = any(uid not in after or after[uid] < used / 2 for uid, used in before.items())
        if has_drop or (is_first and not before):
            await self.host.reread(tasks)

        self._latest = self._build_sample(tasks, now, coverage, problems)
        return self._latest

    def _build_sample(
        self, tasks: TaskGroup, now: Now, coverage: Coverage, problems: Sequence[str]
    ) -> Sample:
        """Combine the latest results of all sources. `problems` are those of the listings."""
        signals = self.host.collect(now) | self._storage.collect(now)
        disk_usage = self._storage.take_usage(tasks, now)

        # A late scan lacks the newest workloads, which readers must not take for exited.
        usage = self._usage
        scan = usage.probe
        is_covered = usage.covers_listing()
        if not is_covered and scan.failure is None and not scan.waiting_seconds:
            self._on_late_result(scan.name)
        is_current = not scan.failure and scan.waiting_seconds < OVERDUE_SCAN_SECONDS
        complete = coverage.complete and is_covered and is_current

        measured = self._runtime_usage.fill_in(tasks, now, usage.measured)
        with_storage = self._storage.add_usage(measured, disk_usage)
        pods, duplicates = observation.drop_duplicate_names(with_storage)
        if any(item.is_rereading is not None for item in usage.measured):
            reading = {PSI_STARVED: starvation.build_reading(pods)}
            signals |= timestamp_if_stale(scan, reading, now)

        unreadable = [item.problem for item in usage.measured if item.problem is not None]
        estimates = events.describe_estimates(usage.measured, accounted=usage.is_accounted)
        self.host.kills.consume()
        return Sample(
            readings=Readings(
                now=now,
                signals=signals,
                layout=self._storage.detect_layout(),
                pods=pods,
                pods_complete=complete,
                listed_seconds=coverage.requested_seconds if is_covered and is_current else None,
            ),
            coverage=coverage,
            measured=self._usage.measured,
            kill_count=self.host.kills.value,
            failures=self._failures(),
            unwatched_disks=self._storage.get_data_disks().unwatched,
            problems=(
                *problems,
                *duplicates,
                *unreadable,
                *disk.describe_failures(pods, disk_usage),
                *filter(None, [estimates, self.host.pid_warning]),
            ),
            limitations=tuple(filter(None, [self.host.psi_warning])),
        )

    async def _rescan(self, tasks: TaskGroup) -> None:
        with anyio.move_on_after(UNRESPONSIVE_SECONDS - self._usage.probe.waiting_seconds):
            await self._usage.probe.refresh(tasks)
        self._usage.take()

    def _is_scan_outdated(self, usage_before: dict[str, int]) -> bool:
        """Return whether the usage scan may have missed a start, growth or an OOM kill."""
        has_kill = self._latest is not None and self.host.kills.value != self._latest.kill_count
        return (
            has_kill
            or not self._usage.covers_listing()
            or self._is_decline_unexplained(usage_before)
        )

    def _is_decline_unexplained(self, usage_before: dict[str, int]) -> bool:
        """Return whether available memory fell by much more than the measured usage grew."""
        before = None if self._latest is None else self._latest.readings.signals.get(memory.MEMORY)
        after = (self.host.memory.value or {}).get(memory.MEMORY)
        if before is None or after is None:
            return False
        growth = sum(self._usage.memory_bytes.values()) - sum(usage_before.values())
        decline, tolerance = partial_sample.measure_decline(before, after)
        return decline - max(growth, 0) > tolerance

    def can_sample_partially(self) -> bool:
        """Return whether the last full sample is recent enough for `sample_partially`."""
        # An unused scan finished too late for the last sample, whose usage is therefore older.
        if (
            self._is_listing_outdated
            or self._usage.probe.has_unused_result
            or self._usage.probe.taken is None
        ):
            return False
        return (
            self._clock.now().boot_seconds - self._usage.probe.taken.boot_seconds <= REUSE_SECONDS
        )

    def invalidate(self) -> None:
        """Require a full sample next, because workloads may have started or exited."""
        self._is_listing_outdated = True

    async def sample_partially(self, tasks: TaskGroup) -> Sample | None:
        """Update the last full sample with memory, PSI and the workloads that were growing.

        Returns None if a full sample is needed to choose the right victim.
        """
        latest = self._latest
        now = self._clock.now()
        if latest is None or not self.can_sample_partially() or self._partial.waiting_seconds:
            return None
        self._partial.consume()  # Discard a result that came too late for an earlier breach.
        await self._read(tasks, [self._partial])
        if not self._partial.consume() or self._partial.value is None:
            return None
        readings = partial_sample.update_readings(latest.readings, now, *self._partial.value)
        if readings is None:
            return None
        return structs.replace(latest, readings=readings, coverage=Coverage())

    def _read_partial(self) -> tuple[dict[str, MemoryStatistics | None], Signals]:
        """Read the signals last, so that they include what an exiting workload has released."""
        return self._usage.read_growing(), self.host.read_memory()

    async def wait_for_listings(self, tasks: TaskGroup) -> None:
        """List the workloads for the next sample, unless a runtime is unresponsive."""
        await self._read(tasks, self._listings.probes, UNRESPONSIVE_SECONDS)

    async def wait_for_usage(self, tasks: TaskGroup) -> None:
        """Measure the listed workloads for the next sample, even if that is slow."""
        await self._usage.probe.refresh(tasks)

    def statistics(self) -> dict[str, float]:
        """Return each source's last read time and current wait in seconds, and its failures."""
        statistics: dict[str, float] = {}
        for probe in self._probes():
            statistics[f"{probe.name} seconds"] = round(probe.duration_seconds, 4)
            statistics[f"{probe.name} waiting"] = round(probe.waiting_seconds, 3)
            statistics[f"{probe.name} failures"] = probe.failures
        return statistics

    def problems(self) -> list[str]:
        """Describe the data sources that are failing or unresponsive."""
        return [
            *(f"{name}: {reason}" for name, reason in self._failures().items()),
            *self.describe_unresponsive(),
        ]

    def describe_unresponsive(self) -> list[str]:
        """Describe the unresponsive data sources, except the disk usage scan, which may be slow."""
        return [
            f"{probe.name} is not responding"
            for probe in self._probes()
            if probe is not self._storage.scan
            and probe.failure is None
            and probe.waiting_seconds > UNRESPONSIVE_SECONDS
        ]

    async def _read(
        self, tasks: TaskGroup, probes: Sequence[Probe[Any]], seconds: float | None = None
    ) -> None:
        for probe in probes:
            probe.start(tasks)
        with anyio.move_on_after(seconds or SOURCE_WAIT_SECONDS):
            for probe in probes:
                await probe.wait()

    def _probes(self) -> list[Probe[Any]]:
        return [
            *self.host.gauges,
            *self._storage.probes,
            self.host.kills,
            *self._listings.probes,
            self._usage.probe,
            self._storage.scan,
        ]

    def _failures(self) -> dict[str, str]:
        return {probe.name: probe.failure for probe in self._probes() if probe.failure is not None}

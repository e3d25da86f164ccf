"""Read all of the host's data sources and combine them into one sample.

A slow source does not delay the sample: its last result is used, with its original timestamp. If a
runtime is slow or failing, its known workloads are still measured and the list is marked
incomplete. The sample waits longer only if it could otherwise not explain a change.
"""

from collections.abc import Callable, Mapping, Sequence
from heapq import nlargest
from pathlib import Path
from typing import Any, TypeVar

import anyio
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.collector import events, observation, partial_sample
from evictd.collector.background_reader import Probe
from evictd.collector.disk_usage import SCAN_INTERVAL_SECONDS, DiskScanner, LayerSizes, Scan
from evictd.collector.listings import Coverage, Listings
from evictd.collector.observation import Readings
from evictd.collector.runtime_memory_fallback import RuntimeUsage
from evictd.collector.sources import disk, memory, pids, psi, workloads
from evictd.collector.sources.allocatable import AllocatableMeter
from evictd.collector.sources.data_disks import DataDiskReader, DataDisks, DiskQuery, build_query
from evictd.collector.sources.disk import DiskUsage, FileSystem
from evictd.collector.sources.workloads import MeasuredWorkload
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals import filesystems
from evictd.core.signals.filesystems import detect_layout
from evictd.core.signals.names import PSI_STARVED
from evictd.core.time import Now
from evictd.core.usage import starvation
from evictd.core.workloads.identity import is_unnamed_job
from evictd.core.workloads.pods import memory_bytes
from evictd.infra.clock import Clock
from evictd.infra.concurrency import RunBlocking
from evictd.runtimes import Runtime, Workload
from evictd.runtimes.cgroup.mounts import Hierarchies, locate
from evictd_schemas import Layout, MemoryStatistics, Pod, SignalReading
from evictd_schemas.sources import Sources

STORAGE_DEADLINE_SECONDS = 300.0
"""Deadline for a disk usage scan, which may walk large writable layers on a slow disk."""
SOURCE_WAIT_SECONDS = 0.1
"""How long a sample waits for its sources. Kernel files and a healthy engine respond sooner."""

UNRESPONSIVE_SECONDS = 2.0
"""A source is reported as unresponsive after this time, well before it counts as failed."""

OVERDUE_SCAN_SECONDS = 1.0
"""While a usage scan has run for this long, samples are incomplete: their usage is outdated."""

REUSE_SECONDS = 2.0
"""How long partial samples can build on a full one. Near a threshold, one is due each second."""
GROWING_MAX = 4
"""A partial sample measures this many workloads at most: those that grew most."""

T = TypeVar("T")
Signals = dict[str, SignalReading]
Usage = tuple[frozenset[str], tuple[MeasuredWorkload, ...]]
"""The UIDs that a scan covered, and those workloads that were still running."""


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

    `answered` is called with a source's name when its result arrives too late for the sample, and
    `on_scan` with each finished disk usage scan. `get_rules` returns the node's present settings.
    """

    def __init__(
        self,
        *,
        sources: Sources,
        runtimes: Sequence[Runtime],
        clock: Clock,
        run_blocking: RunBlocking,
        answered: Callable[[str], None],
        on_scan: Callable[[Scan], None] = lambda _scan: None,
        get_rules: Callable[[], Rules | None] = lambda: None,
    ) -> None:
        self._get_rules = get_rules
        self._on_scan = on_scan
        self._sources = sources
        self._clock = clock
        self._run_blocking = run_blocking
        self._on_late_result = answered
        self._proc = Path(sources.proc_path)
        self._devices: dict[str, str] = {}
        self._paths = filesystems.filesystem_paths(sources.file_systems)
        self._measured: tuple[MeasuredWorkload, ...] = ()
        self._scanned: frozenset[str] = frozenset()
        self._psi: Probe[Signals] = self._make_probe("stalls", self._read_psi)
        self._gauges = self._gauge_probes()
        self._memory = self._gauges[0]
        self._filesystems = self._filesystem_probes()
        self._mounts: Probe[dict[str, str]] = self._make_probe("mounts", self._mounted_devices)
        reader, self._disk_query = DataDiskReader(sources), DiskQuery()
        self._data_disks = self._make_probe("data disks", lambda: reader.read(self._disk_query))
        self._kills: Probe[int | None] = self._make_probe(
            "kernel kills", lambda: workloads.read_host_oom_kills(self._proc)
        )
        self._listings = Listings(runtimes, clock, answered)
        self._layer_sizes = LayerSizes(runtimes, clock)
        self._storage: Probe[dict[str, DiskUsage]] = Probe(
            "workload storage",
            self._scan_disk_usage,
            clock,
            deadline_seconds=STORAGE_DEADLINE_SECONDS,
        )
        self._scanner = DiskScanner(
            sources.interval_seconds, root=Path(sources.root_path), proc=self._proc
        )
        self.trees = self._scanner.trees
        self._memory_bytes: dict[str, int] = {}
        self._accounted = True
        self._pid_warning: str | None = None
        self._psi_warning: str | None = None
        self._runtime_usage = RuntimeUsage(runtimes, clock)
        self._usage: Probe[Usage] = self._make_probe("workload usage", self._measure)
        self._meter = workloads.WorkloadMeter(self._proc)
        self._hierarchies: Hierarchies | None = None
        self._latest: Sample | None = None
        self._is_listing_outdated = True
        self._growing: frozenset[str] = frozenset()
        self._with_storage: dict[str, tuple[object, Pod]] = {}
        self._partial = Probe("partial sample", lambda: run_blocking(self._read_partial), clock)

    @property
    def workloads(self) -> tuple[Workload, ...]:
        """The most recently listed workloads of all runtimes."""
        return self._listings.workloads

    @property
    def has_unread_signals(self) -> bool:
        """Whether a source of signals has neither answered nor failed yet."""
        probes: list[Probe[Any]] = [*self._gauges, *self._filesystems.values()]
        is_unread = any(probe.value is None and probe.failure is None for probe in probes)
        return is_unread or (self._is_disk_query_new() and self._data_disks.failure is None)

    def hierarchies(self) -> Hierarchies:
        """Locate the mounted cgroup hierarchies, until all controllers are found. Blocking."""
        known = self._hierarchies
        if known is None or known.memory is None or known.pids is None:
            known = self._hierarchies = locate(Path(self._sources.cgroup_path))
        return known

    def _read_psi(self) -> Signals:
        location = self._proc, self.hierarchies(), self._sources.memory.cgroup
        signals = psi.read(*location)
        if any(name.startswith("psi.memory.") for name in signals):
            self._psi_warning = None
        elif self._psi_warning is None:
            self._psi_warning = events.describe_missing_psi(psi.suggest_remedy(*location))
        return signals

    def stall_file(self) -> Path | None:
        """Return the memory PSI file of the monitored host or cgroup, or None. Blocking."""
        paths = psi.pressure_files(self._proc, self.hierarchies(), self._sources.memory.cgroup)
        return paths.get("memory")

    async def sample(self, tasks: TaskGroup) -> Sample:
        """Measure the host and its workloads, reusing the last values of slow sources."""
        now = self._clock.now()
        self._is_listing_outdated = False
        await self._read(tasks, [*self._other_host_probes(), *self._listings.probes])
        coverage, problems = self._listings.take()
        disks = [self._data_disks] if self._renew_disk_query(now) else []
        if self._latest is None:
            # Until the engine's data is located, a reclaim could run for the wrong disk.
            await self._read(tasks, disks, UNRESPONSIVE_SECONDS)
        before = self._memory_bytes
        # Signals and usage are read together, so that they add up even if the listing was slow.
        await self._read(tasks, [*self._gauges, self._usage, *disks])
        self._take_usage()
        if is_first := self._latest is None and bool(self.workloads):
            # With no earlier sample to compare with, read the signals between two scans.
            before = self._memory_bytes
            await self._reread_signals(tasks)
        if is_first or self._is_scan_outdated(before):
            # Outdated usage would evict the wrong workload, or miss the victim of an OOM kill.
            await self._rescan(tasks)
        if self._is_decline_unexplained(before):
            # The cause may be a new workload. Until it is listed, a bystander could be evicted.
            await self._listings.refresh(tasks)
            coverage, problems = self._listings.take()
            if not self._is_listing_scanned():
                await self._rescan(tasks)
        after = self._memory_bytes
        growth = {uid: used - before.get(uid, 0) for uid, used in after.items()}
        # Ties go to the largest workloads, one of which may only have paused.
        self._growing = frozenset(
            nlargest(GROWING_MAX, after, lambda uid: (growth[uid], after[uid]))
        )
        # A workload that exits after it was listed shows only as a drop in its usage, which
        # takes two scans to see.
        has_drop = any(uid not in after or after[uid] < used / 2 for uid, used in before.items())
        if has_drop or (is_first and not before):
            await self._reread_signals(tasks)
        signals = self._collect_signals(now)
        disk_usage = self._take_storage(tasks, now)
        # A late scan lacks the newest workloads, which readers must not take for exited.
        is_covered = self._is_listing_scanned()
        if not is_covered and self._usage.failure is None and not self._usage.waiting_seconds:
            self._on_late_result(self._usage.name)
        is_current = not self._usage.failure and self._usage.waiting_seconds < OVERDUE_SCAN_SECONDS
        complete = coverage.complete and is_covered and is_current
        measured = self._runtime_usage.fill_in(tasks, now, self._measured)
        pods, duplicates = observation.drop_duplicate_names(self._add_storage(measured, disk_usage))
        if any(item.is_rereading is not None for item in self._measured):
            reading = {PSI_STARVED: starvation.build_reading(pods)}
            signals |= _timestamp_if_stale(self._usage, reading, now)
        unreadable = [item.problem for item in self._measured if item.problem is not None]
        estimates = events.describe_estimates(self._measured, accounted=self._accounted)
        self._kills.consume()
        self._latest = Sample(
            readings=Readings(
                now=now,
                signals=signals,
                layout=self._layout(),
                pods=pods,
                pods_complete=complete,
                listed_seconds=coverage.requested_seconds if is_covered and is_current else None,
            ),
            coverage=coverage,
            measured=self._measured,
            kill_count=self._kills.value,
            failures=self._failures(),
            unwatched_disks=self._get_data_disks().unwatched,
            problems=(
                *problems,
                *duplicates,
                *unreadable,
                *disk.describe_failures(pods, disk_usage),
                *filter(None, [estimates, self._pid_warning]),
            ),
            limitations=tuple(filter(None, [self._psi_warning])),
        )
        return self._latest

    def _renew_disk_query(self, now: Now) -> bool:
        """Return whether to read the data disks. Without any, that needs a change or a minute."""
        devices, rules, taken = self._find_devices(), self._get_rules(), self._data_disks.taken
        if devices.keys() < self._paths.keys():
            return False
        enforced = frozenset() if rules is None else rules.enforced_disks
        self._disk_query = build_query(self.workloads, devices, enforced)
        is_old = taken is None or now.boot_seconds - taken.boot_seconds >= SCAN_INTERVAL_SECONDS
        return is_old or self._is_disk_query_new() or bool(self._get_data_disks().watched)

    def _is_disk_query_new(self) -> bool:
        return self._disk_query != self._get_data_disks().query

    def _get_data_disks(self) -> DataDisks:
        return self._data_disks.value or DataDisks()

    def _add_storage(
        self, measured: Sequence[MeasuredWorkload], disk_usage: dict[str, DiskUsage]
    ) -> list[Pod]:
        """Return the pods with their disk usage.

        An unchanged pod stays the same object, which every worker can then compare at no cost.
        """
        known, self._with_storage = self._with_storage, {}
        pods = []
        for item in measured:
            parts = item.pod, disk_usage.get(item.pod.uid)
            known_parts, pod = known.get(item.pod.uid, (None, item.pod))
            pods.append(pod if parts == known_parts else disk.with_storage(item.pod, disk_usage))
            self._with_storage[item.pod.uid] = parts, pods[-1]
        return pods

    async def _rescan(self, tasks: TaskGroup) -> None:
        with anyio.move_on_after(UNRESPONSIVE_SECONDS - self._usage.waiting_seconds):
            await self._usage.refresh(tasks)
        self._take_usage()

    def _is_scan_outdated(self, usage_before: dict[str, int]) -> bool:
        """Return whether the usage scan may have missed a start, growth or an OOM kill."""
        has_kill = self._latest is not None and self._kills.value != self._latest.kill_count
        return (
            has_kill or not self._is_listing_scanned() or self._is_decline_unexplained(usage_before)
        )

    def _is_listing_scanned(self) -> bool:
        return all(workload.pod.uid in self._scanned for workload in self.workloads)

    def _is_decline_unexplained(self, usage_before: dict[str, int]) -> bool:
        """Return whether available memory fell by much more than the measured usage grew."""
        before = None if self._latest is None else self._latest.readings.signals.get(memory.MEMORY)
        after = (self._memory.value or {}).get(memory.MEMORY)
        if before is None or after is None:
            return False
        growth = sum(self._memory_bytes.values()) - sum(usage_before.values())
        decline, tolerance = partial_sample.measure_decline(before, after)
        return decline - max(growth, 0) > tolerance

    def can_sample_partially(self) -> bool:
        """Return whether the last full sample is recent enough for `sample_partially`."""
        # An unseen scan finished too late for the last sample, whose usage is therefore older.
        if self._is_listing_outdated or self._usage.unseen or self._usage.taken is None:
            return False
        return self._clock.now().boot_seconds - self._usage.taken.boot_seconds <= REUSE_SECONDS

    def invalidate(self) -> None:
        """Require a full sample next, because workloads may have started or exited."""
        self._is_listing_outdated = True

    async def sample_partially(self, tasks: TaskGroup) -> Sample | None:
        """Update the last full sample with memory, PSI and the workloads that were growing.

        Returns None if a full sample is needed to choose the right victim.
        """
        latest, now = self._latest, self._clock.now()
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
        proc, hierarchies, scope = self._proc, self.hierarchies(), self._sources.memory.cgroup
        usage = {
            workload.pod.uid: workloads.read_memory_statistics(workload.whereabouts, proc)
            for workload in self._listings.workloads
            if workload.pod.uid in self._growing
        }
        stalls = self._read_psi() if self._psi.value else {}
        return usage, stalls | memory.read(proc, hierarchies, scope)

    async def wait_for_listings(self, tasks: TaskGroup) -> None:
        """List the workloads for the next sample, unless a runtime is unresponsive."""
        await self._read(tasks, self._listings.probes, UNRESPONSIVE_SECONDS)

    async def wait_for_usage(self, tasks: TaskGroup) -> None:
        """Measure the listed workloads for the next sample, even if that is slow."""
        await self._usage.refresh(tasks)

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
        return [*(f"{name}: {reason}" for name, reason in self._failures().items()), *self.silent()]

    def silent(self) -> list[str]:
        """Describe the unresponsive data sources, except the disk usage scan, which may be slow."""
        return [
            f"{probe.name} is not responding"
            for probe in self._probes()
            if probe is not self._storage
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

    def _collect_signals(self, now: Now) -> Signals:
        """Merge the latest memory, PSI, PID and disk readings into one mapping by signal name.

        Unreadable sources are left out. Readings from an earlier sample keep their own timestamp.
        """
        signals: Signals = {}
        for gauge in self._gauges:
            gauge.consume()
            signals |= _timestamp_if_stale(gauge, gauge.value or {}, now)
        for filesystem in self._filesystems.values():
            filesystem.consume()
        for name, path in self._paths.items():
            filesystem = self._filesystems[path]
            if filesystem.value is not None:
                signals |= _timestamp_if_stale(
                    filesystem, disk.build_signals(name, filesystem.value), now
                )
        self._data_disks.consume()
        for name, system in self._get_data_disks().watched.items():
            signals |= _timestamp_if_stale(self._data_disks, disk.build_signals(name, system), now)
        return signals

    def _list_configured(self) -> dict[str, FileSystem]:
        return {
            name: system
            for name, path in self._paths.items()
            if (system := self._filesystems[path].value) is not None
        }

    def _find_devices(self) -> dict[str, str]:
        """Return the last known devices of nodefs, imagefs and containerfs.

        The mount table supplies the device of any file system that has never answered `statvfs`.
        """
        self._devices |= {name: system.device for name, system in self._list_configured().items()}
        return {**(self._mounts.value or {}), **self._devices}

    def _layout(self) -> Layout:
        self._mounts.consume()
        found = self._get_data_disks()
        return structs.replace(
            detect_layout(self._find_devices()),
            data_disks=tuple(found.watched),
            layers_on=found.layers_on,
            logs_on=found.logs_on,
        )

    async def _reread_signals(self, tasks: TaskGroup) -> None:
        """Read memory, PSI and PIDs again after a workload has exited.

        The first read may predate the release of its resources, and stale pressure would evict
        another workload needlessly. For that reason the sample also waits for slow reads.
        """
        async with anyio.create_task_group() as reads:
            for gauge in self._gauges:
                reads.start_soon(gauge.refresh, tasks)

    def _take_usage(self) -> None:
        self._usage.consume()
        if self._usage.value is not None:
            self._scanned, self._measured = self._usage.value
            self._memory_bytes = {
                item.pod.uid: 0 if item.pod.stats is None else memory_bytes(item.pod.stats)
                for item in self._measured
            }

    def _take_storage(self, tasks: TaskGroup, now: Now) -> dict[str, DiskUsage]:
        """Return the latest disk usage results, and start a background scan if one is due."""
        self._storage.consume()
        systems = {**self._list_configured(), **self._get_data_disks().watched}
        duration_seconds = self._storage.duration_seconds
        # A busy host ends jobs all the time. One that frees much space still causes a scan.
        uids = frozenset(item.pod.uid for item in self.workloads if not is_unnamed_job(item.pod))
        if not self._storage.waiting_seconds and self._scanner.start_if_due(
            now.boot_seconds, duration_seconds, systems, uids
        ):
            self._storage.start(tasks)
        return self._storage.value or {}

    async def _scan_disk_usage(self) -> dict[str, DiskUsage]:
        listed, time = self._listings.workloads, self._clock.now().utc
        devices, enforced = dict(self._devices), self._disk_query.enforced
        scanned = await self._run_blocking(
            lambda: self._scanner.scan(listed, time, devices, enforced)
        )
        disk_usage = await self._layer_sizes.fill_in(listed, scanned)
        if self._layer_sizes.has_backlog:
            self._scanner.mark_unfinished()
        self._on_scan(self._scanner.summarize(listed, time, disk_usage))
        return disk_usage

    def _read_pids(self) -> Signals:
        self._pid_warning = pids.namespace_warning(self._proc)
        return pids.read(self._proc, self.hierarchies(), self._sources.pids.cgroup)

    def _measure(self) -> Usage:
        self._accounted = self.hierarchies().memory is not None
        listed = self._listings.workloads
        # Growing workloads come first, so that their usage matches the signals just read.
        measured = self._meter.measure(listed, first=self._growing)
        return frozenset(workload.pod.uid for workload in listed), measured

    def _other_host_probes(self) -> list[Probe[Any]]:
        # The mount table is long on a host with many containers, and only fills in for `statvfs`.
        are_devices_known = self._devices.keys() >= self._paths.keys() and not self._mounts.failure
        mounts = [] if are_devices_known else [self._mounts]
        return [*self._filesystems.values(), *mounts, self._kills]

    def _probes(self) -> list[Probe[Any]]:
        return [
            *self._gauges,
            *self._filesystems.values(),
            self._mounts,
            self._data_disks,
            self._kills,
            *self._listings.probes,
            self._usage,
            self._storage,
        ]

    def _failures(self) -> dict[str, str]:
        return {probe.name: probe.failure for probe in self._probes() if probe.failure is not None}

    def _make_probe(self, name: str, read: Callable[[], T]) -> Probe[T]:
        return Probe(name, lambda: self._run_blocking(read), self._clock, self._on_late_result)

    def _gauge_probes(self) -> list[Probe[Signals]]:
        meter = AllocatableMeter(self._proc, self._sources.memory.cgroup)
        return [
            self._make_probe("memory", lambda: meter.read(self.hierarchies(), self.workloads)),
            self._psi,
            self._make_probe("process ids", self._read_pids),
        ]

    def _filesystem_probes(self) -> dict[str, Probe[FileSystem]]:
        """Create one probe per file system path, so that a hung mount does not block the others."""
        return {
            path: self._make_probe(f"file system {path}", self._filesystem_reader(path))
            for path in self._paths.values()
        }

    def _filesystem_reader(self, path: str) -> Callable[[], FileSystem]:
        def read() -> FileSystem:
            return disk.read(path, self._proc, self._filesystems[path].value)

        return read

    def _mounted_devices(self) -> dict[str, str]:
        return disk.mounted_devices(self._paths, self._proc)


def _timestamp_if_stale(probe: Probe[Any], signals: Signals, now: Now) -> Signals:
    if probe.taken is None or probe.taken.boot_seconds >= now.boot_seconds:
        return signals
    return observation.with_timestamp(signals, probe.taken.utc)

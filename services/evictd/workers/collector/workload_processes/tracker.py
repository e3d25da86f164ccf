"""Scan one workload's processes, and report the one that `evictProcesses` could end.

That process is the runaway: the one that has grown most since the baseline, which is the lowest
recent scan. Its position is its role in the service, such as a worker. Its slot describes what must
run again after it has been ended.
"""

import math
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.workload_rules.processes import Scope
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.processes import PROCESS_ERRORS, process_uid
from evictd.workers.collector.sources.workloads import list_pids
from evictd.workers.collector.workload_processes.growth import (
    Member,
    Scan,
    ScanHistory,
    list_pool,
    measure_growth,
    sum_pool_growth,
)
from evictd.workers.collector.workload_processes.postgresql import credit_leaders
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd.workers.collector.workload_processes.roles import Position, find_position
from evictd.workers.collector.workload_processes.slots import (
    build_slot,
    find_long_lived,
    is_slot_filled,
)
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.relief import ProcessEviction

MEMBERS_MAX = 2_000
"""A workload with more processes is stopped as a whole."""
GROWTH_BYTES_MIN = 1 << 20
LEAD_FRACTION = 0.9
"""A reported process keeps its place down to this fraction of the largest growth.

Workers that leak evenly would otherwise take turns faster than a request can follow.
"""
BUSY_FRACTION = 0.05
"""The largest share of a core for reading one workload's processes."""


class WorkloadSample(Struct, frozen=True, kw_only=True):
    """What a sample knows about a workload. `evictions` are the recent ones of its processes."""

    paths: WorkloadPaths
    scope: Scope
    usage: int
    per_second: float
    seconds: float
    evictions: Sequence[ProcessEviction] = ()


class WorkloadTracker:
    """Holds the result of a workload's last scan, in the form of an Observation's fields."""

    def __init__(self, proc: Path, boot_id: str, workload_uid: str) -> None:
        self._proc = proc
        self._boot_id = boot_id
        self._workload_uid = workload_uid
        self._files = ProcessFiles(proc)
        self._classified: tuple[Member, Scope] | None = None
        """The process that `_position` describes."""
        self._position: Position | None = None

        self.history: ScanHistory | None = None
        self.sample: WorkloadSample | None = None
        self.next_scan_seconds = -math.inf
        self.processes: tuple[WorkloadProcess, ...] = ()
        self.replacements: dict[str, bool] = {}

    def scan(self, sample: WorkloadSample) -> None:
        """Read the workload's processes again. Blocking."""
        started_seconds = time.thread_time()
        pids = []
        with suppress(HostError):
            pids = list_pids(sample.paths, self._proc)
        members = self._files.read_members(pids if len(pids) <= MEMBERS_MAX else ())
        cost_seconds = time.thread_time() - started_seconds
        self.next_scan_seconds = sample.seconds + cost_seconds / BUSY_FRACTION

        scan = Scan(usage=sample.usage, members=members)
        history = self.history or ScanHistory(scan, sample.seconds)
        if sample.evictions:
            history.renew_baseline(sample.seconds)
        if self.history is not None:
            history.add(scan, sample.seconds)

        found: list[WorkloadProcess] = []
        with suppress(*PROCESS_ERRORS):
            if runaway := self._find_runaway(history, sample):
                found.append(runaway)
        self.processes = self._add_targets(scan, found, sample.evictions)
        self.replacements = {
            item.process.uid: is_slot_filled(self._files, scan, item) for item in sample.evictions
        }

        self.history = history
        self.sample = sample

    def _find_runaway(self, history: ScanHistory, sample: WorkloadSample) -> WorkloadProcess | None:
        """Return the process that has grown most, or None if none has or it must not be ended."""
        baseline, latest = history.baseline, history.latest
        own_growth = measure_growth(baseline, latest)
        growth = credit_leaders(self._files, latest, own_growth)
        if (largest := max(growth.values(), default=0)) < GROWTH_BYTES_MIN:
            return None

        # The process that was reported last stays, unless another has clearly overtaken it.
        pid = self.processes[0].pid if self.processes else 0
        if growth.get(pid, 0) < largest * LEAD_FRACTION:
            pid = max(growth, key=growth.__getitem__)

        member = latest.members[pid]
        if (position := self._classify(latest, member, sample.scope)) is None:
            return None

        kept = find_long_lived(baseline, latest, member, position, sample.seconds)
        before_bytes = member.memory_bytes - own_growth[pid]
        return WorkloadProcess(
            workload_uid=self._workload_uid,
            name=member.name,
            pid=pid,
            uid=process_uid(self._boot_id, pid, member.start_ticks),
            parent_pid=member.parent_pid,
            role=position.role,
            before_bytes=before_bytes,
            memory_bytes=before_bytes + growth[pid],
            pool_growth_bytes=sum_pool_growth(latest, growth, member),
            workload_before_bytes=baseline.usage,
            workload_per_second=sample.per_second,
            slot=build_slot(self._files, baseline, latest, kept) if kept else None,
            pool_size_before=len(list_pool(baseline, latest, member)),
        )

    def _classify(self, scan: Scan, member: Member, scope: Scope) -> Position | None:
        """Return a process's position. It is cached, since the socket tables are slow to read."""
        identity = structs.replace(member, memory_bytes=0)
        if self._classified != (identity, scope):
            self._position = find_position(self._files, scan, member, scope)
            self._classified = identity, scope
        return self._position

    def _add_targets(
        self, scan: Scan, found: Sequence[WorkloadProcess], evictions: Sequence[ProcessEviction]
    ) -> tuple[WorkloadProcess, ...]:
        """Keep listing each process that a request may name: a missing one counts as exited."""
        listed = {item.uid: item for item in found}
        previous = [item for item in self.processes if item.uid not in listed][:1]
        for item in (*previous, *(eviction.process for eviction in evictions)):
            member = scan.members.get(item.pid)
            if member and process_uid(self._boot_id, item.pid, member.start_ticks) == item.uid:
                listed.setdefault(item.uid, structs.replace(item, pool_growth_bytes=0))
        return tuple(listed.values())

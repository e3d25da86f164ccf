"""Decide with each sample which workloads' processes to scan. An idle host needs no scans.

With `evictProcesses`, evictd ends one leaking process instead of its whole workload. A sample has
only each workload's total memory, and a scan reads its processes. A breach is a fall of available
memory below a threshold, whose report a scan would delay. An ended process leaves a slot, which is
filled once its service has replaced it.
"""

from collections import deque
from collections.abc import Sequence
from pathlib import Path

import anyio
from anyio.abc import TaskGroup

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.core.workloads.pods import usage_of
from evictd.runtimes import Workload
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking
from evictd.workers.collector.background_reader import Probe
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.schedule import DROP_CAPACITY_FRACTION
from evictd.workers.collector.workload_processes.tracker import WorkloadSample, WorkloadTracker
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.relief import ProcessEviction
from evictd_schemas.values.decision import ProcessOutcome

STEP_BYTES_MAX = 64 << 20
WAIT_SECONDS = 0.05
"""How long a sample waits for its scan. After that, the previous result applies."""
UNSCANNED_FRACTION = 0.25
"""A scan may delay the report of a breach only if this much of a workload's growth is new."""
FRESH_SECONDS = 1.0
RATE_SECONDS = 2.0
"""A workload's growth rate is measured over this time, or else since the previous sample."""
LISTED_WORKLOADS_MAX = 8
TRACKERS_MAX = 1_000
"""Beyond this, even an incomplete list of workloads ends the tracking of those it omits."""


class WorkloadProcessScanner:
    """Tracks the processes of the workloads that `evictProcesses` covers."""

    def __init__(self, proc: Path, clock: Clock, run_blocking: RunBlocking) -> None:
        self._proc = proc
        self._clock = clock
        self._probe = Probe("workload processes", lambda: run_blocking(self._scan), clock)
        self._trackers: dict[str, WorkloadTracker] = {}
        self._due: list[tuple[WorkloadTracker, WorkloadSample]] = []
        self._samples: deque[tuple[float, dict[str, int]]] = deque()
        self._evictions: dict[str, list[ProcessEviction]] = {}
        self._has_tracked = False
        self.boot_id = ""

    def follow(self, evictions: Sequence[ProcessEviction]) -> None:
        """Watch the evictor's targets until they have exited and been replaced."""
        self._evictions = {}
        for item in evictions:
            if item.outcome == ProcessOutcome.PENDING or item.ended is None:
                self._evictions.setdefault(item.pod.uid, []).append(item)

    def list_processes(self) -> tuple[WorkloadProcess, ...] | None:
        """Return the processes to publish; None while the setting has covered no workload."""
        processes = (*self._trackers[uid].processes for uid in self._choose_listed())
        return tuple(processes) if self._has_tracked else None

    def list_replacements(self) -> dict[str, bool]:
        """Return whether each evicted process's slot is filled, if a fresh scan shows that."""
        since_seconds = self._clock.now().boot_seconds - FRESH_SECONDS
        replacements = {}
        for tracker in filter(None, map(self._trackers.get, self._evictions)):
            if tracker.sample and tracker.sample.seconds >= since_seconds:
                replacements.update(tracker.replacements)
        return replacements

    def _choose_listed(self) -> list[str]:
        """Return the workloads with an eviction, and those whose processes have grown most."""
        ranks = {
            uid: (uid in self._evictions, processes[0].pool_growth_bytes)
            for uid, tracker in self._trackers.items()
            if (processes := tracker.processes)
        }
        return sorted(ranks, key=ranks.__getitem__, reverse=True)[:LISTED_WORKLOADS_MAX]

    async def update(
        self,
        tasks: TaskGroup,
        rules: Rules,
        readings: Readings,
        workloads: Sequence[Workload],
        *,
        is_near: bool,
        is_breach: bool,
    ) -> None:
        """Scan the workloads whose memory has changed.

        `is_near` means that memory is near a threshold, and `is_breach` that it has just fallen
        below one.
        """
        if (memory := readings.signals.get(MEMORY_AVAILABLE)) is None:
            return
        scopes, usage = self._record_sample(rules, readings)
        step = min(memory.capacity * DROP_CAPACITY_FRACTION, STEP_BYTES_MAX)
        seconds = readings.now.boot_seconds
        refreshed = self._choose_listed() if is_near else ()

        def is_due(uid: str) -> bool:
            tracker = self._trackers[uid]
            if (history := tracker.history) is None or (last := tracker.sample) is None:
                return not is_breach

            if is_breach:
                growth = usage[uid] - history.baseline.usage
                return usage[uid] - last.usage >= max(step, growth * UNSCANNED_FRACTION)

            return seconds >= tracker.next_scan_seconds and (
                abs(usage[uid] - last.usage) >= step
                or uid in self._evictions
                or (uid in refreshed and seconds - last.seconds >= FRESH_SECONDS)
                or scopes[uid] is not last.scope
                or history.is_baseline_expired(seconds)
            )

        due = [
            (self._trackers[uid], self._build_sample(item, scopes[uid]))
            for item in workloads
            if (uid := item.pod.uid) in usage and is_due(uid)
        ]
        self._probe.consume()
        if due:
            self._due = sorted(due, key=lambda item: -item[1].per_second)
            self._probe.start(tasks)
            with anyio.move_on_after(WAIT_SECONDS):
                await self._probe.wait()

    def _record_sample(
        self, rules: Rules, readings: Readings
    ) -> tuple[dict[str, Scope], dict[str, int]]:
        """Keep a tracker for each covered workload, and return their scopes and usage by UID."""
        scopes: dict[str, Scope] = {}
        usage = {}
        for pod in readings.pods:
            if (scope := find_scope(rules, pod)) is not Scope.NONE:
                scopes[pod.uid] = scope
                if (amount := usage_of(pod, MEMORY_AVAILABLE)) is not None:
                    usage[pod.uid] = amount

        for uid in scopes.keys() - self._trackers.keys():
            self._trackers[uid] = WorkloadTracker(self._proc, self.boot_id, uid)
            self._has_tracked = True
        if readings.pods_complete or len(self._trackers) > TRACKERS_MAX:
            self._trackers = {uid: self._trackers[uid] for uid in scopes}

        seconds = readings.now.boot_seconds
        samples = self._samples
        samples.append((seconds, usage))
        while len(samples) > 2 and seconds - samples[0][0] > RATE_SECONDS:
            samples.popleft()
        return scopes, usage

    def _build_sample(self, workload: Workload, scope: Scope) -> WorkloadSample:
        uid = workload.pod.uid
        seconds, latest = self._samples[-1]
        # Measuring from the lowest sample ignores the drop that an eviction has just caused.
        lowest, since = min((usage[uid], time) for time, usage in self._samples if uid in usage)
        return WorkloadSample(
            paths=workload.paths,
            scope=scope,
            usage=latest[uid],
            per_second=(latest[uid] - lowest) / (seconds - since) if seconds > since else 0,
            seconds=seconds,
            evictions=self._evictions.get(uid, ()),
        )

    def _scan(self) -> None:
        for tracker, sample in self._due:
            tracker.scan(sample)

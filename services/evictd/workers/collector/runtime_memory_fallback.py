"""Ask the runtime for the memory usage of workloads whose cgroups and processes are not visible.

These queries are slow, so they run in small background batches. Each sample uses the cached results
with their original timestamps.
"""

from collections.abc import Sequence

from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core import structs
from evictd.core.time import Now
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes import Runtime, UsageReporter
from evictd.system.clock import Clock
from evictd.workers.collector.background_reader import Probe
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import MemoryStatistics, Pod, PodReference, PodStatistics

QUERY_INTERVAL_SECONDS = 10.0
"""Time between batches of runtime queries; equal to the default sampling interval."""
WORKLOADS_MAX = 20
"""Number of workloads queried per batch, starting with those whose statistics are oldest."""
QUERY_DEADLINE_SECONDS = 60.0
"""The runtime counts as hung if a batch of queries takes this long. A few seconds is normal."""
STALE_SECONDS = 300.0
"""Cached memory statistics older than this are discarded."""


class CachedUsage(Struct, frozen=True, kw_only=True):
    """A workload's memory usage as reported by its runtime, and the boot time it was cached at."""

    memory: MemoryStatistics
    boot_seconds: float


class RuntimeUsage:
    """A cache of the memory usage that runtimes report, keyed by workload UID."""

    def __init__(self, runtimes: Sequence[Runtime], clock: Clock) -> None:
        self._reporters = tuple(
            runtime for runtime in runtimes if isinstance(runtime, UsageReporter)
        )
        self._cache: dict[str, CachedUsage] = {}
        self._batch: tuple[PodReference, ...] = ()
        self._next_seconds = 0.0
        self._probe: Probe[dict[str, MemoryStatistics]] = Probe(
            "runtime usage", self._query, clock, deadline_seconds=QUERY_DEADLINE_SECONDS
        )

    def fill_in(
        self, tasks: TaskGroup, now: Now, measured: Sequence[MeasuredWorkload]
    ) -> tuple[MeasuredWorkload, ...]:
        """Fill in missing memory statistics from the cache, and start queries that are due."""
        if self._probe.consume():
            answers = (self._probe.value or {}).items()
            new = {
                uid: CachedUsage(memory=memory, boot_seconds=now.boot_seconds)
                for uid, memory in answers
            }
            self._cache |= new

        missing = [
            item.pod for item in measured if item.pod.stats is None or item.pod.stats.memory is None
        ]
        self._prune({pod.uid for pod in missing}, now)

        if self._reporters and missing and now.boot_seconds >= self._next_seconds:
            self._next_seconds = now.boot_seconds + QUERY_INTERVAL_SECONDS
            self._batch = tuple(
                map(pod_reference, sorted(missing, key=self._cached_at)[:WORKLOADS_MAX])
            )
            self._probe.start(tasks)
        return tuple(self._with_cached_usage(item) for item in measured)

    async def _query(self) -> dict[str, MemoryStatistics]:
        usage: dict[str, MemoryStatistics] = {}
        for reporter in self._reporters:
            usage |= await reporter.usage(self._batch)
        return usage

    def _cached_at(self, pod: Pod) -> float:
        cached = self._cache.get(pod.uid)
        return 0.0 if cached is None else cached.boot_seconds

    def _prune(self, uids: set[str], now: Now) -> None:
        self._cache = {
            uid: cached
            for uid, cached in self._cache.items()
            if uid in uids and now.boot_seconds - cached.boot_seconds < STALE_SECONDS
        }

    def _with_cached_usage(self, item: MeasuredWorkload) -> MeasuredWorkload:
        cached = self._cache.get(item.pod.uid)
        if cached is None:
            return item
        statistics = structs.replace(item.pod.stats or PodStatistics(), memory=cached.memory)
        return structs.replace(item, pod=structs.replace(item.pod, stats=statistics))

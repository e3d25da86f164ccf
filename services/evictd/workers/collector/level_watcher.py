"""Poll the workloads that have `restartAbove` between samples, since each can hit its own limit.

A sample measures every workload and wakes every worker. A poll reads one small file per watched
workload, and asks for a sample only if one of them nears its level or its limit.

`restartAbove` sets a workload's level: the memory usage at which evictd restarts it, before the
kernel kills it at its cgroup's limit.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.workload_rules.restart_level import POLL_SECONDS_MIN, MemoryUse, measure_memory_use
from evictd.core.workloads.pods import MEMORY
from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.sources import kernel_files
from evictd.workers.collector.sources.memory import V1_USAGE, V2_USAGE
from evictd.workers.collector.sources.workloads import read_memory_statistics
from evictd_schemas import Pod

POLLS_MAX = 3
FULL_FRACTION = 0.9
"""From this fraction of its limit, a leak can replace file cache without changing the total."""


@dataclass(slots=True)
class _Watched:
    """A polled workload. `total_bytes` is its cgroup's usage counter, which includes file cache."""

    pod: Pod
    paths: WorkloadPaths
    use: MemoryUse
    read_seconds: float
    total_bytes: int | None = None
    polls: tuple[tuple[float, int], ...] = ()
    """The boot time and the usage of the latest polls."""


class LevelWatcher:
    """Polls the workloads that are still below their `restartAbove` level.

    `on_sample` and `poll` run in different threads, so `on_sample` replaces the list as a whole.
    """

    def __init__(self, proc: Path) -> None:
        self._proc = proc
        self._watched: list[_Watched] = []

    def on_sample(self, pods: Iterable[Pod], workloads: Iterable[Workload], seconds: float) -> None:
        """Watch the workloads with a limit that this sample found below their level."""
        below_level = {
            pod.uid: (pod, use)
            for pod in pods
            if pod.restart_above and (use := measure_memory_use(pod))
            if use.headroom is not None and use.usage <= use.level
        }

        watched = []
        for workload in workloads if below_level else ():
            if workload.pod.uid in below_level:
                pod, use = below_level[workload.pod.uid]
                watched.append(_Watched(pod, workload.paths, use, seconds))
        self._watched = watched

    def add_polls(self, pods: tuple[Pod, ...]) -> tuple[Pod, ...]:
        """Add the latest polls to the statistics of the watched pods."""
        polls = {item.pod.uid: item.polls for item in self._watched if item.polls}
        return tuple(
            structs.replace(pod, stats=structs.replace(pod.stats, polls=polls[pod.uid]))
            if pod.uid in polls and pod.stats is not None
            else pod
            for pod in pods
        )

    def poll(self, seconds: float) -> bool:
        """Read the workloads that are due, and return whether a sample is needed. Blocking.

        The caller polls about every `POLL_SECONDS_MIN`, so a read is due that much earlier.
        """
        is_needed = False
        for item in self._watched:
            pause = max(item.use.safe_seconds - POLL_SECONDS_MIN, POLL_SECONDS_MIN / 2)
            if seconds - item.read_seconds < pause:
                continue
            if self._needs_sample(item, seconds):
                is_needed = True
            else:
                item.polls = (*item.polls, (round(seconds, 3), item.use.usage))[-POLLS_MAX:]
        return is_needed

    def _needs_sample(self, item: _Watched, seconds: float) -> bool:
        """Read a workload's memory again, and return whether it nears its level or its limit."""
        elapsed = seconds - item.read_seconds
        item.read_seconds = seconds
        try:
            if self._is_unchanged(item) or item.pod.stats is None:
                return False
            memory = read_memory_statistics(item.paths, self._proc)
        except HostError:  # The next sample reports it.
            return False

        statistics = structs.replace(item.pod.stats, memory=memory)
        if (use := measure_memory_use(structs.replace(item.pod, stats=statistics))) is None:
            return False
        before, item.use = item.use, use
        return use.needs_sample((use.usage - before.usage) / elapsed)

    def _is_unchanged(self, item: _Watched) -> bool:
        """Read only the cgroup's usage counter, and return whether that rules out any growth."""
        if (cgroup := item.paths.memory_cgroup) is None:
            return False
        name = V2_USAGE if cgroup == item.paths.unified_cgroup else V1_USAGE
        before, item.total_bytes = item.total_bytes, kernel_files.read_amount(f"{cgroup}/{name}")
        limit = item.pod.limits.get(MEMORY, 0) * FULL_FRACTION
        return before is not None and before == item.total_bytes and before < limit

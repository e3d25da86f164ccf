"""Measure `allocatableMemory.available` in the memory cgroup that contains the workloads.

This is the kubelet's signal for the memory that is left to all pods together. Here that cgroup is
the deepest common parent of the workloads' cgroups. If an ancestor has less memory left below its
own limit, the ancestor's reading counts.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from evictd.core.errors import HostError
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE
from evictd.core.workloads.pods import is_critical
from evictd.runtimes import Workload
from evictd.runtimes.cgroup.mounts import Hierarchies
from evictd.workers.collector.sources import kernel_files, memory
from evictd_schemas import SignalReading


class AllocatableMeter:
    """Reads the memory signals of the node and of the workloads' parent cgroup.

    Protected and critical workloads may be outside that parent, as a kubelet's system daemons are.
    It is still measured after its last workload has stopped, so that a restore sees its headroom.
    """

    def __init__(self, proc: Path, scope: str | None) -> None:
        self._proc = proc
        self._scope = scope
        self._parent: Path | None = None

    def read(
        self, hierarchies: Hierarchies, workloads: Sequence[Workload]
    ) -> dict[str, SignalReading]:
        """Add the allocatable signal to those of `memory.read`, if it can be measured. Blocking."""
        signals = memory.read(self._proc, hierarchies, self._scope)

        evictable = [
            item for item in workloads if not (item.pod.protected or is_critical(item.pod))
        ]
        self._parent = _find_parent(evictable) or self._parent or _find_parent(workloads)
        if hierarchies.memory is None or self._parent is None:
            return signals

        try:
            readings = list(self._read_limits(hierarchies.memory, self._parent, signals))
        except HostError:
            return signals  # The node's own signals must not depend on these files.
        if not readings:
            return signals
        tightest = min(readings, key=lambda reading: reading.available)
        return signals | {ALLOCATABLE_MEMORY_AVAILABLE: tightest}

    def _read_limits(
        self, root: Path, parent: Path, signals: dict[str, SignalReading]
    ) -> Iterator[SignalReading]:
        """Yield readings of the parent and its limited ancestors, where siblings use memory too."""
        node = None if self._scope is None else kernel_files.find_cgroup(root, self._scope)
        host = None
        for cgroup in (parent, *parent.parents):
            if cgroup == root or not cgroup.is_relative_to(root):
                return
            if cgroup == node:  # A second read could make the two signals disagree.
                yield signals[memory.MEMORY]
                continue

            usage = memory.read_cgroup_memory(cgroup)
            if usage is None:
                continue
            if cgroup != parent and usage.limit_bytes is None:
                return
            host = host or memory.read_host_memory(self._proc)
            yield memory.build_cgroup_signals(host, usage, None)[memory.MEMORY]


def _find_parent(workloads: Sequence[Workload]) -> Path | None:
    """Return the deepest directory above the workloads' memory cgroups; None if none has one."""
    cgroups = filter(None, (workload.paths.memory_cgroup for workload in workloads))
    parents = {cgroup.rpartition("/")[0] for cgroup in cgroups}
    return Path(os.path.commonpath(list(parents))) if parents else None

"""Tell whose memory limit caused an OOM kill.

On cgroup v2, `oom` counts the times that a limit was hit and `oom_kill` the victims. Ancestors add
up both, and keep them after a container's cgroup has been removed. A host that runs out of memory
raises only `oom_kill`. Cgroup v1 records nothing comparable, so there the headroom decides.

A breach is one time that a cgroup hit its memory limit. Headroom is the memory that was last left
below a limit. A rise is the increase of a counter around the kill.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path

from msgspec import Struct

from evictd.workers.collector.sources import kernel_files
from evictd_schemas.values.observation import Limit

LOW_FRACTION = 0.1
"""A host that was last seen with more than this fraction available is not taken for exhausted."""


class AncestorCounts(Struct, frozen=True, kw_only=True):
    """How often a cgroup hit its own limit, how often its descendants did, and all their kills."""

    own_breaches: int = 0
    breaches_below: int = 0
    kills: int = 0

    def subtract(self, earlier: AncestorCounts) -> AncestorCounts:
        return AncestorCounts(
            own_breaches=self.own_breaches - earlier.own_breaches,
            breaches_below=self.breaches_below - earlier.breaches_below,
            kills=self.kills - earlier.kills,
        )


class HostMemory(Struct, frozen=True, kw_only=True):
    """The host around a kill: the least memory that was available, and how counters have risen.

    `cgroup` is the directory that stands for the host, which is the root unless configured.
    """

    available: float
    capacity: float
    cgroup: Path
    rises: Mapping[Path, AncestorCounts]

    def find_rises(self, cgroup: str | None) -> AncestorCounts | None:
        """Return how the counters of a cgroup's parent have risen; None on cgroup v1."""
        return None if cgroup is None else self.rises.get(Path(cgroup).parent)


def read_counts(directories: Iterable[Path]) -> dict[Path, AncestorCounts]:
    """Read those of the cgroups that have these counters. Blocks, and raises `HostError`."""

    def read(path: Path) -> dict[str, int]:
        return kernel_files.parse_counters(kernel_files.read_optional(path) or "", path)

    counts = {}
    for directory in directories:
        if "oom" in (local := read(directory / "memory.events.local")):
            total = read(directory / "memory.events")
            counts[directory] = AncestorCounts(
                own_breaches=local["oom"],
                breaches_below=total.get("oom", 0) - local["oom"],
                kills=total.get("oom_kill", 0),
            )
    return counts


def read_local_kills(root: Path) -> dict[str, int]:
    """Return the kills that the cgroups of a system container have counted, by file. Blocks.

    On cgroup v2, its root counts all of them. On v1, a kill is counted only where it happened.
    """
    files = [f"{root}/memory.events"]
    if kernel_files.read_optional(files[0]) is None:
        files = [f"{item}/memory.oom_control" for item in kernel_files.list_cgroup_tree(str(root))]
    texts = {file: kernel_files.read_optional(file) or "" for file in files}
    return {
        file: kernel_files.parse_counters(text, file).get("oom_kill", 0)
        for file, text in texts.items()
    }


def find_limit(
    host: HostMemory,
    cgroup: str | None = None,
    headroom: float | None = None,
    has_breached: bool | None = None,
) -> Limit:
    """Return the limit at which a process in `cgroup` was killed.

    `headroom` is what was last left below the workload's own limit, or None if it has none.
    `has_breached` says whether its cgroup counted a breach, or is None if that cannot be read.
    """
    parent = host.find_rises(cgroup)
    if parent is not None and parent.kills <= 0:
        parent = None  # Its counters say nothing about this kill.

    # 1. The workload's own limit. Without its counter, the parent's or the headroom decides.
    if has_breached is None and parent is not None:
        has_breached = headroom is not None and parent.breaches_below > 0
    elif has_breached is None:
        has_breached = headroom is not None and headroom <= host.available
    if has_breached:
        return Limit.UNKNOWN if headroom is None else Limit.WORKLOAD

    # 2. An ancestor's limit, which is the host's if that cgroup contains the whole host.
    breached = [
        path
        for path in (host.cgroup, *Path(cgroup or host.cgroup).parents)
        if host.rises.get(path, AncestorCounts()).own_breaches > 0
    ]
    if breached:
        return Limit.HOST if any(map(host.cgroup.is_relative_to, breached)) else Limit.UNKNOWN

    # 3. The machine's memory, if a kill was counted without any breach, or little was available.
    is_global = parent is not None and parent.breaches_below <= 0
    is_low = host.available <= host.capacity * LOW_FRACTION
    return Limit.HOST if is_global or is_low else Limit.UNKNOWN

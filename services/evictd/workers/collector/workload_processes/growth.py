"""Compare scans of a workload's processes, to find the one that holds its growth. No I/O.

The evictor's history has only each workload's total. Reading every process in every sample would
cost too much, so a workload is scanned when its total changes, and its lowest scans are kept.

Growth is measured from the *baseline*, which is the lowest recent scan. A process's *siblings* have
its name and its parent. Its *pool*, such as the workers of one server, is defined without the
parent: the processes with the same name and `is_fork`, except its ancestors.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median_low

from msgspec import Struct

from evictd.core.usage.baseline import WINDOW_SECONDS, YOUNG_PERIODS

SCANS_MAX = 8
WARM_UP_FRACTION = 1 / YOUNG_PERIODS
"""The first part of the time since a workload's first scan, whose growth does not count."""


class Member(Struct, frozen=True, kw_only=True, gc=False):
    """One process of a workload. It `is_fork` until it executes another program.

    `namespace_pid` is the PID that the process has inside its container.
    """

    pid: int
    namespace_pid: int = 0
    parent_pid: int
    start_ticks: int
    name: str
    is_fork: bool
    memory_bytes: int


@dataclass(kw_only=True)
class Scan:
    """A workload's memory `usage`, and its processes by PID.

    `until_seconds` is when the next scan replaced it, and is infinite for the latest.
    """

    usage: int
    members: Mapping[int, Member]
    until_seconds: float = math.inf

    def find(self, member: Member) -> Member | None:
        """Return the same process as it was in this scan."""
        found = self.members.get(member.pid)
        return found if found and found.start_ticks == member.start_ticks else None

    def list_ancestors(self, member: Member) -> Iterator[Member]:
        """Yield a process's ancestors within the workload, starting with its parent."""
        for _ in self.members:  # A PID that is reused during the scan could form a cycle.
            if (parent := self.members.get(member.parent_pid)) is None:
                return
            yield parent
            member = parent

    def list_children(self, parent_pid: int, name: str) -> list[Member]:
        """Return the children of a process that have this name."""
        members = self.members.values()
        return [item for item in members if (item.parent_pid, item.name) == (parent_pid, name)]


class ScanHistory:
    """The sliding-window minimum of a workload's scans, by usage.

    A scan can only become the minimum if it is lower than all later ones, so no others are kept.
    The list therefore rises in both time and usage, from the baseline to the latest scan. When the
    baseline leaves the window, the next scan takes over.
    """

    def __init__(self, first: Scan, seconds: float) -> None:
        self._scans = [first]
        self._first_seconds = seconds

    @property
    def baseline(self) -> Scan:
        """The lowest scan since the warm-up, within `WINDOW_SECONDS`."""
        return self._scans[0]

    @property
    def latest(self) -> Scan:
        return self._scans[-1]

    def add(self, scan: Scan, seconds: float) -> None:
        """Append the latest scan, and drop those that can no longer be the baseline."""
        self.latest.until_seconds = seconds
        lower = [earlier for earlier in self._scans if earlier.usage < scan.usage]
        if len(lower) >= SCANS_MAX:
            del lower[_find_briefest_baseline(lower)]

        self._scans = [*lower, scan]
        while self.is_baseline_expired(seconds):
            del self._scans[0]

    def is_baseline_expired(self, seconds: float) -> bool:
        """Return whether the baseline is older than the window over which growth counts.

        For a young workload, the window is shortened so that it excludes the warm-up.
        """
        age_seconds = seconds - self._first_seconds
        window = min(WINDOW_SECONDS, age_seconds * (1 - WARM_UP_FRACTION))
        return self.baseline.until_seconds < seconds - window

    def renew_baseline(self, seconds: float) -> None:
        """Keep growth that has caused an eviction from becoming the baseline.

        The baseline counts as current again. The scans between it and the latest one recorded that
        growth, so they are dropped before they can take over.
        """
        self.baseline.until_seconds = max(self.baseline.until_seconds, seconds)
        if len(self._scans) > 1:
            self._scans = [self.baseline, self.latest]


def _find_briefest_baseline(scans: Sequence[Scan]) -> int:
    """Return the index of the scan after the first that would be the baseline most briefly."""

    def seconds_as_baseline(index: int) -> float:
        return scans[index].until_seconds - scans[index - 1].until_seconds

    return min(range(1, len(scans)), key=seconds_as_baseline)


def measure_growth(baseline: Scan, latest: Scan) -> dict[int, int]:
    """Return each running process's growth by PID.

    A process grows only beyond the usual size of its siblings, so that the warm-up of a new worker
    does not count. Neither do the pages that a new fork shares with its parent.
    """
    usual_sizes = _measure_sibling_sizes(baseline)
    growth = {}
    for pid, member in latest.members.items():
        forked_from = latest.members.get(member.parent_pid) if member.is_fork else None
        origin = baseline.find(member) or forked_from
        sibling_bytes = usual_sizes.get((member.parent_pid, member.name), 0)
        before = max(origin.memory_bytes if origin else 0, sibling_bytes)
        growth[pid] = max(0, member.memory_bytes - before)
    return growth


def _measure_sibling_sizes(scan: Scan) -> dict[tuple[int, str], int]:
    """Return the median bytes of each group of siblings, by parent PID and name."""
    sizes: dict[tuple[int, str], list[int]] = {}
    for member in scan.members.values():
        sizes.setdefault((member.parent_pid, member.name), []).append(member.memory_bytes)
    return {siblings: median_low(values) for siblings, values in sizes.items()}


def sum_pool_growth(latest: Scan, growth: Mapping[int, int], member: Member) -> int:
    """Add up the growth of a process's pool, which includes the process."""
    return sum(growth[pid] for pid in list_pool(latest, latest, member))


def list_pool(scan: Scan, latest: Scan, member: Member) -> list[int]:
    """Return the PIDs in `scan` that belong to the pool of `member`, a process of `latest`."""
    ancestors = {item.pid for item in latest.list_ancestors(member)}
    return [
        pid
        for pid, other in scan.members.items()
        if (other.name, other.is_fork) == (member.name, member.is_fork) and pid not in ancestors
    ]

"""Measure starvation: how long a workload waits to reread pages that the kernel took from it.

The kernel's ten-second average would report that too late, so this compares its counters. A refault
is one such page being read again.

A backup also rereads files and waits for them, but is not starved. Two things show that the pages
were needed: a memory stall, or a cache that has shrunk since it last sufficed. The second is for
the multi-generational LRU of current distributions, which counts almost no memory stall for files
that are not mapped.
"""

import mmap
import re

from msgspec import Struct

from evictd.core.usage.starvation import (
    CACHE_LOST_FRACTION,
    MEMORY_STALL_PERCENT_MIN,
    REFAULT_BYTES_PER_SECOND_MIN,
    WAITING_PERCENT,
)
from evictd.workers.collector.sources import psi

WINDOW_SECONDS = 5.0
"""The counters are compared over at least this time. On busy CPUs, shorter waits vary fivefold."""
REREAD_BYTES_MIN = 2 * REFAULT_BYTES_PER_SECOND_MIN
"""After a long interval, this much may all have been reread in its last seconds."""
SPACING_SECONDS = 0.5
"""The shortest time between two stored readings of the counters."""
_REFAULTS = re.compile(r"\n(total_)?workingset_refault(?:_anon|_file)? ([0-9]{1,20})(?=\n|$)")


def count_refaults(memory_stat: str) -> int | None:
    """Return how many reclaimed pages were read again; None on cgroup v1 before Linux 6.1.

    On cgroup v1, only the `total_` counters include descendants.
    """
    found = _REFAULTS.findall(f"\n{memory_stat}")
    counts = [count for prefix, count in found if prefix] or [count for _, count in found]
    return sum(map(int, counts)) if counts else None


class _Counters(Struct, frozen=True):
    seconds: float
    refaults: int
    io_seconds: float
    cache_bytes: int


class StarvationMeter:
    """Follows one workload. `is_rereading` means that it may be starved within seconds."""

    def __init__(self, unified_cgroup: str) -> None:
        self._cgroup = unified_cgroup
        self._history: list[_Counters] = []
        self._sufficient_bytes = 0
        """The cache size at the start of the last window with few rereads and few I/O stalls."""
        self.is_rereading = False

    @property
    def is_available(self) -> bool:
        """Whether the kernel provides the counters."""
        return bool(self._history)

    def measure(
        self, refaults: int, cache_bytes: int, seconds: float, *, is_squeezed: bool = False
    ) -> float | None:
        """Return the percentage of time for which the workload is starved, or None. Blocking.

        If its own limit leaves little cache (`is_squeezed`), even slow rereads count.
        """
        if (io_seconds := psi.read_cgroup_io_seconds(self._cgroup)) is None:
            self._history = []
            self.is_rereading = False
            return None

        # Compare with the newest counters that are at least a window old, or else the oldest.
        history = self._history
        while len(history) > 1 and seconds - history[1].seconds >= WINDOW_SECONDS:
            del history[0]
        if not history or seconds - history[-1].seconds >= SPACING_SECONDS:
            history.append(_Counters(seconds, refaults, io_seconds, cache_bytes))

        first = history[0]
        reread = (refaults - first.refaults) * mmap.PAGESIZE
        elapsed = seconds - first.seconds
        if elapsed <= 0:
            return None

        waiting = min(100.0, max(0.0, 100 * (io_seconds - first.io_seconds) / elapsed))
        if reread < REREAD_BYTES_MIN and waiting < WAITING_PERCENT:
            self._sufficient_bytes = first.cache_bytes

        self.is_rereading = reread >= REREAD_BYTES_MIN and self._has_lost_needed_pages(cache_bytes)
        is_starved = self.is_rereading and reread / elapsed >= REFAULT_BYTES_PER_SECOND_MIN
        return round(waiting, 1) if is_starved or (is_squeezed and reread > 0) else None

    def _has_lost_needed_pages(self, cache_bytes: int) -> bool:
        lost = self._sufficient_bytes - cache_bytes
        if lost >= max(REREAD_BYTES_MIN, self._sufficient_bytes * CACHE_LOST_FRACTION):
            return True
        stalled = psi.read_cgroup_stall_percent(self._cgroup, "some") or 0
        return stalled >= MEMORY_STALL_PERCENT_MIN

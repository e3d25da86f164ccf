"""Measure `pid.available`: how many more tasks the host or a configured cgroup can start.

Like the kubelet, this counts threads, because each thread uses a PID.
"""

import math
import re
from collections.abc import Callable
from pathlib import Path

from evictd.core.errors import HostError
from evictd.runtimes.cgroup.mounts import Hierarchies, try_read_text
from evictd.system.files import parse_number
from evictd.system.procfs import ProcessStatus
from evictd.workers.collector.sources import kernel_files
from evictd_schemas import SignalReading

PIDS = "pid.available"
NEAR_LIMIT_FRACTION = 0.9
"""A process whose fork is refused often exits, which leaves the count just below the limit."""
REFUSAL_SECONDS = 30.0
"""How long a refused fork counts. This bridges the pauses between a program's attempts, and is
too short for a single refusal to cause a warning.
"""
NAMESPACED_PID_MAX_SINCE = (6, 14)
"""From this Linux version on, `pid_max` is that of the reader's PID namespace in any procfs."""


def read(proc: Path, hierarchies: Hierarchies, scope: str | None) -> dict[str, SignalReading]:
    """Read the PID signal of the host or the cgroup `scope`, whichever has a lower share free."""
    readings = [read_host_pids(proc)]
    if scope is not None:
        readings += read_cgroup_pids(hierarchies, scope)
    return {PIDS: min(readings, key=lambda reading: reading.available / reading.capacity)}


def read_host_pids(proc: Path) -> SignalReading:
    """Read the host's free PIDs, using the lower of `pid_max` and `threads-max`.

    Raises `HostError` if both are missing.
    """
    limits = (
        kernel_files.read_amount(proc / "sys/kernel/pid_max"),
        kernel_files.read_amount(proc / "sys/kernel/threads-max"),
    )
    known = [limit for limit in limits if limit]
    if not known:
        raise HostError(f"{proc}/sys/kernel has neither pid_max nor threads-max")
    return _build_reading(
        min(known), parse_thread_count(kernel_files.read_required(proc / "loadavg"))
    )


def namespace_warning(proc: Path) -> str | None:
    """Return a warning if this process cannot read the `pid_max` of the host mounted at `proc`."""
    release = re.match(r"(\d{1,4})\.(\d{1,4})", try_read_text(proc / "sys/kernel/osrelease") or "")
    if release is None or (int(release[1]), int(release[2])) < NAMESPACED_PID_MAX_SINCE:
        return None
    if not ProcessStatus(try_read_text(proc / "self/status")).is_nested:
        return None
    return (
        "evictd may not notice when the host runs out of process IDs. It still watches memory and "
        "disk space. Run the collector with `pid: host`, so that it sees the host's pid_max"
    )


def parse_thread_count(loadavg: str) -> int:
    """Return the total thread count from `/proc/loadavg`: the number after the slash."""
    words = loadavg.split()
    _, _, total = words[3].partition("/") if len(words) > 3 else ("", "", "")
    return parse_number(total, "loadavg")


def read_cgroup_pids(hierarchies: Hierarchies, scope: str) -> list[SignalReading]:
    """Read a cgroup's free PIDs; empty if it is unlimited. Raises `HostError` if it is missing."""
    cgroup = kernel_files.find_cgroup(hierarchies.pids, scope)
    used = None if cgroup is None else kernel_files.read_amount(cgroup / "pids.current")
    if cgroup is None or used is None:
        raise HostError(f"sources.pids.cgroup: pids cgroup {scope} does not exist")
    limit = kernel_files.read_limit(cgroup / "pids.max")
    return [] if not limit else [_build_reading(limit, used)]


class RefusalMeter:
    """Follows a cgroup's count of refused forks, which never falls, while it is near its limit."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._count: int | None = None
        self._rise_seconds = -math.inf

    @property
    def is_following(self) -> bool:
        return self._count is not None

    def reset(self) -> None:
        """Forget the count, so that refusals until the next reading do not count as a rise."""
        self._count = None

    def is_rising(self, cgroup: str) -> bool:
        """Read the count, and return whether it has risen within `REFUSAL_SECONDS`."""
        events = kernel_files.read_optional(path := f"{cgroup}/pids.events") or ""
        previous, self._count = self._count, kernel_files.parse_counters(events, path).get("max", 0)
        if previous is not None and self._count > previous:
            self._rise_seconds = self._seconds()
        return self._seconds() - self._rise_seconds < REFUSAL_SECONDS


def read_reached_limit(cgroup: str, count: int, refusals: RefusalMeter | None = None) -> int | None:
    """Return a cgroup's PID limit if `count` is at it, or near it while `refusals` are rising."""
    limit = kernel_files.read_amount(f"{cgroup}/pids.max")
    if not limit or count < NEAR_LIMIT_FRACTION * limit:
        if refusals is not None:
            refusals.reset()
        return None
    is_refusing = refusals is not None and refusals.is_rising(cgroup)
    return limit if is_refusing or count >= limit else None


def _build_reading(capacity: int, used: int) -> SignalReading:
    return SignalReading(available=max(0, capacity - used), capacity=capacity)

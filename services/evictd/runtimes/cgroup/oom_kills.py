"""Determine whether the kernel's OOM killer ended a cgroup's workload.

The cgroup's counter also includes kills that the workload survived, so it is compared with its
value when the workload was last seen alive.
"""

import re
import signal
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from pathlib import Path

from evictd.core.errors import HostError
from evictd.runtimes.cgroup.mounts import list_subtree, try_read_text
from evictd.system.instance_map import InstanceMap
from evictd.system.procfs import parse_process_stat

OOM_KILL_LINE = re.compile(r"^oom_kill (\d{1,20})$", re.MULTILINE)
PF_SIGNALED = 0x400


class OomKillTracker:
    """Remembers how many OOM kills each workload instance has survived. Its methods block."""

    def __init__(self, proc: Path) -> None:
        self._proc = proc
        self._survived: InstanceMap[tuple[Path | None, int]] = InstanceMap()
        """By UID, the instance's memory cgroup and the number of kills that it has survived."""

    def __contains__(self, uid: str) -> bool:
        return self._survived.get(uid) is not None

    def observe(self, uid: str, memory_cgroup: Path | None, pids: Iterable[int]) -> None:
        """Record that the instance has these processes.

        All kills so far count as survived, unless a process is still dying. An OOM victim stays in
        its cgroup while its memory is freed, so the latest kill may yet end the workload.
        """
        count = count_kills(memory_cgroup)
        _, survived = self._survived.get(uid) or (None, 0)
        if count > survived and any(self._is_dying(pid) for pid in pids if pid):
            count -= 1
        self._survived.put(uid, (memory_cgroup, count))

    def set_running(self, uids: AbstractSet[str]) -> None:
        """Record which instances exist, so that the others are eventually forgotten."""
        self._survived.set_running(uids)

    def has_new_kill(self, uid: str) -> bool:
        """Return whether there was an OOM kill since the instance was last seen alive."""
        memory_cgroup, survived = self._survived.get(uid) or (None, 0)
        return count_kills(memory_cgroup) > survived

    def _is_dying(self, pid: int) -> bool:
        text = try_read_text(self._proc / f"{pid}/stat")
        try:
            stat = parse_process_stat(text or "", "stat")
        except HostError:
            return not text
        return bool(stat.flags & PF_SIGNALED or stat.pending_signals & (1 << (signal.SIGKILL - 1)))


def count_kills(memory_cgroup: Path | None) -> int:
    """Count the kills in a cgroup and its descendants, which cgroup v1 does not add up."""
    if memory_cgroup is None:
        return 0
    text = try_read_text(memory_cgroup / "memory.events") or "".join(
        try_read_text(directory / "memory.oom_control") or ""
        for directory in list_subtree(memory_cgroup)
    )
    return sum(map(int, OOM_KILL_LINE.findall(text)))

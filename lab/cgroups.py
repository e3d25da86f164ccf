"""The host's cgroup layout, and a memory-limited cgroup that acts as a small host."""

import os
import signal
from dataclasses import dataclass
from pathlib import Path

from lab.timeouts import TIMEOUT_FACTOR
from lab.worker_processes import until

CGROUPS = Path("/sys/fs/cgroup")
IS_CGROUP_V1 = (CGROUPS / "memory").is_dir()
MEMORY_CGROUPS = CGROUPS / "memory" if IS_CGROUP_V1 else CGROUPS
CAP_BYTES = 1 << 30  # fits a few workloads, yet fills quickly
KILL_SECONDS = 10.0 * TIMEOUT_FACTOR


@dataclass(frozen=True, kw_only=True)
class CappedCgroup:
    """A cgroup that acts as a small host, created in each relevant hierarchy.

    On cgroup v1 and hybrid layouts, `memory` and `pids` are v1 directories and `unified` is the v2
    directory, if any. On cgroup v2 all three are the same.
    """

    name: str
    memory: Path
    pids: Path
    unified: Path | None

    @property
    def directories(self) -> list[Path]:
        """The distinct directories of this cgroup."""
        return list(dict.fromkeys(f for f in (self.memory, self.pids, self.unified) if f))

    def child(self, name: str) -> CappedCgroup:
        """Create a child cgroup for one workload."""
        child = CappedCgroup(
            name=f"{self.name}/{name}",
            memory=self.memory / name,
            pids=self.pids / name,
            unified=self.unified and self.unified / name,
        )
        for directory in child.directories:
            directory.mkdir()
        return child

    def add(self, process: int) -> None:
        """Put a process into this cgroup, in every hierarchy."""
        for directory in self.directories:
            (directory / "cgroup.procs").write_text(str(process))

    def processes(self) -> set[int]:
        """Every process in this cgroup and below it."""
        pids: set[int] = set()
        for directory in self.directories:
            for listing in directory.rglob("cgroup.procs"):
                pids |= {int(line) for line in listing.read_text().split()}
        return pids

    def remove(self) -> None:
        """Kill all processes and remove the cgroup with its descendants."""
        until(f"cgroup {self.name} is empty", self.kill_processes, KILL_SECONDS)
        for directory in self.directories:
            for below in sorted(directory.rglob("*/"), reverse=True):
                below.rmdir()
            directory.rmdir()

    def kill_processes(self) -> bool:
        """Send SIGKILL to every process in the cgroup. Return True if it was already empty."""
        remaining = self.processes()
        for process in remaining:
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                continue
        return not remaining


def make_capped_cgroup(name: str) -> CappedCgroup:
    """Create a cgroup limited to `CAP_BYTES` of memory. The caller must remove it."""
    if IS_CGROUP_V1:
        unified = CGROUPS / "unified"
        cgroup = CappedCgroup(
            name=name,
            memory=CGROUPS / "memory" / name,
            pids=CGROUPS / "pids" / name,
            unified=unified / name if unified.is_dir() else None,
        )
        limit = "memory.limit_in_bytes"
    else:
        _enable_controllers(CGROUPS)
        cgroup = CappedCgroup(
            name=name, memory=CGROUPS / name, pids=CGROUPS / name, unified=CGROUPS / name
        )
        limit = "memory.max"
    for directory in cgroup.directories:
        directory.mkdir()
    if limit == "memory.max":
        _enable_controllers(cgroup.memory)
    (cgroup.memory / limit).write_text(str(CAP_BYTES))
    return cgroup


def _enable_controllers(group: Path) -> None:
    """Enable the memory and pids controllers for the children of a v2 cgroup."""
    (group / "cgroup.subtree_control").write_text("+memory +pids")

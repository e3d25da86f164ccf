"""Read available memory from files that stay open, cheaply enough to poll it.

The arithmetic is that of `memory.read`, so a poll and a sample agree on whether a threshold is met.
"""

import os
import re
from collections.abc import Collection
from io import FileIO
from pathlib import Path

from evictd.core.errors import HostError
from evictd.runtimes.cgroup.mounts import Hierarchies
from evictd.system.files import parse_number
from evictd.workers.collector.sources import kernel_files, memory
from evictd_schemas import SignalReading

FILE_BYTES_MAX = 32 * 1024
PLAUSIBLE_AVAILABLE = re.compile(r"\nMemAvailable: +([0-9]{1,13}) kB\n")


class MemoryGauge:
    """Polls `/proc/meminfo`, or a cgroup's usage and statistics if the `views` depend on them.

    Limits are read only once, so replace the gauge when the capacity changes. All methods block
    and raise `HostError` or `OSError`.
    """

    def __init__(
        self, proc: Path, hierarchies: Hierarchies, scope: str | None, views: Collection[str]
    ) -> None:
        self._files: dict[Path, FileIO] = {}
        self._meminfo = proc / "meminfo"
        arcstats = proc / memory.ARCSTATS
        self._arcstats = arcstats if arcstats.exists() else None

        self._minimum_free_bytes = memory.read_minimum_free_bytes(proc)
        self._host = memory.read_host_memory(proc)
        self._is_scoped = scope is not None
        self._needs_one_line = set(views) == {"mem_available"} and self._arcstats is None

        self.cgroup = memory.find_node_cgroup(proc, hierarchies, scope)
        """The cgroup that accounts for the node's memory, or None if it is not visible."""
        self._stat: Path | None = None
        self._usage: Path | None = None
        self._limit_bytes: int | None = None
        if self.cgroup is not None and (self._is_scoped or "working_set" in views):
            usage_files = (self.cgroup / name for name in (memory.V1_USAGE, memory.V2_USAGE))
            self._usage = next(filter(Path.exists, usage_files), None)
            if (current := memory.read_cgroup_memory(self.cgroup)) is not None:
                self._stat = self.cgroup / "memory.stat"
                self._limit_bytes = current.limit_bytes

    def read(self) -> SignalReading:
        """Return `memory.available`. Only the requested views are exact."""
        cgroup = self._read_cgroup()
        if self._is_scoped:
            if cgroup is None:
                raise HostError(f"{self.cgroup} has no memory accounting")
            return memory.build_cgroup_signals(self._host, cgroup, None)[memory.MEMORY]

        # This runs many times a second, so parse a single line if that is enough.
        meminfo = self._read(self._meminfo)
        if self._needs_one_line and (line := PLAUSIBLE_AVAILABLE.search(meminfo)):
            return self._build_reading(int(line[1]) * memory.KIBIBYTE)

        arcstats = None if self._arcstats is None else self._read(self._arcstats)
        host = memory.compute_host_memory(
            memory.parse_meminfo(meminfo),
            spare_arc_bytes=memory.spare_arc_bytes(arcstats),
            minimum_free_bytes=self._minimum_free_bytes,
        )
        working_set = None if cgroup is None else cgroup.working_set_bytes
        return memory.build_host_signals(host, working_set)[memory.MEMORY]

    def close(self) -> None:
        while self._files:
            self._files.popitem()[1].close()

    def _build_reading(self, kernel_estimate: int) -> SignalReading:
        total = self._host.total_bytes
        available = min(total - self._host.huge_pages_bytes, kernel_estimate)
        return SignalReading(
            available=available, capacity=total, views={"mem_available": available}
        )

    def _read_cgroup(self) -> memory.CgroupMemory | None:
        if self._stat is None:
            return None
        counters = kernel_files.parse_counters(self._read(self._stat), self._stat)
        path = self._usage
        usage = None if path is None else parse_number(self._read(path).strip(), path)
        return memory.compute_cgroup_memory(counters, usage, limit_bytes=self._limit_bytes)

    def _read(self, path: Path) -> str:
        file = self._files.get(path)
        if file is not None and not os.fstat(file.fileno()).st_nlink:  # replaced or removed
            self._files.pop(path).close()
            file = None
        if file is None:
            file = self._files[path] = FileIO(path)
        return os.pread(file.fileno(), FILE_BYTES_MAX, 0).decode(errors="replace")

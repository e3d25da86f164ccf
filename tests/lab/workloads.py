"""Test processes that allocate memory in a cgroup and report when they receive SIGTERM."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

MIB = 1 << 20
CACHE_MIB = 150

PROGRAM = """
import json, mmap, signal, sys, threading, time
peak_mib, mib_per_second, cache, deaf = json.loads(sys.argv[1])
def on_sigterm(number, frame):
    print(json.dumps(time.clock_gettime(time.CLOCK_BOOTTIME)), flush=True)
    if not deaf:
        sys.exit(0)
signal.signal(signal.SIGTERM, on_sigterm)
print(json.dumps("ready"), flush=True)
sys.stdin.readline()
if cache:
    with open(cache, "rb") as file:
        while file.read(1 << 20):
            pass
held, due = [], time.monotonic()
for _ in range(4, peak_mib + 1, 4):
    piece = mmap.mmap(-1, 4 << 20, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    piece.write(b"x" * (4 << 20))
    held.append(piece)
    now = time.monotonic()
    due = max(due + 4 / mib_per_second, now)  # catching up after a stall would exceed the rate
    time.sleep(due - now)
while True:
    time.sleep(60)
"""
"""Waits for a line on stdin, optionally fills the page cache, then allocates at a steady rate."""


@dataclass(frozen=True, kw_only=True)
class MemoryLoad:
    """How much memory a workload allocates, how fast, and whether it survives SIGTERM."""

    peak_mib: int = 20
    mib_per_second: int = 400
    reads_cache: bool = False
    deaf: bool = False


LOADS = {
    "critical": MemoryLoad(peak_mib=300),
    "cachey": MemoryLoad(reads_cache=True),
    "greedy": MemoryLoad(peak_mib=900, mib_per_second=150),
    "modest": MemoryLoad(peak_mib=60),
}
"""The total exceeds the cgroup limit; `greedy` is still growing at the threshold breach."""


class Workload:
    """A test process in its own child cgroup."""

    def __init__(self, parent: Any, name: str, load: MemoryLoad, cache: Path | None) -> None:
        self.name = name
        self.cgroup = parent.child(name)
        read = str(cache) if load.reads_cache else None
        arguments = json.dumps([load.peak_mib, load.mib_per_second, read, load.deaf])
        self.process = subprocess.Popen(
            [sys.executable, "-c", PROGRAM, arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.cgroup.add(self.process.pid)
        assert self._line() == "ready"

    @property
    def is_running(self) -> bool:
        return self.process.poll() is None

    def begin(self) -> None:
        """Start allocating."""
        assert self.process.stdin is not None
        self.process.stdin.write("\n")
        self.process.stdin.flush()

    def wait_for_sigterm(self) -> float:
        """Wait until the process receives SIGTERM; return that CLOCK_BOOTTIME in seconds."""
        return float(self._line())

    def end(self) -> list[float]:
        """Kill the process and return the SIGTERM times not yet read by `wait_for_sigterm`."""
        self.process.kill()
        printed, _ = self.process.communicate()
        return [float(json.loads(line)) for line in printed.splitlines()]

    def _line(self) -> Any:
        assert self.process.stdout is not None
        return json.loads(self.process.stdout.readline())


@contextmanager
def workloads(
    parent: Any, directory: Path, loads: dict[str, MemoryLoad]
) -> Iterator[dict[str, Workload]]:
    """Start workloads that idle until `begin` is called, and kill them on exit."""
    cache = directory / "cache"
    if any(load.reads_cache for load in loads.values()):
        _write_uncached(cache)
    started: dict[str, Workload] = {}
    try:
        for name, load in loads.items():
            started[name] = Workload(parent, name, load, cache)
        yield started
    finally:
        for workload in started.values():
            workload.end()
        cache.unlink(missing_ok=True)


def _write_uncached(file: Path) -> None:
    """Write a file and drop it from the page cache."""
    with file.open("wb") as opened:
        opened.write(os.urandom(MIB) * CACHE_MIB)
        opened.flush()
        os.fsync(opened.fileno())
        os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

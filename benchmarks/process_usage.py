"""Read the CPU time and the memory of running processes.

Each process's CPU time comes from its own clock, so other work on the machine does not count.
"""

import ctypes
import os
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

MEMORY_FIELDS = ("Pss", "Rss", "Anonymous", "Locked")


@dataclass(frozen=True)
class Process:
    pid: int
    parent: int
    name: str
    children_seconds: float
    """The CPU time of the children that it has waited for, accurate to a clock tick."""


@dataclass(frozen=True)
class Usage:
    share: float
    """The share of one core."""
    mebibytes: float


def read_memory_mib(pid: int) -> dict[str, float]:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    return {line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines}


def read_cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process, including its finished threads."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


def read_process(pid: int) -> Process:
    head, _, rest = Path(f"/proc/{pid}/stat").read_text().rpartition(")")
    fields = rest.split()
    children_ticks = int(fields[13]) + int(fields[14])
    name = head.partition("(")[2]
    return Process(pid, int(fields[1]), name, children_ticks / os.sysconf("SC_CLK_TCK"))


def list_processes() -> list[Process]:
    processes = []
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # It has exited.
            processes.append(read_process(int(directory.name)))
    return processes


def find_pids(*names: str) -> list[int]:
    return [process.pid for process in list_processes() if process.name in names]


def sum_cpu_seconds(pids: Iterable[int]) -> float:
    """Add up the processes and their finished children, such as a shim's health checks."""
    return sum(read_cpu_seconds(pid) + read_process(pid).children_seconds for pid in pids)


def measure(groups: Mapping[str, list[int]], seconds: float) -> dict[str, Usage]:
    """Print and return the usage of named groups of processes."""
    before = {name: sum_cpu_seconds(pids) for name, pids in groups.items()}
    time.sleep(seconds)
    usage = {}
    for name, pids in groups.items():
        share = (sum_cpu_seconds(pids) - before[name]) / seconds
        readings = [read_memory_mib(pid) for pid in pids]
        memory = {field: sum(item[field] for item in readings) for field in MEMORY_FIELDS}
        sizes = ", ".join(f"{field} {size:.1f}" for field, size in memory.items())
        print(f"{name:24}{share:.3%} of a core; MiB: {sizes}")
        usage[name] = Usage(share, memory["Pss"])
    return usage

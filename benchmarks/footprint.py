"""Measure evictd's idle CPU and memory usage: `python -m benchmarks.footprint`, as root."""

import ctypes
import time
from pathlib import Path

from benchmarks.deployment import build_parser, prepare_host, run_evictd

SETTLE_SECONDS = 5.0
"""Delay that excludes start-up from the measurement."""
MEMORY_FIELDS = ("Pss", "Rss", "Anonymous", "Locked")


def read_memory_mib(pid: int) -> dict[str, float]:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    return {line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines}


def read_cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process, including its finished threads."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


def main() -> None:
    parser = build_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=60, help="duration (default 60)")
    options = parser.parse_args()
    with run_evictd(prepare_host(options), options) as evictd:
        pids = {name: process.pid for name, process in evictd.processes.items()}
        time.sleep(SETTLE_SECONDS)
        before = {pid: read_cpu_seconds(pid) for pid in pids.values()}
        time.sleep(options.seconds)
        for name, pid in pids.items():
            share = (read_cpu_seconds(pid) - before[pid]) / options.seconds
            memory = read_memory_mib(pid)
            sizes = ", ".join(f"{field} {memory[field]:.1f}" for field in MEMORY_FIELDS)
            print(f"{name:11}{share:.2%} of a core; MiB: {sizes}")


if __name__ == "__main__":
    main()

"""Account for the CPU time that each process uses between a breach and the signal."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median

from benchmarks.process_usage import list_processes, read_cpu_seconds
from lab.worker_processes import ROLES

OTHER_PROGRAMS = ("mosquitto", "dockerd", "containerd")


def find_stack_processes() -> dict[int, str]:
    """Name the workers, the broker and the engine by PID. Call this on the virtual host."""
    names = {}
    for process in list_processes():
        if process.name in OTHER_PROGRAMS:
            names[process.pid] = process.name
        elif process.name == "evictd":
            arguments = Path(f"/proc/{process.pid}/cmdline").read_text().split("\0")
            roles = (role for role in (*ROLES, "gateway") if role in arguments)
            names[process.pid] = next(roles, "evictd")
    return names


def read_cpu_ms(processes: Mapping[int, str]) -> dict[str, float]:
    """Return the CPU time that the processes of each name have used so far."""
    totals: dict[str, float] = defaultdict(float)
    for pid, name in processes.items():
        with suppress(OSError):  # It has exited.
            totals[name] += 1000 * read_cpu_seconds(pid)
    return totals


def subtract(after: Mapping[str, float], before: Mapping[str, float]) -> dict[str, float]:
    return {name: after[name] - before[name] for name in after.keys() & before.keys()}


def print_cpu_time(runs: Sequence[Mapping[str, float]]) -> None:
    """Print the median CPU time of each process, and the median of their sums."""
    names = sorted({name for run in runs for name in run})
    medians = (f"{name} {median(run.get(name, 0) for run in runs):.1f}" for name in names)
    total = median(sum(run.values()) for run in runs)
    print(f"CPU time until the signal: {total:.1f} ms ({', '.join(medians)})")

"""Let workloads exhaust the host's memory, and time the signal that stops each of them."""

import itertools
import math
import os
import random
import select
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from statistics import median

from benchmarks.deployment import THRESHOLD_MIB, run_in_background
from benchmarks.reaction import cpu_time
from benchmarks.workloads import Launcher
from evictd.system.tuning.process_protection import NICE

POLL_SECONDS = 0.002
PAUSE_SECONDS = (1.5, 2.5)
"""Range of the pause before a run. It outlasts the sample that the workload's start causes, and is
random so that runs do not align with a poll interval.
"""
PYTHON = str(Path(sys.executable).resolve())
HOG = Path(__file__).with_name("hog.py")
HOG_NAMES = (f"hog-{number}" for number in itertools.count())


class Outcome(StrEnum):
    TERMINATED = "SIGTERM"
    EARLY = "SIGTERM before the breach"
    KILLED = "ended without SIGTERM"
    OOM = "kernel OOM kill"


@dataclass(frozen=True)
class Run:
    """One workload's end. Any outcome but a SIGTERM after the breach counts as infinitely slow."""

    rate: float
    outcome: Outcome
    reaction_ms: float = math.inf
    breach_unix_seconds: float = math.inf
    cpu_ms: Mapping[str, float] = field(default_factory=dict, compare=False)
    """By process, the CPU time between the breach and the signal."""


def read_counter(file: str, key: str) -> int:
    words = Path(file).read_text().split()
    return int(words[words.index(key) + 1])


def measure_run(
    launcher: Launcher,
    rate: float,
    pause: tuple[float, float] = PAUSE_SECONDS,
    processes: Mapping[int, str] | None = None,
) -> Run:
    """Start a workload that allocates `rate` MiB/s, and poll available memory until it ends.

    `processes` names, by PID, those whose CPU time is recorded.
    """
    processes = processes or {}
    total_mib = read_counter("/proc/meminfo", "MemTotal:") >> 10
    python = (PYTHON, "-Sc", HOG.read_text(), str(rate), str(total_mib))
    command = (*launcher.prefix(next(HOG_NAMES)), *python)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as hog:
        if not (hog.stdin and hog.stdout and hog.stdout.readline()):
            sys.exit("the workload did not start")
        time.sleep(random.uniform(*pause))  # noqa: S311 - not a secret
        oom_kills = read_counter("/proc/vmstat", "oom_kill")
        hog.stdin.write(b"\n")
        os.setpriority(os.PRIO_PROCESS, 0, NICE)  # a late poll would flatter the daemon
        breach = math.inf
        while breach == math.inf and not select.select([hog.stdout], [], [], POLL_SECONDS)[0]:
            now = time.monotonic()
            if read_counter("/proc/meminfo", "MemAvailable:") < THRESHOLD_MIB << 10:
                breach = now
        cpu_before = cpu_time.read_cpu_ms(processes)
        signalled = hog.stdout.readline()
        cpu_ms = cpu_time.subtract(cpu_time.read_cpu_ms(processes), cpu_before)
        os.setpriority(os.PRIO_PROCESS, 0, 0)

    if not signalled:
        is_oom = read_counter("/proc/vmstat", "oom_kill") > oom_kills
        return Run(rate, Outcome.OOM if is_oom else Outcome.KILLED)
    if (seconds := float(signalled) - breach) < 0:
        return Run(rate, Outcome.EARLY)
    breach_unix_seconds = breach + time.time() - time.monotonic()
    return Run(rate, Outcome.TERMINATED, 1000 * seconds, breach_unix_seconds, cpu_ms)


def measure_earlyoom(launcher: Launcher, rates: Sequence[float]) -> list[Run]:
    """Measure one run per rate. Call only in a sandbox or guest: earlyoom may kill any process."""
    command = ("nice", f"-n{NICE}", "earlyoom", "-r", "0", "-M", f"{THRESHOLD_MIB << 10},1024")
    with run_in_background(*command, stderr=subprocess.DEVNULL):
        # earlyoom keeps no state between runs, so it needs no time to settle.
        return [measure_run(launcher, rate, pause=(0.1, 0.4)) for rate in rates]


def median_ms(runs: Sequence[Run]) -> float:
    return median(run.reaction_ms for run in runs)


def print_runs(name: str, runs: Sequence[Run]) -> None:
    """Print the overall median, the count of each outcome and the reaction times by rate."""
    counts = Counter(run.outcome for run in runs)
    outcomes = ", ".join(f"{outcome}: {counts[outcome]}" for outcome in Outcome)
    print(f"{name}: median {median_ms(runs):.1f} ms ({outcomes})")
    for rate in sorted({run.rate for run in runs}):
        times = [run.reaction_ms for run in runs if run.rate == rate]
        print(f"{rate:6g} MiB/s: median {median(times):.1f} ms of", *(f"{ms:.0f}" for ms in times))
    if accounted := [run.cpu_ms for run in runs if run.cpu_ms]:
        cpu_time.print_cpu_time(accounted)

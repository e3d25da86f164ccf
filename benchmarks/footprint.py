"""Measure evictd's idle CPU and memory usage: `python -m benchmarks.footprint`, as root."""

import argparse
import ctypes
import os
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from benchmarks.deployment import build_parser, prepare_host, run_evictd
from benchmarks.reaction import compose
from benchmarks.workloads import Launcher

SETTLE_SECONDS = 5.0
"""Delay that excludes start-up from the measurement."""
MEMORY_FIELDS = ("Pss", "Rss", "Anonymous", "Locked")
ENGINE_PROGRAMS = ("containerd", "docker")
"""Name prefixes. A health check counts toward its container's `containerd-shim`."""


def read_memory_mib(pid: int) -> dict[str, float]:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    return {line.split(":")[0]: int(line.split()[1]) / 1024 for line in lines}


def read_cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process, including its finished threads."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


def read_host_usage() -> tuple[dict[str, float], dict[str, float]]:
    """Return the virtual host's CPU seconds and PSS in MiB by program, except for this process.

    The time includes the children that have been waited for, such as health checks.
    """
    seconds: dict[str, float] = defaultdict(float)
    mebibytes: dict[str, float] = defaultdict(float)
    for directory in Path("/proc").glob("[0-9]*"):
        if int(directory.name) != os.getpid():
            with suppress(OSError, KeyError):  # It has exited.
                head, _, fields = (directory / "stat").read_text().rpartition(")")
                program = head.partition("(")[2]
                seconds[program] += sum(map(int, fields.split()[11:15])) / os.sysconf("SC_CLK_TCK")
                mebibytes[program] += read_memory_mib(int(directory.name))["Pss"]
    return seconds, mebibytes


def measure(
    pids: dict[str, list[int]], seconds: float
) -> tuple[float, float, dict[str, float], dict[str, float]]:
    """Print the usage of named groups of processes.

    Returns their total share of a core and PSS, and then the same for each program on the host.
    """
    time.sleep(SETTLE_SECONDS)
    before = {name: sum(map(read_cpu_seconds, group)) for name, group in pids.items()}
    host_before, _ = read_host_usage()
    time.sleep(seconds)
    host_after, host_mib = read_host_usage()
    total_share = total_mib = 0.0
    for name, group in pids.items():
        share = (sum(map(read_cpu_seconds, group)) - before[name]) / seconds
        readings = [read_memory_mib(pid) for pid in group]
        memory = {field: sum(item[field] for item in readings) for field in MEMORY_FIELDS}
        sizes = ", ".join(f"{field} {size:.1f}" for field, size in memory.items())
        print(f"{name:11}{share:.2%} of a core; MiB: {sizes}")
        total_share, total_mib = total_share + share, total_mib + memory["Pss"]
    shares = {name: (used - host_before[name]) / seconds for name, used in host_after.items()}
    return total_share, total_mib, defaultdict(float, shares), host_mib


def measure_stack(launcher: Launcher, options: argparse.Namespace) -> None:
    """Measure each service, and what the host uses beyond what it did without the stack."""
    _, _, idle_share, idle_mib = measure({}, options.seconds / 4)
    with compose.run_stack(launcher, options) as deployment:
        stack, pids = deployment.stack, {}
        for service, state in sorted(stack.containers().items()):
            if state.startswith("Up"):
                listing = stack.engine.docker("top", state.split()[-1], "-o", "pid,args")
                rows = (line.split() for line in listing.splitlines()[1:])
                pids[service] = [int(row[0]) for row in rows if "health" not in " ".join(row)]
        share, mebibytes, host_share, host_mib = measure(pids, options.seconds)
    print(f"services   {share:.2%} of a core; Pss {mebibytes:.0f} MiB")
    extra_share = {name: host_share[name] - idle_share[name] for name in host_share}
    extra_mib = {name: host_mib[name] - idle_mib[name] for name in host_mib}
    for name in sorted(name for name in extra_mib if name.startswith(ENGINE_PROGRAMS)):
        print(f"{name:16}{extra_share[name]:+.2%} of a core; Pss {extra_mib[name]:+.1f} MiB")
    print(
        f"with health checks and the engine's extra work: {sum(extra_share.values()):.2%} of a "
        f"core; Pss {sum(extra_mib.values()):.0f} MiB"
    )


def main() -> None:
    parser = build_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=60, help="duration (default 60)")
    options = compose.parse_options(parser)
    launcher = prepare_host(options)
    if options.compose:
        measure_stack(launcher, options)
        return
    with run_evictd(launcher, options) as evictd:
        measure({name: [item.pid] for name, item in evictd.processes.items()}, options.seconds)


if __name__ == "__main__":
    main()

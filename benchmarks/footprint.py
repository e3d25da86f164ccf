"""Measure evictd's idle CPU and memory usage: `python -m benchmarks.footprint`, as root.

Each process's CPU time comes from its own clock, so other work on the machine does not count.
"""

import argparse
import ctypes
import os
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from benchmarks.comparison import BASELINE, ORDER, print_ratio
from benchmarks.deployment import build_parser, prepare_host, run_evictd
from benchmarks.reaction import compose
from benchmarks.workloads import Launcher

SETTLE_SECONDS = 20.0
"""Delay that excludes start-up, and the processes that end with it, from the measurement."""
FIRST_BROKER_PORT = 18830
MEMORY_FIELDS = ("Pss", "Rss", "Anonymous", "Locked")
DAEMONS = ("dockerd", "containerd")
SHIM = "containerd-shim"
PROXY = "docker-proxy"
HELPERS = "shims and proxies"
ENGINE = "engine daemons"
LIMIT = "200m"
RESTART_ABOVE = "60%"
"""An idle container is then as far from both as one at 200Mi with a limit of 400Mi and 80%."""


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


def print_sum(name: str, parts: Iterable[Usage]) -> None:
    shares, sizes = zip(*((part.share, part.mebibytes) for part in parts), strict=True)
    print(f"{name:24}{sum(shares):.2%} of a core; Pss {sum(sizes):.1f} MiB")


def measure_stack(launcher: Launcher, options: argparse.Namespace) -> dict[str, Usage]:
    """Measure the services, the engine's helper processes for them, and the engine's daemons.

    The shims of other containers do nothing for evictd, and are left out: their periodic garbage
    collections would outweigh all the rest.
    """
    engine = compose.load_images(launcher)
    other_helpers = find_pids(SHIM, PROXY)
    settings = options.settings
    if names := [f"idle-{number}" for number in range(options.restart_above)]:
        engine.docker("update", f"--memory={LIMIT}", f"--memory-swap={LIMIT}", *names)
        entries = {name: {"priority": "low", "restartAbove": RESTART_ABOVE} for name in names}
        settings = {"mode": "act", "workloads": entries, **settings}
    with compose.run_stack(engine, options, settings) as deployment:
        time.sleep(SETTLE_SECONDS)
        groups: dict[str, list[int]] = {}
        for service, state in sorted(deployment.stack.containers().items()):
            if state.startswith("Up"):
                listing = engine.docker("top", state.split()[-1], "-o", "pid,args")
                for pid, *command in map(str.split, listing.splitlines()[1:]):
                    if "health" not in " ".join(command):
                        is_broker = service != "bus" and command[0].endswith("mosquitto")
                        groups.setdefault("broker" if is_broker else service, []).append(int(pid))
        groups[HELPERS] = [pid for pid in find_pids(SHIM, PROXY) if pid not in other_helpers]
        return measure({**groups, ENGINE: find_pids(*DAEMONS)}, options.seconds)


def measure_processes(launcher: Launcher, options: argparse.Namespace) -> dict[str, Usage]:
    with run_evictd(launcher, options) as evictd:
        time.sleep(SETTLE_SECONDS)
        groups = {name: [item.pid] for name, item in evictd.processes.items()}
        groups |= {"broker": find_pids("mosquitto"), ENGINE: find_pids(*DAEMONS)}
        return measure(groups, options.seconds)


def compare_checkouts(launcher: Launcher, options: argparse.Namespace) -> None:
    """Measure two instances of each checkout at the same time. Their difference shows the noise."""
    with ExitStack() as stack:
        groups = {}
        for number, name in enumerate(ORDER):
            broker = f"owned:{FIRST_BROKER_PORT + number}"
            evictd = run_evictd(launcher, options, is_baseline=name == BASELINE, broker=broker)
            groups[f"{number + 1}. {name}"] = [stack.enter_context(evictd).processes["up"].pid]
        time.sleep(SETTLE_SECONDS)
        usage = measure(groups, options.seconds)
    shares = dict.fromkeys(ORDER, 0.0)
    for name, part in zip(ORDER, usage.values(), strict=True):
        shares[name] += part.share
    print_ratio(shares)


def subtract_idle_engine(usage: Usage, seconds: float) -> Usage:
    """Return what the engine's daemons used beyond their usage now that evictd has stopped."""
    if not (daemons := find_pids(*DAEMONS)):
        return usage
    time.sleep(SETTLE_SECONDS)
    (idle,) = measure({"daemons without evictd": daemons}, seconds).values()
    return Usage(max(0.0, usage.share - idle.share), max(0.0, usage.mebibytes - idle.mebibytes))


def main() -> None:
    parser = build_parser(__doc__)
    parser.add_argument(
        "--seconds",
        type=float,
        default=120,
        help="duration; whole minutes cover scans and health checks evenly (default 120)",
    )
    parser.add_argument(
        "--restart-above",
        type=int,
        default=0,
        metavar="N",
        help="give N containers a memory limit and restartAbove",
    )
    options = compose.parse_options(parser)
    if options.restart_above and not options.compose:
        parser.error("--restart-above needs --compose")
    if options.baseline:
        compare_checkouts(prepare_host(options), options)
        return
    measure_deployment = measure_stack if options.compose else measure_processes
    usage = measure_deployment(prepare_host(options), options)
    usage[ENGINE] = subtract_idle_engine(usage[ENGINE], options.seconds)
    print_sum("services", (part for name, part in usage.items() if name not in (HELPERS, ENGINE)))
    print_sum("total", usage.values())


if __name__ == "__main__":
    main()

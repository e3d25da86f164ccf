"""Measure evictd's idle CPU and memory usage: `python -m benchmarks.footprint`, as root.

The workloads change their memory usage every second, and containers have health checks.
"""

import argparse
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from statistics import median
from typing import Any

from benchmarks.comparison import BASELINE, CURRENT, ORDER, format_ratio
from benchmarks.conditions import CONDITIONS, DISK, ORDINARY, mount_disk
from benchmarks.deployment import build_parser, prepare_host, run_evictd
from benchmarks.process_usage import Usage, find_pids, measure, read_process
from benchmarks.reaction import compose
from benchmarks.workloads import Launcher
from lab.docker_engine import DockerEngine
from lab.worker_processes import WorkerProcesses

MEMORY_MIB = 4096
RANK_ROUNDS = 3
SETTLE_SECONDS = 20.0
"""Delay that excludes start-up, and the processes that end with it, from the measurement."""
FIRST_BROKER_PORT = 18830
DAEMONS = ("dockerd", "containerd")
SHIM = "containerd-shim"
PROXY = "docker-proxy"
HELPERS = "shims and proxies"
ENGINE = "engine daemons"
LIMIT = "200m"
RESTART_ABOVE = "60%"
"""An idle container is then as far from both as one at 200Mi with a limit of 400Mi and 80%."""


def add_up(parts: Iterable[Usage]) -> Usage:
    shares, sizes = zip(*((part.share, part.mebibytes) for part in parts), strict=True)
    return Usage(sum(shares), sum(sizes))


def print_usage(name: str, usage: Usage) -> None:
    print(f"{name:24}{usage.share:.2%} of a core; Pss {usage.mebibytes:.1f} MiB")


def print_ratios(usage: Mapping[str, Usage]) -> None:
    print("CPU time,", format_ratio({name: part.share for name, part in usage.items()}))
    print("Pss,", format_ratio({name: part.mebibytes for name, part in usage.items()}))


def measure_stack(
    engine: DockerEngine, options: argparse.Namespace, *, is_baseline: bool
) -> dict[str, Usage]:
    """Measure the services, the engine's helper processes for them, and the engine's daemons.

    The shims of other containers do nothing for evictd, and are left out: their periodic garbage
    collections would outweigh all the rest.
    """
    settings = options.settings
    if names := [f"idle-{number}" for number in range(options.restart_above)]:
        engine.docker("update", f"--memory={LIMIT}", f"--memory-swap={LIMIT}", *names)
        entries = {name: {"priority": "low", "restartAbove": RESTART_ABOVE} for name in names}
        settings = {"mode": "act", "workloads": entries, **settings}
    with compose.run_stack(engine, options, settings, is_baseline=is_baseline) as deployment:
        time.sleep(SETTLE_SECONDS)
        groups: dict[str, list[int]] = {}
        for service, state in sorted(deployment.stack.containers().items()):
            if state.startswith("Up"):
                listing = engine.docker("top", state.split()[-1], "-o", "pid,args")
                for pid, *command in map(str.split, listing.splitlines()[1:]):
                    if "health" not in " ".join(command):
                        is_broker = service != "bus" and command[0].endswith("mosquitto")
                        groups.setdefault("broker" if is_broker else service, []).append(int(pid))
        parents = {read_process(pid).parent for pids in groups.values() for pid in pids}
        groups[HELPERS] = [*parents.intersection(find_pids(SHIM)), *find_pids(PROXY)]
        return measure({**groups, ENGINE: find_pids(*DAEMONS)}, options.seconds)


def build_host_settings(launcher: Launcher) -> dict[str, Any]:
    """Watch the same disks as the Compose files, with their default thresholds."""
    disks = {"nodefs": str(DISK), "imagefs": tempfile.gettempdir()}
    sources = {"runtimes": launcher.settings, "fileSystems": disks}
    return {"sources": sources, "mergeDefaultEvictionSettings": True, "candidates": "all"}


def measure_rank_seconds(evictd: WorkerProcesses) -> float:
    """Return the CPU time of one `evictd rank`. No other child may end meanwhile."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = (*evictd.beside, sys.executable, "-m", "evictd", "rank")
    subprocess.check_output(command, env=evictd.environment)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def compare_rank(instances: Sequence[WorkerProcesses]) -> None:
    times: dict[str, list[float]] = {name: [] for name in ORDER}
    for _ in range(RANK_ROUNDS):
        for name, evictd in zip(ORDER, instances, strict=True):
            times[name].append(measure_rank_seconds(evictd))
    medians = {name: median(seconds) for name, seconds in times.items()}
    for name, seconds in medians.items():
        print(f"{name:24}{seconds:.2f} s of CPU time for `evictd rank`")
    print("evictd rank,", format_ratio(medians))


def measure_processes(launcher: Launcher, options: argparse.Namespace) -> dict[str, Usage]:
    with run_evictd(launcher, options, **build_host_settings(launcher)) as evictd:
        time.sleep(SETTLE_SECONDS)
        groups = {name: [item.pid] for name, item in evictd.processes.items()}
        groups |= {"broker": find_pids("mosquitto"), ENGINE: find_pids(*DAEMONS)}
        return measure(groups, options.seconds)


def compare_processes(launcher: Launcher, options: argparse.Namespace, condition: str) -> None:
    """Measure two instances of each checkout at the same time. Their difference shows the noise."""
    with ExitStack() as stack:
        instances = {}
        for number, name in enumerate(ORDER):
            settings = build_host_settings(launcher)
            settings["broker"] = f"owned:{FIRST_BROKER_PORT + number}"
            evictd = run_evictd(launcher, options, is_baseline=name == BASELINE, **settings)
            instances[f"{number + 1}. {name}"] = stack.enter_context(evictd)
        time.sleep(SETTLE_SECONDS)
        groups = {label: [item.processes["up"].pid] for label, item in instances.items()}
        usage = measure(groups, options.seconds)
        print_ratios({name: add_up(usage[key] for key in usage if name in key) for name in ORDER})
        if condition == ORDINARY:
            compare_rank(list(instances.values()))


def print_totals(results: Mapping[str, Mapping[str, Usage]], seconds: float) -> None:
    """Print each checkout's sums. The engine counts with what it used beyond its present usage."""
    idle = Usage(0.0, 0.0)
    if daemons := find_pids(*DAEMONS):
        time.sleep(SETTLE_SECONDS)
        (idle,) = measure({"daemons without evictd": daemons}, seconds).values()
    for name, usage in results.items():
        share = max(0.0, usage[ENGINE].share - idle.share)
        mebibytes = max(0.0, usage[ENGINE].mebibytes - idle.mebibytes)
        print_usage(f"{name}, total", add_up({**usage, ENGINE: Usage(share, mebibytes)}.values()))


def measure_in_turn(
    launcher: Launcher, engine: DockerEngine | None, options: argparse.Namespace
) -> None:
    """Measure one deployment at a time, since the Compose files have fixed names and ports."""
    results = {}
    services = {}
    for name in (BASELINE, CURRENT) if options.baseline else (CURRENT,):
        if engine is None:
            usage = measure_processes(launcher, options)
        else:
            usage = measure_stack(engine, options, is_baseline=name == BASELINE)
        results[name] = usage
        services[name] = add_up(usage[key] for key in usage.keys() - {HELPERS, ENGINE})
        print_usage(f"{name}, services", services[name])
    if options.baseline:
        print_ratios(services)
    if options.sleeping:  # Otherwise the noise of the health checks hides the engine's part.
        print_totals(results, options.seconds)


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
    add = parser.add_argument
    add("--conditions", nargs="+", choices=CONDITIONS, default=[ORDINARY], help="one row each")
    add(
        "--sleeping", action="store_true", help="let the workloads sleep, and add the engine's part"
    )
    parser.set_defaults(memory=MEMORY_MIB)
    options = compose.parse_options(parser)
    if options.restart_above and not options.compose:
        parser.error("--restart-above needs --compose")
    if options.baseline and (options.separate or options.dashboards is not None):
        parser.error(
            "--baseline runs `evictd up` or a Compose file; omit --separate and --dashboards"
        )
    launcher = prepare_host(options, is_active=not options.sleeping)
    engine = compose.load_images(launcher) if options.compose else None
    mount_disk()
    for condition in options.conditions:
        print(f"== {condition}")
        with CONDITIONS[condition](launcher):
            if options.baseline and engine is None:
                compare_processes(launcher, options, condition)
            else:
                measure_in_turn(launcher, engine, options)


if __name__ == "__main__":
    main()

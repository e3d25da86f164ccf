"""The evictd deployment that the reaction and footprint benchmarks measure."""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from benchmarks.comparison import select_checkout
from benchmarks.dashboards import TOKEN
from benchmarks.sandbox import enter_sandbox
from benchmarks.workloads import (
    HEALTH_CHECK,
    CgroupLauncher,
    DockerLauncher,
    Launcher,
    build_idle_command,
)
from lab.mosquitto import Mosquitto
from lab.worker_processes import ROLES, TIMEOUT_SECONDS, WorkerProcesses, until

THRESHOLD_MIB = 200
NODE = "bench"
CONCURRENT_STARTS = 4
HOG_ENTRY = {"priority": -10, "restore": "never"}
SETTINGS = {
    "mode": "act",
    "lastResort": "steer",  # the default, which the test harness would otherwise turn off
    "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
    # Otherwise each run would benefit from the faster sampling that the previous one caused.
    "evictionPressureTransitionPeriod": "1s",
    "workloads": {"hog-*": HOG_ENTRY},
}


def build_parser(description: str | None) -> argparse.ArgumentParser:
    """Return a parser for the options that describe the host and the deployment."""
    parser = argparse.ArgumentParser(description=description)
    add = parser.add_argument
    add("--memory", type=int, default=1024, metavar="MIB", help="default %(default)s")
    add("--runtime", choices=("cgroup", "docker"), default="cgroup")
    add("--restart", choices=("no", "on-failure"), default="no", help="policy of the containers")
    add("--workloads", type=int, default=50, help="idle workloads (default %(default)s)")
    add("--processes", type=int, default=1, metavar="N", help="per idle workload (default 1)")
    add("--evict-processes", action="store_true", help="list them, and set evictProcesses")
    add("--separate", action="store_true", help="one process per worker instead of `evictd up`")
    add("--dashboards", type=int, metavar="N", help="enable the gateway and open N dashboards")
    add("--settings", type=yaml.safe_load, default={}, metavar="YAML", help="override settings")
    add("--logs", action="store_true", help="print evictd's logs")
    return parser


def prepare_host(options: argparse.Namespace, *, is_active: bool = False) -> Launcher:
    """Enter the sandbox and start the workloads. Active containers also have health checks."""
    parent = enter_sandbox(options.memory)
    launcher: Launcher = CgroupLauncher(parent)
    if options.runtime == "docker":
        launcher = DockerLauncher(parent, options.restart, HEALTH_CHECK if is_active else ())
    command = build_idle_command(options.processes, is_active=is_active)
    start = partial(launcher.start, command=command)
    with ThreadPoolExecutor(CONCURRENT_STARTS) as threads:
        list(threads.map(start, (f"idle-{n}" for n in range(options.workloads))))
    return launcher


@contextmanager
def run_in_background(*command: str, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command, by default discarding its standard output, and kill it on exit."""
    options.setdefault("stdout", subprocess.DEVNULL)
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
            if process.poll() is not None:
                raise subprocess.CalledProcessError(process.returncode, command)
        finally:
            process.kill()


def _build_process_settings(*, is_baseline: bool) -> dict[str, Any]:
    """Cover every workload. A baseline gets only the entries, since it may not know the setting."""
    setting = {} if is_baseline else {"evictProcesses": True}
    return {**setting, "workloads": {"hog-*": HOG_ENTRY | setting, "idle-*": {"priority": 0}}}


@contextmanager
def run_evictd(
    launcher: Launcher, options: argparse.Namespace, *, is_baseline: bool = False, **overrides: Any
) -> Iterator[WorkerProcesses]:
    """Start evictd, wait for its first Decision and open the dashboards.

    With `is_baseline`, the code comes from `--baseline`, but its dependencies from this checkout.
    """
    has_gateway = options.dashboards is not None
    settings = {
        **SETTINGS,
        "sources": {"runtimes": launcher.settings},
        "gateway": {"enabled": has_gateway, "token": TOKEN},
        **(_build_process_settings(is_baseline=is_baseline) if options.evict_processes else {}),
        **overrides,
        **options.settings,
    }
    evictd = WorkerProcesses(directory=Path(tempfile.mkdtemp()), settings=settings, node=NODE)
    if is_baseline:
        evictd.beside = select_checkout(options.baseline)
    workers = ["up"]
    with ExitStack() as stack:
        if options.separate:
            workers = [*ROLES, "gateway"] if has_gateway else [*ROLES]
            broker = Mosquitto(evictd.directory)
            broker.start()
            stack.callback(broker.kill)
            evictd.broker = broker.url
        stack.enter_context(evictd.started(*workers))
        if options.logs:
            stack.callback(lambda: print(*map(evictd.log, workers)))
        subprocess.check_output(
            [*evictd.subscribe_command, "-C", "1", "-t", f"{evictd.root}/decision"],
            env=evictd.environment,
            timeout=TIMEOUT_SECONDS,
        )
        if options.dashboards:
            until("the gateway listens", lambda: "dashboard is ready" in evictd.log(workers[-1]))
            clients = (sys.executable, "-m", "benchmarks.dashboards", str(options.dashboards))
            stack.enter_context(run_in_background(*clients))
        yield evictd

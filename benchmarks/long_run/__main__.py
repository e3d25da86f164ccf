"""Run the single container on a busy Docker host, and print its cost over time. Run as root.

`--logs` receives its log, notifications and report, and screenshots of the final dashboard.
"""

import argparse
import json
import sched
import shutil
import tempfile
import time
from pathlib import Path

from playwright.sync_api import sync_playwright

from benchmarks.long_run.host import BusyHost
from benchmarks.outcomes.docker.disk.host import add_ballast, format_disk, run_engine
from benchmarks.outcomes.docker.disk.recorders import run_webhook
from benchmarks.outcomes.docker.engine import load_images
from benchmarks.outcomes.docker.names import PROJECT
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.reaction.compose import IN_SINGLE, build_images
from benchmarks.sandbox import enter_sandbox
from lab.cgroups import CGROUPS
from lab.docker_engine import DockerEngine

MEMORY_MIB, FREE_DISK_MIB = 1536, 1000
SETTINGS = {
    "mode": "act",
    "evictionHard": {"memory.available": "600Mi", "nodefs.available": "500Mi"},
    "evictProcesses": True,
    "reclaim": {"truncateLogs": {"enabled": True}},
    "workloads": {f"{PROJECT}/*": {}},
}
"""The memory threshold leaves room for the browser."""
WIDTHS = (1280, 390)
COLUMNS = ("minute", "RSS MiB", "broker MiB", "CPU %", "threads", "files")


class Meter:
    """Prints the container's usage. CPU is a share of one core since the previous row."""

    def __init__(self, engine: DockerEngine) -> None:
        container = engine.docker("inspect", "--format={{.Id}}", "evictd").strip()
        self._cgroup = CGROUPS / "cpuacct" / engine.cgroup / "docker" / container
        self._first = self._last = self._read_clocks()
        print(*(f"{title:>11}" for title in COLUMNS))

    def print_row(self) -> None:
        before, self._last = self._last, self._read_clocks()
        daemon, broker = map(self._find_process, ("evictd", "mosquitto"))
        values = (
            (self._last[0] - self._first[0]) / 60,
            *(read_status(process, "VmRSS") / 1024 for process in (daemon, broker)),
            self._percent_since(before),
            read_status(daemon, "Threads"),
            len(list((daemon / "fd").iterdir())),
        )
        print(*(f"{value:11.1f}" for value in values))

    def print_average(self) -> None:
        print(f"average CPU: {self._percent_since(self._first):.2f}% of a core")

    def _percent_since(self, before: tuple[float, float]) -> float:
        return 100 * (self._last[1] - before[1]) / (self._last[0] - before[0])

    def _read_clocks(self) -> tuple[float, float]:
        return time.monotonic(), int((self._cgroup / "cpuacct.usage").read_text()) / 1e9

    def _find_process(self, name: str) -> Path:
        """Return the oldest process with this name. Later ones are health checks and commands."""
        pids = sorted(map(int, (self._cgroup / "cgroup.procs").read_text().split()))
        paths = (Path(f"/proc/{pid}") for pid in pids)
        return next(path for path in paths if (path / "comm").read_text().strip() == name)


def read_status(process: Path, field: str) -> int:
    return int((process / "status").read_text().partition(f"{field}:")[2].split()[0])


def take_screenshots(engine: DockerEngine, logs: Path) -> None:
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        for width in WIDTHS:
            page.set_viewport_size({"width": width, "height": 800})
            page.goto(engine.docker(*IN_SINGLE, "sign-in").strip())
            page.get_by_text("Last 24 hours").wait_for()
            page.screenshot(path=logs / f"dashboard-{width}.png", full_page=True)


def measure(engine: DockerEngine, host: BusyHost, options: argparse.Namespace) -> None:
    scheduler, meter = sched.scheduler(), Meter(engine)
    host.schedule(scheduler, options.minutes * 60)
    for row in range(1, options.rows + 1):
        scheduler.enter(options.minutes * 60 * row / options.rows, 0, meter.print_row)
    scheduler.run()
    meter.print_average()
    (options.logs / "report.txt").write_text(engine.docker(*IN_SINGLE, "report"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--minutes", type=int, default=120, help="default %(default)s")
    add("--rows", type=int, default=12, help="measurements to print (default %(default)s)")
    add("--logs", type=Path, required=True, metavar="DIRECTORY")
    add("--images", type=Path, metavar="FILE", help="keep the images here for later runs")
    options = parser.parse_args()
    build_images(options.images)
    cgroup = enter_sandbox(MEMORY_MIB).removesuffix("/jobs")
    scratch, logs = Path(tempfile.mkdtemp()), options.logs.resolve()
    format_disk(scratch / "disk.img")
    with run_engine(cgroup, scratch / "disk.img", scratch) as engine, run_webhook() as (url, sent):
        load_images(engine, scratch)
        add_ballast(FREE_DISK_MIB, None)
        (logs / CONFIGURATION).parent.mkdir(parents=True, exist_ok=True)
        (logs / CONFIGURATION).write_text(json.dumps(SETTINGS | {"notifications": {"urls": [url]}}))
        host = BusyHost(engine, scratch)
        with run_single_container(engine, logs):
            measure(engine, host, options)
            (logs / "notifications.txt").write_text("".join(f"{item}\n" for item in sent))
            print(f"notifications: {len(sent)}")
            take_screenshots(engine, logs)


if __name__ == "__main__":
    main()

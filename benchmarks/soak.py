"""Check that memory levels off under constant churn and evictions.

Run `python -m benchmarks.soak --minutes 30` as root from the repository root. Half of the replaced
workloads keep their name and half get a new one. Evictions alternate between a request and a hog
that breaches the hard threshold. Evicted workloads are removed, and finished requests are deleted.

It ends with each column's least-squares slope in the first and the last third of the run. Memory
rises until these records are full, and freed memory is then reused rather than returned:

- Finished Evictions: until one minute after their last request is deleted.
- Cleared topics: the newest 250, and up to 10,000 of the last 16 minutes.
- Ended instances, stop counts and eviction times: 200 in each cache.
- Usage history: 320 intervals, for running and recently stopped workloads and 100 others.
- The gateway's evictions, their reliefs, and events: 500 each.
- SQLite's page cache: 2 MiB per journal.
"""

import argparse
import itertools
import json
import random
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from statistics import linear_regression
from threading import Event, Lock
from typing import Any, NamedTuple

from benchmarks.deployment import THRESHOLD_MIB, build_parser, prepare_host, run_evictd
from benchmarks.process_usage import read_memory_mib
from benchmarks.reaction.measurement import PYTHON, read_counter
from benchmarks.workloads import Launcher
from lab.node import request
from lab.worker_processes import (
    TIMEOUT_SECONDS,
    MosquittoSubscriber,
    ReceivedMessage,
    WorkerProcesses,
    until,
)

HOG = "import signal, sys; block = b'x' * (int(sys.argv[1]) << 20); signal.pause()"
OVERSHOOT_MIB = 50
"""How far the hog breaches the threshold. It leaves the host enough memory to continue."""
RETAINED_WAIT_SECONDS = 1
SAMPLES_MIN = 6
"""Each third of the run needs two samples for a slope."""


class Sample(NamedTuple):
    """One row of the output. Sizes are in MiB, and `evictions` counts from the start."""

    minutes: float
    evictd_rss: float
    broker_rss: float
    retained: int
    state: float
    journals: float
    evictions: int


class NodeWatcher(MosquittoSubscriber):
    """Follows the node's evictions and workloads, without keeping past messages."""

    def __init__(self, evictd: WorkerProcesses) -> None:
        self.evicted: set[str] = set()
        """The names of evicted workloads, which are not used again."""
        self._observation = b"{}"
        filters = ("-t", f"{evictd.root}/observation", "-t", f"{evictd.root}/events/+/Evicted")
        super().__init__([*evictd.subscribe_command, *filters], evictd.environment)

    def record(self, message: ReceivedMessage) -> None:
        if message.topic.endswith("/observation"):
            self._observation = message.payload
        else:
            self.evicted.add(message.content["data"]["pod"]["name"])

    def find_pod(self, name: str) -> dict[str, Any] | None:
        pods = json.loads(self._observation).get("pods", ())
        return next((pod for pod in pods if pod["name"] == name), None)


class Load:
    """Replaces and evicts workloads, while keeping their number constant."""

    def __init__(
        self,
        launcher: Launcher,
        evictd: WorkerProcesses,
        watcher: NodeWatcher,
        options: argparse.Namespace,
    ) -> None:
        self._launcher = launcher
        self._evictd = evictd
        self._watcher = watcher
        self._running = [f"idle-{number}" for number in range(options.workloads)]
        """Oldest first, without those that are being replaced or evicted."""
        self._lock = Lock()
        self._numbers = itertools.count(options.workloads)
        self._random = random.Random(0)  # noqa: S311 - not a secret
        self._evictions = itertools.cycle((self._evict_by_request, self._evict_by_pressure))

    def replace(self) -> None:
        """Replace a random workload with a new instance, or with one of a new name."""
        with self._lock:
            name = self._running.pop(self._random.randrange(len(self._running)))
        self._launcher.remove(name)
        self._start(self._random.choice((name, None)))

    def evict(self) -> None:
        """Cause one eviction and wait for it."""
        next(self._evictions)()

    def _evict_by_request(self) -> None:
        with self._lock:
            name = self._running.pop(0)
        until(f"{name} is observed", lambda: self._watcher.find_pod(name), poll_seconds=0.5)
        if pod := self._watcher.find_pod(name):
            subtopic, content = request(pod)
            topic = f"{self._evictd.root}/{subtopic}"
            self._evictd.send(topic, content, retain=True)
            until(f"{name} is evicted", lambda: name in self._watcher.evicted)
            self._evictd.send(topic, b"", retain=True)
        self._launcher.remove(name)
        self._start(None)

    def _evict_by_pressure(self) -> None:
        name = f"hog-{next(self._numbers)}"
        available_mib = read_counter("/proc/meminfo", "MemAvailable:") >> 10
        if available_mib < THRESHOLD_MIB:
            sys.exit("the idle host is below the threshold; raise --memory")
        size_mib = available_mib - THRESHOLD_MIB + OVERSHOOT_MIB
        self._launcher.start(name, (PYTHON, "-Sc", HOG, str(size_mib)))
        until(f"{name} is evicted", lambda: name in self._watcher.evicted)
        self._launcher.remove(name)

    def _start(self, name: str | None) -> None:
        name = name or f"idle-{next(self._numbers)}"
        self._launcher.start(name)
        with self._lock:
            self._running.append(name)


def repeat(action: Callable[[], None], seconds: float, stop: Event) -> None:
    """Call `action` at an interval until `stop` is set. An error sets it."""
    try:
        due = time.monotonic()
        while not stop.wait(due - time.monotonic()):
            action()
            due = max(due + seconds, time.monotonic())
    finally:
        stop.set()


def count_retained(evictd: WorkerProcesses) -> int:
    """Subscribe anew, and count the messages that the broker marks as retained."""
    command = (*evictd.subscribe_command, "-t", "evictd/v1/#", "-F", "%r")
    result = subprocess.run(
        [*command, "-W", str(RETAINED_WAIT_SECONDS)],
        env=evictd.environment,
        capture_output=True,
        check=False,  # The end of the wait counts as an error.
        timeout=TIMEOUT_SECONDS,
    )
    return result.stdout.split().count(b"1")


def measure_files_mib(directory: Path, pattern: str) -> float:
    total = 0
    for file in directory.rglob(pattern):
        with suppress(FileNotFoundError):  # It was temporary.
            total += file.stat().st_size
    return total / (1 << 20)


def measure_broker_mib() -> float:
    for file in Path("/proc").glob("[0-9]*/comm"):
        with suppress(OSError):  # The process has exited.
            if file.read_text() == "mosquitto\n":
                return read_memory_mib(int(file.parent.name))["Rss"]
    sys.exit("the broker is not running")


def take_sample(evictd: WorkerProcesses, minutes: float, evictions: int) -> Sample:
    evictd.assert_running()
    state = evictd.directory / "state"
    return Sample(
        minutes=minutes,
        evictd_rss=sum(read_memory_mib(item.pid)["Rss"] for item in evictd.processes.values()),
        broker_rss=measure_broker_mib(),
        retained=count_retained(evictd),
        state=measure_files_mib(state, "*"),
        journals=measure_files_mib(state, "*.journal*"),
        evictions=evictions,
    )


def format_row(cells: Sequence[object]) -> str:
    return "".join(f"{cell:12.2f}" if isinstance(cell, float) else f"{cell:>12}" for cell in cells)


def print_slopes(samples: Sequence[Sample]) -> None:
    """Print each column's least-squares slope per minute, in the first and the last third."""
    count = len(samples) // 3
    first, last = (
        [linear_regression(minutes, column).slope for column in columns]
        for minutes, *columns in (
            zip(*third, strict=True) for third in (samples[:count], samples[-count:])
        )
    )
    ratios = [end / start if start else "-" for start, end in zip(first, last, strict=True)]
    print("\nchange per minute")
    for label, row in (("first third", first), ("last third", last), ("ratio", ratios)):
        print(format_row((label, *row)))


def run_soak(launcher: Launcher, options: argparse.Namespace) -> list[Sample]:
    samples, stop = [], Event()
    with (
        run_evictd(launcher, options) as evictd,
        closing(NodeWatcher(evictd)) as watcher,
        ThreadPoolExecutor() as threads,
    ):
        load = Load(launcher, evictd, watcher, options)
        tasks = (
            threads.submit(repeat, load.replace, options.replace_every, stop),
            threads.submit(repeat, load.evict, options.evict_every, stop),
        )
        print(format_row(Sample._fields))
        start = time.monotonic()
        try:
            for number in range(count_samples(options)):
                if stop.wait(start + number * options.interval - time.monotonic()):
                    break
                minutes = (time.monotonic() - start) / 60
                samples.append(take_sample(evictd, minutes, len(watcher.evicted)))
                print(format_row(samples[-1]))
        finally:
            stop.set()
        for task in tasks:
            task.result()
    return samples


def count_samples(options: argparse.Namespace) -> int:
    return int(options.minutes * 60 / options.interval) + 1


def parse_positive(text: str) -> float:
    if not 0 < (value := float(text)) < float("inf"):
        raise argparse.ArgumentTypeError("must be a positive number")
    return value


def main() -> None:
    parser = build_parser(__doc__)
    parser.set_defaults(workloads=200, dashboards=1)
    for flag, default, description in (
        ("--minutes", 30, "duration"),
        ("--interval", 30, "seconds between rows"),
        ("--replace-every", 0.5, "seconds between replacements of a workload"),
        ("--evict-every", 3, "seconds between evictions"),
    ):
        text = f"{description} (default %(default)s)"
        parser.add_argument(flag, type=parse_positive, default=default, metavar="N", help=text)
    options = parser.parse_args()
    if count_samples(options) < SAMPLES_MIN:
        parser.error(f"a slope needs {SAMPLES_MIN} rows; raise --minutes or lower --interval")
    if options.workloads < 2:
        parser.error("--workloads must be at least 2, to replace one while another is evicted")
    options.settings = {"lastResort": "none", **options.settings}
    print_slopes(run_soak(prepare_host(options), options))


if __name__ == "__main__":
    main()

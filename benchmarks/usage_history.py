"""Measure the usage history of a large host: `python -m benchmarks.usage_history --help`."""

import time
import tracemalloc
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from random import Random
from statistics import median
from uuid import UUID

import click

from evictd.config import load_text, rules_of
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.usage import history as usage_history
from evictd.core.usage.history import DAY_SECONDS, OUTSIDE, UsageHistories
from evictd.rules.host.attribution.causes import find_causes
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.samples import UsageSample
from evictd.rules.host.attribution.tracking import record_samples
from evictd.rules.host.usage.lookup import list_consumers
from evictd.system.storage.snapshot_file import INTERVAL_SECONDS_MIN, WRITE_BYTES_PER_SECOND
from evictd_schemas import Moment, Observation, Pod

MIB = 1 << 20
START = datetime(2026, 1, 1, tzinfo=UTC)
SAMPLES = 1000
"""Enough to fill the history, whose size does not depend on the sampling interval."""
SECONDS = 14 * DAY_SECONDS
NOISE = 0.2
JOB_FRACTION = 0.1
REDEPLOYED_FRACTION = 0.02
RESERVE = 410 * MIB
"""The default on a host with 8Gi."""
REPEATS = 5


class Workloads:
    """Noisy workloads. Under churn, each sample replaces the jobs and redeploys some services."""

    def __init__(self, count: int, *, has_churn: bool) -> None:
        self._random = Random(0)  # noqa: S311 - the results must be reproducible
        self._has_churn = has_churn
        self._sizes = [16 * MIB * 2 ** self._random.uniform(0, 6) for _ in range(count)]
        self.pods = [self._build_pod(f"service-{index}") for index in range(count)]

    def sample(self, seconds: float, leak: int = 0) -> tuple[dict[str, UsageSample], Observation]:
        """Return the next samples, in which the last workload has leaked `leak` bytes."""
        if self._has_churn:
            self._churn()
        memory = {
            pod.uid: int(size * self._random.uniform(1 - NOISE, 1))
            for pod, size in zip(self.pods, self._sizes, strict=True)
        }
        pids = {uid: amount // (4 * MIB) for uid, amount in memory.items()}
        memory[self.pods[-1].uid] += leak
        moment = Moment(time=START + timedelta(seconds=seconds))
        samples = {
            signal: UsageSample(
                moment=moment, capacity=1 << 40, free=0, used=sum(usage.values()), usage={**usage}
            )
            for signal, usage in ((MEMORY_AVAILABLE, memory), (PID_AVAILABLE, pids))
        }
        return samples, Observation(node="large", time=moment.time, signals={}, pods=(*self.pods,))

    def _churn(self) -> None:
        for index, pod in enumerate(self.pods[:-1]):
            if index < len(self.pods) * JOB_FRACTION:
                self.pods[index] = self._build_pod(f"job-{self._random.getrandbits(48):x}")
            elif self._random.random() < REDEPLOYED_FRACTION:
                self.pods[index] = self._build_pod(pod.name)

    def _build_pod(self, name: str) -> Pod:
        return Pod(namespace="shop", name=name, uid=str(UUID(int=self._random.getrandbits(128))))


def measure_cpu(action: Callable[[], object]) -> str:
    durations = []
    for _ in range(REPEATS):
        start = time.process_time()
        action()
        durations.append(time.process_time() - start)
    return f"{median(durations) * 1000:.0f} ms"


def measure_memory(content: bytes) -> int:
    """Return the bytes held by the saved history once it is loaded and extended."""
    tracemalloc.start()
    histories = usage_history.decode(content)
    for history in histories.values():
        for series in history.series.values():
            series.usage.append(0)
    held, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return held


def measure(workloads: Workloads) -> list[str]:
    """Record two weeks, then a leak of 2000Mi in 200 s. Return the cells of a table row."""
    histories: UsageHistories = {}
    for index in range(SAMPLES + 1):
        histories = record_samples(histories, *workloads.sample(SECONDS * index / SAMPLES))
    content = usage_history.encode(histories)
    interval = max(INTERVAL_SECONDS_MIN, len(content) / WRITE_BYTES_PER_SECOND)
    cells = [
        f"{measure_memory(content) / MIB:.1f} MiB",
        f"{len(content) / 1e6:.2f} MB",
        f"{len(content) * DAY_SECONDS / interval / 1e6:.0f} MB, every {interval / 60:.0f} min",
    ]

    rules = rules_of(load_text("candidates: all", "benchmark").configuration, "large")

    def search() -> None:
        measurement = Measurement(history=histories[MEMORY_AVAILABLE])
        consumers = list_consumers(rules, measurement, workloads.pods)
        find_causes(consumers, (), measurement.growth_of(OUTSIDE), RESERVE)

    without_leak = measure_cpu(search)
    for index in range(1, 21):
        sample = workloads.sample(SECONDS + 10 * index, leak=100 * MIB * index)
        previous, histories = histories, record_samples(histories, *sample)
    recording = measure_cpu(partial(record_samples, previous, *sample))
    return [*cells, recording, measure_cpu(search), without_leak]


@click.command()
@click.option("--workloads", default=500, type=click.IntRange(min=1), help="How many are running.")
def main(workloads: int) -> None:
    """Report the size and CPU cost of two weeks of memory and PID usage."""
    click.echo(
        "| Workloads | Memory | File | Written per day | Record a sample | Search, with a leak "
        "| Search, without |\n|---|---|---|---|---|---|---|"
    )
    for name, has_churn in (("Stable", False), ("Churn", True)):
        click.echo(f"| {name} | {' | '.join(measure(Workloads(workloads, has_churn=has_churn)))} |")


if __name__ == "__main__":
    main()

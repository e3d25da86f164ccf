"""Break the reaction time down by when each kind of message reaches an MQTT subscriber.

These are upper bounds for `evictd up`, whose workers receive a message before the broker does.
"""

import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from statistics import median

from benchmarks.deployment import run_in_background
from benchmarks.reaction.compose import ComposeDeployment
from benchmarks.reaction.measurement import Run
from lab.worker_processes import WorkerProcesses

WINDOW_SECONDS = 1.0


@contextmanager
def report_stages(
    evictd: WorkerProcesses | ComposeDeployment,
    runs: Sequence[Run],
    window_seconds: float = WINDOW_SECONDS,
) -> Iterator[None]:
    """Record messages while the caller appends to `runs`, then print the median delays."""
    command = (*evictd.subscribe_command, "-t", f"{evictd.root}/#", "-F", "%U %t")
    with tempfile.TemporaryFile("w+") as log:
        with run_in_background(*command, stdout=log, env=evictd.environment):
            yield
        log.seek(0)
        arrivals = [line.split() for line in log]
    delays: dict[str, dict[Run, float]] = defaultdict(dict)
    for seconds, topic in arrivals:
        levels = topic.removeprefix(f"{evictd.root}/").split("/")
        stage = levels[-1] if levels[0] == "events" else levels[0]
        for run in runs:
            if 0 <= (delay := float(seconds) - run.breach_unix_seconds) < window_seconds:
                delays[stage].setdefault(run, delay)
    for delay, stage in sorted((median(by_run.values()), name) for name, by_run in delays.items()):
        print(f"{1000 * delay:8.1f} ms  {stage}")

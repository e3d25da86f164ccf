"""Run a benchmark's incidents side by side, each as a program with a virtual host of its own."""

import argparse
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import msgspec

from benchmarks.outcomes.runs import run_directory
from benchmarks.sandbox import STOP_SIGNALS

POLL_SECONDS = 0.5
RunKey = tuple[str, str, int]
"""A run's scenario, policy and round."""


@contextmanager
def start_module(name: str, argument: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a module. It removes its sandbox on SIGTERM, which it always gets."""
    command = ("setpriv", "--pdeathsig", "TERM", sys.executable, "-m", name, argument)
    with subprocess.Popen(command, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.wait()


def run_side_by_side(
    stack: ExitStack,
    module: str,
    describe: Callable[[str, str, Path], object],
    waiting: Sequence[RunKey],
    options: argparse.Namespace,
) -> Iterator[tuple[RunKey, Path]]:
    """Yield each run that has ended, and its directory, which lasts until the next one is taken.

    `module` receives as JSON what `describe` returns for the scenario, policy and directory.
    """
    running: dict[subprocess.Popen[bytes], tuple[ExitStack, Path, RunKey]] = {}
    while waiting or running:
        if waiting and len(running) < options.jobs:
            key, *waiting = waiting
            job = stack.enter_context(ExitStack())
            logs = job.enter_context(run_directory(options.logs, ".".join(map(str, key))))
            argument = msgspec.json.encode(describe(key[0], key[1], logs)).decode()
            running[job.enter_context(start_module(module, argument))] = (job, logs, key)
        time.sleep(POLL_SECONDS)
        for process in [process for process in running if process.poll() is not None]:
            job, logs, key = running.pop(process)
            with job:
                yield key, logs


def report_runs[T](
    ended: Iterable[tuple[RunKey, Path]],
    options: argparse.Namespace,
    read_result: Callable[[Path], T],
    format_run: Callable[[T], str],
    format_table: Callable[[dict[tuple[str, str], list[T]]], str],
    *,
    legend: str = "Times are in seconds. `+` marks an outage that outlasted its run.",
) -> None:
    """Print each run as it ends, and then the table, even after an interruption.

    `read_result` gets a run's directory. Exits with an error if a run has left no result there.
    """
    results: dict[tuple[str, str], list[T]] = {
        (scenario, policy): [] for scenario in options.scenarios for policy in options.policies
    }
    unfinished = 0
    try:
        for (scenario, policy, number), logs in ended:
            try:
                result = read_result(logs)
            except FileNotFoundError:
                unfinished, summary = unfinished + 1, "did not finish"
            else:
                results[scenario, policy].append(result)
                summary = format_run(result)
            print(f"{scenario}.{policy}.{number}: {summary}", flush=True)
    finally:
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        if finished := {key: runs for key, runs in results.items() if runs}:
            print(f"\n{legend}\n\n{format_table(finished)}")
    if unfinished:
        sys.exit(f"runs that did not finish: {unfinished}")

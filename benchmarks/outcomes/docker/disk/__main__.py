"""Fill a Docker host's disk beside a protected database, with evictd and without. Run as root.

Each of the `--jobs` has its own engine and disk, and CPU priority over the rest of the machine.
With `--logs`, each run's `timeline.log` has the notifications among the stops and failures.
"""

import argparse
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.disk.measurement import EVICTD, NO_DAEMON, RESULT, Run
from benchmarks.outcomes.docker.disk.report import format_run, format_table, format_timeline
from benchmarks.outcomes.docker.disk.scenarios import SCENARIOS
from benchmarks.outcomes.docker.disk.scoring import Result
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.docker.parallel import run_side_by_side, start_module
from benchmarks.outcomes.host import require_host
from benchmarks.reaction.compose import build_images
from benchmarks.sandbox import STOP_SIGNALS


def parse_options() -> argparse.Namespace:
    parser = build_docker_parser(__doc__, SCENARIOS, (EVICTD, NO_DAEMON))
    add = parser.add_argument
    add("--jobs", type=int, default=1, metavar="N", help="runs at the same time (default 1)")
    add("--wait-for-restore", action="store_true", help="extend a run until its victim is back")
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    return options


def run_all(
    stack: ExitStack, options: argparse.Namespace, template: str
) -> Iterator[tuple[str, str, int, Result | None]]:
    """Yield each run's scenario, policy, round and result. None means that it did not finish."""

    def describe(scenario: str, policy: str, logs: Path) -> Run:
        return Run(scenario, policy, template, str(logs), options.wait_for_restore)

    planned = list_runs(options, [EVICTD])
    for key, logs in run_side_by_side(
        stack, f"{__package__}.measurement", describe, planned, options
    ):
        yield *key, collect_result(logs)


def collect_result(logs: Path) -> Result | None:
    if not (logs / RESULT).exists():
        return None
    result = msgspec.json.decode((logs / RESULT).read_bytes(), type=Result)
    (logs / "timeline.log").write_text(format_timeline(result))
    return result


def main() -> None:
    options = parse_options()
    programs = ("earlyoom", "lxcfs", "ip", "mkfs.ext4", "redis-server")
    require_host(programs, "earlyoom lxcfs iproute2 e2fsprogs redis-server")
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, lambda received, _frame: sys.exit(128 + received))
    build_images(options.images)
    results: dict[tuple[str, str], list[Result]] = {
        (scenario, policy): [] for scenario in options.scenarios for policy in options.policies
    }
    unfinished = 0
    with ExitStack() as stack:
        template = stack.enter_context(tempfile.TemporaryDirectory())
        if stack.enter_context(start_module(f"{__package__}.template", template)).wait():
            sys.exit("failed to prepare the disk")
        try:
            for scenario, policy, number, result in run_all(stack, options, template):
                summary = "did not finish" if result is None else format_run(result)
                print(f"{scenario}.{policy}.{number}: {summary}", flush=True)
                if result is None:
                    unfinished += 1
                else:
                    results[scenario, policy].append(result)
        finally:
            signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
            if finished := {key: runs for key, runs in results.items() if runs}:
                print("\nTimes are in seconds. `+` marks an outage that outlasted its run.\n")
                print(format_table(finished))
    if unfinished:
        sys.exit(f"runs that did not finish: {unfinished}")


if __name__ == "__main__":
    main()

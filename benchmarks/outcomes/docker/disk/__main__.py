"""Fill a Docker host's disk beside a protected database, with evictd and without. Run as root.

Each of the `--jobs` has its own engine and disk, and CPU priority over the rest of the machine.
With `--logs`, each run's `timeline.log` has the notifications among the stops and failures.
"""

import argparse
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.disk.measurement import EVICTD, NO_DAEMON, RESULT, Run
from benchmarks.outcomes.docker.disk.report import format_run, format_table, format_timeline
from benchmarks.outcomes.docker.disk.scenarios import SCENARIOS
from benchmarks.outcomes.docker.disk.scoring import Result
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.docker.parallel import report_runs, run_side_by_side, start_module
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


def read_result(logs: Path) -> Result:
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
    planned = list_runs(options, [EVICTD])
    with ExitStack() as stack:
        template = stack.enter_context(tempfile.TemporaryDirectory())
        if stack.enter_context(start_module(f"{__package__}.template", template)).wait():
            sys.exit("failed to prepare the disk")

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.wait_for_restore)

        ended = run_side_by_side(stack, f"{__package__}.measurement", describe, planned, options)
        report_runs(ended, options, read_result, format_run, format_table)


if __name__ == "__main__":
    main()

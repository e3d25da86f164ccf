"""Count the failed requests to real servers under evictd, earlyoom, mem_limit and no daemon.

Run as root, on an idle machine. Each of the `--jobs` needs 2Gi of memory and a third of a core.
"""

import argparse
import signal
import sys
from contextlib import ExitStack
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.disk.measurement import EVICTD, RESULT
from benchmarks.outcomes.docker.downtime.measurement import Run
from benchmarks.outcomes.docker.downtime.policies import DEFAULT_POLICIES, POLICIES
from benchmarks.outcomes.docker.downtime.report import LEGEND, format_run, format_table
from benchmarks.outcomes.docker.downtime.scenarios import SCENARIOS
from benchmarks.outcomes.docker.downtime.scoring import Result
from benchmarks.outcomes.docker.downtime.template import create_template
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.docker.parallel import report_runs, run_side_by_side
from benchmarks.outcomes.host import require_host
from benchmarks.reaction.compose import build_images
from benchmarks.sandbox import STOP_SIGNALS


def parse_options() -> argparse.Namespace:
    parser = build_docker_parser(__doc__, SCENARIOS, POLICIES)
    parser.set_defaults(policies=DEFAULT_POLICIES)
    add = parser.add_argument
    add("--jobs", type=int, default=1, metavar="N", help="runs at the same time (default 1)")
    add("--thrashing", action="store_true", help="let a full host page out its programs")
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    if options.thrashing and options.jobs > 1:
        parser.error("a thrashing host slows the others down; use --thrashing without --jobs")
    return options


def read_result(logs: Path) -> Result:
    return msgspec.json.decode((logs / RESULT).read_bytes(), type=Result)


def main() -> None:
    options = parse_options()
    require_host(("earlyoom", "lxcfs", "ip"), "earlyoom lxcfs iproute2")
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, lambda received, _frame: sys.exit(128 + received))
    build_images(options.images)
    planned = sorted(list_runs(options, [EVICTD]), key=lambda run: -list(SCENARIOS).index(run[0]))
    with ExitStack() as stack:
        template = stack.enter_context(create_template())

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.thrashing)

        ended = run_side_by_side(stack, f"{__package__}.measurement", describe, planned, options)
        report_runs(ended, options, read_result, format_run, format_table, legend=LEGEND)


if __name__ == "__main__":
    main()

"""Fill a Docker host's disk beside a protected database, with evictd and without. Run as root.

Each of the `--jobs` has its own engine and disk, and CPU priority over the rest of the machine.
With `--logs`, each run's `timeline.log` has the notifications among the stops and failures.
"""

import argparse
from contextlib import ExitStack
from pathlib import Path

from benchmarks.outcomes.docker.disk.measurement import Run
from benchmarks.outcomes.docker.disk.report import format_run, format_table, format_timeline
from benchmarks.outcomes.docker.disk.scenarios import SCENARIOS
from benchmarks.outcomes.docker.disk.scoring import Result
from benchmarks.outcomes.docker.options import list_runs
from benchmarks.outcomes.docker.parallel import report_runs, run_side_by_side
from benchmarks.outcomes.docker.suite import (
    EVICTD,
    NO_DAEMON,
    build_suite_parser,
    parse_suite_options,
    prepare_suite,
    prepare_template,
    read_result,
)


def parse_options() -> argparse.Namespace:
    parser = build_suite_parser(__doc__, SCENARIOS, (EVICTD, NO_DAEMON))
    add = parser.add_argument
    add("--wait-for-restore", action="store_true", help="extend a run until its victim is back")
    return parse_suite_options(parser)


def collect_result(logs: Path) -> Result:
    """Read a run's result, and write its timeline."""
    result = read_result(Result, logs)
    (logs / "timeline.log").write_text(format_timeline(result))
    return result


def main() -> None:
    options = parse_options()
    prepare_suite(options, ("mkfs.ext4", "redis-server"), "e2fsprogs redis-server")
    planned = list_runs(options, [EVICTD])
    with ExitStack() as stack:
        template = stack.enter_context(prepare_template(f"{__package__}.template", "the disk"))

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.wait_for_restore)

        ended = run_side_by_side(stack, f"{__package__}.measurement", describe, planned, options)
        report_runs(ended, options, collect_result, format_run, format_table)


if __name__ == "__main__":
    main()

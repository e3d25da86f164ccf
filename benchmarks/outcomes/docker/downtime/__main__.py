"""Count the failed requests to real servers under evictd, earlyoom, mem_limit and no daemon.

Run as root, on an idle machine. Each of the `--jobs` needs 2Gi of memory and a third of a core.
With `--thrashing`, each host without a daemon runs alone, because it can saturate the machine's
disk and cores for minutes.
"""

import argparse
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path

from benchmarks.outcomes.docker.downtime.measurement import Run
from benchmarks.outcomes.docker.downtime.policies import DEFAULT_POLICIES, POLICIES, WITHOUT_DAEMON
from benchmarks.outcomes.docker.downtime.report import LEGEND, format_run, format_table
from benchmarks.outcomes.docker.downtime.scenarios import SCENARIOS
from benchmarks.outcomes.docker.downtime.scoring import Result
from benchmarks.outcomes.docker.downtime.template import create_template
from benchmarks.outcomes.docker.options import list_runs
from benchmarks.outcomes.docker.parallel import report_runs, run_side_by_side
from benchmarks.outcomes.docker.suite import (
    EVICTD,
    build_suite_parser,
    parse_suite_options,
    prepare_suite,
    read_result,
)


def parse_options() -> argparse.Namespace:
    parser = build_suite_parser(__doc__, SCENARIOS, POLICIES)
    parser.set_defaults(policies=DEFAULT_POLICIES)
    add = parser.add_argument
    add("--thrashing", action="store_true", help="let a full host page out its programs")
    return parse_suite_options(parser)


def main() -> None:
    options = parse_options()
    prepare_suite(options)
    planned = sorted(list_runs(options, [EVICTD]), key=lambda run: -list(SCENARIOS).index(run[0]))
    alone = [run for run in planned if options.thrashing and run[1] in WITHOUT_DAEMON]
    together = [run for run in planned if run not in alone]
    with ExitStack() as stack:
        template = stack.enter_context(create_template())

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.thrashing)

        run = partial(run_side_by_side, stack, f"{__package__}.measurement", describe)
        one_job = argparse.Namespace(jobs=1, logs=options.logs)
        ended = chain(run(together, options), run(alone, one_job))
        report_runs(
            ended, options, partial(read_result, Result), format_run, format_table, legend=LEGEND
        )


if __name__ == "__main__":
    main()

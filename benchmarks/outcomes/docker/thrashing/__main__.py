"""Squeeze a real database's files out of memory, with evictd and without. Run as root."""

import argparse
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import yaml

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
from benchmarks.outcomes.docker.thrashing.database import find_program
from benchmarks.outcomes.docker.thrashing.measurement import Run
from benchmarks.outcomes.docker.thrashing.report import format_run, format_table
from benchmarks.outcomes.docker.thrashing.scenarios import SCENARIOS
from benchmarks.outcomes.docker.thrashing.scoring import Result


def parse_settings(text: str) -> dict[str, Any]:
    try:
        return msgspec.convert(yaml.safe_load(text), dict[str, Any])
    except (yaml.YAMLError, msgspec.ValidationError) as error:
        raise argparse.ArgumentTypeError(f"expected YAML like 'mode: observe': {error}") from None


def parse_options() -> argparse.Namespace:
    parser = build_suite_parser(__doc__, SCENARIOS, (EVICTD, NO_DAEMON))
    add = parser.add_argument
    add("--settings", type=parse_settings, default={}, metavar="YAML", help="for evictd's file")
    return parse_suite_options(parser)


def main() -> None:
    options = parse_options()
    prepare_suite(options, ("mkfs.ext4", find_program("postgres")), "e2fsprogs postgresql")
    planned = list_runs(options, [EVICTD])
    with ExitStack() as stack:
        template = stack.enter_context(
            prepare_template(f"{__package__}.template", "the database and the images")
        )

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.settings)

        ended = run_side_by_side(stack, f"{__package__}.measurement", describe, planned, options)
        report_runs(ended, options, partial(read_result, Result), format_run, format_table)


if __name__ == "__main__":
    main()

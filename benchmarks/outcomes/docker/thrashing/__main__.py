"""Squeeze a real database's files out of memory, with evictd and without. Run as root."""

import argparse
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec
import yaml

from benchmarks.outcomes.docker.disk.measurement import EVICTD, NO_DAEMON, RESULT
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.docker.parallel import report_runs, run_side_by_side, start_module
from benchmarks.outcomes.docker.thrashing.database import find_program
from benchmarks.outcomes.docker.thrashing.measurement import Run
from benchmarks.outcomes.docker.thrashing.report import format_run, format_table
from benchmarks.outcomes.docker.thrashing.scenarios import SCENARIOS
from benchmarks.outcomes.docker.thrashing.scoring import Result
from benchmarks.outcomes.host import require_host
from benchmarks.reaction.compose import build_images
from benchmarks.sandbox import STOP_SIGNALS


def parse_settings(text: str) -> dict[str, Any]:
    try:
        return msgspec.convert(yaml.safe_load(text), dict[str, Any])
    except (yaml.YAMLError, msgspec.ValidationError) as error:
        raise argparse.ArgumentTypeError(f"expected YAML like 'mode: observe': {error}") from None


def parse_options() -> argparse.Namespace:
    parser = build_docker_parser(__doc__, SCENARIOS, (EVICTD, NO_DAEMON))
    add = parser.add_argument
    add("--jobs", type=int, default=1, metavar="N", help="runs at the same time (default 1)")
    add("--settings", type=parse_settings, default={}, metavar="YAML", help="for evictd's file")
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    return options


def read_result(logs: Path) -> Result:
    return msgspec.json.decode((logs / RESULT).read_bytes(), type=Result)


def main() -> None:
    options = parse_options()
    programs = ("earlyoom", "lxcfs", "ip", "mkfs.ext4", find_program("postgres"))
    require_host(programs, "earlyoom lxcfs iproute2 e2fsprogs postgresql")
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, lambda received, _frame: sys.exit(128 + received))
    build_images(options.images)
    planned = list_runs(options, [EVICTD])
    with ExitStack() as stack:
        template = stack.enter_context(tempfile.TemporaryDirectory())
        if stack.enter_context(start_module(f"{__package__}.template", template)).wait():
            sys.exit("failed to prepare the database and the images")

        def describe(scenario: str, policy: str, logs: Path) -> Run:
            return Run(scenario, policy, template, str(logs), options.settings)

        ended = run_side_by_side(stack, f"{__package__}.measurement", describe, planned, options)
        report_runs(ended, options, read_result, format_run, format_table)


if __name__ == "__main__":
    main()

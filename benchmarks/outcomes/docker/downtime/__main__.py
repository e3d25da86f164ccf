"""Compare the seconds of downtime under evictd, earlyoom, oom_score_adj and mem_limit.

Run as root, on an idle machine.
"""

import argparse
import time

from benchmarks.outcomes.docker.downtime.measurement import measure
from benchmarks.outcomes.docker.downtime.policies import DEFAULT_POLICIES, EVICTD_POLICIES, POLICIES
from benchmarks.outcomes.docker.downtime.project import Project
from benchmarks.outcomes.docker.downtime.report import Result, format_run, format_table
from benchmarks.outcomes.docker.downtime.scenarios import (
    LEAK_SECONDS,
    LOOP_SECONDS,
    define_scenarios,
)
from benchmarks.outcomes.docker.downtime.services import PROJECT
from benchmarks.outcomes.docker.engine import enter_docker_host
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.host import require_host
from benchmarks.outcomes.runs import run_directory


def parse_options() -> argparse.Namespace:
    parser = build_docker_parser(__doc__, define_scenarios(), POLICIES)
    parser.set_defaults(policies=DEFAULT_POLICIES)
    for option, default, scenario in (
        ("--leak-seconds", LEAK_SECONDS, "recurring-leak"),
        ("--loop-seconds", LOOP_SECONDS, "crash-loop"),
    ):
        description = f"duration of {scenario} (default {default})"
        parser.add_argument(option, type=int, default=default, metavar="N", help=description)
    options = parser.parse_args()
    if min(options.rounds, options.leak_seconds, options.loop_seconds) < 1:
        parser.error("--rounds, --leak-seconds and --loop-seconds must be at least 1")
    return options


def main() -> None:
    options = parse_options()
    require_host(("earlyoom", "lxcfs", "ip"), "earlyoom lxcfs iproute2")
    host, engine, directory = enter_docker_host(options.images)
    project = Project(engine, directory / PROJECT)
    scenarios = define_scenarios(options.leak_seconds, options.loop_seconds)
    results: dict[tuple[str, str], list[Result]] = {}
    try:
        for name, policy, number in list_runs(options, EVICTD_POLICIES):
            began = time.monotonic()
            with run_directory(options.logs, f"{name}.{policy}.{number}") as logs:
                result = measure(host, project, scenarios[name], POLICIES[policy], logs)
            results.setdefault((name, policy), []).append(result)
            duration = f"{result.seconds:.0f} s, {time.monotonic() - began:.0f} s with setup"
            print(f"{name:17}{policy:16}{format_run(result)} ({duration})")
    finally:
        if results:
            print("\nSeconds down. `+` marks an outage that outlasted its run.\n")
            print(format_table(results))


if __name__ == "__main__":
    main()

"""Compare what survives memory incidents on a Docker host under evictd, earlyoom and no daemon.

Run as root. Exits with 1 if a run under evictd ends wrongly.
"""

import argparse
import sys
import tempfile
from pathlib import Path

from benchmarks.outcomes.docker.engine import start_engine
from benchmarks.outcomes.docker.incident import (
    EVICTD_POLICIES,
    POLICIES,
    DockerHost,
    Incident,
    Outcome,
)
from benchmarks.outcomes.docker.scenarios import SCENARIOS
from benchmarks.outcomes.host import enter_host, require_host
from benchmarks.outcomes.runs import build_parser, print_summary, run_directory
from benchmarks.reaction.compose import build_images


def print_outcome(name: str, policy: str, outcome: Outcome) -> None:
    verdict = "right" if outcome.is_right else "WRONG"
    details = (
        f"lowest {outcome.lowest_mib:3.0f} MiB",
        f"kernel kills: {outcome.oom_kills}",
        f"leaker {'ended' if outcome.has_leaker_ended else 'running'} at {outcome.seconds:.0f} s",
        *outcome.faults,
    )
    print(f"{name:22}{policy:14}{verdict}  {'; '.join(details)}")


def parse_options() -> argparse.Namespace:
    parser = build_parser(__doc__, SCENARIOS, POLICIES)
    add = parser.add_argument
    add("--peer-rounds", type=int, metavar="N", help="fewer rounds for earlyoom and no daemon")
    add("--images", type=Path, metavar="FILE", help="keep the images here for later runs")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    require_host(("redis-server",), "redis-server")
    build_images(options.images)
    host = enter_host()
    host.mount_shared_memory()
    directory = Path(tempfile.mkdtemp())  # removed with the sandbox
    shared = DockerHost(host, start_engine(host, directory), directory)
    outcomes: dict[str, list[Outcome]] = {policy: [] for policy in options.policies}
    for number in range(options.rounds):
        has_peers = number < (options.peer_rounds or options.rounds)
        policies = [policy for policy in outcomes if has_peers or policy in EVICTD_POLICIES]
        for name in options.scenarios:
            for policy in policies:
                with run_directory(options.logs, f"{name}.{policy}.{number}") as files:
                    outcome = Incident(shared, SCENARIOS[name], policy, files).run()
                outcomes[policy].append(outcome)
                print_outcome(name, policy, outcome)
    print_summary(outcomes)
    runs = (run for policy in EVICTD_POLICIES for run in outcomes.get(policy, ()))
    sys.exit(not all(run.is_right for run in runs))


if __name__ == "__main__":
    main()

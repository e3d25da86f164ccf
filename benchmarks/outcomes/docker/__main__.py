"""Compare what survives memory incidents on a Docker host under evictd, earlyoom and no daemon.

Run as root. Exits with 1 if a run under evictd ends wrongly.
"""

import sys

from benchmarks.outcomes.docker.engine import enter_docker_host
from benchmarks.outcomes.docker.incident import (
    EVICTD_POLICIES,
    POLICIES,
    DockerHost,
    Incident,
    Outcome,
)
from benchmarks.outcomes.docker.options import build_docker_parser, list_runs
from benchmarks.outcomes.docker.scenarios import SCENARIOS
from benchmarks.outcomes.host import require_host
from benchmarks.outcomes.runs import print_summary, run_directory


def print_outcome(name: str, policy: str, outcome: Outcome) -> None:
    verdict = "right" if outcome.is_right else "WRONG"
    details = (
        f"lowest {outcome.lowest_mib:3.0f} MiB",
        f"kernel kills: {outcome.oom_kills}",
        f"leaker {'ended' if outcome.has_leaker_ended else 'running'} at {outcome.seconds:.0f} s",
        *outcome.faults,
    )
    print(f"{name:22}{policy:14}{verdict}  {'; '.join(details)}")


def main() -> None:
    options = build_docker_parser(__doc__, SCENARIOS, POLICIES).parse_args()
    require_host(("redis-server",), "redis-server")
    shared = DockerHost(*enter_docker_host(options.images))
    outcomes: dict[str, list[Outcome]] = {policy: [] for policy in options.policies}
    for name, policy, number in list_runs(options, EVICTD_POLICIES):
        with run_directory(options.logs, f"{name}.{policy}.{number}") as files:
            outcome = Incident(shared, SCENARIOS[name], policy, files).run()
        outcomes[policy].append(outcome)
        print_outcome(name, policy, outcome)
    print_summary(outcomes)
    runs = (run for policy in EVICTD_POLICIES for run in outcomes.get(policy, ()))
    sys.exit(not all(run.is_right for run in runs))


if __name__ == "__main__":
    main()

"""Compare what survives memory incidents under evictd, earlyoom and no daemon. Run as root.

Exits with 1 if a run under evictd ends wrongly.
"""

import sys

from benchmarks.outcomes.host import enter_host, require_host
from benchmarks.outcomes.incident import POLICIES, Incident, Outcome
from benchmarks.outcomes.runs import build_parser, print_summary, run_directory
from benchmarks.outcomes.scenarios import SCENARIOS

PROGRAMS = ("redis-server", "psql", "java", "node", "g++", "make")
PACKAGES = "redis-server postgresql default-jdk-headless nodejs g++ make"


def print_outcome(name: str, policy: str, outcome: Outcome) -> None:
    ended = ", ".join(f"{workload} by {what}" for workload, what in outcome.ended.items())
    skipped = "; the responder was skipped" if outcome.was_responder_skipped else ""
    verdict = "right" if outcome.is_right else "WRONG"
    print(
        f"{name:22}{policy:10}{verdict}  lowest {outcome.lowest_mib:3.0f} MiB; "
        f"ended: {ended or 'nothing'}{skipped}"
    )


def main() -> None:
    options = build_parser(__doc__, SCENARIOS, POLICIES).parse_args()
    require_host(PROGRAMS, PACKAGES)
    host = enter_host()
    host.hide_vmstat()
    outcomes: dict[str, list[Outcome]] = {policy: [] for policy in options.policies}
    for number in range(options.rounds):
        for name in options.scenarios:
            for policy, runs in outcomes.items():
                with run_directory(options.logs, f"{name}.{policy}.{number}") as directory:
                    runs.append(Incident(host, SCENARIOS[name], policy, directory).run())
                print_outcome(name, policy, runs[-1])
    print_summary(outcomes)
    sys.exit(not all(run.is_right for run in outcomes.get("evictd", ())))


if __name__ == "__main__":
    main()

"""Compare what survives memory incidents under evictd, earlyoom and no daemon. Run as root.

Exits with 1 if a run under evictd ends wrongly.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from benchmarks.outcomes.host import CAPACITY_MIB, Host
from benchmarks.outcomes.incident import POLICIES, Incident, Outcome
from benchmarks.outcomes.scenarios import SCENARIOS
from benchmarks.sandbox import CGROUPS, IS_CGROUP_V1, enter_sandbox

PROGRAMS = ("redis-server", "psql", "java", "node", "g++", "make")
PACKAGES = "redis-server postgresql default-jdk-headless nodejs g++ make"


def run_once(host: Host, name: str, policy: str, logs: Path | None) -> Outcome:
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        directory.chmod(0o755)  # PostgreSQL and the broker run as other users
        try:
            return Incident(host, SCENARIOS[name], policy, directory).run()
        finally:
            if logs is not None:
                logs.mkdir(parents=True, exist_ok=True)
                for file in (*directory.glob("*.log"), *directory.glob("state/events.jsonl")):
                    shutil.copy(file, logs)


def print_outcome(name: str, policy: str, outcome: Outcome) -> None:
    ended = ", ".join(f"{workload} by {what}" for workload, what in outcome.ended.items())
    skipped = "; the responder was skipped" if outcome.was_responder_skipped else ""
    verdict = "right" if outcome.is_right else "WRONG"
    print(
        f"{name:22}{policy:10}{verdict}  lowest {outcome.lowest_mib:3.0f} MiB; "
        f"ended: {ended or 'nothing'}{skipped}"
    )


def print_summary(outcomes: dict[str, list[Outcome]]) -> None:
    print("\n| Policy | Right | Service survived | Bystanders lost | Kernel OOM kills |")
    print("|---|---|---|---|---|")
    for policy, runs in outcomes.items():
        cells = (
            f"{sum(run.is_right for run in runs)}/{len(runs)}",
            f"{sum(run.has_service_survived for run in runs)}/{len(runs)}",
            sum(run.bystanders_lost for run in runs),
            sum(run.oom_kills for run in runs),
        )
        print(f"| {policy} | {' | '.join(map(str, cells))} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), metavar="NAME")
    add("--policies", nargs="+", choices=POLICIES, default=POLICIES)
    add("--rounds", type=int, default=1, help="runs of each scenario and policy (default 1)")
    add("--logs", type=Path, metavar="DIRECTORY", help="keep each run's logs and events")
    options = parser.parse_args()
    if not IS_CGROUP_V1 or not (CGROUPS / "unified").is_dir():
        sys.exit("this benchmark needs the hybrid cgroup layout: v1 controllers beside a v2 tree")
    if not all(map(shutil.which, PROGRAMS)):
        sys.exit(f"run `apt-get install {PACKAGES}` first")
    host = Host(enter_sandbox(CAPACITY_MIB).removesuffix("/jobs"))
    host.publish_meminfo()
    outcomes: dict[str, list[Outcome]] = {policy: [] for policy in options.policies}
    for number in range(options.rounds):
        for name in options.scenarios:
            for policy, runs in outcomes.items():
                logs = options.logs and options.logs / f"{name}.{policy}.{number}"
                runs.append(run_once(host, name, policy, logs))
                print_outcome(name, policy, runs[-1])
    print_summary(outcomes)
    sys.exit(not all(run.is_right for run in outcomes.get("evictd", ())))


if __name__ == "__main__":
    main()

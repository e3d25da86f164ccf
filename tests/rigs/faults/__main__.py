"""Inject faults into real evictd processes and check its guarantees. Needs root.

Up to four faults overlap in a round: workers and the broker are killed, paused or cut off, the
broker returns with an old database or none, and the disk fills. Besides failing a check, a round
fails if the pressure persists, or if a worker crashes or is not ready within 90 s times
`LAB_TIMEOUT_FACTOR`. The seed fixes the faults, but not the kernel's scheduling.
"""

# ruff: noqa: T201

import argparse
import os
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from traceback import format_exc

from tests.rigs.faults.sabotage import SABOTAGES
from tests.rigs.faults.scenario import Scenario
from tests.rigs.faults.schedule import LAYOUTS, Round, plan_rounds

UNSHARE = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child")
INIT = ("sh", "-c", 'ip link set lo up && "$@"; exit $?', "init")
"""The shell stays as PID 1 to reap the orphans of killed workers."""


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./test faults", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--faults", type=int, default=500)
    parser.add_argument("--rounds", type=int, nargs="+", help="run only these rounds")
    parser.add_argument(
        "--nodes",
        type=int,
        choices=range(1, 9),
        default=2,
        help="nodes of each layout, in parallel",
    )
    parser.add_argument("--sabotage", choices=SABOTAGES, help="make this check fail")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def run_node(scenario: Scenario, rounds: list[Round]) -> Counter[str]:
    name = scenario.deployment.directory.name
    try:
        with scenario.node.running():
            for plan in rounds:
                start = time.monotonic()
                violations = scenario.play(plan)
                lines = [
                    f"round {plan.number} ({name}, {time.monotonic() - start:.0f} s): "
                    + ", ".join(map(str, plan.faults)),
                    *(f"  VIOLATION {one.check}: {one.detail}" for one in violations),
                ]
                print("\n".join(lines), flush=True)
                scenario.totals.update(faults=len(plan.faults), violations=len(violations))
                scenario.totals.update(f"{fault.action} {fault.target}" for fault in plan.faults)
    except Exception:  # the other nodes continue
        print(f"  VIOLATION recovery: {name}: {format_exc()}", flush=True)
        scenario.totals["violations"] += 1
    finally:
        scenario.cgroups.kill()
    return scenario.totals


def main() -> int:
    arguments = parse_arguments()
    if not arguments.isolated:
        os.execvp(UNSHARE[0], [*UNSHARE, *INIT, *sys.orig_argv, "--isolated"])  # noqa: S606
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    directory = Path(tempfile.mkdtemp(prefix="evictd-faults-"))
    directory.chmod(0o711)  # the embedded broker runs as another user
    print(f"seed {arguments.seed}; logs and messages are in {directory}", flush=True)
    rounds = [
        plan
        for plan in plan_rounds(arguments.seed, arguments.faults)
        if arguments.rounds is None or plan.number in arguments.rounds
    ]
    if arguments.sabotage:
        rounds = [Round(0, "external", ())]
    scenario_type = SABOTAGES.get(arguments.sabotage, Scenario)
    start = time.monotonic()
    totals: Counter[str] = Counter(violations=0)
    by_node: defaultdict[int, list[Round]] = defaultdict(list)
    for plan in rounds:
        by_node[plan.number % (len(LAYOUTS) * arguments.nodes)].append(plan)
    with ThreadPoolExecutor(max(1, len(by_node))) as pool:
        tasks = []
        for number, own_rounds in by_node.items():
            layout = own_rounds[0].layout
            scenario = scenario_type(layout, number, directory / f"{layout}-{number}")
            tasks.append(pool.submit(run_node, scenario, own_rounds))
        for task in tasks:
            totals.update(task.result())
    print(f"{time.monotonic() - start:.0f} s, {sum(os.times()[:4]):.0f} s of CPU time")
    for name, number in sorted(totals.items()):
        print(f"{name}: {number}")
    return 1 if totals["violations"] else 0


if __name__ == "__main__":
    sys.exit(main())

"""Compare evictd's reaction time with earlyoom's: `python -m benchmarks.reaction`, as root."""

import argparse
import math
import tempfile
from contextlib import AbstractContextManager, nullcontext
from importlib import import_module
from pathlib import Path

from benchmarks.comparison import BASELINE, CURRENT, ORDER, format_ratio
from benchmarks.deployment import SETTINGS, build_parser, prepare_host, run_evictd
from benchmarks.reaction import compose, cpu_time, relay_chain
from benchmarks.reaction.measurement import (
    Run,
    measure_earlyoom,
    measure_run,
    median_ms,
    print_runs,
)
from benchmarks.reaction.stages import report_stages
from benchmarks.workloads import BUSY, Launcher
from lab.docker_engine import DockerEngine
from lab.worker_processes import WorkerProcesses

EARLYOOM = "earlyoom"


def deploy(
    launcher: Launcher,
    engine: DockerEngine | None,
    options: argparse.Namespace,
    *,
    is_baseline: bool,
) -> AbstractContextManager[WorkerProcesses | compose.ComposeDeployment]:
    if engine is None:
        return run_evictd(launcher, options, is_baseline=is_baseline)
    return compose.run_stack(engine, options, SETTINGS | options.settings, is_baseline=is_baseline)


def measure_turn(
    launcher: Launcher,
    engine: DockerEngine | None,
    options: argparse.Namespace,
    name: str,
    rates: list[float],
) -> list[Run]:
    """Start one checkout or earlyoom, and measure one run per rate."""
    if name == EARLYOOM:
        return measure_earlyoom(launcher, rates)

    deployment = deploy(launcher, engine, options, is_baseline=name == BASELINE)
    runs: list[Run] = []
    with deployment as evictd, report_stages(evictd, runs) if options.stages else nullcontext():
        processes = cpu_time.find_stack_processes()
        runs.extend(measure_run(launcher, rate, processes=processes) for rate in rates)
        print(f"{name}, one turn: median {median_ms(runs):.1f} ms")
    return runs


def measure_relays(
    launcher: Launcher, engine: DockerEngine | None, options: argparse.Namespace
) -> None:
    """Record the messages of one stop, and pass them through bare relays."""
    directory = Path(tempfile.mkdtemp())
    with (
        deploy(launcher, engine, options, is_baseline=False) as evictd,
        relay_chain.record_payloads(evictd, directory),
    ):
        measure_run(launcher, options.rates[0])
    relay_chain.measure_chain(directory, options.rounds * len(options.rates))


def plan_turns(options: argparse.Namespace) -> list[tuple[str, list[float]]]:
    """Share out the runs symmetrically, so that a drift in machine load affects all alike."""
    names = (EARLYOOM, *(ORDER if options.baseline else (CURRENT,)), EARLYOOM)
    earlyoom_rounds = 0 if options.no_earlyoom else options.earlyoom_rounds or options.rounds
    turns = []
    for index, name in enumerate(names):
        rates = options.rates * (earlyoom_rounds if name == EARLYOOM else options.rounds)
        if share := rates[names[:index].count(name) :: names.count(name)]:
            turns.append((name, share))
    return turns


def main() -> None:
    parser = build_parser(__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=10, help="runs per rate (default 10)")
    add("--rates", type=float, nargs="+", default=[200, 800, math.inf], help="MiB/s, or inf")
    add("--earlyoom-rounds", type=int, metavar="N", help="the same for earlyoom alone")
    add("--busy", type=int, default=0, metavar="N", help="add N workloads that each use a core")
    add("--no-earlyoom", action="store_true", help="measure only evictd")
    add("--stages", action="store_true", help="print when each message follows the breach")
    add("--relays", action="store_true", help="also time the same messages through bare relays")
    add("--plot", type=Path, metavar="FILE", help="plot every run")
    options = compose.parse_options(parser)
    launcher = prepare_host(options)
    engine = compose.load_images(launcher) if options.compose else None
    for number in range(options.busy):  # only now, because they would slow down loading the images
        launcher.start(f"busy-{number}", BUSY)

    runs: dict[str, list[Run]] = {}
    for name, rates in plan_turns(options):
        runs.setdefault(name, []).extend(measure_turn(launcher, engine, options, name, rates))
    medians = {name: median_ms(measured) for name, measured in runs.items()}
    for name, measured in runs.items():
        print_runs(name, measured)
        if name != EARLYOOM and EARLYOOM in medians:
            print(f"{name} / {EARLYOOM}: {medians[name] / medians[EARLYOOM]:.2f}")
    if options.baseline:
        print(format_ratio(medians))
    if options.relays:
        measure_relays(launcher, engine, options)
    if options.plot:
        # Imported last, so that matplotlib takes no memory from the measured host.
        plot = import_module("benchmarks.reaction.plot")
        plot.save_plot({"evictd": runs[CURRENT], EARLYOOM: runs.get(EARLYOOM, [])}, options.plot)


if __name__ == "__main__":
    main()

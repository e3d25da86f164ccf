"""Compare evictd's reaction time with earlyoom's: `python -m benchmarks.reaction`, as root."""

import argparse
import math
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path

from benchmarks.comparison import BASELINE, ORDER, print_ratio
from benchmarks.deployment import SETTINGS, build_parser, prepare_host, run_evictd
from benchmarks.reaction import compose
from benchmarks.reaction.measurement import (
    Run,
    measure_earlyoom,
    measure_run,
    median_ms,
    print_runs,
)
from benchmarks.reaction.stages import report_stages
from benchmarks.workloads import BUSY, Launcher


def compare_checkouts(launcher: Launcher, options: argparse.Namespace) -> None:
    """Let the checkouts take turns, each with half of its rounds at a time."""
    runs: dict[str, list[Run]] = {name: [] for name in ORDER}
    for name in ORDER:
        rates = options.rates * math.ceil(options.rounds / ORDER.count(name))
        with run_evictd(launcher, options, is_baseline=name == BASELINE):
            runs[name] += (measure_run(launcher, rate) for rate in rates)
    for name, measured in runs.items():
        print_runs(name, measured)
    print_ratio({name: median_ms(measured) for name, measured in runs.items()})


def main() -> None:
    parser = build_parser(__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=10, help="runs per rate (default 10)")
    add("--rates", type=float, nargs="+", default=[200, 800, math.inf], help="MiB/s, or inf")
    add("--earlyoom-rounds", type=int, metavar="N", help="the same for earlyoom alone")
    add("--busy", type=int, default=0, metavar="N", help="add N workloads that each use a core")
    add("--no-earlyoom", action="store_true", help="measure only evictd")
    add("--stages", action="store_true", help="print when each message follows the breach")
    add("--plot", type=Path, metavar="FILE", help="plot every run")
    options = compose.parse_options(parser)
    if options.baseline and (options.busy or options.stages or options.plot):
        parser.error("--baseline compares only the medians; omit --busy, --stages and --plot")
    launcher = prepare_host(options)
    if options.baseline:
        compare_checkouts(launcher, options)
        return
    rates = options.rates * options.rounds
    baseline_rounds = 0 if options.no_earlyoom else options.earlyoom_rounds or options.rounds
    baseline_rates = options.rates * baseline_rounds
    deployment = (
        compose.run_stack(compose.load_images(launcher), options, SETTINGS | options.settings)
        if options.compose
        else run_evictd(launcher, options)
    )
    for number in range(options.busy):  # only now, because they would slow down loading the images
        launcher.start(f"busy-{number}", BUSY)

    # earlyoom runs before and after evictd, so that a drift in machine load affects both.
    baseline = measure_earlyoom(launcher, baseline_rates[::2])
    runs: list[Run] = []
    with (
        deployment as evictd,
        report_stages(evictd, runs) if options.stages else nullcontext(),
    ):
        runs.extend(measure_run(launcher, rate) for rate in rates)
    print_runs("evictd", runs)
    baseline += measure_earlyoom(launcher, baseline_rates[1::2])
    if baseline:
        print_runs("earlyoom", baseline)
        print(f"evictd / earlyoom: {median_ms(runs) / median_ms(baseline):.2f}")
    if options.plot:
        # Imported last, so that matplotlib takes no memory from the measured host.
        plot = import_module("benchmarks.reaction.plot")
        plot.save_plot({"evictd": runs, "earlyoom": baseline}, options.plot)


if __name__ == "__main__":
    main()

"""Compare evictd's reaction time with earlyoom's: `python -m benchmarks.reaction`, as root."""

import math
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path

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
from benchmarks.workloads import BUSY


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
    launcher = prepare_host(options)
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

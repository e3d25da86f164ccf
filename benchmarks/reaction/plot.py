"""Plot reaction times by allocation rate."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from matplotlib.figure import Figure

from benchmarks.reaction.measurement import Run


def save_plot(results: Mapping[str, Sequence[Run]], file: Path) -> None:
    """Draw a dot per run and a bar per median, with one color per daemon."""
    figure = Figure(figsize=(8, 3.2), layout="constrained")
    axes = figure.subplots()
    rates = sorted({run.rate for runs in results.values() for run in runs})
    for index, (name, runs) in enumerate(results.items()):
        rows = {run.rate: rates.index(run.rate) + 0.3 * index - 0.15 for run in runs}
        times = [run.reaction_ms for run in runs]
        label = f"{name} ({len(runs)} runs, {times.count(math.inf)} missed)"
        axes.scatter(times, [rows[run.rate] for run in runs], alpha=0.6, label=label)
        for rate, row in rows.items():
            middle = median(run.reaction_ms for run in runs if run.rate == rate)
            axes.vlines(middle, row - 0.13, row + 0.13, color="black")
    labels = ["maximum" if rate == math.inf else f"{rate:g} MiB/s" for rate in rates]
    axes.set_yticks(range(len(rates)), labels)
    axes.invert_yaxis()
    axes.set_xlim(left=0)
    axes.set_xlabel("Threshold breach to SIGTERM, ms (bars are medians)")
    axes.set_ylabel("Allocation rate")
    axes.spines[["top", "right"]].set_visible(False)
    figure.legend(loc="outside upper center", ncols=2, frameon=False)
    figure.savefig(file, dpi=120)

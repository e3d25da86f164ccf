"""Format single runs, and the ranges over the runs as a Markdown table."""

from collections.abc import Mapping, Sequence

from benchmarks.outcomes.docker.tables import format_range, format_rows, format_totals
from benchmarks.outcomes.docker.thrashing.scoring import Result


def format_run(result: Result) -> str:
    stops = ", ".join(f"{stop.service} at {stop.time:.0f} s" for stop in result.stops)
    cells = _summarize([result]) | {"Stopped": stops}
    del cells["Right"]
    figures = (f"{heading.lower()}: {cell}" for heading, cell in cells.items() if cell)
    return "; ".join(("right" if result.is_right else "WRONG", *figures))


def format_table(results: Mapping[tuple[str, str], Sequence[Result]]) -> str:
    rows = [
        {"Incident": f"`{scenario}`", "Policy": f"`{policy}`"} | _summarize(runs)
        for (scenario, policy), runs in results.items()
    ]
    return "\n".join(format_rows(rows))


def _summarize(runs: Sequence[Result]) -> dict[str, str]:
    starts = [run.outages[0].start for run in runs if run.outages]
    return {
        "Right": f"{sum(run.is_right for run in runs)}/{len(runs)}",
        "First failure": format_range(starts) if starts else "",
        "Until recovery": format_totals(
            [[run.disruption] if run.disruption else [] for run in runs]
        ),
        "Down": format_totals([run.outages for run in runs]),
        "Availability (%)": format_range(run.availability for run in runs),
        "Median latency (ms)": format_range(round(run.median_latency_ms) for run in runs),
        "Worst latency (ms)": format_range(round(run.worst_latency_ms) for run in runs),
        "Least available (MiB)": format_range(run.least_available_mib for run in runs),
        "Stopped": ", ".join(sorted({stop.service for run in runs for stop in run.stops})),
    }

"""Format single runs, their timelines, and the ranges over the runs as a Markdown table."""

from collections.abc import Mapping, Sequence
from textwrap import indent

from benchmarks.outcomes.docker.disk.scoring import Result, Stop
from benchmarks.outcomes.docker.tables import format_range, format_rows, format_totals


def format_run(result: Result) -> str:
    cells = _summarize([result]) | {"Stopped": ", ".join(map(_format_stop, result.stops))}
    del cells["Right"]
    figures = (
        f"{heading[0].lower()}{heading[1:]}: {cell}" for heading, cell in cells.items() if cell
    )
    return "; ".join(("right" if result.is_right else "WRONG", *figures, *result.warnings))


def format_timeline(result: Result) -> str:
    """Return the notifications in full, among the stops, outages and the operator's actions."""
    entries = [
        *(
            (item.time, f"{item.title}\n{indent(item.body, ' ' * 12)}")
            for item in result.notifications
        ),
        *((item.start, f"[the operator {item.description}]") for item in result.actions),
        *((item.start, f"[site down for {format_totals([[item]])} s]") for item in result.outages),
        *((item.time, f"[{item.service} stopped]") for item in result.stops),
        *((item.started, f"[{item.service} started]") for item in result.stops if item.started),
    ]
    if result.first_failure is not None:
        entries.append((result.first_failure, f"[first failed write: {result.first_error}]"))
    return "".join(f"{time:6.1f} s  {text}\n" for time, text in sorted(entries))


def format_table(results: Mapping[tuple[str, str], Sequence[Result]]) -> str:
    """Return a row for each scenario and policy, followed by the warnings of their runs."""
    rows = [
        {"Incident": f"`{scenario}`", "Policy": f"`{policy}`"} | _summarize(runs)
        for (scenario, policy), runs in results.items()
    ]
    lines = format_rows(rows)
    for (scenario, policy), runs in results.items():
        lines += (f"\n`{scenario}`, `{policy}`: {text}" for run in runs for text in run.warnings)
    return "\n".join(lines)


def _summarize(runs: Sequence[Result]) -> dict[str, str]:
    stops = [stop for run in runs for stop in run.stops]
    restored = [stop for stop in stops if not stop.is_started_by_operator]
    return {
        "Right": f"{sum(run.is_right for run in runs)}/{len(runs)}",
        "Failed writes": format_range(run.failed_writes for run in runs),
        "First at": _format_optional([run.first_failure for run in runs]),
        "Site down": format_totals([run.outages for run in runs]),
        "Stopped": ", ".join(sorted({stop.service for stop in stops})),
        "Bystanders": format_range(len(run.bystanders) for run in runs),
        "Restored after": _format_optional(
            [None if stop.started is None else stop.started - stop.time for stop in restored]
        ),
        "Least space (Mi)": format_range(run.least_available_mib for run in runs),
        "Least inodes": format_range(run.least_available_inodes for run in runs),
        "Notifications": format_range(len(run.notifications) for run in runs),
        "Warned ahead": _format_optional([run.notice_seconds for run in runs]),
    }


def _format_optional(seconds: Sequence[float | None]) -> str:
    """Return the range of the known values, and their number if some are missing."""
    known = [round(value) for value in seconds if value is not None]
    if not known:
        return ""
    share = "" if len(known) == len(seconds) else f" ({len(known)} of {len(seconds)})"
    return format_range(known) + share


def _format_stop(stop: Stop) -> str:
    if stop.started is None:
        return f"{stop.service} from {stop.time:.0f} s to the end"
    starter = " (started by the operator)" if stop.is_started_by_operator else ""
    return f"{stop.service} from {stop.time:.0f} to {stop.started:.0f} s{starter}"

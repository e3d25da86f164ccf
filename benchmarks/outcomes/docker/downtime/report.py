"""Format the results of single runs, and their ranges as a Markdown table."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from benchmarks.outcomes.docker.downtime.outages import Outage


@dataclass(frozen=True)
class Result:
    """What one run measured. `warnings` lists why it may not be comparable with others."""

    outages: Mapping[str, Sequence[Outage]]
    app_stops: int
    oom_kills: int
    seconds: float
    warnings: tuple[str, ...] = ()


def format_run(result: Result) -> str:
    cells = (f"{heading} {cell}" for heading, cell in _summarize([result]).items())
    return "; ".join((", ".join(cells).lower(), *result.warnings))


def format_table(results: Mapping[tuple[str, str], Sequence[Result]]) -> str:
    """Return a row for each scenario and policy, followed by the warnings of their runs."""
    rows = [
        {"Incident": f"`{scenario}`", "Policy": f"`{policy}`", "Runs": str(len(runs))}
        | _summarize(runs)
        for (scenario, policy), runs in results.items()
    ]
    lines = format_rows(rows)
    for (scenario, policy), runs in results.items():
        lines += (f"\n`{scenario}`, `{policy}`: {text}" for run in runs for text in run.warnings)
    return "\n".join(lines)


def format_rows(rows: Sequence[Mapping[str, str]]) -> list[str]:
    """Return the lines of a Markdown table. Each row maps headings to cells."""
    headings = list(dict.fromkeys(heading for row in rows for heading in row))
    lines = [f"| {' | '.join(headings)} |", "|---" * len(headings) + "|"]
    lines += (f"| {' | '.join(row.get(heading, '') for heading in headings)} |" for row in rows)
    return lines


def _summarize(runs: Sequence[Result]) -> dict[str, str]:
    cells = {name: format_totals([run.outages[name] for run in runs]) for name in runs[0].outages}
    return cells | {
        "Stops of app": format_range(run.app_stops for run in runs),
        "Longest outage": format_totals([_select_longest(run) for run in runs]),
        "Kernel kills": format_range(run.oom_kills for run in runs),
    }


def _select_longest(run: Result) -> list[Outage]:
    """Return a list of the longest outage of any service, which is empty if there was none."""
    outages = (outage for service in run.outages.values() for outage in service)
    return sorted(outages, key=lambda outage: outage.seconds)[-1:]


def format_totals(runs: Sequence[Sequence[Outage]]) -> str:
    totals = format_range(sum(outage.seconds for outage in run) for run in runs)
    return f"{totals}+" if any(outage.is_open for run in runs for outage in run) else totals


def format_range(values: Iterable[float]) -> str:
    rounded = [round(value, 1) for value in values]
    low, high = min(rounded), max(rounded)
    return f"{low:g}" if low == high else f"{low:g} to {high:g}"

"""Format Markdown tables, and the range of several runs in a cell."""

from collections.abc import Iterable, Mapping, Sequence

from benchmarks.outcomes.docker.outages import Outage


def format_rows(rows: Sequence[Mapping[str, str]]) -> list[str]:
    """Return the lines of a Markdown table. Each row maps headings to cells."""
    headings = list(dict.fromkeys(heading for row in rows for heading in row))
    lines = [f"| {' | '.join(headings)} |", "|---" * len(headings) + "|"]
    lines += (f"| {' | '.join(row.get(heading, '') for heading in headings)} |" for row in rows)
    return lines


def format_totals(runs: Sequence[Sequence[Outage]]) -> str:
    totals = format_range(sum(outage.seconds for outage in run) for run in runs)
    return f"{totals}+" if any(outage.is_open for run in runs for outage in run) else totals


def format_range(values: Iterable[float]) -> str:
    rounded = [round(value, 1) for value in values]
    low, high = min(rounded), max(rounded)
    return f"{low:g}" if low == high else f"{low:g} to {high:g}"

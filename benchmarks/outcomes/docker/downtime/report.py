"""Format single runs, and their medians as the table of docs/benchmarks/downtime.md."""

from collections.abc import Mapping, Sequence
from statistics import median

from benchmarks.outcomes.docker.downtime.policies import POLICIES
from benchmarks.outcomes.docker.downtime.scenarios import SCENARIOS
from benchmarks.outcomes.docker.downtime.scoring import Result
from benchmarks.outcomes.docker.downtime.services import DATA_STORES
from benchmarks.outcomes.docker.tables import format_range, format_rows

LEGEND = (
    "Median of the failed requests. `+`: still failing at the end. †: Redis lost keys, or a data "
    "store's container was lost. ‡: the job was killed."
)


def format_run(result: Result) -> str:
    details = (
        _format_cell([result]),
        f"failed: {_format_counts(result.failed)}",
        f"ended processes: {_format_counts(result.ended_processes)}",
        f"stops: {_format_counts(result.stops)}",
        f"lost keys: {result.lost_keys}",
        f"kernel kills: {result.oom_kills}",
        f"PostgreSQL crash recoveries: {result.crash_recoveries}",
        f"{result.seconds:.0f} s",
    )
    return "; ".join((*details, *result.warnings))


def format_table(results: Mapping[tuple[str, str], Sequence[Result]]) -> str:
    """Return a row for each scenario and a column for each policy, followed by any warnings."""
    rows = {scenario: {"Incident": SCENARIOS[scenario].title} for scenario, _ in results}
    warnings: list[str] = []
    for (scenario, policy), runs in results.items():
        rows[scenario][POLICIES[policy].title] = _format_cell(runs) if runs else ""
        warnings += (f"\n`{scenario}`, `{policy}`: {text}" for run in runs for text in run.warnings)
    return "\n".join((*format_rows(list(rows.values())), *warnings))


def _format_cell(runs: Sequence[Result]) -> str:
    cell = f"{median(sum(run.failed.values()) for run in runs):g}"
    if not all(run.has_recovered for run in runs):
        cell += "+"
    if any(run.misdirected for run in runs):
        cell += f" ({format_range(run.misdirected for run in runs)} misdirected)"
    if any(run.lost_keys or run.stops.keys() & DATA_STORES for run in runs):
        cell += " †"
    if any(run.has_lost_job for run in runs):
        cell += " ‡"
    return cell


def _format_counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{service} {count}" for service, count in counts.items()) or "none"

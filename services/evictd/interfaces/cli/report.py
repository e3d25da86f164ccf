"""`evictd report`: list past pressure episodes from the local pressure log."""

from datetime import timedelta
from functools import cache, partial
from pathlib import Path

import click

from evictd.app.node_settings_lookup import is_recorded_demo
from evictd.app.pressure_log import read_pressure_log
from evictd.core.errors import NotFoundError
from evictd.interfaces.cli.config_loading import load_running_config
from evictd.interfaces.cli.connection import utc_now
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import output_option, print_result
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.views.reports.eviction_counts import count_evictions
from evictd.interfaces.views.reports.history import find_node_journal, try_read_evictions
from evictd.interfaces.views.reports.pressure_report import build_report, format_report
from evictd.interfaces.views.text.formatting import STRUCTURED, Output
from evictd.interfaces.views.text.spelling_suggestions import suggest


@click.command("report")
@active_config_option
@click.option(
    "--since",
    type=Duration(unlimited=True),
    default="7d",
    show_default=True,
    help="How far to look back.",
)
@click.option("--node", help="Only this node. Default: every recorded node except demo nodes.")
@output_option(Output.TABLE, *STRUCTURED)
def report_command(file: Path | None, since: float, node: str | None, output: str) -> None:
    """Say which workloads to fix and how, then list the pressure episodes and kernel kills.

    Works in every mode, including observe, and needs neither a broker nor running workers.
    """
    configuration = load_running_config(file, None)
    journal = find_node_journal(configuration, node)
    directory = journal.parent
    records, recorded_since = read_pressure_log(directory, node)
    if recorded_since is None:
        raise NotFoundError(_describe_missing_records(directory, node))
    now = utc_now()
    start = now - timedelta(seconds=min(since, now.timestamp()))
    evictions = try_read_evictions(journal)
    if node is None:
        is_demo = cache(partial(is_recorded_demo, configuration))
        records = [record for record in records if not is_demo(record.node)]
        evictions = [item for item in evictions if not is_demo(item.status.node or "")]
    counts = count_evictions(evictions, node, start)
    report = build_report(records, start, recorded_since, counts)
    print_result(output, report, *format_report(report))


def _describe_missing_records(directory: Path, node: str | None) -> str:
    records, _ = read_pressure_log(directory, None)
    if node is not None and records:
        hint = suggest(node, {record.node for record in records})
        return f"no records of node {node!r}.{hint or ' Omit --node to report on all nodes.'}"
    return f"no records in {directory}; start evictd, or select its configuration with --config"

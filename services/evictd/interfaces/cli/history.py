"""`evictd history`: list finished evictions from the local journal."""

import sys
from pathlib import Path

import click

from evictd.interfaces.cli.config_loading import load_running_config
from evictd.interfaces.cli.connection import utc_now
from evictd.interfaces.cli.options import active_config_option, namespace_options, qualify
from evictd.interfaces.cli.output import output_option, print_notice
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.operations.name_lookup import resolve_container
from evictd.interfaces.views.reports import history
from evictd.interfaces.views.reports.history import (
    HISTORY_COLUMNS,
    HISTORY_WIDE_COLUMNS,
    build_history_item,
)
from evictd.interfaces.views.resources.evictions import end_time
from evictd.interfaces.views.text.formatting import format_items
from evictd_schemas import Eviction

DEFAULT_LIMIT = 50


@click.command("history")
@click.argument("pod", required=False)
@active_config_option
@namespace_options()
@click.option(
    "--since", type=Duration(unlimited=True), help="Only evictions that ended within this time."
)
@click.option("--node", help="Only this node. Default: every node that this controller served.")
@click.option("--workload", help="Only this workload. Same as POD.")
@click.option("--evicted", is_flag=True, help="Only evictions that succeeded.")
@click.option(
    "--limit",
    "--tail",
    type=click.IntRange(1, sys.maxsize),
    default=DEFAULT_LIMIT,
    show_default=True,
    help="Number of most recent evictions to show.",
)
@output_option()
def history_command(
    file: Path | None,
    node: str | None,
    workload: str | None,
    limit: int,
    output: str,
    *,
    evicted: bool,
    pod: str | None,
    namespace: str | None,
    since: float | None,
) -> None:
    """List finished evictions, oldest first, from the local controller's journal.

    Works without a broker. The journal keeps the newest 2000 evictions for up to 90 days.
    """
    journal = history.find_node_journal(load_running_config(file, None), node)
    evictions = history.read_finished_evictions(journal)
    if (workload := workload or pod) is not None:
        targets = ((name, None) for item in evictions for name in history.list_target_names(item))
        workload = resolve_container(qualify(workload, namespace), targets)
    matches = [
        eviction
        for eviction in evictions
        if node in (None, eviction.status.node)
        and namespace in (None, eviction.metadata.namespace)
        and (since is None or _has_ended_within(eviction, since))
        and _has_target(eviction, workload)
        and (not evicted or history.format_outcome(eviction) == "Evicted")
    ]
    failures = history.read_restarts(journal, evictions)
    for line in format_items(
        [build_history_item(item, failures.get(item.metadata.uid)) for item in matches[-limit:]],
        HISTORY_COLUMNS,
        HISTORY_WIDE_COLUMNS,
        output,
    ):
        click.echo(line)
    if not matches:
        unfiltered = {node, workload, namespace, since} == {None} and not evicted
        print_notice(
            "no finished evictions" if unfiltered else "no finished evictions match the filters"
        )


def _has_ended_within(eviction: Eviction, seconds: float) -> bool:
    ended = end_time(eviction.status)
    return ended is not None and (utc_now() - ended).total_seconds() <= seconds


def _has_target(eviction: Eviction, workload: str | None) -> bool:
    names = history.list_target_names(eviction)
    return workload is None or any(workload in (name, name.partition("/")[2]) for name in names)

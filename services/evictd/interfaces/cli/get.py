"""`evictd get KIND [NAME]...`: list resources."""

from collections.abc import Iterator, Sequence

import click

from evictd.client import Cache
from evictd.core.errors import PeerError
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.node_warnings import Results, warn_about_nodes
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option, print_notice
from evictd.interfaces.cli.resource_selection import (
    DISK,
    EVENTS,
    GROUPED,
    KINDS,
    ResourceSelection,
    parse_selections,
    resource_arguments,
    select_events,
)
from evictd.interfaces.cli.watch import watch
from evictd.interfaces.operations.name_lookup import (
    find_one,
    list_incomplete_nodes,
    require_complete_list,
)
from evictd.interfaces.views.disk.inventory import describe_disks
from evictd.interfaces.views.text.formatting import (
    STRUCTURED,
    Item,
    Output,
    format_document,
    format_items,
)

UNREADABLE_SHOWN_MAX = 5
"""How many invalid messages are listed individually; the rest are only counted."""
NO_EVENTS = " in this host's event log; `evictd watch events` streams new events from any node"


@click.command("get")
@resource_arguments
@namespace_options()
@click.option("-w", "--watch", "follow", is_flag=True, help="Keep printing changes.")
@click.option("--no-headers", is_flag=True, help="Omit the column headings.")
@output_option()
@bus_options()
def get_command(
    bus: BusOptions,
    *,
    kind: str,
    names: Sequence[str],
    namespace: str | None,
    selector: str | None,
    output: str,
    follow: bool,
    no_headers: bool,
) -> None:
    """List resources, or only those with the given NAMEs.

    KIND is nodes, problems, workloads (pods, containers), evictions, requests (evictionrequests),
    responders, signals, conditions, workers, events, disk or all. Singular forms work too.
    `problems` lists what is wrong now, and with `-o wide` the remedies. `disk` lists what uses the
    disk, and how to free it.

    \b
    Examples:
      evictd get pods -n shop
      evictd get workload shop-web-1 -o yaml
      evictd get events --watch
      evictd get disk
    """
    selections = parse_selections(kind, names, namespace, selector)
    if follow:
        run_async(watch(bus, selections, output, headers=not no_headers, stored_events=True))
        return
    results = run_async(fetch(bus, selections))
    if output in STRUCTURED:
        click.echo(format_document(build_document(results), output))
    elif tables := [_format(one, items, output, no_headers) for one, items in results if items]:
        click.echo(("\n" if output == Output.NAME else "\n\n").join(tables))
    for selection, items in results:
        if not items:
            report_empty(bus, selection)


def _format(
    selection: ResourceSelection, items: Sequence[Item], output: str, no_headers: bool
) -> str:
    kind = KINDS[selection.kind]
    lines = list(format_items(items, kind.columns, kind.wide_columns, output))
    return "\n".join(lines[1:] if no_headers and output != Output.NAME else lines)


def report_empty(bus: BusOptions, selection: ResourceSelection) -> None:
    """Print to stderr that no resource matches the requested type, node and namespace."""
    node = f" of node {bus.node}" if bus.node else ""
    namespace = f" in namespace {selection.namespace}" if selection.namespace else ""
    print_notice(
        f"no {selection.kind}{node}{namespace}{NO_EVENTS if selection.kind == EVENTS else ''}"
    )


def build_document(results: Results) -> object:
    """Build the JSON or YAML output of `evictd get` and `evictd describe`.

    As in kubectl, it is one object if exactly one resource was named, and otherwise a list.
    Events, problems and disk items are always a list.
    """
    selection, items = results[0]
    if len(results) == len(selection.names) == 1 and selection.kind not in GROUPED:
        return find_one(selection.singular, selection.names[0], items, selection.names_of).document
    return [item.document for _, items in results for item in items]


async def fetch(bus: BusOptions, selections: Sequence[ResourceSelection]) -> Results:
    """Read the selected resources. Events can be listed while the broker is down."""
    try:
        async with bus.connect(bus.connect_seconds) as cache:
            await bus.follow_serving_workers(cache)
            for line in format_unreadable(cache):
                print_notice(line)
            if any(selection.kind == DISK for selection in selections):
                for line in describe_disks(cache, utc_now()):
                    print_notice(line)
            resolved = [selection.resolve(cache) for selection in selections]
            results = [(one, await select(bus, cache, one)) for one in resolved]
            warn_about_nodes(bus, cache, results)
            return results
    except PeerError as error:
        if [one.kind for one in selections] != [EVENTS]:
            raise
        if not (events := await select_events(bus, selections[0])):
            raise
        print_notice(f"warning: {error}")
        return [(selections[0], events)]


async def select(bus: BusOptions, cache: Cache, selection: ResourceSelection) -> list[Item]:
    """Return a table row for each resource that matches the command's names and filters.

    Raises `NotFoundError` if a name matches nothing.
    """
    if selection.kind == EVENTS:
        return await select_events(bus, selection)
    items = list(KINDS[selection.kind].items(cache, utc_now()))
    for name in selection.names:
        if not any(name in selection.names_of(item) for item in items):
            if selection.kind == "workloads":
                require_complete_list(name, list_incomplete_nodes(cache))
            find_one(selection.singular, name, items, selection.names_of)  # raises with a hint
    return [item for item in items if selection.includes(item)]


def format_unreadable(cache: Cache) -> Iterator[str]:
    """Yield warnings about messages that failed to decode and are missing from the output."""
    for entry in list(cache.unreadable.values())[:UNREADABLE_SHOWN_MAX]:
        yield f"invalid message on {entry.topic}: {entry.reason}"
    if len(cache.unreadable) > UNREADABLE_SHOWN_MAX:
        yield f"{len(cache.unreadable) - UNREADABLE_SHOWN_MAX} more invalid messages"

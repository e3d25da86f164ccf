"""`evictd describe KIND [NAME]...`: show the details of resources."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

import click
import msgspec

from evictd.client import Cache
from evictd.core.errors import HostError
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.get import build_document, report_empty, select
from evictd.interfaces.cli.node_warnings import warn_about_nodes
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option
from evictd.interfaces.cli.resource_selection import (
    EVENTS,
    GROUPED,
    KINDS,
    KindArgument,
    ResourceSelection,
    parse_selections,
    select_events,
    selector_option,
)
from evictd.interfaces.operations.name_lookup import (
    eviction_names,
    find_one,
    find_running_pod,
    request_names,
)
from evictd.interfaces.views.reports.history import find_controller_journal, read_eviction_events
from evictd.interfaces.views.resources.describe_output import (
    describe_eviction,
    describe_request,
    describe_responder,
    describe_workload,
    format_events,
    format_field,
)
from evictd.interfaces.views.text.formatting import (
    STRUCTURED,
    Item,
    Output,
    format_document,
    format_table,
)
from evictd.system.concurrency import in_thread
from evictd_schemas import Pod, topics

NODE_SECTIONS = ("conditions", "signals", "workloads", "evictions", "responders", "workers")
NODE_EVENTS_MAX = 20


@click.command("describe")
@click.argument("kind", metavar="KIND", type=KindArgument(singular=True))
@click.argument("name", required=False)
@click.argument("more_names", metavar="[NAME]...", nargs=-1)
@selector_option
@namespace_options()
@output_option(Output.TABLE, *STRUCTURED)
@bus_options()
def describe_command(
    bus: BusOptions,
    *,
    kind: str,
    name: str | None,
    more_names: Sequence[str],
    namespace: str | None,
    selector: str | None,
    output: str,
) -> None:
    """Show the details of each NAME, or of all resources of KIND.

    KIND and NAME are as for `evictd get`. Events are included if this host has stored them.

    \b
    Examples:
      evictd describe node
      evictd describe pod web -n shop
    """
    names = () if name is None else (name, *more_names)
    selections = parse_selections(kind, names, namespace, selector)
    if text := run_async(describe(bus, selections, output)):
        click.echo(text)


async def describe(bus: BusOptions, selections: Sequence[ResourceSelection], output: str) -> str:
    """Format the selected resources. Raises `NotFoundError` for unknown or ambiguous names."""
    async with bus.connect(bus.connect_seconds) as cache:
        await bus.follow_serving_workers(cache)
        results = []
        for selection in (entry.resolve(cache) for entry in selections):
            items = await select(bus, cache, selection)
            if selection.names and selection.kind not in GROUPED:
                items = [find_resource(cache, selection, name) for name in selection.names]
            if not items:
                report_empty(bus, selection)
            results.append((selection, items))
        warn_about_nodes(bus, cache, results)

        if output in STRUCTURED:
            return format_document(build_document(results), output)
        return "\n\n\n".join(
            [
                "\n".join(await describe_resource(bus, cache, selection, item))
                for selection, items in results
                for item in items
            ]
        )


def find_resource(cache: Cache, selection: ResourceSelection, name: str) -> Item:
    """Return the resource called `name`; a workload must be running. Raises `NotFoundError`."""
    if selection.kind == "workloads":
        node, pod = find_running_pod(cache, name)
        rows = KINDS["workloads"].items(cache, utc_now())
        return next(row for row in rows if (row.cells[0], row.document["uid"]) == (node, pod.uid))
    items = KINDS[selection.kind].items(cache, utc_now())
    return find_one(selection.singular, name, items, selection.names_of, cache)


async def describe_resource(
    bus: BusOptions, cache: Cache, selection: ResourceSelection, item: Item
) -> list[str]:
    """Return the `evictd describe` lines for one resource, such as a node, workload or Eviction.

    Resource types without their own layout list the columns of `evictd get -o wide`.
    """
    now, node, topic = utc_now(), item.cells[0], item.document.get("topic")
    match selection.kind:
        case "evictions":
            eviction = find_one(
                "eviction", str(topic), cache.objects(topics.EVICTION), eviction_names
            )
            key = eviction.message.metadata.name, node
            events = await in_thread(
                lambda: read_eviction_events(find_controller_journal(bus.configuration()), *key)
            )
            return [*describe_eviction(eviction, now), *format_events(events, now)]
        case "requests":
            request = find_one("request", str(topic), cache.objects(topics.REQUEST), request_names)
            return [*describe_request(cache, request, now)]
        case "responders":
            return [*describe_responder(cache, item, now)]
        case "workloads" if not item.document.get("stopped"):
            return [*describe_workload(cache, node, msgspec.convert(item.document, Pod), now)]
    kind = KINDS[selection.kind]
    labels = map(str.capitalize, (*kind.columns, *kind.wide_columns))
    lines = [*map(format_field, labels, (*item.cells, *item.wide), strict=False)]
    if selection.kind == "nodes":
        for name in NODE_SECTIONS:
            lines += _format_node_section(name, [*KINDS[name].items(cache.select(node), now)])
        with suppress(HostError):  # The event log belongs to the user that runs evictd.
            rows = await select_events(replace(bus, node=node), ResourceSelection(kind=EVENTS))
            lines += _format_node_section(EVENTS, rows[-NODE_EVENTS_MAX:])
    return lines


def _format_node_section(kind: str, items: Sequence[Item]) -> Iterator[str]:
    """Yield an indented table without the NODE column, or nothing if there are no rows."""
    if items:
        column = KINDS[kind].columns.index("NODE")
        table = (KINDS[kind].columns, *(item.cells for item in items))
        head, *rows = (cells[:column] + cells[column + 1 :] for cells in table)
        yield from ("", f"{kind.capitalize()}:")
        yield from format_table(head, rows, indent=2)

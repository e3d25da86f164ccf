"""`evictd watch KIND`: print resources as they are created, changed and deleted.

Each resource is an `Item`: a table row with a `document` for JSON output. The document of a deleted
resource has `"gone": true`.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack
from typing import Any

import anyio
import click

from evictd.client import Cache, Change
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.node_warnings import list_node_warnings
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option, print_notice
from evictd.interfaces.cli.resource_selection import (
    EVENTS,
    KINDS,
    ResourceSelection,
    parse_selections,
    resource_arguments,
    select_events,
)
from evictd.interfaces.views.reports.history import build_event_item
from evictd.interfaces.views.resources.evictions import EVICTIONS, build_eviction_item
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    STRUCTURED,
    Item,
    Output,
    format_stream_document,
    sanitize_cells,
)
from evictd.interfaces.views.text.table_layout import format_row
from evictd_schemas import topics
from evictd_schemas.topics import Topic

COLUMN_WIDTHS = {
    "evictions": (12, 24, 20, 16, 20, 34, 9, 12),
    "requests": (12, 24, 20, 20, 16, 20, 24),
    "responders": (12, 34, 14, 8, 20),
    "workloads": (12, 24, 17),
    "problems": (12, 24, 20, 8, 6),
    "signals": (12, 24),
    "conditions": (12, 14, 7, 26),
    "nodes": (12, 8, 16),
    "disk": (12, 7, 8, 9, 12, 18, 40),
    EVENTS: (20, 12, 10, 25),
}
"""Minimum widths of the leading columns. Rows are printed before later ones are known."""
DEFAULT_WIDTH = 12
SINGLE_TOPIC_KINDS: dict[str, Topic[Any]] = {"evictions": topics.EVICTION, EVENTS: topics.EVENT}
"""The topic of each kind in which one message is one row. The other kinds are rebuilt whole."""
REFRESH_SECONDS = 1.0
"""The longest time between two reads of the cache, since a node that dies may send nothing."""
WARNING_SECONDS = 5.0
VOLATILE_COLUMNS = frozenset(
    {"AGE", "SINCE", "OBSERVED", "UP", "LAG", "MEMORY", "TREND", "MEASURED"}
)
"""Columns that change with almost every sample, and so do not cause a row to be printed again."""
DELETED = "Deleted"


@click.command("watch")
@resource_arguments
@namespace_options()
@output_option()
@bus_options(timeout="before exiting. Default: no limit")
def watch_command(
    bus: BusOptions,
    *,
    kind: str,
    names: Sequence[str],
    namespace: str | None,
    selector: str | None,
    output: str,
) -> None:
    """Print existing resources, then each change, until Ctrl-C or --timeout.

    KIND and NAME are as for `evictd get`. For events, only new ones are printed. With -o json each
    line is one object; with -o yaml each change is one document. If the broker is lost, it warns
    on stderr and reconnects.
    """
    run_async(watch(bus, parse_selections(kind, names, namespace, selector), output))


async def watch(
    bus: BusOptions,
    selections: Sequence[ResourceSelection],
    output: str,
    *,
    headers: bool = True,
    stored_events: bool = False,
) -> None:
    """Print the selected resources and each change to them. Return normally at `--timeout`."""
    if len(selections) > 1:
        raise click.UsageError("Only one kind can be watched at a time.")
    async with bus.connect() as cache:
        await bus.follow_serving_workers(cache)
        selection = selections[0].resolve(cache)
        kind = selection.kind

        with anyio.move_on_after(bus.timeout), ExitStack() as stack:
            stack.callback(asyncio.create_task(_follow_warnings(bus, cache, selection)).cancel)
            stack.callback(asyncio.create_task(_follow_connection(cache)).cancel)
            if headers and output in (Output.TABLE, Output.WIDE):
                head = Item(name="", cells=KINDS[kind].columns, wide=KINDS[kind].wide_columns)
                click.echo(format_change(head, kind, output))
            if stored_events and kind == EVENTS:
                for item in await select_events(bus, selection):
                    click.echo(format_change(item, kind, output))
            async for item in watch_selection(cache, selection):
                click.echo(format_change(item, kind, output))
        if cache.missed:
            print_notice(f"warning: dropped {cache.missed} messages that arrived too fast")


async def _follow_connection(cache: Cache) -> None:
    """Report the loss of the broker, at which `get` would fail, and its return."""
    reported = None
    while True:
        lost = cache.find_lost_broker()
        if lost and not reported:
            print_notice(f"warning: lost the broker at {lost}; rows are outdated until it is back")
        elif reported and not lost:
            print_notice(f"reconnected to {reported}")
        reported = lost
        await anyio.sleep(REFRESH_SECONDS)


async def _follow_warnings(bus: BusOptions, cache: Cache, selection: ResourceSelection) -> None:
    """Print each warning of `get` when it begins to apply."""
    shown: list[str] = []
    while True:
        rows = filter(selection.includes, KINDS[selection.kind].items(cache, utc_now()))
        warnings = list(list_node_warnings(bus, cache, [(selection, list(rows))]))
        for warning in warnings:
            if warning not in shown:
                print_notice(warning)
        shown = warnings
        await anyio.sleep(WARNING_SECONDS)


def format_change(item: Item, kind: str, output: str) -> str:
    """Format one item of a watch stream in the requested output format."""
    if output in STRUCTURED:
        return format_stream_document(item.document, output)
    if output == Output.NAME:
        return sanitize_text(item.name)
    cells = (*item.cells, *item.wide) if output == Output.WIDE else item.cells
    widths = (*COLUMN_WIDTHS.get(kind, ()), *[DEFAULT_WIDTH] * len(cells))
    return format_row(sanitize_cells(cells), widths[: len(cells)])


async def watch_selection(cache: Cache, selection: ResourceSelection) -> AsyncIterator[Item]:
    """Yield a row for each resource change that matches the command's names and filters.

    A deletion has no target or labels, so it is yielded if that resource was shown earlier.
    """
    shown: set[tuple[str, str]] = set()
    async for item in watch_items(cache, selection.kind):
        if item.document.get("gone"):
            if _row_key(item) in shown:
                shown.remove(_row_key(item))
                yield item
        elif selection.includes(item):
            if selection.kind != EVENTS:
                shown.add(_row_key(item))
            yield item


async def watch_items(cache: Cache, kind: str) -> AsyncIterator[Item]:
    """Yield the existing rows of a resource kind, then each change.

    Nothing is awaited between listing and subscribing, so no change is missed.
    """
    if kind not in SINGLE_TOPIC_KINDS:
        async for item in watch_rebuilt_items(cache, kind):
            yield item
        return
    if kind == "evictions":
        for item in _list_existing_evictions(cache):
            yield item
    async for change in cache.watch(SINGLE_TOPIC_KINDS[kind]):
        if kind != EVENTS:
            yield _build_eviction_change(change)
        elif change.found is not None:
            yield build_event_item(change.topic, change.parsed_topic, change.found.message)


async def watch_rebuilt_items(cache: Cache, kind: str) -> AsyncIterator[Item]:
    """Build the rows of `get` again and again, and yield the new, changed and deleted ones."""
    known: dict[tuple[str, str], Item] = {}
    while True:
        cache.changed = asyncio.Event()
        start_seconds = time.monotonic()
        current = {_row_key(item): item for item in KINDS[kind].items(cache, utc_now())}
        build_seconds = time.monotonic() - start_seconds

        for key, item in current.items():
            if key not in known or _has_changed(kind, known[key], item):
                yield item
        for key in known.keys() - current.keys():
            yield _build_deleted_item(known[key])
        known = current

        # In a fleet, messages arrive faster than the rows are built, so leave time to receive them.
        await anyio.sleep(build_seconds)
        with anyio.move_on_after(REFRESH_SECONDS):
            await cache.changed.wait()


def _row_key(item: Item) -> tuple[str, str]:
    """Identify a row by its node and its topic or name."""
    if item.document.get("stopped") is True:  # A workload keeps its row when it is stopped.
        return item.cells[0], item.name
    if "code" in item.document:  # One subject can have several problems.
        return item.cells[0], f"{item.name} {item.document['code']}"
    return item.cells[0], str(item.document.get("topic", item.name))


def _has_changed(kind: str, before: Item, after: Item) -> bool:
    """Return whether a row has changed, ignoring volatile columns such as its age."""
    if kind in ("requests", "responders") and before.document != after.document:
        return True
    columns = zip(KINDS[kind].columns, before.cells, after.cells, strict=True)
    return any(old != new for title, old, new in columns if title not in VOLATILE_COLUMNS)


def _build_deleted_item(item: Item) -> Item:
    """Build the row that reports the deletion of `item`."""
    document = {"node": item.cells[0], "gone": True}
    _, key = _row_key(item)
    identity = {"name" if key == item.name else "topic": key}
    if "code" in item.document:
        identity = {"subject": item.name, "code": item.document["code"]}
    cells = (*item.cells[:2], *[EMPTY_CELL] * (len(item.cells) - 3), DELETED)
    return Item(name=item.name, cells=cells, document={**document, **identity})


def _list_existing_evictions(cache: Cache) -> Iterator[Item]:
    now = utc_now()
    return (build_eviction_item(eviction, now) for eviction in cache.objects(topics.EVICTION))


def _build_eviction_change(change: Change) -> Item:
    """Build the row for an updated or deleted Eviction."""
    if change.found is not None:
        return build_eviction_item(change.found, utc_now())
    name, node = change.parsed_topic.namespaced_name, change.parsed_topic.node
    cells = [EMPTY_CELL] * len(EVICTIONS.columns)
    cells[0], cells[1], cells[4] = node, name, DELETED
    document = {"node": node, "topic": change.topic, "gone": True}
    return Item(name=name, cells=tuple(cells), document=document)

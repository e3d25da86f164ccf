"""Format tables, durations, JSON and YAML.

Output is never coloured. Tables are fitted to a terminal, whereas a pipe gets one line per row.
"""

import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Any

import msgspec
import msgspec.yaml

from evictd.core.signals.quantities import format_reading
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.views.text.table_layout import lay_out, wrap_line
from evictd_schemas import Number

if TYPE_CHECKING:
    from evictd.client import Cache

EMPTY_CELL = "-"
MINUTE, HOUR, DAY = 60, 3_600, 86_400
UNITS = {1: "s", MINUTE: "m", HOUR: "h", DAY: "d"}
SCALES = ((HOUR, MINUTE, 1), (DAY, HOUR, MINUTE))
"""`(limit, major unit, minor unit)` in seconds. Longer durations use days and hours."""


class Output(StrEnum):
    """An output format. JSON and YAML are stable interfaces; tables may change."""

    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


STRUCTURED = (Output.JSON, Output.YAML)


@dataclass(frozen=True, kw_only=True)
class Item:
    """One resource, ready for any output format.

    `name` is the name that commands accept, `cells` the table row, `wide` the additional cells of
    `-o wide`, and `document` the content for JSON and YAML.
    """

    name: str
    cells: tuple[str, ...]
    wide: tuple[str, ...] = ()
    document: Mapping[str, Any] = field(default_factory=dict)


def format_items(
    items: Sequence[Item], columns: Sequence[str], wide_columns: Sequence[str], output: str
) -> Iterator[str]:
    """Yield `items` in the given format. With no items, JSON and YAML still yield an empty list."""
    match output:
        case Output.JSON:
            yield format_json([item.document for item in items])
        case Output.YAML:
            yield format_yaml([dict(item.document) for item in items])
        case Output.NAME:
            yield from (sanitize_text(item.name) for item in items)
        case Output.WIDE:
            rows = [(*item.cells, *item.wide) for item in items]
            yield from format_table((*columns, *wide_columns), rows)
        case _:
            yield from format_table(columns, [item.cells for item in items])


def format_document(document: object, output: str) -> str:
    """Format one object as JSON or YAML."""
    return (
        format_json(document)
        if output == Output.JSON
        else format_yaml(msgspec.to_builtins(document))
    )


def format_stream_document(document: object, output: str) -> str:
    """Format one object of a stream as a JSON line or a YAML document."""
    if output == Output.JSON:
        return msgspec.json.encode(document).decode()
    return f"---\n{format_document(document, output)}"


def format_json(document: object) -> str:
    """Format an object as indented JSON."""
    return msgspec.json.format(msgspec.json.encode(document), indent=2).decode()


def format_yaml(document: object) -> str:
    """Format an object as YAML without a trailing newline."""
    return msgspec.yaml.encode(document).decode().rstrip("\n")


def format_table(
    columns: Sequence[str], rows: Iterable[Sequence[str]], indent: int = 0
) -> Iterator[str]:
    """Yield a header and rows in aligned columns, or nothing if there are no rows.

    On a terminal that is too narrow for it, a row contains line breaks.
    """
    table = [sanitize_cells(row) for row in (columns, *rows)]
    if len(table) == 1:
        return
    limit = shutil.get_terminal_size().columns - indent if is_terminal() else None
    for lines in lay_out(table, limit):
        yield "\n".join(" " * indent + line for line in lines)


def fit_to_terminal(text: str, indent: int) -> str:
    """Wrap each line to the terminal's width. See `wrap_line`. A pipe gets it unchanged."""
    if not is_terminal():
        return text
    limit = shutil.get_terminal_size().columns
    return "\n".join(part for line in text.split("\n") for part in wrap_line(line, indent, limit))


def is_terminal() -> bool:
    """Return whether results go to a terminal. `sys.stdout` is None if it was closed."""
    return sys.stdout is not None and sys.stdout.isatty()


def sanitize_cells(cells: Sequence[str]) -> tuple[str, ...]:
    """Neutralize control characters in table cells, which may contain untrusted text."""
    return tuple(map(sanitize_text, cells))


def format_duration(seconds: float) -> str:
    """Format a duration in at most two units, such as 42s, 5m3s or 9d4h. Negatives become 0s."""
    whole = max(0, int(seconds))
    if whole < 2 * MINUTE:
        return f"{whole}s"
    larger, smaller = next(
        ((larger, smaller) for limit, larger, smaller in SCALES if whole < limit), (DAY, HOUR)
    )
    first, rest = divmod(whole, larger)
    second = rest // smaller
    return f"{first}{UNITS[larger]}" + (f"{second}{UNITS[smaller]}" if second else "")


def format_age(time: datetime | None, now: datetime) -> str:
    """Format the time elapsed since `time`, or `-` for None."""
    return EMPTY_CELL if time is None else format_duration((now - time).total_seconds())


def format_deadline(time: datetime | None, now: datetime) -> str:
    """Format a deadline as `in 5s` or `5s ago`, or `-` for None."""
    if time is None:
        return EMPTY_CELL
    remaining = (time - now).total_seconds()
    return (
        f"in {format_duration(remaining)}"
        if remaining >= 0
        else f"{format_duration(-remaining)} ago"
    )


def format_optional_reading(signal: str, amount: Number | None) -> str:
    """Format a resource amount as bytes, a count or a percentage, by signal; `-` for None."""
    return EMPTY_CELL if amount is None else format_reading(signal, amount)


def format_list(texts: Iterable[str]) -> str:
    """Join values with commas, or return `-` if there are none."""
    return ", ".join(texts) or EMPTY_CELL


@dataclass(frozen=True, kw_only=True)
class ResourceTable:
    """The table columns and row builder for one resource type of `evictd get`, such as nodes.

    `-o wide` appends `wide_columns`.
    """

    columns: tuple[str, ...]
    wide_columns: tuple[str, ...]
    items: Callable[[Cache, datetime], Iterator[Item]]
    """Builds all rows from the client cache and the current time."""

"""Fit a table or a line of text into a terminal's width without cutting any text.

A table keeps as many leading columns as fit, and may wrap the last of them. The other cells move
below their row as `column: value`:

    WORKLOAD  STATE
    shop/web  Running
        reason: it has the lowest priority

`rich.table` cannot move a column below its row. At 80 columns, each of its overflow modes cut or
broke the names and commands that an operator copies, such as `docker volume rm NAME`.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

GAP = "  "
DETAIL_INDENT = "    "
WRAPPED_WIDTH_MIN = 30
"""Text is easier to read below its row than in a column narrower than this."""
VERBATIM_COLUMNS = frozenset({"COMMAND", "PATH"})
"""These are copied into a shell, where a line break would change their meaning."""
WORD = re.compile(r' *(?:`[^`]*`|="[^"]*"|[^ ])+')
"""A word with the spaces before it. Code in backticks counts as one, and so does `NAME="a b"`."""


def lay_out(table: Sequence[Sequence[str]], limit: int | None) -> Iterator[list[str]]:
    """Yield the lines of each row of `table`, whose first row is the header.

    `limit` is the available width. If it is None, each row is a single line.
    """
    header = table[0]
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    if limit is None:
        yield from ([format_row(row, widths)] for row in table)
        return
    widths = _fit_columns(table, widths, limit)
    last = len(widths) - 1  # the last column that stays in the row
    margin = " " * sum(width + len(GAP) for width in widths[:last])
    yield [format_row(header[: last + 1], widths)]
    for row in table[1:]:
        first, *rest = _fill(_split(header[last], row[last]), widths[last]) or [""]
        moved = zip(header[last + 1 :], row[last + 1 :], strict=True)
        yield [
            format_row((*row[:last], first), widths),
            *(margin + line for line in rest),
            *(
                DETAIL_INDENT + line
                for line in _format_moved_cells(moved, limit - len(DETAIL_INDENT))
            ),
        ]


def wrap_line(line: str, indent: int, limit: int) -> list[str]:
    """Break a line between words, so that each part fits into `limit` columns.

    The first `indent` characters, such as a label, are never broken, and the following lines are
    indented by as much. A word or command that is too long for that is indented less, or else
    exceeds the `limit`.
    """
    if len(line) <= limit:
        return [line]
    first, *rest = _fill(WORD.findall(line[indent:]), limit - indent) or [""]
    can_break_at_indent = line[indent - 1 : indent] == " "
    if len(first) > limit - indent and can_break_at_indent:
        # Even the first word does not fit, so it moves to a line of its own.
        first, rest = "", [first.lstrip(), *rest]
    head = (line[:indent] + first).rstrip()
    indented = (" " * max(0, min(indent, limit - len(text))) + text for text in rest)
    return [head, *indented] if head else [*indented]


def format_row(cells: Sequence[str], widths: Sequence[int]) -> str:
    """Pad cells to fixed widths. An oversized cell shifts the following cells to the right."""
    return GAP.join(cell.ljust(width) for cell, width in zip(cells, widths, strict=True)).rstrip()


def _fit_columns(table: Sequence[Sequence[str]], widths: list[int], limit: int) -> list[int]:
    """Return the widths of the leading columns that fit. The last of them may need wrapping."""
    remaining = limit
    for index, (name, width) in enumerate(zip(table[0], widths, strict=True)):
        if index > 0 and width > remaining:  # The first column always stays.
            words = (word.lstrip() for row in table for word in _split(name, row[index]))
            can_wrap = remaining >= max([WRAPPED_WIDTH_MIN, *map(len, words)])
            return [*widths[:index], remaining] if can_wrap else widths[:index]
        remaining -= width + len(GAP)
    return widths


def _format_moved_cells(cells: Iterable[tuple[str, str]], limit: int) -> list[str]:
    """Format cells as `column: value`. Short ones share a line."""
    lines: list[str] = []
    for name, cell in cells:
        if not cell:
            continue
        words = _split(name, f"{name.lower()}: {cell}" if name else cell)
        if lines and len(joined := lines[-1] + GAP + "".join(words)) <= limit:
            lines[-1] = joined
        else:
            lines += _fill(words, limit)
    return lines


def _split(column: str, text: str) -> list[str]:
    """Split a cell into words, between which a line may break. A verbatim cell is one word."""
    return [text] if column in VERBATIM_COLUMNS else WORD.findall(text.rstrip())


def _fill(words: Sequence[str], limit: int) -> list[str]:
    """Join words, each with its leading spaces, into as few lines of width `limit` as possible."""
    lines = list(words[:1])
    for word in words[1:]:
        if len(lines[-1]) + len(word) <= limit:
            lines[-1] += word
        else:
            lines.append(word.lstrip())
    return lines

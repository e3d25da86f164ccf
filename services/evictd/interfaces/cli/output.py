"""The `-o` option, and printing results to stdout and notices to stderr."""

from collections.abc import Callable

import click

from evictd.interfaces.cli.parameter_types import Choice, Command
from evictd.interfaces.views.text.formatting import STRUCTURED, Output, format_document

OUTPUT_ALIASES = {"yml": "yaml", "text": "table", "wide": "table"}
"""`wide` means `table` only in commands that have no additional columns."""


def print_notice(text: str) -> None:
    """Print a message to stderr, keeping stdout for results."""
    click.echo(text, err=True)


def output_option(*outputs: str) -> Callable[[Command], Command]:
    """Add `-o` with the given output formats, or with all formats if none are given."""
    return click.option(
        "-o",
        "--output",
        type=Choice(outputs or Output, OUTPUT_ALIASES),
        default=Output.TABLE.value,
        help="Output format. JSON and YAML are stable; tables may change.",
    )


def print_result(output: str, document: object, *lines: str) -> None:
    """Print `document` for JSON and YAML output, and `lines` otherwise."""
    for line in (format_document(document, output),) if output in STRUCTURED else lines:
        click.echo(line)

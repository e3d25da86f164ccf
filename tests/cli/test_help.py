"""Every command has help text and is documented in docs/commands.md."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import click
import pytest
from click.testing import Result

from evictd.cli.commands import SUBCOMMANDS, evictd

Run = Callable[..., Result]
DOCUMENT = (Path(__file__).parents[2] / "docs" / "commands.md").read_text()


@pytest.mark.parametrize("subcommand", SUBCOMMANDS)
def test_command_has_help_and_documentation(run: Run, subcommand: str) -> None:
    result = run(subcommand, "--help")
    assert result.exit_code == 0
    assert result.stdout.startswith("Usage: evictd ")
    assert f"`evictd {subcommand}" in DOCUMENT


def test_documented_commands_exist() -> None:
    named = set(re.findall(r"`evictd ([a-z-]+)", DOCUMENT))
    assert named <= set(SUBCOMMANDS)


def list_options(command: click.Command) -> Iterator[str]:
    """Yield the long options of a command and of its subcommands."""
    for parameter in command.params:
        yield from (name for name in parameter.opts if name.startswith("--"))
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            yield from list_options(subcommand)


@pytest.mark.parametrize("subcommand", SUBCOMMANDS)
def test_options_are_documented(subcommand: str) -> None:
    command = evictd.get_command(click.Context(evictd), subcommand)
    assert command is not None
    documented = re.findall(r"`(--[a-z-]+)", DOCUMENT)
    assert [name for name in list_options(command) if name not in documented] == []


def test_summaries_end_with_a_period() -> None:
    assert all(subcommand.summary.endswith(".") for subcommand in SUBCOMMANDS.values())


def test_help_starts_with_the_everyday_commands_and_lists_each_once(run: Run) -> None:
    names = re.findall(r"^  ([a-z][a-z-]+)  ", run("--help").stdout, re.MULTILINE)
    assert names[:3] == ["status", "doctor", "init"]
    assert sorted(names) == sorted(SUBCOMMANDS)

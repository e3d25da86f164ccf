"""`--help` is the reference for commands and options, so it must describe each one."""

import re
from collections.abc import Callable, Iterator

import click
import pytest
from click.testing import Result

from evictd.interfaces.cli.commands import SUBCOMMANDS, evictd

Run = Callable[..., Result]


@pytest.mark.parametrize("subcommand", SUBCOMMANDS)
def test_command_has_help(run: Run, subcommand: str) -> None:
    result = run(subcommand, "--help")
    assert result.exit_code == 0
    assert result.stdout.startswith("Usage: evictd ")


def list_undescribed(command: click.Command) -> Iterator[str | None]:
    """Yield the name of the command, and of each option or subcommand, that has no help text."""
    options = [parameter for parameter in command.params if isinstance(parameter, click.Option)]
    yield from (item.name for item in (command, *options) if item.hidden or not item.help)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            yield from list_undescribed(subcommand)


@pytest.mark.parametrize("subcommand", SUBCOMMANDS)
def test_help_describes_every_option(subcommand: str) -> None:
    command = evictd.get_command(click.Context(evictd), subcommand)
    assert command is not None
    assert list(list_undescribed(command)) == []


def test_summaries_end_with_a_period() -> None:
    assert all(subcommand.summary.endswith(".") for subcommand in SUBCOMMANDS.values())


def list_commands(result: Result) -> list[str]:
    return re.findall(r"^  ([a-z][a-z-]+)  ", result.stdout, re.MULTILINE)


@pytest.mark.parametrize("word", ["--help", "help"])
def test_default_help_is_short_and_leads_to_the_full_one(run: Run, word: str) -> None:
    result = run(word)
    names = list_commands(result)
    assert len(set(names)) == len(names) <= 20
    assert {"status", "up", "request"} <= set(names)
    assert "evictd help --all" in result.stdout


def test_full_help_starts_with_the_everyday_commands_and_lists_each_once(run: Run) -> None:
    names = list_commands(run("help", "--all"))
    assert names[:3] == ["status", "doctor", "init"]
    assert sorted(names) == sorted(SUBCOMMANDS)

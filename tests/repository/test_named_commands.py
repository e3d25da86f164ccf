"""Every evictd command that the manual, an alert or a message recommends exists."""

import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from evictd.interfaces.cli.commands import SHORTCUTS, evictd
from evictd.interfaces.cli.resource_selection import ALIASES, KINDS

ROOT = Path(__file__).parents[2]
SOURCES = (
    "README.md",
    "SECURITY.md",
    "docs/**/*.md",
    "deploy/**/*",
    "examples/*",
    "services/**/*.py",
)
IN_BACKTICKS = re.compile(r"`(?:sudo )?evictd\s+([a-z][^`]*)`")
CODE_BLOCK = re.compile(r"^```(?:sh|console)\n(.*?)^```", re.MULTILINE | re.DOTALL)
SHELL_LINE = re.compile(r"^(?:\$ )?(?:sudo )?evictd +([a-z].*)", re.MULTILINE)
END_OF_COMMAND = re.compile(r"\s(?:[|>#&;]|--\s)")
WORD = re.compile("[a-z][a-z-]*")


def find_commands(text: str) -> Iterator[str]:
    yield from IN_BACKTICKS.findall(text)
    for block in CODE_BLOCK.findall(text):
        yield from SHELL_LINE.findall(block)


def find_unknown_word(line: str) -> str | None:
    """Return the first subcommand, resource type or long option that the CLI does not have."""
    words = END_OF_COMMAND.split(line)[0].split()
    words[:1] = SHORTCUTS.get(words[0], words[:1])
    command: click.Command | None = evictd
    while isinstance(command, click.Group) and words and WORD.fullmatch(words[0]):
        name = words.pop(0)
        if (command := command.get_command(click.Context(command), name)) is None:
            return name
    takes_kind = command.name in ("get", "describe") and words and WORD.fullmatch(words[0])
    if takes_kind and words[0] not in (*KINDS, *ALIASES, "all"):
        return words[0]
    known = {name for item in command.params for name in (*item.opts, *item.secondary_opts)}
    options = re.findall(r"(?<!\S)--[a-z-]+", " ".join(words))
    return next((name for name in options if name not in (*known, "--help")), None)


def test_named_commands_exist() -> None:
    paths = [path for pattern in SOURCES for path in ROOT.glob(pattern)]
    files = [path for path in paths if path.is_file() and path.suffix != ".pyc"]
    commands = {
        (str(file.relative_to(ROOT)), line)
        for file in files
        for line in find_commands(file.read_text(errors="replace"))
    }
    assert {"docs/operating/monitoring.md", "deploy/prometheus/alerts.yml"} <= {
        file for file, _ in commands
    }
    assert sorted(entry for entry in commands if find_unknown_word(entry[1])) == []


@pytest.mark.parametrize(
    ("line", "word"),
    [("get stopped", "stopped"), ("fleet join", "join"), ("hold 1h --all-nodes", "--all-nodes")],
)
def test_unknown_word_is_found(line: str, word: str) -> None:
    assert find_unknown_word(line) == word

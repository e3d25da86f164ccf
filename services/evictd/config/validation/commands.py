"""Find commands that cannot work, and write the form that does.

A command is a list of arguments, and gets no shell. Its program may be in another container, so
only its text is checked. A form that has a plausible valid use causes no warning.
"""

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from evictd.config.errors import KeyPath, Note
from evictd.core.text.redaction import redact_arguments
from evictd_schemas.configuration import Configuration

CORRECTIONS_MAX = 4
"""A correction can reveal another mistake, as in `[CMD nginx -s reload]`."""
SHOWN_CHARACTERS_MAX = 1000

SHELLS = frozenset(("sh", "ash", "bash", "dash", "ksh", "zsh"))
BUILTINS = frozenset(
    (".", "cd", "eval", "exec", "exit", "export", "set", "source", "ulimit", "umask", "unset")
)
INTERPRETERS = frozenset(("[", "envsubst", "expr", "ssh", "test", "tmux", "tr", "watch"))
"""Programs that give shell syntax in their arguments a meaning of their own."""
FILE_TOOLS = frozenset(("cat", "chmod", "chown", "cp", "mv", "rm", "rmdir", "touch", "truncate"))
"""Programs that take file names, and never patterns."""
SEPARATOR_OPTIONS = frozenset(("-d", "-F", "--delimiter", "--separator", "grep"))
"""The argument after one of these is data, even if it looks like an operator."""
FIND_ACTIONS = frozenset(("-exec", "-execdir", "-ok", "-okdir"))

OPERATOR = re.compile(r"&&?|\|\|?|;|<|[12&]?>>?(&[12]|/\S+)?")
EXPANSION = re.compile(
    r"\$[A-Z_][A-Z0-9_]*|\$\{\w+\}|\$\([a-z]+( .*)?\)|[^\s$'\"]*\$\{?EVICTION_\S*"
)
ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
SHELL_SYNTAX = re.compile(r"[|&;<>$`*\n]|(^|\s)~/")
ARGUMENT_START = re.compile(r"""\s(--?\w|[/$"'<>|]|&&|\.\.?/|\w+://)""")
"""What follows a space in a command line, but hardly in the name of a file."""
COMPLETE_PROGRAM = re.compile(
    r"(/usr)?/s?bin/[^/\s]+\s|/usr/local/s?bin/[^/\s]+\s[^./]*$|\S+\.(sh|py|js|rb|pl|php)\s"
)
JOINED_OPTION = re.compile(r"-[A-Za-z] [\w/][\w/.:-]*|--\w[\w-]* \S.*")
USES_PARAMETERS = re.compile(
    r"\$\{?[#!]?[0-9@*#]|\b(getopts|shift|source|argv)\b|(^|[\s;])\.\s|\bfor \w+[;\s]+do\b"
)
WORD_GAP = re.compile(r"(?<!\(not) | (?!shown\))")
"""A space, except the one in the placeholder for a credential."""
PLAIN_ITEM = re.compile(r"(?!(null|Null|NULL|-)$)[\w/.+-][\w/.+=@-]*")

Command = tuple[str, ...]


class Mistake(NamedTuple):
    reason: str
    corrected: Command


def command_problems(arguments: Sequence[str], example: str) -> Iterator[str]:
    """Yield the reasons why a list of arguments is invalid."""
    if not arguments or not arguments[0].strip():
        yield f"the first item must name a program, as in {example}"
    if any("\0" in argument for argument in arguments):
        yield "must not contain a NUL character"


def warn_about_commands(configuration: Configuration) -> Iterator[Note]:
    """Warn about each command that cannot work, with its corrected form."""
    for path, command in _list_commands(configuration):
        if (first := _find_mistake(command)) is None:
            continue
        corrected = first.corrected
        for _ in range(CORRECTIONS_MAX):
            corrected = further.corrected if (further := _find_mistake(corrected)) else corrected
        yield path, f"{first.reason}; write {_format_command(corrected)}"


def _list_commands(configuration: Configuration) -> Iterator[tuple[KeyPath, Command]]:
    for pattern, workload in configuration.workloads.items():
        yield ("workloads", pattern, "reloadCommand"), workload.reload_command or ()
    for index, entry in enumerate(configuration.responders):
        yield ("responders", index, "exec"), entry.exec
        yield ("responders", index, "command"), entry.command
        yield ("responders", index, "undo"), entry.undo


def _find_mistake(command: Command) -> Mistake | None:
    if not command or not command[0].strip():
        return None
    if mistake := _check_health_check_prefix(command) or _check_program(command):
        return mistake
    if (script := _find_script(command)) is not None:
        return _check_arguments(command, script) or _check_script(command, script)
    return _check_missing_script_option(command) or _check_arguments(command, len(command))


def _check_health_check_prefix(command: Command) -> Mistake | None:
    prefix, *attached = command[0].split(maxsplit=1)
    rest = (*attached, *command[1:])
    reason = f"{prefix} belongs to Compose's health checks, and is not a program"
    if prefix == "CMD-SHELL":
        return Mistake(reason, ("sh", "-c", _join_script(rest or ("SCRIPT",))))
    return Mistake(reason, rest or ("PROGRAM", "ARGUMENT")) if prefix == "CMD" else None


def _check_program(command: Command) -> Mistake | None:
    program, *rest = command
    if _is_command_line(program) and not (ASSIGNMENT.match(program) and rest):
        reason = "gets no shell, so the whole first item is taken as the name of a program"
        words = _split(program)
        is_shell_call = words is not None and _find_script(words) == len(words) - 1
        if words is None or (SHELL_SYNTAX.search(program) and not is_shell_call):
            return Mistake(reason, ("sh", "-c", _join_script(command)))
        return Mistake(reason, (*words, *rest))
    if ASSIGNMENT.match(program):
        return Mistake("gets no shell, so it cannot start with a variable", ("env", *command))
    if program in BUILTINS:
        reason = f"gets no shell, and {program} is not a program"
        return Mistake(reason, ("sh", "-c", _join_words(command)))
    return None


def _is_command_line(item: str) -> bool:
    """Return whether an item has arguments, as opposed to being a path with spaces."""
    words = item.split()
    if len(words) < 2:
        return False
    return "/" not in words[0] or bool(ARGUMENT_START.search(item) or COMPLETE_PROGRAM.match(item))


def _find_script(command: Command) -> int | None:
    """Return the index at which a shell's `-c` expects its script, also after `env` or `sudo`."""
    shell = next((index for index, item in enumerate(command) if _is_shell(item)), len(command))
    index, has_script = shell + 1, False
    while index < len(command) and re.fullmatch(r"[-+][A-Za-z]+|--[a-z-]*", command[index]):
        letters = "" if command[index].startswith("--") else command[index]
        has_script |= "c" in letters
        index += 2 if letters.endswith(("o", "O")) else 1
    return min(index, len(command)) if has_script else None


def _check_script(command: Command, index: int) -> Mistake | None:
    """Check a shell's script. The items after it become its `$0`, `$1` and so on."""
    shell, rest = command[:index], command[index:]
    if not rest:
        return Mistake("the shell has no script", (*shell, "SCRIPT"))
    script, *parameters = rest
    words = _split(script) or ()
    if len(words) == 1 and not parameters and "$" not in script and _is_command_line(words[0]):
        reason = "the script is quoted twice, so all of it is taken as the name of a program"
        return Mistake(reason, (*shell, words[0]))
    if not parameters or USES_PARAMETERS.search(script):
        return None
    name = parameters[0]
    if len(parameters) == 1 and (len(words) > 1 or name in ("_", "--") or _is_shell(name)):
        return None
    reason = "the shell runs only the first item after -c, and ignores the others"
    if name in ("_", "--"):
        rest = (script, *parameters[1:])
    return Mistake(reason, (*shell, _join_script(rest)))


def _check_missing_script_option(command: Command) -> Mistake | None:
    if not (_is_shell(command[0]) and len(command) > 1):
        return None
    option, _, script = command[1].partition(" ")
    if script and re.fullmatch("-[a-z]*c", option):
        reason = f"{option} and the script must be separate items"
        return Mistake(reason, (command[0], option, script, *command[2:]))
    if not option.startswith("-") and _is_command_line(command[1]) and "." not in command[1][-4:]:
        reason = "without -c, the shell takes the script for the name of a file"
        return Mistake(reason, (command[0], "-c", *command[1:]))
    return None


def _check_arguments(command: Command, end: int) -> Mistake | None:
    """Check the items before `end`, which no shell interprets."""
    if PurePosixPath(command[0]).name in INTERPRETERS:
        return None
    for index, item in enumerate(command[:end]):
        if _needs_shell(command, index):
            effect = f"{item} is only an argument"
            if not OPERATOR.fullmatch(item):
                effect = f"item {index + 1} is not expanded"
            return Mistake(f"gets no shell, so {effect}", ("sh", "-c", _join_words(command)))
        if index and JOINED_OPTION.fullmatch(item) and not command[index - 1].startswith("-"):
            option, _, value = item.partition(" ")
            corrected = (*command[:index], option, value, *command[index + 1 :])
            return Mistake(f"{option} and its value must be separate items", corrected)
    return None


def _needs_shell(command: Command, index: int) -> bool:
    item, before = command[index], command[:index]
    if item == ";" and not FIND_ACTIONS.isdisjoint(before):
        return False
    if item in ("|", ";") and not SEPARATOR_OPTIONS.isdisjoint(before[-1:]):
        return False
    is_file = not index or PurePosixPath(command[0]).name in FILE_TOOLS
    if is_file and ("*" in item or item.startswith("~/")):
        return True
    return bool(OPERATOR.fullmatch(item) or EXPANSION.fullmatch(item))


def _is_shell(item: str) -> bool:
    return item.rpartition("/")[2] in SHELLS


def _split(line: str) -> Command | None:
    """Split a line as a shell does, or return None if its quotes are unbalanced."""
    try:
        return tuple(shlex.split(line))
    except ValueError:
        return None


def _join_script(items: Command) -> str:
    """Join the beginning of a script and the words that were meant to continue it."""
    return f"{items[0]} {_join_words(items, start=1)}".strip()


def _join_words(command: Command, start: int = 0) -> str:
    """Write arguments as a script, and quote those that the shell must not interpret."""
    return " ".join(
        item if _needs_shell(command, index) else shlex.quote(item)
        for index, item in enumerate(command)
        if index >= start
    )


def _format_command(command: Command) -> str:
    """Write a command as a YAML list, without the credentials that `config show` hides."""
    items = (" ".join(redact_arguments(WORD_GAP.split(item))) for item in redact_arguments(command))
    text = f"[{', '.join(map(_format_item, items))}]"
    return text if len(text) <= SHOWN_CHARACTERS_MAX else f"{text[:SHOWN_CHARACTERS_MAX]}..."


def _format_item(item: str) -> str:
    if PLAIN_ITEM.fullmatch(item):
        return item
    if '"' in item and "'" not in item and item.isprintable():
        return f"'{item}'"
    return json.dumps(item, ensure_ascii=not item.isprintable())

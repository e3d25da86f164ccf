"""Find the program that a container's command runs, behind its wrappers and its shell."""

import re
import shlex
from collections.abc import Sequence
from itertools import dropwhile, groupby

SHELLS = frozenset({"sh", "ash", "bash", "busybox", "dash", "fish", "ksh", "mksh", "zsh"})
WRAPPER = re.compile(r"tini(-static)?|(dumb|docker)-init|catatonit|env|exec|nice|setpriv|do|then")
"""A program or a shell keyword that is followed by its own options, and then by a command."""
USER_SWITCHES = frozenset({"gosu", "su-exec"})
SHELL_FILLERS = frozenset({"done", "fi", "sleep", "tail", "wait"})
"""These end a block of a script, or only keep the shell alive."""
SEPARATORS = frozenset({";", "&", "&&", "||"})
SCRIPT_OPTION = re.compile(r"-[a-z]*c")
WORDS_MAX = 200
SCRIPT_LENGTH_MAX = 4_000
NESTING_MAX = 8


def find_program(command: Sequence[str]) -> str:
    """Return the file name of the program that keeps running; empty if the command hides it."""
    words = list(command[:WORDS_MAX])
    for _ in range(NESTING_MAX):
        if not words:
            break

        program = words[0].rpartition("/")[2]
        arguments = words[1:]
        if program in SHELLS:
            words = _read_shell_arguments(arguments)
        elif program in USER_SWITCHES:
            words = arguments[1:]
        elif WRAPPER.fullmatch(program) or "=" in words[0]:
            words = list(dropwhile(_is_option, arguments))
        elif program.startswith("wait-for") and "--" in arguments:
            words = arguments[arguments.index("--") + 1 :]
        elif "entrypoint" in program:
            words = arguments
        else:
            # An entry point passes options on to its default program, which only it knows.
            return "" if _is_option(words[0]) else program
    return ""


def has_script(command: Sequence[str]) -> bool:
    """Whether a command has a shell, or any script but the entry point of an official image."""
    names = {word.rpartition("/")[2] for word in command[:WORDS_MAX]} - {"docker-entrypoint.sh"}
    return any(name in SHELLS or name.endswith(".sh") or "entrypoint" in name for name in names)


def _is_option(word: str) -> bool:
    return word.startswith("-")


def _read_shell_arguments(arguments: list[str]) -> list[str]:
    """Return the last command of the script after `-c`, or else the script file's command."""
    rest = list(dropwhile(_is_option, arguments))
    options = arguments[: len(arguments) - len(rest)]
    if not rest or not any(map(SCRIPT_OPTION.fullmatch, options)):
        return rest

    script = rest[0][-SCRIPT_LENGTH_MAX:].replace("\\\n", " ").replace("\n", " ; ")
    lexer = shlex.shlex(script, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    lexer.commenters = ""
    try:
        groups = [list(words) for _, words in groupby(lexer, SEPARATORS.__contains__)]
    except ValueError:  # A quote is not closed.
        return []
    commands = [words for words in groups if words[0] not in SEPARATORS | SHELL_FILLERS]
    return commands[-1] if commands else []

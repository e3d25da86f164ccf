"""Parse the environment variables and flags that override the configuration file.

`EVICTD_` plus a top-level key in capitals sets that key, with or without underscores between its
words. The suffix `_FILE` reads the value from a file, which keeps secrets out of process listings.
Values use YAML syntax; signal maps may also use kubelet flag syntax, and lists may be
comma-separated. An empty variable is ignored.
"""

import re
from collections import abc
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from msgspec import inspect

from evictd.config.errors import ConfigProblem, ConfigurationError, SourceLocation
from evictd.config.kubelet.flags import SEPARATORS, signal_map
from evictd.config.parser import Items, Mapping, Node, Scalar, is_blank, parse_document
from evictd.config.referenced_files import ReferencedFiles
from evictd.core.errors import HostError
from evictd.core.text.spelling import did_you_mean
from evictd.core.type_info import type_info
from evictd_schemas.configuration import Configuration

PREFIX = "EVICTD_"
FILE_SUFFIX = "_FILE"
NON_CONFIG_VARIABLES = (
    "EVICTD_CONFIG",
    "EVICTD_CONFIG_COPY",
    "EVICTD_ENGINE_USER",
    "EVICTD_FOLDER",
    "EVICTD_GATEWAY_ADDRESS",
    "EVICTD_GATEWAY_PORT",
    "EVICTD_IMAGE",
    "EVICTD_IMAGEFS",
    "EVICTD_KEEP_LAST_VALID_CONFIG",
    "EVICTD_LOCAL_CONFIG",
    "EVICTD_LOG_FORMAT",
    "EVICTD_OOM_SCORE_ADJ",
    "EVICTD_PORT",
    "EVICTD_QUIET_STARTUP",
    "EVICTD_SINGLE_CONTAINER",
    "EVICTD_STACK_BROKER",
    "EVICTD_WORKER_STATE",
)
"""Environment variables used by the CLI and the Compose files that are not configuration keys."""
SECRET_BYTES_MAX = 65_536
"""Limits how much is read from the file named by a `_FILE` variable."""
VERBATIM = ("brokerUser", "brokerPassword")
"""Keys whose value is never interpreted: `null` and `~` are valid passwords."""
BROKER_KEYS = frozenset(("broker", "brokerTls", *VERBATIM))
CONNECTION_KEYS = BROKER_KEYS | {"bridge", "gateway", "homeAssistant"}
"""Keys that can hold a login or TLS settings, so that an emptied file would weaken a connection."""
WORD_START = re.compile(r"(?<=[a-z])(?=[A-Z])|(?=[A-Z][a-z])")
"""Matches between the words of a key such as `imageGCHighThresholdPercent`."""
FLOW_LIST = re.compile(r"""\[([^\[\]]*|\s*["'].*)\]""")
"""A YAML list such as `[a, b]`, as opposed to a pattern such as `[ab]-*`."""


def parse_environment(
    variables: abc.Mapping[str, str], files: ReferencedFiles | None = None
) -> tuple[Mapping, tuple[ConfigProblem, ...]]:
    """Return the settings from `EVICTD_*` variables, and a warning for each one that is ignored."""
    keys, files = _map_variables(), files or ReferencedFiles()
    entries: dict[str, tuple[Scalar, Node]] = {}
    warnings = []
    for variable, text in sorted(variables.items()):
        if not text or not variable.startswith(PREFIX) or variable in NON_CONFIG_VARIABLES:
            continue
        location = SourceLocation(source=f"environment {variable}")
        is_file = variable not in keys
        name = keys.get(variable.removesuffix(FILE_SUFFIX) if is_file else variable)
        if name is None:
            warnings.append(
                ConfigProblem(
                    location=location,
                    path=(),
                    text=f"unknown variable{did_you_mean(variable, keys)}",
                )
            )
        elif name in entries:
            ignored = f"is ignored because {entries[name][0].location} also sets {name}; unset one"
            warnings.append(ConfigProblem(location=location, path=(), text=ignored))
        elif name not in files.omitted:
            read = partial(_read_value_file, key=name, location=location)
            value = files.read(Path(text), read) if is_file else text
            entries[name] = _parse_entry(name, value, location)
    settings = Mapping(
        location=SourceLocation(source="environment"), entries=tuple(entries.values())
    )
    return settings, tuple(warnings)


def list_value_files(variables: abc.Mapping[str, str]) -> dict[str, str]:
    """Map each top-level key that a `_FILE` variable sets to that file's absolute path."""
    return {
        key: str(Path(path).absolute())
        for variable, key in _map_variables().items()
        if (path := variables.get(variable + FILE_SUFFIX))
    }


def select_variables(variables: abc.Mapping[str, str], key: str) -> dict[str, str]:
    """Return the variables that set one top-level key."""
    keys = _map_variables()
    return {
        name: text
        for name, text in variables.items()
        if keys.get(name.removesuffix(FILE_SUFFIX)) == key
    }


def _map_variables() -> dict[str, str]:
    """Map both spellings of each variable to its top-level key."""
    joined = {f"{PREFIX}{name.upper()}": name for name in _top_level_syntax()}
    return joined | {
        PREFIX + WORD_START.sub("_", name).upper(): name for name in _top_level_syntax()
    }


def parse_flags(flags: abc.Mapping[str, str | None]) -> Mapping:
    """Convert command line values, indexed by top-level key, to a configuration tree."""
    entries = tuple(
        _parse_entry(name, text, SourceLocation(source=f"flag --{name}"))
        for name, text in flags.items()
        if text is not None
    )
    return Mapping(location=SourceLocation(source="command line"), entries=entries)


def _parse_entry(name: str, text: str, location: SourceLocation) -> tuple[Scalar, Node]:
    key = Scalar(location=location, text=name, plain=True)
    return key, _parse_value(
        name, Scalar(location=location, text=text, plain=not (text and name in VERBATIM))
    )


def _parse_value(name: str, scalar: Scalar) -> Node:
    kind = _top_level_syntax()[name]
    if name in SEPARATORS and "{" not in scalar.text:
        return signal_map(name, scalar)
    if kind == "list" and not FLOW_LIST.fullmatch(scalar.text):
        texts = [part.strip() for part in scalar.text.split(",") if part.strip()]
        items = tuple(Scalar(location=scalar.location, text=text, plain=True) for text in texts)
        return Items(location=scalar.location, items=items)
    if kind != "value":
        return _relocate(parse_document(scalar.text, scalar.location.source), scalar.location)
    return scalar


def _relocate(node: Node, location: SourceLocation) -> Node:
    """Set the source location of every node in a YAML tree parsed from a variable or flag.

    Errors then name that variable or flag instead of a line number inside its value.
    """
    match node:
        case Scalar():
            return replace(node, location=location)
        case Items(items=items):
            return Items(
                location=location, items=tuple(_relocate(item, location) for item in items)
            )
        case Mapping(entries=entries):
            relocated = tuple(
                (
                    Scalar(location=location, text=key.text, plain=key.plain),
                    _relocate(value, location),
                )
                for key, value in entries
            )
            return Mapping(location=location, entries=relocated)


def _read_value_file(path: Path, key: str, location: SourceLocation) -> str:
    try:
        with path.open(encoding="utf-8-sig") as file:
            text = file.read(SECRET_BYTES_MAX).strip()
    except (OSError, UnicodeDecodeError) as error:
        raise HostError(f"{location}: cannot read {path}: {error}") from error
    is_empty = not text if key in VERBATIM else is_blank(text)
    if "\0" in text or (is_empty and key in CONNECTION_KEYS):
        fault = "is empty" if is_empty else "contains NUL bytes"
        problem = f"{path} {fault}; restore it, or unset the variable"
        raise ConfigurationError([ConfigProblem(location=location, path=(), text=problem)])
    return text


@cache
def _top_level_syntax() -> dict[str, str]:
    """Map each top-level key to its syntax in a variable or flag: value, list or document."""
    information = type_info(Configuration)
    assert isinstance(information, inspect.StructType)  # noqa: S101 - Configuration is a Struct
    return {item.encode_name: _syntax_for_type(item.type) for item in information.fields}


def _syntax_for_type(kind: inspect.Type) -> str:
    kinds = kind.types if isinstance(kind, inspect.UnionType) else (kind,)
    for item in kinds:
        if isinstance(item, inspect.VarTupleType):
            return "list" if isinstance(item.item_type, inspect.StrType) else "document"
        if isinstance(item, inspect.StructType | inspect.DictType):
            return "document"
    return "value"

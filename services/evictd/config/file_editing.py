"""Change settings in a configuration file, keeping its other settings and its comments."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from textwrap import indent
from typing import Any

import yaml

from evictd.config.parser import is_blank
from evictd.config.yaml_loader import Loader
from evictd.core.errors import InputError

Settings = Mapping[tuple[str, ...], Any]
"""Values by key path, such as `("bridge", "password")`."""
NULL_TAG = "tag:yaml.org,2002:null"


def read_setting(text: str, path: Sequence[str]) -> Any:
    """Return the value at a key path, or None if it is not set. Raises `InputError`."""
    value = _load(text)
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def replace_settings(text: str, settings: Settings) -> str:
    """Return YAML or JSON text with `settings` applied.

    Raises `InputError` if the text is invalid, or if any other value would change with them.
    """
    for path, value in settings.items():
        if read_setting(text, path) != value:
            expected = _merge(_load(text), path, value)
            text = _splice(text, path, value)
            if _load(text) != expected:
                raise InputError(f"{'.'.join(path)} is repeated, or shared through a YAML anchor")
    return text


def add_entries(text: str, section: str, lines: Sequence[str], comment: str = "") -> str:
    """Return the text with `lines` of YAML at the start of a top-level mapping such as `workloads`.

    `comment` precedes the section if it is new. JSON and flow style get the values without their
    comments. Raises `InputError` like `replace_settings`.
    """
    added, document = _load("\n".join(lines)), {} if is_blank(text) else _load(text)
    # An entry without a value is ignored, so a new one replaces it.
    existing = document.get(section) or {}
    expected = {**document, section: {**existing, **added}}
    edited = _insert_lines(text, section, lines, comment)
    with suppress(InputError):
        if existing.keys().isdisjoint(added) and _load(edited) == expected:
            return edited
    return replace_settings(text, {(section, key): value for key, value in added.items()})


def _insert_lines(text: str, section: str, lines: Sequence[str], comment: str) -> str:
    newline = "\r\n" if "\r\n" in text else "\n"
    if is_blank(text):
        text = "".join(line for line in text.splitlines(keepends=True) if line.lstrip()[:1] == "#")
    text = text if text.endswith("\n") or not text else text + newline
    root = yaml.compose(text, Loader)
    entries = root.value if isinstance(root, yaml.MappingNode) else ()
    for key, value in entries:
        if key.value == section and isinstance(value, yaml.MappingNode) and value.value:
            column = value.value[0][0].start_mark.column
            position = text.index("\n", key.end_mark.index) + 1
            inserted = "".join(f"{' ' * column}{line}{newline}" for line in lines)
            return text[:position] + inserted + text[position:]
        if key.value == section and value.tag == NULL_TAG:
            # Drop a written `null`, but keep the comment that follows it.
            start, end = value.start_mark.index, value.end_mark.index
            text = text[:start].rstrip(" ") + text[end:] if value.value else text
            position = text.index("\n", key.end_mark.index) + 1
            margin = " " * (key.start_mark.column + 2)
            inserted = "".join(f"{margin}{line}{newline}" for line in lines)
            return text[:position] + inserted + text[position:]
        if key.value == section:
            return text
    block = ("", *comment.splitlines(), f"{section}:", *(f"  {line}" for line in lines))
    return text + "".join(line + newline for line in block)


def _load(text: str) -> Any:
    try:
        return yaml.load(text, Loader)  # noqa: S506 - a SafeLoader
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        # PyYAML's message quotes the line, which may hold the password.
        mark = getattr(error, "problem_mark", None)
        location = "" if mark is None else f" at line {mark.line + 1}"
        raise InputError(f"invalid YAML{location}") from error


def _merge(document: Any, path: Sequence[str], value: Any) -> Any:
    if not path:
        return value
    mapping = document if isinstance(document, dict) else {}
    return {**mapping, path[0]: _merge(mapping.get(path[0]), path[1:], value)}


def _splice(text: str, path: Sequence[str], value: Any) -> str:
    """Replace the text of one value, or insert its key at the start of the closest mapping."""
    node = yaml.compose(text, Loader)
    if not isinstance(node, yaml.MappingNode):
        raise InputError("expected a mapping of settings")
    column = 0
    while path and isinstance(node, yaml.MappingNode) and node.value:
        first = node.value[0][0].start_mark
        child = next((item for key, item in node.value if key.value == path[0]), None)
        if child is None:
            entry = f"{json.dumps(path[0])}: {json.dumps(_merge(None, path[1:], value))}"
            separator = ", " if node.flow_style else "\n" + " " * first.column
            return text[: first.index] + entry + separator + text[first.index :]
        node, path, column = child, path[1:], first.column
    start, end = node.start_mark.index, node.end_mark.index
    old, new = text[start:end].rstrip(), json.dumps(_merge(None, path, value))
    if not path and isinstance(value, str) and value.endswith("\n") and old.startswith("|\n"):
        new = "|\n" + indent(value, " " * (column + 2)).rstrip()
    return text[:start] + (new if old else f" {new}") + text[start + len(old) :]

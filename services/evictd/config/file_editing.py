"""Change settings in a configuration file, keeping its other settings and its comments.

Each edit changes the text in place. The result is then parsed again and compared with the expected
values, so that an unusual layout or a YAML anchor cannot change another setting.
"""

import json
import re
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


def append_settings(text: str, block: str) -> str:
    """Return the text with a `block` of commented top-level settings at its end.

    JSON and flow style get the values without their comments. Raises `InputError` like
    `replace_settings`.
    """
    if is_blank(text):
        newline = _find_newline(text)
        return _keep_comments(text + newline) + block.replace("\n", newline)
    added = _load(block)
    edited = text + f"\n{block}".replace("\n", _find_newline(text))
    with suppress(InputError):
        if added.keys().isdisjoint(document := _load(text)) and _load(edited) == document | added:
            return edited
    return replace_settings(text, {(key,): value for key, value in added.items()})


def remove_settings(text: str, keys: Sequence[str]) -> str:
    """Return the text without the lines of these top-level keys.

    A key stays if other settings share its lines or its YAML anchors, or if it is the only one.
    """
    for key in keys:
        root = yaml.compose(text, Loader)
        entries = root.value if isinstance(root, yaml.MappingNode) else ()
        name, value = next((item for item in entries if item[0].value == key), (None, None))
        if name is None or value is None:
            continue
        end = _find_end_of_content(text, value.end_mark.index)
        before = text[: name.start_mark.index - name.start_mark.column]
        after = text[end - 1 :].partition("\n")[2]
        edited = before + (after.lstrip("\r\n") if before.endswith(("\n\n", "\n\r\n")) else after)
        with suppress(InputError):
            if _load(edited) == {
                other: item for other, item in _load(text).items() if other != key
            }:
                text = edited
    return text


def _keep_comments(text: str) -> str:
    return "".join(line for line in text.splitlines(keepends=True) if line.lstrip()[:1] == "#")


def add_entries(
    text: str, section: str, lines: Sequence[str], comment: str = "", *, before: str | None = None
) -> str:
    """Return the text with `lines` of YAML added to a top-level mapping such as `workloads`.

    They go before the key `before`, or else at the end. `comment` precedes the section if it is
    new. JSON and flow style get the values without their comments. Raises `InputError` like
    `replace_settings`.
    """
    added, document = _load("\n".join(lines)), {} if is_blank(text) else _load(text)
    existing = document.get(section) or {}
    # An entry without a value is ignored, so a new one replaces it.
    replaced: Settings = {(section, key): item for key, item in added.items() if key in existing}
    if replaced:
        text = replace_settings(text, replaced)
        rest = [line for line in lines if existing.keys().isdisjoint(_load(line) or ())]
        return add_entries(text, section, rest, before=before) if rest else text
    edited = _insert_lines(text, section, lines, comment, before)
    with suppress(InputError):
        if _load(edited) == {**document, section: {**existing, **added}}:
            return edited
    if existing:
        raise InputError(
            f"cannot add entries to {section}; write it without YAML anchors, and with LF or CRLF "
            "line endings"
        )
    return replace_settings(text, {(section,): added})


def _insert_lines(
    text: str, section: str, lines: Sequence[str], comment: str, before: str | None
) -> str:
    newline = _find_newline(text)
    if is_blank(text):
        text = _keep_comments(text)
    text = text if text.endswith("\n") or not text else text + newline
    root = yaml.compose(text, Loader)
    entries = root.value if isinstance(root, yaml.MappingNode) else ()
    for key, value in entries:
        if key.value == section and isinstance(value, yaml.MappingNode) and value.value:
            following = next((name for name, _ in value.value if name.value == before), None)
            if value.flow_style:
                return _insert_flow_entries(text, value, lines, following)
            margin = " " * value.value[0][0].start_mark.column
            mark = value.end_mark if following is None else following.start_mark
            position = _skip_indented_comments(text, _find_end_of_content(text, mark.index), margin)
            inserted = "".join(f"{margin}{line}{newline}" for line in lines)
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


def _insert_flow_entries(
    text: str, mapping: yaml.MappingNode, lines: Sequence[str], following: yaml.Node | None
) -> str:
    entries = json.dumps(_load("\n".join(lines)))[1:-1]
    if following is not None:
        position = following.start_mark.index
        return f"{text[:position]}{entries}, {text[position:]}"
    position = mapping.value[-1][1].end_mark.index
    return f"{text[:position]}, {entries}{text[position:]}"


def _find_end_of_content(text: str, index: int) -> int:
    """Return where the last line before `index` ends that is neither blank nor a comment."""
    lines = text[:index].split("\n")
    while lines and lines[-1].lstrip()[:1] in ("", "#"):
        lines.pop()
    return sum(len(line) + 1 for line in lines)


def _skip_indented_comments(text: str, position: int, margin: str) -> int:
    """Move past the comments that are indented under an entry, such as a disabled key."""
    comments = re.compile(rf"(?:(?:[ \t\r]*\n)*{margin}[ \t]+#.*\n)*").match(text, position)
    return comments.end() if comments else position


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


def _find_newline(text: str) -> str:
    return "\r\n" if "\r\n" in text else "\n"


def _format_value(value: Any, *, is_flow: bool) -> str:
    """Return JSON, which is also YAML. In block style, an ordinary word needs no quotes."""
    is_word = isinstance(value, str) and value.isalpha() and yaml.safe_load(value) == value
    return str(value) if is_word and not is_flow else json.dumps(value)


def _splice(text: str, path: Sequence[str], value: Any) -> str:
    """Replace the text of one value, or insert its key at the start of the closest mapping."""
    node = yaml.compose(text, Loader)
    if not isinstance(node, yaml.MappingNode):
        raise InputError("expected a mapping of settings")
    column = 0
    is_flow = True
    while path and isinstance(node, yaml.MappingNode) and node.value:
        first = node.value[0][0].start_mark
        is_flow = bool(node.flow_style)
        child = next((item for key, item in node.value if key.value == path[0]), None)
        if child is None:
            parts = (path[0], _merge(None, path[1:], value))
            entry = ": ".join(_format_value(part, is_flow=is_flow) for part in parts)
            separator = ", " if is_flow else _find_newline(text) + " " * first.column
            return text[: first.index] + entry + separator + text[first.index :]
        node, path, column = child, path[1:], first.column
    start, end = node.start_mark.index, node.end_mark.index
    old = text[start:end].rstrip()
    new = _format_value(_merge(None, path, value), is_flow=is_flow)
    if not path and isinstance(value, str) and value.endswith("\n") and old.startswith("|\n"):
        new = "|\n" + indent(value, " " * (column + 2)).rstrip()
    return text[:start] + (new if old else f" {new}") + text[start + len(old) :]

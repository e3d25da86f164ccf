"""Parse YAML into a tree with source locations, and type-check the tree against a Struct.

PyYAML alone keeps only the last duplicate key, reads `no` as false and `10:30` as 630. Here
duplicates are kept, and a scalar stays a string until its target type is known; it is then read by
YAML 1.2 rules. msgspec alone would stop at the first error and give no line number, so `TreeReader`
collects all type errors with their locations.
"""

import re
import unicodedata
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from msgspec import UNSET, inspect

from evictd.config.disk_signal_names import suggest_disk_signal
from evictd.config.errors import (
    ConfigProblem,
    ConfigurationError,
    KeyPath,
    SourceLocation,
    path_text,
)
from evictd.config.yaml_loader import Loader
from evictd.core import structs
from evictd.core.errors import Bug, InputError
from evictd.core.signals import data_disks
from evictd.core.text.spelling import did_you_mean
from evictd.core.type_info import type_info
from evictd_schemas.configuration import Configuration, Signals, Workload

CONFIGURATION_KEYS = frozenset(item.encode_name for item in structs.fields(Configuration))
FILE_BYTES_MAX = 1 << 20
"""A larger file is unlikely to be a configuration file."""
NODES_MAX = 100_000
"""Bounds the tree size, since YAML aliases can expand a short document without limit."""
DEPTH_MAX = 32
"""Deeper than any valid configuration, and well below Python's recursion limit."""
NEAR_MISS_SIMILARITY = 0.85
"""A key this similar to one of its own section is a typo, even if another section accepts it."""
LISTED_KEYS_MAX = 10
"""An error lists the keys of a section that has at most this many."""

WORD = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])")
TYPE_WORDS = frozenset(
    ("args", "cmd", "command", "commands", "exec", "hook", "on", "script", "url")
)
"""Words that operators add to a key, but that do not select a setting."""
UNDO_SYNONYMS = frozenset(("cancel", "canceled", "resume", "reverse", "revert", "rollback"))

TOO_DEEP = "YAML is nested too deeply or expands to too many values"
MERGE_KEY = "<<"
STANDARD_TAGS = frozenset(
    f"tag:yaml.org,2002:{name}"
    for name in ("str", "int", "float", "bool", "null", "timestamp", "map", "seq", "merge")
)
# These messages do not quote the text, which is often an unquoted password.
TAGGED = "starts with !, which YAML reads as a tag; put the value in quotes"
ANCHOR_ONLY = "starts with & or !, which YAML reads as an anchor or a tag; put the value in quotes"
QUOTED_NAME = re.compile(r"(alias|anchor|tag handle) '.*'")

BLANK_LINE = re.compile(
    r"(?:^|(?<=\r))\ufeff*(?:%YAML [0-9.]+|---|\.\.\.|~|null|Null|NULL)?"
    r"[ \t]*(?:#[^\r\n]*)?(?=\r|$)",
    re.MULTILINE,
)

INVALID_CHARACTERS = re.compile("[\0\ud800-\udfff]")
"""Characters that YAML escapes can produce but that paths, names and messages cannot contain."""
INVALID_CHARACTERS_MESSAGE = "text must not contain a NUL character or an unpaired surrogate"

INTEGER = re.compile(r"[-+]?[0-9]{1,18}")
"""At most 18 digits, so that the integer fits in 64 bits."""
NUMBER_LIMIT = 1e18
"""The same bound for numbers that need not be whole."""
NUMBER = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
BOOLEANS = {
    "true": True,
    "True": True,
    "TRUE": True,
    "false": False,
    "False": False,
    "FALSE": False,
}
"""The boolean spellings of YAML 1.2."""
LEGACY_BOOLEANS = {"yes": "true", "on": "true", "no": "false", "off": "false"}
"""YAML 1.1 booleans, which are rejected with a suggested replacement."""
THRESHOLD_SECTIONS = ("evictionHard", "evictionSoft")
"""Sections in which a nested value such as `enabled: false` gets a hint to use `0%`."""
EXTENSION_PREFIX = "x-"
"""Keys with this prefix are ignored, as in Compose files. They usually hold YAML anchors."""
SAFETY_KEYS = ("protect", "enable")
"""Ignoring an empty value for one of these would make the workload evictable."""
IGNORED = "has no value and is ignored; set one (in quotes if it starts with #) or remove it"
EMPTY_SECTION = "has no entries, so the default applies; add one or remove the key"
EMPTY_SELECTOR = "has no entries, so it matches every workload; add a label or write {}"
EMPTY_ENTRY = "has no value and is ignored; write {} to list it with the default settings"
NUL_BYTES = "contains NUL bytes, which a power failure can leave in a file; restore its content"


@dataclass(frozen=True, kw_only=True)
class Scalar:
    """A YAML scalar as text.

    `plain` means unquoted, so it may also be a number, boolean or null.
    """

    location: SourceLocation
    text: str
    plain: bool
    error: str | None = None
    """Why the value cannot be used. It is reported only if its key is read."""

    @property
    def is_null(self) -> bool:
        """Whether the scalar is null according to YAML 1.2.2, section 10.3.2."""
        return self.plain and self.text in ("", "~", "null", "Null", "NULL")


@dataclass(frozen=True, kw_only=True)
class Mapping:
    """A YAML mapping, with entries in file order and duplicate keys preserved."""

    location: SourceLocation
    entries: tuple[tuple[Scalar, Node], ...]

    def get(self, name: str) -> Node | None:
        """Return the first value with this key, or None."""
        return next((value for key, value in self.entries if key.text == name), None)


@dataclass(frozen=True, kw_only=True)
class Items:
    """A YAML sequence."""

    location: SourceLocation
    items: tuple[Node, ...]


type Node = Scalar | Mapping | Items


class PlainLoader(Loader):
    """A YAML loader that does not infer the types of scalars."""

    yaml_implicit_resolvers: dict[str | None, list[tuple[str, re.Pattern[str]]]] = {}  # noqa: RUF012 - PyYAML's own class attribute


def read_file(file: Path) -> str:
    """Read a UTF-8 file up to one byte past the size limit. Raise `InputError` on failure."""
    try:
        with file.open("rb") as stream:
            return stream.read(FILE_BYTES_MAX + 1).decode("utf-8-sig")
    except OSError as error:
        raise InputError(f"{file}: cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise InputError(f"{file}: is not UTF-8 (byte {error.start})") from error


def check_size(text: str, source: str) -> None:
    """Raise `ConfigurationError` if a file's text exceeds the size limit."""
    if len(text.encode(errors="surrogatepass")) > FILE_BYTES_MAX:
        raise _make_error(
            source, None, f"larger than {FILE_BYTES_MAX} bytes; is this the right file?"
        )


def parse_document(text: str, source: str) -> Node:
    """Parse one YAML document. Raise `ConfigurationError` with the location of a syntax error."""
    return parse_documents(text, source, single=True)[0]


def parse_documents(text: str, source: str, *, single: bool = False) -> list[Node]:
    """Parse a YAML stream. No text gives an empty mapping; `single` allows only one document."""
    check_size(text, source)
    try:
        roots = (
            [yaml.compose(text, PlainLoader)] if single else [*yaml.compose_all(text, PlainLoader)]
        )
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        raise _make_error(source, mark, _describe_yaml_error(error) + _paste_hint(text)) from None
    except yaml.reader.ReaderError as error:
        message = f"character {error.character!r} is not allowed in YAML"
        raise _make_error(source, None, message if error.character else NUL_BYTES) from None
    except RecursionError:
        raise _make_error(source, None, TOO_DEEP) from None
    builder = _TreeBuilder(source)
    documents = [builder.node(root, 0) for root in roots if root is not None]
    return documents or [
        Mapping(location=SourceLocation(source=source, line=1, column=1), entries=())
    ]


def is_blank(text: str) -> bool:
    """Return whether YAML text has nothing but white space, comments and null documents."""
    return BLANK_LINE.sub("", text).strip() == ""


def _is_null(node: Node) -> bool:
    return isinstance(node, Scalar) and node.is_null


def _describe_yaml_error(error: yaml.MarkedYAMLError) -> str:
    parts = (error.context, error.problem)
    text = ", ".join(QUOTED_NAME.sub(r"\1", part) for part in parts if part)
    return f"invalid YAML: {text}{_suggest_yaml_fix(error)}"


def _suggest_yaml_fix(error: yaml.MarkedYAMLError) -> str:
    """Return a hint for a common YAML syntax mistake, or an empty string."""
    if "alias" in f"{error.context} {error.problem}":
        return '; put a name or pattern that starts with * in quotes, such as "*-batch"'
    if "'\\t'" in (error.problem or ""):
        return "; indent YAML with spaces, not tabs"
    if re.match(r"expected ',' or '.', but got '[?:\[{]'", error.problem or ""):
        return "; check the commas and brackets, and put a URL or a value with ?, [ or { in quotes"
    return ""


def _paste_hint(text: str) -> str:
    """Return a hint about no-break spaces or Markdown fences pasted from a web page."""
    for number, line in enumerate(text.splitlines(), start=1):
        if "\N{NO-BREAK SPACE}" in line:
            return f"; line {number} contains a no-break space, replace it with a normal one"
        if line.startswith("```"):
            return f"; remove the Markdown fence in line {number}"
    return ""


def _make_error(source: str, mark: yaml.Mark | None, text: str) -> ConfigurationError:
    return ConfigurationError(
        [ConfigProblem(location=_locate_mark(source, mark), path=(), text=text)]
    )


def _locate_mark(source: str, mark: yaml.Mark | None) -> SourceLocation:
    if mark is None:
        return SourceLocation(source=source)
    return SourceLocation(source=source, line=mark.line + 1, column=mark.column + 1)


class _TreeBuilder:
    """Converts PyYAML nodes to `Node` values, enforcing the depth and size limits."""

    def __init__(self, source: str) -> None:
        self._source = source
        self._count = 0

    def node(self, node: yaml.Node, depth: int) -> Node:
        self._count += 1
        if depth > DEPTH_MAX or self._count > NODES_MAX:
            raise _make_error(self._source, node.start_mark, TOO_DEEP)
        location = _locate_mark(self._source, node.start_mark)
        if (error := _property_error(node)) is not None:
            text = node.value if isinstance(node, yaml.ScalarNode) else ""
            return Scalar(location=location, text=text, plain=False, error=error)
        match node:
            case yaml.MappingNode():
                return Mapping(
                    location=location, entries=_expand_merge_keys(tuple(self._entries(node, depth)))
                )
            case yaml.SequenceNode():
                items = tuple(self.node(item, depth + 1) for item in node.value)
                return Items(location=location, items=items)
            case yaml.ScalarNode() if INVALID_CHARACTERS.search(node.value):
                raise _make_error(self._source, node.start_mark, INVALID_CHARACTERS_MESSAGE)
            case yaml.ScalarNode():
                return Scalar(location=location, text=node.value, plain=node.style is None)
            case _:
                raise Bug(f"PyYAML composed a {type(node).__name__}")

    def _entries(self, node: yaml.MappingNode, depth: int) -> Iterator[tuple[Scalar, Node]]:
        for key, value in node.value:
            name = self.node(key, depth + 1)
            if not isinstance(name, Scalar):
                raise _make_error(
                    self._source, key.start_mark, "a key must be a string, not a list or mapping"
                )
            if name.error is not None:
                raise _make_error(self._source, key.start_mark, f"the key {name.error}")
            yield name, self.node(value, depth + 1)


def _property_error(node: yaml.Node) -> str | None:
    """Detect text that YAML consumed as a tag or an anchor instead of as the value."""
    if node.tag not in STANDARD_TAGS:
        return TAGGED
    is_empty = isinstance(node, yaml.ScalarNode) and node.style is None and not node.value
    return ANCHOR_ONLY if is_empty and node.end_mark.index > node.start_mark.index else None


def _expand_merge_keys(entries: tuple[tuple[Scalar, Node], ...]) -> tuple[tuple[Scalar, Node], ...]:
    """Expand merge keys in place. Explicit keys win, then the earlier of two merged mappings.

    See https://yaml.org/type/merge.html.
    """
    taken = {key.text for key, _ in entries}
    merged: list[tuple[Scalar, Node]] = []
    for key, value in entries:
        if not (key.plain and key.text == MERGE_KEY):
            merged.append((key, value))
            continue
        for source in value.items if isinstance(value, Items) else (value,):
            if not isinstance(source, Mapping):
                text = "<< takes a mapping or a list of mappings, such as *base or [*a, *b]"
                raise ConfigurationError([ConfigProblem(location=key.location, path=(), text=text)])
            merged += [entry for entry in source.entries if entry[0].text not in taken]
            taken.update(name.text for name, _ in source.entries)
    return tuple(merged)


@dataclass
class TreeReader:
    """Type-checks a YAML tree, collecting errors, warnings and the location of each value."""

    problems: list[ConfigProblem] = field(default_factory=list)
    warnings: list[ConfigProblem] = field(default_factory=list)
    locations: dict[KeyPath, SourceLocation] = field(default_factory=dict)

    def read(self, node: Node, kind: inspect.Type, path: KeyPath) -> Any:
        """Convert a node to builtin Python values of type `kind`.

        Return `UNSET` if it is invalid.
        """
        self.locations[path] = node.location
        expected = _unwrap_optional(kind)
        if isinstance(node, Scalar) and node.error is not None:
            return self.reject(node.location, path, node.error)
        if isinstance(node, Scalar) and node.is_null and expected is not kind:
            return self._read_null(node, expected, path)
        match expected:
            case inspect.StructType():
                return self._read_struct(node, expected, path)
            case inspect.DictType(value_type=value_type):
                return self._read_dict(node, value_type, path)
            case inspect.VarTupleType(item_type=item_type) | inspect.ListType(item_type=item_type):
                return self._read_list(node, item_type, path)
            case _:
                return self._read_scalar(node, expected, path)

    def reject(self, location: SourceLocation, path: KeyPath, text: str) -> Any:
        """Record an error and return `UNSET`, so that the value is treated as absent."""
        self.problems.append(ConfigProblem(location=location, path=path, text=text))
        return UNSET

    def _read_null(self, node: Scalar, kind: inspect.Type, path: KeyPath) -> Any:
        """Treat a null YAML value as an unset option, and warn if the value was just left blank.

        For `protect` and `enable`, a blank is an error and an explicit `null` causes a warning.
        """
        if path[-1] in SAFETY_KEYS:
            text = "has no value; write true or false"
            if not node.text:
                return self.reject(node.location, path, text)
        elif path[-1] == "matchLabels":
            text = EMPTY_SELECTOR
        elif not node.text:
            is_section = isinstance(kind, inspect.StructType | inspect.DictType)
            text = (
                EMPTY_SECTION if is_section or isinstance(kind, inspect.VarTupleType) else IGNORED
            )
        else:
            return None
        self.warnings.append(ConfigProblem(location=node.location, path=path, text=text))
        return None

    def _read_struct(self, node: Node, kind: inspect.StructType, path: KeyPath) -> Any:
        fields = {item.encode_name: item for item in kind.fields}
        if not isinstance(node, Mapping):
            return self._reject_shape(node, path, "a mapping", _suggest_section(node, fields))
        values: dict[str, Any] = {}
        for key, value in self._unique_entries(node, path):
            if key.text.startswith(EXTENSION_PREFIX):
                continue
            if key.text not in fields:
                self._reject_unknown_key(key, path, fields)
            elif isinstance(value, Scalar) and value.is_null and _has_default(fields[key.text]):
                self._read_null(value, fields[key.text].type, (*path, key.text))
            elif (read := self._read_entry(key, value, fields[key.text].type, path)) is not UNSET:
                values[key.text] = read
        missing = [name for name, item in fields.items() if item.required and name not in values]
        for name in missing:
            if node.get(name) is None:
                self.reject(node.location, (*path, name), "is missing")
        if not all(isinstance(fields[name].type, inspect.StrType) for name in missing):
            return UNSET
        # Fill in missing required strings so that this entry and its siblings are still validated.
        return values | dict.fromkeys(missing, "")

    def _read_entry(self, key: Scalar, value: Node, kind: inspect.Type, path: KeyPath) -> Any:
        """Type-check the value of one YAML key and convert it to Python values.

        Errors about a nested mapping or list as a whole point to the key's line.
        """
        read = self.read(value, kind, (*path, key.text))
        if read is None and key.text in signal_names():
            return self.reject(value.location, (*path, key.text), "has no value")
        if not isinstance(value, Scalar):
            self.locations[*path, key.text] = key.location
        return read

    def _read_dict(self, node: Node, value_type: inspect.Type, path: KeyPath) -> Any:
        if not isinstance(node, Mapping):
            return self._reject_shape(node, path, "a mapping")
        read = {}
        for key, value in self._unique_entries(node, path):
            if _is_null(value) and isinstance(value_type, inspect.StructType):
                # Listing a workload opts it in, which commenting out `protect` must not do.
                problem = ConfigProblem(
                    location=key.location, path=(*path, key.text), text=EMPTY_ENTRY
                )
                self.warnings.append(problem)
            elif path == ("workloads",) and _is_workload_setting(key.text, value):
                self.reject(
                    key.location, (*path, key.text), _describe_entry_key((*path, "*", key.text))
                )
            else:
                read[key.text] = self._read_entry(key, value, value_type, path)
        return {name: value for name, value in read.items() if value is not UNSET}

    def _read_list(self, node: Node, item_type: inspect.Type, path: KeyPath) -> Any:
        if not isinstance(node, Items):
            hint = "; write a list as [a, b]" if isinstance(node, Scalar) else ""
            return self._reject_shape(node, path, "a list", hint)
        read = [self.read(item, item_type, (*path, index)) for index, item in enumerate(node.items)]
        return UNSET if UNSET in read else read

    def _read_scalar(self, node: Node, kind: inspect.Type, path: KeyPath) -> Any:
        if not isinstance(node, Scalar):
            return self._reject_shape(node, path, "a single value")
        if node.is_null:
            return self.reject(node.location, path, "has no value")
        value = _convert_scalar(node, kind)
        if value is not UNSET:
            return value
        return self.reject(
            node.location, path, f"{node.text!r} is {_describe_mismatch(kind, node.text)}"
        )

    def _reject_shape(self, node: Node, path: KeyPath, expected: str, hint: str = "") -> Any:
        if _is_null(node):
            return self.reject(node.location, path, f"has no value; write {expected} or remove it")
        actual = {Scalar: "a single value", Mapping: "a mapping", Items: "a list"}[type(node)]
        is_threshold = len(path) > 1 and path[-2] in THRESHOLD_SECTIONS
        hint = "; use 0% to disable the threshold" if is_threshold else hint
        return self.reject(node.location, path, f"expected {expected}, got {actual}{hint}")

    def _unique_entries(self, node: Mapping, path: KeyPath) -> Iterator[tuple[Scalar, Node]]:
        first: dict[str, SourceLocation] = {}
        for key, value in node.entries:
            if key.text not in first:
                first[key.text] = key.location
                yield key, value
                continue
            earlier = first[key.text]
            text = f"duplicate key, first set on line {earlier.line}"
            self.reject(key.location, (*path, key.text), text)

    def _reject_unknown_key(
        self, key: Scalar, path: KeyPath, fields: Sequence[str] | dict[str, Any]
    ) -> None:
        self.reject(key.location, (*path, key.text), _describe_unknown_key(key.text, path, fields))


def _is_workload_setting(name: str, value: Node) -> bool:
    """Return whether what stands in place of a workload's entry is one of its settings."""
    keys = (item.encode_name for item in structs.fields(Workload))
    return not isinstance(value, Mapping) and name in keys


def _suggest_section(node: Node, keys: Collection[str]) -> str:
    """Return a hint for a section that was given a single value, or an empty string."""
    if not isinstance(node, Scalar):
        return ""
    switch = LEGACY_BOOLEANS.get(node.text.lower(), node.text.lower())
    if "enabled" in keys and switch in BOOLEANS:
        return f"; write {{enabled: {switch}}}"
    return _list_keys(keys)


def _list_keys(keys: Collection[str]) -> str:
    return f"; this section takes {', '.join(keys)}" if 0 < len(keys) <= LISTED_KEYS_MAX else ""


def _describe_unknown_key(name: str, path: KeyPath, keys: Collection[str]) -> str:
    """Say what is wrong with a key that is not among its section's `keys`."""
    if hidden := next((character for character in name if not character.isprintable()), None):
        kind = unicodedata.name(hidden, "control character").lower()
        return f"contains U+{ord(hidden):04X} ({kind}); retype the line with ordinary spaces"
    is_signal = name.startswith(data_disks.PREFIX) or signal_names()[0] in keys
    if is_signal and (advice := suggest_disk_signal(name)) is not None:
        is_main = "nodefs." in advice
        return advice if is_main else f"a data disk's threshold goes under `thresholds`; {advice}"
    first, _, rest = name.partition(".")
    if first in keys and rest and name not in signal_names():
        inner = [rest] if rest in signal_names() else rest.split(".")
        return f"nest the keys, as in {': {'.join((first, *inner))}: ...{'}' * len(inner)}"
    is_near_miss = did_you_mean(name, keys, NEAR_MISS_SIMILARITY)
    meant = name if is_near_miss else _find_meant_key(name)
    if meant in keys:
        return f"unknown key; did you mean {meant}?"
    misplaced = None if is_near_miss else _describe_misplaced_key(meant, path)
    return misplaced or f"unknown key{did_you_mean(name, keys) or _list_keys(keys)}"


def _find_meant_key(name: str) -> str:
    """Return the key of any section that a name such as `undoCommand` stands for, or the name.

    A comparison of spellings would go by the longer word, which only gives the value's type.
    """
    words = [word.lower() for word in WORD.findall(name)]
    subject = "".join(word for word in words if word not in TYPE_WORDS)
    subject = subject or ("exec" if "exec" in words else "")
    if name in _sections_by_key() or not subject:
        return name
    if subject in UNDO_SYNONYMS:
        return "undo"
    by_folded = {key.lower(): key for key in _sections_by_key()}
    spellings = ("".join(words), subject, f"{subject}command")
    return next((by_folded[item] for item in spellings if item in by_folded), name)


def _has_default(item: inspect.Field) -> bool:
    """Return whether a field may be omitted although its type does not allow None."""
    kind = item.type.type if isinstance(item.type, inspect.Metadata) else item.type
    return not item.required and _unwrap_optional(kind) is kind


def _unwrap_optional(kind: inspect.Type) -> inspect.Type:
    """Return `T` for the type `T | None`, ignoring annotations."""
    if isinstance(kind, inspect.Metadata):
        return _unwrap_optional(kind.type)
    if isinstance(kind, inspect.UnionType):
        others = [item for item in kind.types if not isinstance(item, inspect.NoneType)]
        if len(others) == 1:
            return _unwrap_optional(others[0])
        # Beside a string, a blank value is read as text, and its validation reports it.
        has_string = any(isinstance(item, inspect.StrType) for item in others)
        if len(others) < len(kind.types) and not has_string:
            return inspect.UnionType(tuple(others))
    return kind


def _convert_scalar(scalar: Scalar, kind: inspect.Type) -> Any:
    """Convert a scalar to type `kind`, or return `UNSET` if that is not possible."""
    text = scalar.text
    match kind:
        case inspect.StrType():
            return text
        case inspect.BoolType():
            return BOOLEANS.get(text, UNSET)
        case inspect.IntType() if INTEGER.fullmatch(text):
            return int(text)
        case inspect.FloatType() if NUMBER.fullmatch(text) and abs(float(text)) < NUMBER_LIMIT:
            return float(text)
        case inspect.UnionType(types=types):
            if not scalar.plain and any(isinstance(item, inspect.StrType) for item in types):
                return text
            tried = (_convert_scalar(scalar, item) for item in types)
            return next((value for value in tried if value is not UNSET), UNSET)
        case inspect.LiteralType(values=values) if text in values:
            return text
        case inspect.EnumType(cls=cls):
            return text if text in [member.value for member in cls] else UNSET
    return UNSET


def _describe_mismatch(kind: inspect.Type, text: str) -> str:
    """Describe the expected type as "not a ...", suggesting a similar valid value if any."""
    match kind:
        case inspect.BoolType():
            old = LEGACY_BOOLEANS.get(text.lower())
            return "not true or false" + (f"; did you mean {old}?" if old else "")
        case inspect.UnionType(types=(inspect.BoolType(), inspect.LiteralType(values=values))):
            words = [str(value) for value in values]
            old = LEGACY_BOOLEANS.get(text.lower())
            hint = f"; did you mean {old}?" if old else did_you_mean(text, words)
            return f"not true, false or {' or '.join(words)}{hint}"
        case inspect.IntType() | inspect.FloatType() if (
            NUMBER.fullmatch(text) and abs(float(text)) >= NUMBER_LIMIT
        ):
            return "out of range; use at most 18 digits"
        case inspect.IntType():
            return "not a whole number"
        case inspect.FloatType():
            return "not a number"
        case inspect.LiteralType(values=values):
            words = [str(value) for value in values]
            return f"not one of {', '.join(words)}{did_you_mean(text, words)}"
        case inspect.EnumType(cls=cls):
            words = [str(member.value) for member in cls]
            return f"not one of {', '.join(words)}{did_you_mean(text, words)}"
    return "not of the expected type"


def _describe_misplaced_key(name: str, path: KeyPath) -> str | None:
    """Explain in which other section an unknown key would be valid, or return None."""
    if name in signal_names():
        return f"{name} is a signal; did you mean evictionHard?"
    sections = [section for section in _sections_by_key().get(name, ()) if section != path]
    if not sections:
        return None
    if not sections[0]:
        return "belongs at the top level; is it indented too far?"
    if len(sections) > 1 and path:  # A common key, such as `enabled`, could be meant for any.
        return None
    if "*" in sections[0]:
        return _describe_entry_key((*sections[0], name))
    section = path_text(sections[0])
    return f"belongs under {section}; did you mean {path_text((*sections[0], name))}?"


def _describe_entry_key(path: KeyPath) -> str:
    """Show a key inside an entry, for which `path` has `*`. That pattern would match everything."""
    is_proxy = path[-1] == "reloadCommand"
    example = "..."
    for parent, step in reversed([*pairwise(("", *path))]):
        if step != "*":
            example = f"{{{step}: {example}}}"
        elif parent == "workloads":
            example = f"{{shop/{'proxy' if is_proxy else 'web'}: {example}}}"
        else:
            example = f"[{example}]"
    entry = "the proxy's entry" if is_proxy else "an entry"
    return f"belongs in {entry} under {path[0]}, as in {example[1:-1]}"


@cache
def signal_names() -> tuple[str, ...]:
    """Return the names of all configurable signals."""
    return tuple(item.encode_name for item in structs.fields(Signals))


@cache
def _sections_by_key() -> dict[str, list[KeyPath]]:
    """Map each key to the paths of the sections that accept it, outermost first."""
    sections: dict[str, list[KeyPath]] = {}
    queue: list[tuple[KeyPath, inspect.Type]] = [((), type_info(Configuration))]
    while queue:
        path, kind = queue.pop(0)
        match kind:
            case inspect.VarTupleType(item_type=item_type):
                queue.append(((*path, "*"), item_type))
            case inspect.DictType(value_type=value_type):
                queue.append(((*path, "*"), value_type))
            case inspect.StructType(fields=fields):
                for item in fields:
                    sections.setdefault(item.encode_name, []).append(path)
                    queue.append(((*path, item.encode_name), _unwrap_optional(item.type)))
    return sections

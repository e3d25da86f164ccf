"""Combine the entries of YAML mappings from several sources, keeping their locations."""

from collections.abc import Sequence

from evictd.config.kubelet.flags import Entry
from evictd.config.parser import Mapping, Node, Scalar


def find_value(entries: Sequence[Entry], name: str) -> Node | None:
    return next((value for key, value in entries if key.text == name), None)


def without(entries: Sequence[Entry], *names: str) -> list[Entry]:
    return [entry for entry in entries if entry[0].text not in names]


def override(lower: Sequence[Entry], upper: Sequence[Entry]) -> list[Entry]:
    """Replace each entry of `lower` that `upper` also has, without merging their values."""
    return [*without(lower, *(key.text for key, _ in upper)), *upper]


def patch(lower: Sequence[Entry], upper: Sequence[Entry]) -> list[Entry]:
    """Apply a JSON merge patch (RFC 7386): mappings merge by key, and null removes a key."""
    entries = without(lower, *(key.text for key, _ in upper))
    for key, value in upper:
        if isinstance(value, Mapping) and isinstance(old := find_value(lower, key.text), Mapping):
            merged = tuple(patch(old.entries, value.entries))
            entries.append((key, Mapping(location=value.location, entries=merged)))
        elif not (isinstance(value, Scalar) and value.is_null):
            entries.append((key, value))
    return entries

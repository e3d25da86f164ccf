"""Decide which settings a reload applies, and describe what it changes."""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from evictd.config.compile import served_patterns
from evictd.core import structs
from evictd.core.errors import InputError
from evictd_schemas.configuration import Configuration, NodeSettings, Workload

SECTIONS = ("reclaim", "notifications")
"""The reloadable settings whose changes are described key by key."""
RELOADABLE_FIELDS = frozenset(
    (
        *NodeSettings.__struct_fields__,
        *("workloads", "budgets", "nodes", "last_resort", "last_resort_exclude"),
        *("image_gc_high_threshold_percent", "image_gc_low_threshold_percent", "evict_processes"),
        *SECTIONS,
    )
)


def apply_reloadable(running: Configuration, loaded: Configuration) -> Configuration:
    """Return the running configuration with the reloadable settings of a newly loaded one.

    Raises `InputError` if the new settings include the defaults of another kind of node.
    """
    if running.sources.runtimes.kubernetes.enabled != loaded.sources.runtimes.kubernetes.enabled:
        raise InputError(
            "sources.runtimes.kubernetes.enabled changes the default rules; restart evictd instead"
        )
    return structs.replace(running, **{name: getattr(loaded, name) for name in RELOADABLE_FIELDS})


def list_pending_keys(running: Configuration, loaded: Configuration) -> tuple[str, ...]:
    """Return the top-level keys that have changed but take effect only after a restart."""
    if served_patterns(running) == served_patterns(loaded):  # One of them may be the default.
        loaded = structs.replace(loaded, serve=running.serve)
    return tuple(
        field.encode_name
        for field in structs.fields(Configuration)
        if field.name not in RELOADABLE_FIELDS
        and getattr(running, field.name) != getattr(loaded, field.name)
    )


def describe_changes(old: Configuration, new: Configuration) -> Iterator[str]:
    """Yield a line for each reloadable setting that differs.

    The items of a list are never shown, because notification URLs are secrets.
    """
    for field in structs.fields(Configuration):
        before, after = getattr(old, field.name), getattr(new, field.name)
        if field.name == "workloads":
            yield from _describe_workloads(before, after)
        elif field.name in SECTIONS:
            yield from _describe_section(field.encode_name, before, after)
        elif field.name in RELOADABLE_FIELDS:
            yield from _describe_value(field.encode_name, before, after)


def _describe_section(key: str, old: Struct, new: Struct) -> Iterator[str]:
    for field in structs.fields(old):
        before, after = getattr(old, field.name), getattr(new, field.name)
        describe = _describe_section if isinstance(before, Struct) else _describe_value
        yield from describe(f"{key}.{field.encode_name}", before, after)


def _describe_value(key: str, old: object, new: object) -> Iterator[str]:
    if old == new:
        return
    if all(isinstance(value, str | int | float | None) for value in (old, new)):
        yield f"{key}: {_format_scalar(old)} -> {_format_scalar(new)}"
    else:
        yield f"{key}: {'now empty' if new == () else 'changed'}"


def _describe_workloads(old: Mapping[str, Workload], new: Mapping[str, Workload]) -> Iterator[str]:
    for pattern in {**new, **old}:
        if old.get(pattern) != new.get(pattern):
            verb = "added" if pattern not in old else "changed" if pattern in new else "removed"
            yield f"workloads: {verb} {pattern}"
    # The first matching pattern applies, so the order is a setting too.
    if [key for key in old if key in new] != [key for key in new if key in old]:
        yield "workloads: reordered"


def _format_scalar(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return "default" if value is None else str(value)

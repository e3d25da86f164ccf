"""Decide which settings a reload applies, and describe what it changes."""

from collections.abc import Iterator, Mapping

from msgspec import structs

from evictd.config.compile import rules_of
from evictd.config.keep_lists import reload_keep_lists
from evictd.core.compiled_config import Mode
from evictd.core.errors import InputError
from evictd_schemas.configuration import Configuration, NodeSettings, Workload

RELOADABLE_FIELDS = frozenset(
    (
        *NodeSettings.__struct_fields__,
        *("workloads", "budgets", "nodes", "last_resort", "last_resort_exclude"),
        *("image_gc_high_threshold_percent", "image_gc_low_threshold_percent", "evict_processes"),
    )
)
"""The settings that are looked up for each decision. Of the others, only `keep` lists reload."""


def apply_reloadable(running: Configuration, loaded: Configuration, node: str) -> Configuration:
    """Return the running configuration with the reloadable settings of a newly loaded one.

    Raises `InputError` if the new settings include the defaults of another kind of node, or if
    `node` would start to delete data with `reclaim` settings that the file no longer has.
    """
    if running.sources.runtimes.kubernetes.enabled != loaded.sources.runtimes.kubernetes.enabled:
        raise InputError(
            "sources.runtimes.kubernetes.enabled changes the default rules; restart evictd instead"
        )
    starts_acting = _is_acting(loaded, node) and not _is_acting(running, node)
    reclaim = reload_keep_lists(running.reclaim, loaded.reclaim)
    if starts_acting and reclaim != loaded.reclaim:
        raise InputError(
            "mode act would delete data with the previous reclaim settings, which a reload "
            "cannot change; restart evictd instead"
        )
    fields = {name: getattr(loaded, name) for name in RELOADABLE_FIELDS}
    return structs.replace(running, reclaim=reclaim, **fields)


def list_pending_keys(running: Configuration, loaded: Configuration) -> tuple[str, ...]:
    """Return the top-level keys that have changed but take effect only after a restart."""
    return tuple(
        field.encode_name
        for field in structs.fields(Configuration)
        if field.name not in RELOADABLE_FIELDS
        and getattr(running, field.name) != getattr(loaded, field.name)
    )


def describe_changes(old: Configuration, new: Configuration) -> Iterator[str]:
    """Yield a line for each reloadable setting that differs. None of these holds a secret."""
    for field in structs.fields(Configuration):
        before, after = getattr(old, field.name), getattr(new, field.name)
        if field.name == "workloads":
            yield from _describe_workloads(before, after)
        elif field.name == "reclaim" and before != after:
            yield "reclaim: keep changed"
        elif field.name in RELOADABLE_FIELDS and before != after:
            if all(isinstance(value, str | int | float | None) for value in (before, after)):
                yield f"{field.encode_name}: {_format_scalar(before)} -> {_format_scalar(after)}"
            else:
                yield f"{field.encode_name}: changed"


def _is_acting(configuration: Configuration, node: str) -> bool:
    return rules_of(configuration, node).mode is Mode.ACT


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

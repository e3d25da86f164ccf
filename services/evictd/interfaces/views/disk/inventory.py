"""Present the disk inventory: in full for `evictd get disk`, in excerpts for `evictd status`.

The inventory is the result of the periodic disk usage scan. It lists each file system with the
*items* that use its space, such as volumes, logs and images. A *data disk* is a further mount point
that evictd watches, and need not have a threshold.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from heapq import nlargest

import msgspec
from msgspec import Struct

from evictd.client import Cache
from evictd.core import structs
from evictd.core.disk.items import compute_rate
from evictd.core.signals.data_disks import (
    describe_file_system,
    file_system_of,
    mount_point_of,
    signals_of,
)
from evictd.core.signals.disk_levels import find_low_level
from evictd.core.signals.names import (
    DISK_RESOURCES,
    NODEFS_AVAILABLE,
    NODEFS_INODES_FREE,
    resource_of,
)
from evictd.core.signals.quantities import format_rounded, format_with_unit
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    ResourceTable,
    format_age,
    format_duration,
    format_list,
    format_optional_reading,
    format_table,
)
from evictd.rules.host.disk.descriptions import format_rate
from evictd_schemas import (
    Decision,
    DiskInventory,
    DiskItem,
    FileSystemInventory,
    Pressure,
    ThresholdStatus,
    topics,
)
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.observation import ItemKind, ItemState
from evictd_schemas.values.pressure import ConditionType, Resource

TOP_ITEMS = 5
NAME_LENGTH_MAX = 40
LABELS: dict[str, str] = {
    ItemKind.LAYER: "layer of",
    ItemKind.LOGS: "logs of",
    ItemKind.VOLUME: "volume",
    ItemKind.BIND_MOUNT: "bind mount",
    ItemKind.DELETED_FILES: "deleted files of",
    ItemKind.IMAGES: "images",
    ItemKind.BUILD_CACHE: "build cache",
    ItemKind.SMALL_ITEMS: "small items",
    ItemKind.REST: "the rest",
}
STATES: dict[str, str] = {
    ItemState.STOPPED: "stopped by evictd",
    ItemState.EXITED: "exited",
    ItemState.UNUSED: "unused",
}


class DiskExcerpt(Struct, frozen=True, kw_only=True, rename="camel"):
    """A file system with only its largest items and the fastest-growing one.

    `signal` decides whether they are measured in bytes or in inodes.
    """

    signal: str
    file_system: FileSystemInventory


def list_excerpts(
    inventory: DiskInventory | None, pressure: Pressure | None, decision: Decision | None
) -> Iterator[DiskExcerpt]:
    """Yield an excerpt of each file system that is low, or is forecast to become low."""
    if inventory is None or pressure is None:
        return
    signals = [status.signal for status in pressure.thresholds if status.met]
    signals += [] if decision is None else [forecast.signal for forecast in decision.forecasts]
    signals = [signal for signal in signals if resource_of(signal) in DISK_RESOURCES]
    if not signals and any(
        (one.type, one.status) == (ConditionType.DISK, ConditionStatus.TRUE)
        for one in pressure.conditions
    ):
        # DiskPressure stays True for a while after its thresholds have cleared. Which disk was low
        # is then unknown, so show all except the data disks.
        names = (*one.names for one in inventory.file_systems)
        signals = [signals_of(name)[0] for name in names if not mount_point_of(name)]
    signals += list_unenforced_low_signals(inventory, pressure.thresholds)
    for system in inventory.file_systems:
        own = (signal for signal in signals if file_system_of(signal) in system.names)
        # One excerpt for bytes and one for inodes. Reversing lets the first signal of each win.
        first_by_resource = {resource_of(signal): signal for signal in reversed([*own])}
        for signal in first_by_resource.values():
            yield DiskExcerpt(signal=signal, file_system=_take_top(system, signal))


def list_unenforced_low_signals(
    inventory: DiskInventory | None, thresholds: Iterable[ThresholdStatus]
) -> list[str]:
    """Return the data disk signals that are low, but have no threshold to raise a condition."""
    enforced = {status.signal for status in thresholds}
    systems = () if inventory is None else inventory.file_systems
    low = (*one.low_signals for one in systems)
    return [signal for signal in low if signal not in enforced]


def _take_top(system: FileSystemInventory, signal: str) -> FileSystemInventory:
    of_inodes = resource_of(signal) is Resource.INODES
    top = nlargest(TOP_ITEMS, system.items, key=lambda item: _get_amount(item, signal) or 0)
    fastest = nlargest(1, system.items, key=lambda item: compute_rate(item, of_inodes=of_inodes))
    top += [one for one in fastest if one not in top and compute_rate(one, of_inodes=of_inodes) > 0]
    return structs.replace(system, items=tuple(top))


def format_excerpt(excerpt: DiskExcerpt, indent: int = 0) -> Iterator[str]:
    """Yield a heading, and an indented row for each item."""
    signal, system = excerpt.signal, excerpt.file_system
    yield f"{_describe_usage(system, signal)}; `evictd get disk` says how to free it"
    rows = [
        (
            format_optional_reading(signal, _get_amount(item, signal)),
            _describe_item(item),
            _format_growth(item, signal),
        )
        for item in system.items
    ]
    yield from list(format_table(("", "", ""), rows, indent))[1:]  # without the blank header


def describe_disks(cache: Cache, now: datetime) -> Iterator[str]:
    """Yield each file system's usage, and what the inventories could not measure."""
    for cached in cache.objects(topics.DISK):
        node, inventory = cached.parsed_topic.node, cached.message
        for system in inventory.file_systems:
            usage = _describe_usage(system, NODEFS_AVAILABLE)
            free = format_rounded(NODEFS_AVAILABLE, system.available_bytes)
            inodes = _describe_low_inodes(system)
            age = format_age(inventory.time, now)
            yield sanitize_text(f"{node}: {usage}, {free} available{inodes}, as of {age} ago")
        yield from (sanitize_text(f"{node}: {problem}") for problem in inventory.problems)


def _describe_low_inodes(system: FileSystemInventory) -> str:
    free = (system.inodes or 0) - (system.inodes_used or 0)
    is_low = free < find_low_level(NODEFS_INODES_FREE, system.inodes or 0)
    return f", {format_with_unit(NODEFS_INODES_FREE, free)} free" if is_low else ""


def _list_items(cache: Cache, now: datetime) -> Iterator[Item]:
    for cached in cache.objects(topics.DISK):
        for system in cached.message.file_systems:
            for item in system.items:
                yield _build_row(cached.parsed_topic.node, system, item, now)


def _build_row(node: str, system: FileSystemInventory, item: DiskItem, now: datetime) -> Item:
    file_system = next(iter(system.names), EMPTY_CELL)
    rate = _format_growth(item, NODEFS_AVAILABLE) or _format_growth(item, NODEFS_INODES_FREE)
    return Item(
        name="/".join(filter(None, (file_system, item.kind.lower(), item.name.lstrip("/")))),
        cells=(
            node,
            describe_file_system(file_system),
            format_optional_reading(NODEFS_AVAILABLE, item.used_bytes),
            format_optional_reading(NODEFS_INODES_FREE, item.inodes_used),
            rate or EMPTY_CELL,
            _format_trend(item),
            _describe_item(item),
            item.remedy,
            item.command,
        ),
        wide=(format_age(item.time, now), format_list(item.workloads), item.path or EMPTY_CELL),
        document={"node": node, "fileSystem": file_system, **msgspec.to_builtins(item)},
    )


def _get_amount(item: DiskItem, signal: str) -> int | None:
    return item.inodes_used if resource_of(signal) is Resource.INODES else item.used_bytes


def _describe_usage(system: FileSystemInventory, signal: str) -> str:
    used, capacity = system.used_bytes, system.capacity_bytes
    if resource_of(signal) is Resource.INODES:
        used, capacity = system.inodes_used or 0, system.inodes or 0
    name = sanitize_text(describe_file_system(next(iter(system.names), EMPTY_CELL)))
    return f"{name} uses {format_rounded(signal, used)} of {format_with_unit(signal, capacity)}"


def _describe_item(item: DiskItem) -> str:
    name = item.name
    if item.kind == ItemKind.VOLUME and len(name) > NAME_LENGTH_MAX:
        name = f"{name[: NAME_LENGTH_MAX - 3]}..."
    users = [user for user in item.workloads if user != item.name]
    notes = [f"{users[0]} and others"] if len(users) > 1 else users
    notes += filter(None, [STATES.get(item.state)])
    text = f"{LABELS.get(item.kind, item.kind)} {name}".rstrip()
    return f"{text} ({', '.join(notes)})" if notes else text


def _format_change(signal: str, amount: float) -> str:
    return f"{'+' if amount > 0 else ''}{format_with_unit(signal, round(amount))}"


def _format_growth(item: DiskItem, signal: str) -> str:
    """Format the recent growth per second, or return an empty string if there is none.

    A drop, such as a truncation, happens at once and so has no rate.
    """
    rate = compute_rate(item, of_inodes=resource_of(signal) is Resource.INODES)
    return f"+{format_rate(signal, round(rate))}" if round(rate) > 0 else ""


def _format_trend(item: DiskItem) -> str:
    trend = item.trend
    if trend is None or not (trend.bytes or trend.inodes):
        return EMPTY_CELL
    signal = NODEFS_AVAILABLE if trend.bytes else NODEFS_INODES_FREE
    change = _format_change(signal, trend.bytes or trend.inodes or 0)
    return f"{change} in {format_duration(trend.seconds)}"


DISK = ResourceTable(
    columns=("NODE", "DISK", "SIZE", "INODES", "RATE", "TREND", "ITEM", "REMEDY", "COMMAND"),
    wide_columns=("MEASURED", "WORKLOADS", "PATH"),
    items=_list_items,
)

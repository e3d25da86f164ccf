"""Turn measured consumers into a bounded list that adds up to each file system's used space.

A consumer is something that takes disk space, such as a layer, a log or a volume, and becomes an
item of the list. A survey is one measurement of all consumers. Space that is inside two of them is
counted once, and the space that none explains becomes an item called the rest. A scan measures the
running workloads regularly, whereas other items are measured rarely.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from heapq import nlargest
from typing import NamedTuple

from msgspec import Struct

from evictd.core import structs
from evictd.core.disk.items import compute_rate
from evictd.core.signals.data_disks import describe_file_system, mount_point_of
from evictd.core.signals.disk_levels import is_low
from evictd.core.signals.names import NODEFS_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.usage.history import UsageHistories
from evictd.workers.collector.inventory import growth
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd.workers.collector.sources.disk import FileSystem, build_signals
from evictd_schemas import DiskInventory, DiskItem, FileSystemInventory, Moment
from evictd_schemas.values.observation import ItemKind, ItemState

LISTED_BYTES_MIN = 1 << 20
LISTED_INODES_MIN = 1_000
LARGEST_MAX = 80
NOTABLE_MAX = 10
"""Beside the largest items, this many are listed for each further reason, such as their growth."""
EXCESS_FRACTION = 0.02
"""Items may exceed the used space by this much, since they are not all measured at once."""
PROBLEMS_MAX = 10


class Extent(NamedTuple):
    """The usage below one path of a file system. See `Location` for `inner_path`."""

    inner_path: str
    used_bytes: int
    inodes: int


class _Deduction(NamedTuple):
    """What was subtracted from a mount for the other items at `inner_paths` inside it.

    `measured` is the time of the mount's size to which this applies.
    """

    measured: datetime | None
    inner_paths: frozenset[str]
    used_bytes: int
    inodes: int


class DiskConsumer(Struct, frozen=True, kw_only=True):
    """A measured item, which may overlap others.

    - `extents`: what it covers. Each is deducted from the nearest volume or bind mount around it.
    - `is_scanned`: every scan measures it.
    """

    file_system: str
    item: DiskItem
    extents: tuple[Extent, ...] = ()
    is_scanned: bool = False

    @property
    def key(self) -> str:
        return f"{self.file_system} {self.item.kind} {self.item.name}"


class Survey(Struct, frozen=True, kw_only=True):
    """The consumers of the `file_systems`. A device with several names goes by the first.

    - `mount_points`: the host path of each file system, by that name.
    - `is_settled`: every item has had its first measurement. Until then, each one moves space out
      of the item for the unexplained rest, whose growth would therefore mislead.
    - `unmeasured`: the disks that are left asleep, whose rest would mislead in the same way.
    """

    moment: Moment
    file_systems: Mapping[str, FileSystem]
    consumers: Sequence[DiskConsumer]
    problems: Sequence[str] = ()
    mount_points: Mapping[str, str] = {}
    is_settled: bool = True
    unmeasured: frozenset[str] = frozenset()


class Accountant:
    """Builds successive inventories, and remembers what their growth is measured from."""

    def __init__(self) -> None:
        self.histories: UsageHistories = {}
        self.unscanned: dict[str, FileSystem] = {}
        """Each file system as it would be without the scanned items."""
        self._previous: dict[str, DiskItem] = {}
        self._deductions: dict[str, _Deduction] = {}

    def build(self, survey: Survey) -> DiskInventory:
        """Return the inventory of each writable file system, and record its items' growth."""
        names_by_device: dict[str, list[str]] = {}
        for name, system in survey.file_systems.items():
            if not system.read_only:
                names_by_device.setdefault(system.device, []).append(name)

        consumers = self._deduct_nested(survey.consumers)
        previous, self._previous = self._previous, {}
        self.unscanned = {}

        problems = list(survey.problems)
        inventories = []
        listed: dict[str, DiskItem] = {}
        for names in names_by_device.values():
            name = names[0]
            system = survey.file_systems[name]
            own = [consumer for consumer in consumers if consumer.file_system == name]
            self.unscanned[name] = _free_scanned(system, own)

            inventory = _summarize(names, system)
            excess = sum(consumer.item.used_bytes for consumer in own) - inventory.used_bytes
            if excess > EXCESS_FRACTION * inventory.used_bytes:
                problems.append(
                    f"the items on {describe_file_system(name)} exceed its used space by "
                    f"{format_rounded(NODEFS_AVAILABLE, excess)}: a size is outdated, or files "
                    "are compressed, sparse or share blocks"
                )

            own.append(_build_rest(inventory, own, survey))
            items = _select({one.key: self._add_recent(one, previous, survey) for one in own})
            listed |= {key: item for key, item in items.items() if item.time is not None}
            inventories.append((inventory, items))

        self.histories = growth.record(self.histories, survey.moment, listed)
        return DiskInventory(
            time=survey.moment.time,
            file_systems=tuple(
                structs.replace(inventory, items=self._add_trends(items, survey.moment))
                for inventory, items in inventories
            ),
            problems=tuple(problems[:PROBLEMS_MAX]),
        )

    def _add_recent(
        self, consumer: DiskConsumer, previous: Mapping[str, DiskItem], survey: Survey
    ) -> DiskItem:
        """Return a consumer's item with its change since the previous inventory, if any."""
        key, item = consumer.key, consumer.item
        kept = self._previous[key] = growth.add_recent(item, previous.get(key))
        # The last change of a stopped workload would pass for a current write rate.
        if item.time is None or item.state in (ItemState.STOPPED, ItemState.EXITED):
            return item
        return structs.replace(item, recent=growth.get_current_change(kept, survey.moment.time))

    def _add_trends(self, items: Mapping[str, DiskItem], moment: Moment) -> tuple[DiskItem, ...]:
        return tuple(
            structs.replace(item, trend=growth.find_trend(self.histories, moment, key, item))
            if item.time is not None
            else item
            for key, item in sorted(items.items(), key=lambda entry: -entry[1].used_bytes)
        )

    def _deduct_nested(self, consumers: Sequence[DiskConsumer]) -> list[DiskConsumer]:
        """Subtract from each volume or bind mount the other items that are inside it.

        A deduction lasts until the mount is measured again. Otherwise a large, rarely measured
        mount would seem to shrink while a volume in it grows.
        """
        nested = _group_by_enclosing_mount(consumers)
        known, self._deductions = self._deductions, {}

        results = []
        for consumer in consumers:
            key, item = consumer.key, consumer.item
            if (extents := nested.get(key)) is not None:
                paths, sizes, counts = zip(*extents, strict=True)
                current = _Deduction(item.time, frozenset(paths), sum(sizes), sum(counts))
                last = known.setdefault(key, current)
                if (last.measured, last.inner_paths) != (current.measured, current.inner_paths):
                    known[key] = current
                deduction = self._deductions[key] = known[key]
                item = deduct(item, deduction.used_bytes, deduction.inodes)
            results.append(structs.replace(consumer, item=item))
        return results


def _group_by_enclosing_mount(consumers: Sequence[DiskConsumer]) -> dict[str, list[Extent]]:
    """Return, by the key of each volume or bind mount, the other items' extents directly in it."""
    mounts = {
        (consumer.file_system, consumer.extents[0].inner_path): consumer.key
        for consumer in consumers
        if consumer.item.kind in (ItemKind.VOLUME, ItemKind.BIND_MOUNT) and consumer.extents
    }

    nested: dict[str, list[Extent]] = {}
    for consumer in consumers:
        for extent in consumer.extents:
            for path in _ascend(extent.inner_path):
                outer = mounts.get((consumer.file_system, path))
                if outer is not None and outer != consumer.key:
                    nested.setdefault(outer, []).append(extent)
                    break
    return nested


def deduct(item: DiskItem, used_bytes: int, inodes: int = 0) -> DiskItem:
    """Return the item without these amounts, but with no less than nothing."""
    return structs.replace(
        item,
        used_bytes=max(0, item.used_bytes - used_bytes),
        inodes_used=None if item.inodes_used is None else max(0, item.inodes_used - inodes),
    )


def _ascend(path: str) -> Iterable[str]:
    """Yield an inner path and its ancestors."""
    while path:
        yield path
        path = path[: path.rfind("/", 0, -1) + 1]


def _add_up(items: Iterable[DiskItem]) -> tuple[int, int]:
    sizes = [(item.used_bytes, item.inodes_used or 0) for item in items]
    return sum(size for size, _ in sizes), sum(count for _, count in sizes)


def _summarize(names: Sequence[str], system: FileSystem) -> FileSystemInventory:
    readings = build_signals(names[0], system) if mount_point_of(names[0]) else {}
    return FileSystemInventory(
        names=tuple(names),
        capacity_bytes=system.capacity_bytes,
        available_bytes=system.available_bytes,
        used_bytes=system.capacity_bytes - system.available_bytes - system.reserved_bytes,
        inodes=system.inodes or None,
        inodes_used=system.inodes - system.inodes_free if system.inodes else None,
        low_signals=tuple(signal for signal, one in readings.items() if is_low(signal, one)),
    )


def _free_scanned(system: FileSystem, consumers: Iterable[DiskConsumer]) -> FileSystem:
    """Return the file system as it would be without the items that every scan measures."""
    used_bytes, inodes = _add_up(one.item for one in consumers if one.is_scanned)
    return structs.replace(
        system,
        available_bytes=system.available_bytes + system.reserved_bytes + used_bytes,
        inodes_free=system.inodes_free + inodes,
    )


def _build_rest(
    inventory: FileSystemInventory, consumers: Iterable[DiskConsumer], survey: Survey
) -> DiskConsumer:
    """Return the item for the used space that no consumer explains."""
    name = inventory.names[0]
    everything = DiskItem(
        kind=ItemKind.REST,
        used_bytes=inventory.used_bytes,
        inodes_used=inventory.inodes_used,
        path=survey.mount_points.get(name, ""),
        time=survey.moment.time if survey.is_settled and name not in survey.unmeasured else None,
    )
    rest = deduct(everything, *_add_up(consumer.item for consumer in consumers))
    return DiskConsumer(file_system=name, item=add_remedy(rest))


def _select(items: Mapping[str, DiskItem]) -> dict[str, DiskItem]:
    """Keep the large, the growing and the stopped items, and sum up the others."""
    significant = [
        key
        for key, item in items.items()
        if item.used_bytes >= LISTED_BYTES_MIN or (item.inodes_used or 0) >= LISTED_INODES_MIN
    ]

    def find_top(count: int, keys: Iterable[str], measure: Callable[[DiskItem], float]) -> set[str]:
        return set(nlargest(count, keys, key=lambda key: measure(items[key])))

    stopped = (key for key, item in items.items() if item.state == ItemState.STOPPED)
    kept = {key for key, item in items.items() if item.kind == ItemKind.REST}.union(
        find_top(LARGEST_MAX, significant, lambda item: item.used_bytes),
        find_top(NOTABLE_MAX, significant, lambda item: item.inodes_used or 0),
        find_top(NOTABLE_MAX, significant, compute_rate),
        find_top(2 * NOTABLE_MAX, stopped, lambda item: item.used_bytes),
    )

    selected = {key: item for key, item in items.items() if key in kept}
    used_bytes, inodes = _add_up(item for key, item in items.items() if key not in kept)
    if used_bytes or inodes:
        small = DiskItem(kind=ItemKind.SMALL_ITEMS, used_bytes=used_bytes, inodes_used=inodes)
        selected[ItemKind.SMALL_ITEMS] = add_remedy(small)
    return selected

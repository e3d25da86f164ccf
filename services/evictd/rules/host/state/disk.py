"""What the evictor remembers about disk usage."""

import math

from msgspec import Struct

from evictd.rules.host.attribution.disk.growth import GrowthTracker
from evictd.rules.host.attribution.disk.trend import DiskTrend
from evictd_schemas import DiskDecline, Moment, Number, PodReference


class DiskWarning(Struct, frozen=True, kw_only=True):
    """The most urgent warning that has been sent about a disk, and the `writers` that it named.

    It is forgotten at `until_boot_seconds`, or once more than `recovered` is available.
    """

    urgency: int
    recovered: float
    writers: frozenset[str] = frozenset()
    until_boot_seconds: float = math.inf


class FreeSpace(Struct, frozen=True, kw_only=True):
    """The free bytes and inodes of every disk in one sample, by signal."""

    moment: Moment
    available: dict[str, Number]


class DiskRecords(Struct, frozen=True, kw_only=True):
    """Disk growth, and the warnings and stops that it has led to, by signal."""

    growth_tracker: GrowthTracker | None = None
    declines: tuple[DiskDecline, ...] = ()
    free_space: tuple[FreeSpace, ...] = ()
    trends: dict[str, tuple[DiskTrend, ...]] = {}
    warnings: dict[str, DiskWarning] = {}
    stopped_writers: dict[str, PodReference] = {}

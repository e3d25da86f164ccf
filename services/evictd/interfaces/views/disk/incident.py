"""Decide whether a node has a disk incident, on which disk, and what causes it.

The cause is an estimate from the latest inventory, for display. The evictor confirms a writer by
its own measurements before it stops one.

The *inventory* is the result of the periodic disk usage scan: each file system with its items, such
as volumes and logs. A *data disk* is a further mount point that evictd watches. Several signals,
such as `nodefs.available` and `imagefs.available`, can be *aliases* for the same disk.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from msgspec import Struct

from evictd.core.disk.items import compute_rate
from evictd.core.signals.data_disks import file_system_of
from evictd.core.signals.names import DISK_RESOURCES, find_signal, resource_of
from evictd.interfaces.views.disk.inventory import list_unenforced_low_signals
from evictd_schemas import (
    DiskInventory,
    DiskItem,
    FileSystemInventory,
    SignalReading,
    ThresholdStatus,
)
from evictd_schemas.values.pressure import Resource

FAST_SECONDS = 3600
"""Growth is fast if it would use up the rest within this time. Forecasts cover slower growth."""
CAPACITY_SHARE_MIN = 0.01
"""Growth by a smaller share of a disk is noise."""


class DiskCause(Struct, frozen=True, kw_only=True, rename="camel"):
    """The item that would fill the disk within an hour (`isFast`), or else that grew most."""

    item: DiskItem
    is_fast: bool


class DiskIncident(Struct, frozen=True, kw_only=True, rename="camel"):
    """A disk that is low, is forecast to be, or is recovering. `signal` is its main signal.

    `isForecast` is true while any disk has a forecast. `cause` is null if nothing grew notably.
    """

    signal: str
    is_low: bool
    is_forecast: bool
    cause: DiskCause | None


@dataclass(frozen=True, kw_only=True)
class NodeDisks:
    """A node's latest readings, thresholds and inventory, which is None before the first scan."""

    readings: Mapping[str, SignalReading]
    thresholds: Sequence[ThresholdStatus]
    inventory: DiskInventory | None

    @cached_property
    def _systems_by_name(self) -> dict[str, FileSystemInventory]:
        systems = () if self.inventory is None else self.inventory.file_systems
        return {name: system for system in reversed(systems) for name in system.names}

    def find_file_system(self, signal: str) -> FileSystemInventory | None:
        return self._systems_by_name.get(file_system_of(signal))

    def list_low_data_disks(self) -> tuple[str, ...]:
        """Return the signals of the data disks that are low, but have no threshold."""
        return tuple(list_unenforced_low_signals(self.inventory, self.thresholds))

    def list_aliases(self, signal: str) -> tuple[str, ...]:
        """Return the signals that measure the same quantity on the same disk, the main one first.

        The result is empty for a signal without a reading, and for one that measures no disk.
        """
        own = self.readings.get(signal)
        if own is None or not is_disk_signal(signal):
            return ()
        system, resource = self.find_file_system(signal), resource_of(signal)

        def is_same_disk(name: str, other: SignalReading) -> bool:
            if system is not None:
                return self.find_file_system(name) is system
            # Without an inventory, only equal readings show that two signals share a disk.
            return (other.available, other.capacity) == (own.available, own.capacity)

        aliases = (
            name
            for name, other in self.readings.items()
            if is_same_disk(name, other) and resource_of(name) is resource
        )
        return tuple(sorted(aliases, key=_get_chart_order))


def is_disk_signal(signal: str | None) -> bool:
    return signal is not None and resource_of(signal) in DISK_RESOURCES


def find_disk_incident(
    disks: NodeDisks,
    *,
    forecast_signals: Sequence[str],
    stop_signals: Sequence[str | None],
    has_disk_pressure: bool,
) -> DiskIncident | None:
    """Return the most urgent disk incident, or None without one.

    It lasts while a disk is low or has a forecast, and until the condition has cleared and the
    victims are restored. `stop_signals` has the signal for which each stopped workload was evicted.
    """
    met = (status.signal for status in disks.thresholds if status.met)
    low = next(filter(is_disk_signal, met), None)
    forecast = next(filter(is_disk_signal, forecast_signals), None)
    stopped = next(filter(is_disk_signal, stop_signals), None)
    recovering = _find_tightest(disks.thresholds) if has_disk_pressure else None
    low_data_disk = next(iter(disks.list_low_data_disks()), None)
    most_urgent = low or forecast or stopped or recovering or low_data_disk
    if most_urgent is None or not (aliases := disks.list_aliases(most_urgent)):
        return None
    signal = aliases[0]
    system = disks.find_file_system(signal)
    return DiskIncident(
        signal=signal,
        # If none of the other cases applies, the incident is that of a low data disk.
        is_low=bool(low) or not (forecast or stopped or recovering),
        is_forecast=forecast is not None,
        cause=None if system is None else find_cause(system.items, signal, disks.readings[signal]),
    )


def find_cause(items: Sequence[DiskItem], signal: str, reading: SignalReading) -> DiskCause | None:
    """Return the item that grows fast, or else the one that grew most. Ties go to the larger."""
    of_inodes = resource_of(signal) is Resource.INODES

    def get_size(item: DiskItem) -> int:
        return (item.inodes_used or 0) if of_inodes else item.used_bytes

    def get_growth(item: DiskItem) -> int:
        if item.trend is None:
            return 0
        return (item.trend.inodes or 0) if of_inodes else item.trend.bytes

    def get_rate(item: DiskItem) -> float:
        return compute_rate(item, of_inodes=of_inodes)

    if not items:
        return None
    noise = reading.capacity * CAPACITY_SHARE_MIN
    fastest = max(items, key=lambda item: (get_rate(item), get_size(item)))
    if get_rate(fastest) * FAST_SECONDS > max(reading.available, noise):
        return DiskCause(item=fastest, is_fast=True)
    grown = max(items, key=lambda item: (get_growth(item), get_size(item)))
    return DiskCause(item=grown, is_fast=False) if get_growth(grown) > noise else None


def choose_leading_signal(disks: NodeDisks, incident: DiskIncident | None, ranked: str) -> str:
    """Return the signal by which to list the workloads: the incident's, or else `ranked`.

    `ranked` is the signal that the evictor ranks them by. A disk incident can begin before any
    threshold is met. Its signal is preferred if the disk has a threshold, and so can cause an
    eviction, and if no other resource is under pressure.
    """
    thresholds = disks.thresholds
    if incident is None or any(one.met and not is_disk_signal(one.signal) for one in thresholds):
        return ranked
    aliases = disks.list_aliases(incident.signal)
    return incident.signal if any(one.signal in aliases for one in thresholds) else ranked


def _find_tightest(thresholds: Sequence[ThresholdStatus]) -> str | None:
    """Return the disk signal with a threshold that has the smallest share available."""
    shares = {
        status.signal: (status.available or 0) / status.capacity
        for status in thresholds
        if is_disk_signal(status.signal) and status.capacity is not None and status.capacity > 0
    }
    return min(shares, key=shares.__getitem__, default=None)


def _get_chart_order(signal: str) -> int:
    known = find_signal(signal)
    return 0 if known is None else known.chart_order

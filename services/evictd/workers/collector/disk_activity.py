"""Decide which data disks a scan may walk without waking a sleeping disk.

A data disk is a file system that containers write to, other than those that evictd is configured to
monitor. Reading its free space does not spin it up, but walking its directories does. It is
therefore walked only while its free space changes, which shows that it is awake anyway.
"""

import math
from collections.abc import Container, Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import mount_point_of
from evictd.workers.collector.sources.disk import FileSystem

GROWTH_BYTES = 1 << 20
GROWTH_INODES = 100
"""A disk is filling while its usage keeps exceeding its last peak by one of these."""
CLEANUP_FRACTION = 0.01
"""A rise in free space by this fraction is a cleanup, which starts a new peak."""
AWAKE_SECONDS = 50.0
"""How long a disk may be walked after a change.

That is less than the pause between regular scans, but enough to continue an unfinished one.
"""


class _Peak(Struct, frozen=True, kw_only=True):
    """A disk's free space at its highest recent usage."""

    available_bytes: int
    inodes_free: int
    changed_seconds: float = -math.inf
    """When a change last allowed a walk; minus infinity if none has."""

    @property
    def was_walked(self) -> bool:
        return self.changed_seconds > -math.inf


class DiskActivity:
    """Follows the free space of data disks from scan to scan."""

    def __init__(self) -> None:
        self._peaks: dict[str, _Peak] = {}

    def find_idle(
        self, disks: Mapping[str, FileSystem], now_seconds: float, enforced: Container[str | None]
    ) -> frozenset[str]:
        """Record the readings, and return the names of the disks that must not be walked.

        The `enforced` mount points have a threshold. They are walked once in any case, since an
        operator has to find the files that keep a workload stopped.
        """
        self._peaks = {
            name: _update_peak(self._peaks.get(name), system, now_seconds)
            for name, system in disks.items()
        }

        for name, peak in self._peaks.items():
            if not peak.was_walked and mount_point_of(name) in enforced:
                self._peaks[name] = structs.replace(peak, changed_seconds=now_seconds)

        return frozenset(
            name
            for name, peak in self._peaks.items()
            if now_seconds - peak.changed_seconds > AWAKE_SECONDS
        )


def _update_peak(peak: _Peak | None, system: FileSystem, now_seconds: float) -> _Peak:
    """Start a new peak if the disk has filled further or was cleaned up, or else keep the last."""
    present = _Peak(available_bytes=system.available_bytes, inodes_free=system.inodes_free)
    if peak is None:
        return present

    used_bytes = peak.available_bytes - system.available_bytes
    used_inodes = peak.inodes_free - system.inodes_free
    if used_bytes >= GROWTH_BYTES or used_inodes >= GROWTH_INODES:
        return structs.replace(present, changed_seconds=now_seconds)

    has_freed_bytes = -used_bytes >= max(GROWTH_BYTES, CLEANUP_FRACTION * peak.available_bytes)
    has_freed_inodes = -used_inodes >= max(GROWTH_INODES, CLEANUP_FRACTION * peak.inodes_free)
    if not (has_freed_bytes or has_freed_inodes):
        return peak

    # A cleanup outdates the sizes of an earlier walk, but is no reason for a first one.
    return structs.replace(present, changed_seconds=now_seconds) if peak.was_walked else present

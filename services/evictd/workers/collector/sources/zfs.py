"""Estimate the size of a ZFS pool from its mounted datasets.

A dataset reports its own data plus the pool's free space as its size. That shrinks as the other
datasets grow, so a percentage of it would be met only when the pool is all but full.
"""

import math
import os
from collections.abc import Mapping
from contextlib import suppress

from evictd.system.mounts import Mount

FREE_SPACE_TOLERANCE = 0.01
FREE_BYTES_TOLERANCE = 64 << 20
"""How far the free space of two datasets may differ through writes between their measurements."""


def measure_other_datasets(mount: Mount, available_bytes: int, mounts: Mapping[str, Mount]) -> int:
    """Return the bytes used by the datasets that share this one's free space. Blocking.

    A dataset whose quota leaves it less space than the pool has shares that with no other.
    """
    points = {
        other.device: point
        for point, other in mounts.items()
        if other.zfs_pool == mount.zfs_pool and other.device != mount.device
    }

    used_bytes = 0
    for point in points.values():
        with suppress(OSError):
            stats = os.statvfs(point)
            free_bytes = stats.f_bavail * stats.f_frsize
            if math.isclose(
                free_bytes,
                available_bytes,
                rel_tol=FREE_SPACE_TOLERANCE,
                abs_tol=FREE_BYTES_TOLERANCE,
            ):
                used_bytes += stats.f_blocks * stats.f_frsize - free_bytes
    return used_bytes

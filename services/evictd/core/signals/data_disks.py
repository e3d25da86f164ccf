"""Name the data disks: the file systems that containers write to, besides the configured ones.

A signal name cannot contain a slash, so the disk at `/mnt/data` is called `disk:mnt:data`, and has
the signals `disk:mnt:data.available` and `disk:mnt:data.inodesFree`. Dots, colons and other special
characters are percent-encoded. Every worker can therefore tell the mount point from the name alone.
"""

from collections.abc import Iterable
from functools import lru_cache
from urllib.parse import quote, unquote

PREFIX = "disk:"
AVAILABLE = "available"
INODES_FREE = "inodesFree"
DISKS_MAX = 24
"""Keeps the signals within the limits of an observation, and of the dashboard's history."""
NAME_LENGTH_MAX = 240
"""Leaves room for the longer suffix in a signal name."""


def name_disk(mount_point: str) -> str:
    parts = filter(None, mount_point.split("/"))
    escaped = (quote(part, safe="", errors="surrogateescape") for part in parts)
    return PREFIX + ":".join(escaped).replace(".", "%2E")


def file_system_of(signal: str) -> str:
    """Return the name of a disk signal's file system, such as `nodefs`."""
    return signal.partition(".")[0]


def signals_of(file_system: str) -> tuple[str, str]:
    return f"{file_system}.{AVAILABLE}", f"{file_system}.{INODES_FREE}"


@lru_cache(maxsize=8 * DISKS_MAX)
def mount_point_of(name: str) -> str | None:
    """Return the host path of a data disk or of one of its signals, and None for any other name."""
    disk = file_system_of(name)
    path = "/" + unquote(disk.removeprefix(PREFIX).replace(":", "/"))
    is_valid = path.isprintable() and len(disk) <= NAME_LENGTH_MAX and ".." not in path.split("/")
    return path if is_valid and name_disk(path) == disk else None


def list_mount_points(signals: Iterable[str]) -> frozenset[str]:
    """Return the host paths of the data disks that these signals measure."""
    return frozenset(filter(None, map(mount_point_of, signals)))


def describe_file_system(name: str) -> str:
    """Return what an operator calls a file system or that of a signal: `nodefs` or `/mnt/data`."""
    return mount_point_of(name) or file_system_of(name)


def describe_mount_point(signal: str) -> str:
    """Return words such as " at /mnt/data" to follow "the disk". Empty unless it is a data disk."""
    return f" at {point}" if (point := mount_point_of(signal)) else ""

"""The DiskInventory message: what uses each monitored file system, and how to free it."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import Number, OneOf, Timestamp


class UsageChange(Struct, frozen=True, kw_only=True, rename="camel"):
    """How much an item grew before its measurement."""

    seconds: Number
    """The length of the period."""
    bytes: int
    """The growth, which is negative if the item shrank."""
    inodes: int | None = None
    """The growth in files and directories, or None if they are not counted."""


class DiskItem(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One consumer of disk space. Only hard links and shared blocks can count for two items."""

    kind: Annotated[str, OneOf("ItemKind")]
    used_bytes: int
    """The space that it occupies on this file system."""
    inodes_used: int | None = None
    """Its files and directories. Omitted if they are not counted."""
    name: str = ""
    """The workload, the volume's name or the bind mount's host path. Empty for other kinds."""
    workloads: tuple[str, ...] = ()
    """Up to five workloads that use it, as `namespace/name`."""
    state: Annotated[str, OneOf("ItemState")] = ""
    path: str = ""
    """Where it is on the host, if that is one place."""
    time: Timestamp | None = None
    """When it was measured. An item without it has no growth."""
    recent: UsageChange | None = None
    """Its change since the previous measurement, unless that is outdated."""
    trend: UsageChange | None = None
    """Its change in about the last day, or since it was first measured."""
    remedy: str = ""
    """What frees it, in a sentence."""
    command: str = ""
    """A shell command to go with `remedy`."""


class FileSystemInventory(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What uses one file system."""

    names: tuple[str, ...]
    """Its roles: `nodefs`, `imagefs` and `containerfs` can be one file system. A data disk has one
    name, such as `disk:mnt:data`.
    """
    capacity_bytes: int
    """Its size, including the space that is reserved for root."""
    available_bytes: int
    """The free space, without that reserved for root."""
    used_bytes: int
    """The occupied space, to which the items add up."""
    inodes: int | None = None
    """How many files and directories it can hold. Omitted if it has no such limit."""
    inodes_used: int | None = None
    """How many files and directories it holds."""
    items: tuple[DiskItem, ...] = ()
    """Its consumers, largest first."""
    low_signals: tuple[str, ...] = ()
    """The signals of a data disk that are below their warning level."""


class DiskInventory(Struct, frozen=True, kw_only=True, rename="camel"):
    """What uses a node's disks."""

    time: Timestamp
    """When the collector compiled it. An item can have been measured earlier."""
    file_systems: tuple[FileSystemInventory, ...] = ()
    """One entry for each monitored file system, however many roles it has."""
    problems: tuple[str, ...] = ()
    """Sentences that say what is left to the `Rest`, or counted twice."""

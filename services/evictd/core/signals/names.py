"""The known eviction signals, with the resource and node condition of each."""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct


class Resource(StrEnum):
    """A resource that can run low. It selects the victim ranking and is named in messages."""

    MEMORY = "memory"
    EPHEMERAL_STORAGE = "ephemeral-storage"
    INODES = "inodes"
    PIDS = "pids"


class ConditionType(StrEnum):
    """The conditions of a node, in the order in which they are published."""

    MEMORY = "MemoryPressure"
    DISK = "DiskPressure"
    PID = "PIDPressure"


class Signal(Struct, frozen=True, kw_only=True):
    """The properties of an eviction signal.

    If `resource` and `condition` are None, the signal is displayed but never triggers an eviction.
    `upstream` is true if the kubelet supports it too.
    """

    resource: Resource | None = None
    condition: ConditionType | None = None
    upstream: bool = True


MEMORY_AVAILABLE = "memory.available"
ALLOCATABLE_MEMORY_AVAILABLE = "allocatableMemory.available"
NODEFS_AVAILABLE = "nodefs.available"
NODEFS_INODES_FREE = "nodefs.inodesFree"
IMAGEFS_AVAILABLE = "imagefs.available"
IMAGEFS_INODES_FREE = "imagefs.inodesFree"
CONTAINERFS_AVAILABLE = "containerfs.available"
CONTAINERFS_INODES_FREE = "containerfs.inodesFree"
PID_AVAILABLE = "pid.available"
SWAP_AVAILABLE = "swap.available"
PSI_MEMORY_SOME = "psi.memory.some.avg10"
PSI_MEMORY_FULL = "psi.memory.full.avg10"
PSI_IO_FULL = "psi.io.full.avg10"

_MEMORY = Signal(resource=Resource.MEMORY, condition=ConditionType.MEMORY)
_BYTES = Signal(resource=Resource.EPHEMERAL_STORAGE, condition=ConditionType.DISK)
_INODES = Signal(resource=Resource.INODES, condition=ConditionType.DISK)
_PIDS = Signal(resource=Resource.PIDS, condition=ConditionType.PID)
_EVICTD_MEMORY = Signal(resource=Resource.MEMORY, condition=ConditionType.MEMORY, upstream=False)
_DISPLAY_ONLY = Signal(upstream=False)

SIGNALS: Mapping[str, Signal] = {
    MEMORY_AVAILABLE: _MEMORY,
    ALLOCATABLE_MEMORY_AVAILABLE: _MEMORY,
    NODEFS_AVAILABLE: _BYTES,
    NODEFS_INODES_FREE: _INODES,
    IMAGEFS_AVAILABLE: _BYTES,
    IMAGEFS_INODES_FREE: _INODES,
    CONTAINERFS_AVAILABLE: _BYTES,
    CONTAINERFS_INODES_FREE: _INODES,
    PID_AVAILABLE: _PIDS,
    SWAP_AVAILABLE: _EVICTD_MEMORY,
    PSI_MEMORY_SOME: _EVICTD_MEMORY,
    PSI_MEMORY_FULL: _EVICTD_MEMORY,
    PSI_IO_FULL: _DISPLAY_ONLY,
}
"""Every signal that evictd knows. Names are case-sensitive."""

KUBELET_SIGNALS = frozenset(name for name, signal in SIGNALS.items() if signal.upstream)
BYTE_RESOURCES = frozenset({Resource.MEMORY, Resource.EPHEMERAL_STORAGE})
"""Resources measured in bytes. The others are counts."""
DISK_RESOURCES = frozenset({Resource.EPHEMERAL_STORAGE, Resource.INODES})
WITH_SWAP_CACHE = "with_cache"
"""The view of `swap.available` in which space is free if its page is also in memory."""
STALL_SIGNALS = frozenset({PSI_MEMORY_SOME, PSI_MEMORY_FULL, PSI_IO_FULL})
"""PSI signals. They are moving averages, so they are outdated right after a sampling gap."""


def resource_of(signal: str) -> Resource | None:
    """Return the resource that a signal measures, or None if it never triggers an eviction."""
    known = SIGNALS.get(signal)
    return None if known is None else known.resource


def urgency(signal: str) -> int:
    """Return a sort key: memory signals first, then other known signals, then unknown ones."""
    if resource_of(signal) is Resource.MEMORY:
        return 0
    return 1 if signal in SIGNALS else 2


def is_byte_signal(signal: str) -> bool:
    """Whether the signal is measured in bytes, as opposed to a count or a PSI percentage."""
    return signal not in STALL_SIGNALS and resource_of(signal) in BYTE_RESOURCES


def condition_of(signal: str) -> ConditionType | None:
    """Return the node condition that the signal raises, or None."""
    known = SIGNALS.get(signal)
    return None if known is None else known.condition


def conditions_of(signals: list[str]) -> tuple[ConditionType, ...]:
    """Return the distinct node conditions that these signals raise."""
    raised = {condition_of(signal) for signal in signals}
    return tuple(condition for condition in ConditionType if condition in raised)

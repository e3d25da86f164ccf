"""The table of known signals. Other modules look up a signal's properties here.

A *signal* is a measured quantity that thresholds refer to, such as `memory.available`. PSI is the
kernel's pressure stall information.
"""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.data_disks import describe_mount_point
from evictd_schemas.values.pressure import ConditionType, Resource


class Unit(StrEnum):
    """The unit of a signal's readings. The value follows a count in messages."""

    BYTES = "bytes"
    INODES = "inodes"
    PIDS = "PIDs"
    PERCENT = "percent"
    """PSI: the percentage of time without stalls."""


class Signal(Struct, frozen=True, kw_only=True):
    """The properties of a signal.

    - `label`: its title in the dashboard.
    - `resource`: None if it is displayed but never triggers an eviction.
    - `upstream`: whether the kubelet supports it too.
    - `may_be_negative`: it is measured against a limit that usage can exceed.
    - `may_be_absent`: a reading of 0 of 0 means that the host lacks it, and is not a fault.
    - `feature`: what a host without this signal lacks, as in "this host has no swap".
    - `sensor_name`: its name in Home Assistant, or None for no sensor.
    - `prominent`: the dashboard charts it even while none of its thresholds is met.
    - `chart_order`: the dashboard sorts its charts by this number.
    """

    label: str
    unit: Unit
    resource: Resource | None = None
    upstream: bool = False
    may_be_negative: bool = False
    may_be_absent: bool = False
    feature: str | None = None
    sensor_name: str | None = None
    prominent: bool = False
    chart_order: int = 100

    @property
    def condition(self) -> ConditionType | None:
        """The node condition that pressure on its resource raises."""
        return None if self.resource is None else _CONDITIONS[self.resource]


_CONDITIONS = {
    Resource.MEMORY: ConditionType.MEMORY,
    Resource.EPHEMERAL_STORAGE: ConditionType.DISK,
    Resource.INODES: ConditionType.DISK,
    Resource.PIDS: ConditionType.PID,
}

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
PSI_STARVED = "psi.workload.starved"
PSI_IO_FULL = "psi.io.full.avg10"
RESTART_SIGNAL = "memory.restartAbove"
"""The signal in the reason of a request that `restartAbove` caused. It has no node condition."""

SIGNALS: Mapping[str, Signal] = {
    MEMORY_AVAILABLE: Signal(
        label="Memory",
        unit=Unit.BYTES,
        resource=Resource.MEMORY,
        upstream=True,
        sensor_name="Memory available",
        prominent=True,
        chart_order=1,
    ),
    ALLOCATABLE_MEMORY_AVAILABLE: Signal(
        label="Allocatable memory",
        unit=Unit.BYTES,
        resource=Resource.MEMORY,
        upstream=True,
        may_be_negative=True,
        chart_order=6,
    ),
    NODEFS_AVAILABLE: Signal(
        label="Disk",
        unit=Unit.BYTES,
        resource=Resource.EPHEMERAL_STORAGE,
        upstream=True,
        sensor_name="Disk available",
        prominent=True,
        chart_order=3,
    ),
    NODEFS_INODES_FREE: Signal(
        label="Inodes",
        unit=Unit.INODES,
        resource=Resource.INODES,
        upstream=True,
        may_be_absent=True,
        sensor_name="Inodes free",
        chart_order=9,
    ),
    IMAGEFS_AVAILABLE: Signal(
        label="Image disk",
        unit=Unit.BYTES,
        resource=Resource.EPHEMERAL_STORAGE,
        upstream=True,
        sensor_name="Image disk available",
        chart_order=10,
    ),
    IMAGEFS_INODES_FREE: Signal(
        label="Image inodes",
        unit=Unit.INODES,
        resource=Resource.INODES,
        upstream=True,
        may_be_absent=True,
        sensor_name="Image inodes free",
        chart_order=11,
    ),
    CONTAINERFS_AVAILABLE: Signal(
        label="Container disk",
        unit=Unit.BYTES,
        resource=Resource.EPHEMERAL_STORAGE,
        upstream=True,
        chart_order=12,
    ),
    CONTAINERFS_INODES_FREE: Signal(
        label="Container inodes",
        unit=Unit.INODES,
        resource=Resource.INODES,
        upstream=True,
        may_be_absent=True,
        chart_order=13,
    ),
    PID_AVAILABLE: Signal(
        label="PIDs",
        unit=Unit.PIDS,
        resource=Resource.PIDS,
        upstream=True,
        may_be_negative=True,
        sensor_name="PIDs available",
        prominent=True,
        chart_order=4,
    ),
    SWAP_AVAILABLE: Signal(
        label="Swap",
        unit=Unit.BYTES,
        resource=Resource.MEMORY,
        may_be_absent=True,
        feature="swap",
        sensor_name="Swap available",
        chart_order=5,
    ),
    PSI_MEMORY_SOME: Signal(
        label="Partial memory stalls", unit=Unit.PERCENT, resource=Resource.MEMORY, chart_order=7
    ),
    PSI_MEMORY_FULL: Signal(
        label="Memory stalls",
        unit=Unit.PERCENT,
        resource=Resource.MEMORY,
        sensor_name="Memory stall",
        prominent=True,
        chart_order=2,
    ),
    PSI_STARVED: Signal(
        label="Workload starvation", unit=Unit.PERCENT, resource=Resource.MEMORY, chart_order=7
    ),
    PSI_IO_FULL: Signal(label="I/O stalls", unit=Unit.PERCENT, chart_order=8),
}
"""Every signal that evictd knows, except those of data disks. Names are case-sensitive.

The first signal of each resource stands for it in the dashboard's eviction order.
"""

KUBELET_SIGNALS = frozenset(name for name, signal in SIGNALS.items() if signal.upstream)
BYTE_RESOURCES = frozenset({Resource.MEMORY, Resource.EPHEMERAL_STORAGE})
"""Resources measured in bytes. The others are counts."""
DISK_RESOURCES = frozenset({Resource.EPHEMERAL_STORAGE, Resource.INODES})
WITH_SWAP_CACHE = "with_cache"
"""The view of `swap.available` in which space is free if its page is also in memory."""
STALL_SIGNALS = frozenset(name for name, signal in SIGNALS.items() if signal.unit is Unit.PERCENT)
"""PSI signals. They are moving averages, so they are outdated right after a sampling gap."""


def find_signal(signal: str) -> Signal | None:
    """Return the properties of a signal, or None if it is unknown."""
    return SIGNALS.get(signal) or _find_data_disk_signal(signal)


def _find_data_disk_signal(signal: str) -> Signal | None:
    location = describe_mount_point(signal)
    model = SIGNALS.get(f"nodefs.{signal.partition('.')[2]}") if location else None
    if model is None:
        return None
    return structs.replace(model, label=model.label + location, upstream=False, sensor_name=None)


def unit_of(signal: str) -> Unit | None:
    """Return the unit of a signal's readings, or None if the signal is unknown."""
    known = find_signal(signal)
    return None if known is None else known.unit


def feature_of(signal: str) -> str | None:
    """Return what a host without this signal lacks, or None if its absence has no such cause."""
    known = find_signal(signal)
    return None if known is None else known.feature


def resource_of(signal: str) -> Resource | None:
    """Return the resource that a signal measures, or None if it never triggers an eviction."""
    known = find_signal(signal)
    return None if known is None else known.resource


def urgency(signal: str) -> int:
    """Return a sort key: memory signals first, then other known signals, then unknown ones.

    `psi.workload.starved` comes last among the known signals. It can stay low indefinitely without
    exhausting the host, so it must not hide other pressure.
    """
    if signal == PSI_STARVED:
        return 2
    if resource_of(signal) is Resource.MEMORY:
        return 0
    return 1 if find_signal(signal) else 3


def is_byte_signal(signal: str) -> bool:
    """Whether the signal is measured in bytes, as opposed to a count or a PSI percentage."""
    return unit_of(signal) is Unit.BYTES


def is_count_signal(signal: str) -> bool:
    """Whether the signal counts inodes or PIDs."""
    return unit_of(signal) not in (None, Unit.BYTES, Unit.PERCENT)


def condition_of(signal: str) -> ConditionType | None:
    """Return the node condition that the signal raises, or None."""
    known = find_signal(signal)
    return None if known is None else known.condition


def conditions_of(signals: list[str]) -> tuple[ConditionType, ...]:
    """Return the distinct node conditions that these signals raise."""
    raised = {condition_of(signal) for signal in signals}
    return tuple(condition for condition in ConditionType if condition in raised)

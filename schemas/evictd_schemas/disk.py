"""The disk details in a Decision: usage growth by workload, and reclaim results."""

from msgspec import Struct

from evictd_schemas.common import Number, PodReference, Timestamp
from evictd_schemas.orders import StepOutcome


class DiskGrowth(Struct, frozen=True, kw_only=True, rename="camel"):
    """How much a pod's writable layer, logs and volumes grew between two disk usage scans.

    Amounts are in the signal's unit, bytes or inodes.
    """

    pod: PodReference
    """The workload that wrote."""
    grown: int
    """Its growth in the whole period."""
    seconds: Number
    """The time between the two scans."""
    per_second: Number
    """Its average growth rate in that period."""
    lost: Number
    """The signal's decline over the same period."""
    left: Number
    """The signal's value at the second scan."""
    logs: int = 0
    """The part of `grown` that is in logs."""
    volumes: int = 0
    """The part of `grown` that is in volumes and bind mounts."""
    deleted: int = 0
    """The part of `grown` that is in deleted files which the pod still has open."""
    sustained: int = 0
    """The pod's steady growth beyond its earlier peak. Zero for a burst of up to a minute."""
    latest_seconds: Number = 0
    """The length of the most recent scan interval. If zero, the whole period stands in for it."""
    latest_per_second: Number = 0
    """The pod's growth rate in that interval."""
    latest_lost_per_second: Number = 0
    """The signal's rate of decline in that interval."""
    until_peak: int | None = None
    """How much more the pod can write within an earlier peak that fits, as a cache or a rotated
    log does. Null if it has no such peak.
    """
    truncated: bool = False
    """`until_peak` is what the pod can write before a reclaim truncates its log."""


class DiskDecline(Struct, frozen=True, kw_only=True, rename="camel"):
    """The decline in a file system's free space or inodes between two disk usage scans."""

    signal: str
    """The first signal that measures the file system."""
    lost: Number
    """The decline, in bytes or inodes."""
    seconds: Number
    """The time between the two scans."""
    unattributed: Number
    """The amount written by no known workload."""
    growing: tuple[DiskGrowth, ...] = ()
    """Up to 100 workloads, fastest-growing first."""


class ReclaimOutcome(Struct, frozen=True, kw_only=True, rename="camel"):
    """What the latest disk cleanup freed for a signal."""

    signal: str
    """The signal under pressure, such as `nodefs.available`."""
    time: Timestamp
    """When the cleanup ended."""
    dry_run: bool = False
    """Nothing was removed, and `steps` says what would have been."""
    steps: tuple[StepOutcome, ...] = ()
    """The result of each step, in the order in which they ran."""
    error: str | None = None
    """Why there is no result, or None if there is one."""

"""The disk details in a Decision: usage growth by workload, and reclaim results."""

from msgspec import Struct

from evictd_schemas.common import Number, PodReference, Timestamp
from evictd_schemas.orders import StepOutcome


class DiskGrowth(Struct, frozen=True, kw_only=True, rename="camel"):
    """How much a pod's writable layer, logs and volumes grew between two disk usage scans.

    Amounts are in the signal's unit, bytes or inodes. `logs` is the part of `grown` that is in
    logs. `lost` is the signal's decline over the same period, and `left` its value at the second
    scan.
    """

    pod: PodReference
    grown: int
    seconds: Number
    per_second: Number
    lost: Number
    left: Number
    logs: int = 0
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
    """The decline in a file system's free space or inodes between two disk usage scans.

    `signal` is the first signal that measures it. `growing` lists up to 100 workloads,
    fastest-growing first. `unattributed` is the amount written by no known workload.
    """

    signal: str
    lost: Number
    seconds: Number
    unattributed: Number
    growing: tuple[DiskGrowth, ...] = ()


class ReclaimOutcome(Struct, frozen=True, kw_only=True, rename="camel"):
    """What the latest disk cleanup freed for a signal like `nodefs.available`.

    With `dry_run`, it is what the cleanup would have freed. `error` explains why there is no
    result.
    """

    signal: str
    time: Timestamp
    dry_run: bool = False
    steps: tuple[StepOutcome, ...] = ()
    error: str | None = None

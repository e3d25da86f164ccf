"""What the evictor remembers about disk usage and its reclaim."""

from msgspec import Struct

from evictd.evictor.attribution.disk.growth import GrowthTracker
from evictd.evictor.inputs import PressureUpdate
from evictd_schemas import (
    DiskDecline,
    OrderStatus,
    PodReference,
    ReclaimOutcome,
    ThresholdStatus,
)


class PendingReclaim(Struct, frozen=True, kw_only=True):
    """A disk cleanup in progress, and the eviction decision that waits for its result.

    - `sequence`: the Pressure that caused the order; the recheck needs a later one.
    - `dry_run`: the order only lists what would be removed.
    - `given`, `fresh`: the suspended pass's update and its thresholds, most urgent first. None and
      empty after a restart.
    - `outcome`: the order's final status, once received.
    - `latest`: the newest update received in the meantime.
    """

    order_uid: str
    signal: str
    sequence: int
    deadline_boot_seconds: float
    dry_run: bool = False
    given: PressureUpdate | None = None
    fresh: tuple[ThresholdStatus, ...] = ()
    outcome: OrderStatus | None = None
    latest: PressureUpdate | None = None


class DiskRecords(Struct, frozen=True, kw_only=True):
    """Disk growth (host profile), and what was done about the present pressure, by signal."""

    growth_tracker: GrowthTracker | None = None
    declines: tuple[DiskDecline, ...] = ()
    stopped_writers: dict[str, PodReference] = {}
    pending_reclaim: PendingReclaim | None = None
    reclaim_outcomes: dict[str, ReclaimOutcome] = {}
    empty_reclaim_steps: dict[str, dict[str, float]] = {}
    """The steps that freed nothing, each with its time on the boot clock."""

"""What the eviction manager remembers about the reclaim of disk space."""

from msgspec import Struct

from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd_schemas import Number, OrderStatus, ReclaimOutcome, ThresholdStatus


class PendingReclaim(Struct, frozen=True, kw_only=True):
    """A disk cleanup in progress, and the eviction decision that waits for its result.

    - `sequence`: the Pressure that caused the order; the recheck needs a later one.
    - `dry_run`: the order only lists what would be removed.
    - `suspended`, `fresh`: the suspended pass's update and its thresholds, most urgent first. None
      and empty after a restart.
    - `outcome`: the order's final status, once received.
    - `latest`: the newest update received in the meantime.
    - `is_routine`: this repeated cleanup removed nothing and had no new error, so no event reports
      it.
    """

    order_uid: str
    signal: str
    sequence: int
    deadline_boot_seconds: float
    dry_run: bool = False
    suspended: PressureUpdate | None = None
    fresh: tuple[ThresholdStatus, ...] = ()
    outcome: OrderStatus | None = None
    latest: PressureUpdate | None = None
    is_routine: bool = False


class ReclaimAttempt(Struct, frozen=True, kw_only=True):
    """When the latest reclaim of a breach ended, and the most that has been `available` since."""

    boot_seconds: float
    pause_seconds: float
    """How long to wait before the next reclaim, unless that is urgent."""
    available: Number = 0


class ReclaimRecords(Struct, frozen=True, kw_only=True):
    """The reclaim in progress, and what was done about the present pressure, by signal."""

    pending: PendingReclaim | None = None
    outcomes: dict[str, ReclaimOutcome] = {}
    attempts: dict[str, ReclaimAttempt] = {}
    removal_boot_seconds: dict[str, float] = {}
    """When a reclaim last removed something."""

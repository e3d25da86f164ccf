"""Decide when a workload that was stopped for filling a disk has enough space again.

If the stop itself has freed the space, as it does for a deleted file, the workload is restored at
once. Otherwise an operator has to free it, and may still be moving the workload's files.
"""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.signals.names import Resource, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.restore.headroom import HEADROOM_MARGIN
from evictd.rules.host.state.restores import Blocker, BlockerKind, RestoreState
from evictd_schemas import Number, Pressure

RELEASE_SECONDS = 5.0
"""Space that is free this soon after a stop is due to the stop, and not to an operator."""
RISE_FRACTION = 0.01
DROP_FRACTION = HEADROOM_MARGIN
"""Free space is steady unless it sets a new high or low by these fractions of the threshold.

The drop is larger because other workloads keep writing.
"""


def has_left_files(restores: RestoreState, name: str) -> bool:
    """Return whether the disk stayed low after the stop of this workload, or of its leader.

    The leader is the writer that this workload was stopped together with.
    """
    if (plan := restores.plan_of(name)) is None:
        return True
    return (restores.record_of(qualified_name(plan.leader)).plan or plan).left_files


def find_space_blockers(restores: RestoreState, name: str, pressure: Pressure) -> Iterator[Blocker]:
    """Yield a reason not to start if the disk is too full. Remaining files call for a margin."""
    signal = restores.stopped[name].stopped.signal or ""
    available, level = _read_level(pressure, signal)
    needed = level * (1 + HEADROOM_MARGIN) if has_left_files(restores, name) else level

    if available is None and any(item.signal == signal for item in pressure.thresholds):
        yield Blocker(BlockerKind.HEADROOM, f"{signal} is unknown")
    elif available is not None and available < needed:
        least = format_rounded(signal, needed)
        left = format_rounded(signal, available)
        what = "free inodes" if resource_of(signal) is Resource.INODES else "of free disk space"
        yield Blocker(BlockerKind.HEADROOM, f"it needs {least} {what}, but the disk has {left}")


def track_space(restores: RestoreState, name: str, pressure: Pressure, now: Now) -> RestoreState:
    """Note whether the stop has freed enough, and restart the wait while free space changes."""
    workload = restores.stopped[name]
    available, level = _read_level(pressure, workload.stopped.signal or "")
    if available is None:
        return restores

    is_short = available < level
    sampled = pressure.observed.time if pressure.observed else now.utc
    is_releasing = (sampled - workload.stopped.time).total_seconds() <= RELEASE_SECONDS
    if (plan := restores.plan_of(name)) is not None and (is_short or is_releasing):
        restores = restores.with_parts(name, plan=structs.replace(plan, left_files=is_short))

    if workload.fits_boot_seconds is None:
        return restores.changed(name, free_range=None)
    low, high = workload.free_range or (available, available)
    if low - DROP_FRACTION * level <= available <= high + RISE_FRACTION * level:
        return restores.changed(name, free_range=(low, high))
    free_range = min(low, available), max(high, available)
    return restores.changed(name, free_range=free_range, fits_boot_seconds=now.boot_seconds)


def _read_level(pressure: Pressure, signal: str) -> tuple[Number | None, Number]:
    """Return the signal's value and its highest threshold."""
    thresholds = [item for item in pressure.thresholds if item.signal == signal]
    available = next((item.available for item in thresholds), None)
    return available, max((item.quantity or 0 for item in thresholds), default=0)

"""Decide when a workload that was stopped for filling a disk has enough space again.

If the stop itself has freed the space, as it does for a deleted file, the workload is restored at
once. Otherwise the workload has *left files*: an operator has to free the space, and may still be
moving those files. The restore then needs a margin above the threshold, and waits until free space
is steady.
"""

from collections.abc import Iterator
from enum import Enum, auto

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.names import resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.restore.headroom import HEADROOM_MARGIN
from evictd.rules.host.state.restores import Blocker, RestoreState
from evictd_schemas import Number, Pressure
from evictd_schemas.values.decision import BlockerKind
from evictd_schemas.values.pressure import Resource

RELEASE_SECONDS = 5.0
"""Space that is free this soon after a stop is due to the stop, and not to an operator."""
RISE_FRACTION = 0.01
DROP_FRACTION = HEADROOM_MARGIN
"""Free space is steady unless it sets a new high or low by these fractions of the threshold.

The drop is larger because other workloads keep writing.
"""


class _Space(Struct, frozen=True, kw_only=True):
    """A disk's free bytes or inodes, and the highest threshold on them."""

    available: Number
    threshold: Number


class _NoReading(Enum):
    """Why a disk's free space cannot be compared with a threshold."""

    NO_THRESHOLD = auto()
    NOT_MEASURED = auto()


def has_left_files(restores: RestoreState, name: str) -> bool:
    """Return whether the disk stayed low after the stop of this workload's leader.

    The leader is the writer for which a group was stopped, and may be this workload itself. Without
    a restore plan, nothing is known about the stop, so files are assumed to remain.
    """
    if (plan := restores.plan_of(name)) is None:
        return True
    leader_plan = restores.record_of(qualified_name(plan.leader)).plan
    return plan.left_files if leader_plan is None else leader_plan.left_files


def find_space_blockers(restores: RestoreState, name: str, pressure: Pressure) -> Iterator[Blocker]:
    """Yield a reason not to start if the disk is too full, or could not be measured."""
    signal = restores.stopped[name].stopped.signal or ""
    space = _read_space(pressure, signal)
    if space is _NoReading.NO_THRESHOLD:
        return
    if space is _NoReading.NOT_MEASURED:
        yield Blocker(BlockerKind.HEADROOM, f"{signal} is unknown")
        return

    needed = space.threshold
    if has_left_files(restores, name):
        needed *= 1 + HEADROOM_MARGIN
    if space.available < needed:
        least = format_rounded(signal, needed)
        left = format_rounded(signal, space.available)
        what = "free inodes" if resource_of(signal) is Resource.INODES else "of free disk space"
        yield Blocker(BlockerKind.HEADROOM, f"it needs {least} {what}, but the disk has {left}")


def track_space(restores: RestoreState, name: str, pressure: Pressure, now: Now) -> RestoreState:
    """Note whether the stop has freed enough, and restart the wait while free space changes."""
    stopped = restores.stopped[name].stopped
    space = _read_space(pressure, stopped.signal or "")
    if isinstance(space, _NoReading):
        return restores

    sample_time = pressure.observed.time if pressure.observed else now.utc
    seconds_since_stop = (sample_time - stopped.time).total_seconds()
    restores = _update_left_files(restores, name, space, seconds_since_stop)
    return _update_steady_wait(restores, name, space, now)


def _update_left_files(
    restores: RestoreState, name: str, space: _Space, seconds_since_stop: float
) -> RestoreState:
    """Set `left_files` whenever the disk is low, and clear it if the stop has freed the space."""
    if (plan := restores.plan_of(name)) is None:
        return restores
    if space.available < space.threshold:
        return restores.with_parts(name, plan=structs.replace(plan, left_files=True))
    if seconds_since_stop <= RELEASE_SECONDS:
        return restores.with_parts(name, plan=structs.replace(plan, left_files=False))
    return restores  # Space that appears later is an operator's work, so the flag stays.


def _update_steady_wait(restores: RestoreState, name: str, space: _Space, now: Now) -> RestoreState:
    """Restart the wait for steady free space if that has left the range seen so far.

    The wait counts from `fits_boot_seconds`. The caller sets that time once the workload fits on
    the node, and resets it to None when it no longer does.
    """
    workload = restores.stopped[name]
    is_waiting = workload.fits_boot_seconds is not None
    if not is_waiting:
        return restores.changed(name, free_range=None)

    low, high = workload.free_range or (space.available, space.available)
    lowest_steady = low - DROP_FRACTION * space.threshold
    highest_steady = high + RISE_FRACTION * space.threshold
    if lowest_steady <= space.available <= highest_steady:
        return restores.changed(name, free_range=(low, high))

    widened = min(low, space.available), max(high, space.available)
    return restores.changed(name, free_range=widened, fits_boot_seconds=now.boot_seconds)


def _read_space(pressure: Pressure, signal: str) -> _Space | _NoReading:
    thresholds = [item for item in pressure.thresholds if item.signal == signal]
    if not thresholds:
        return _NoReading.NO_THRESHOLD
    if (available := thresholds[0].available) is None:
        return _NoReading.NOT_MEASURED
    return _Space(available=available, threshold=max(item.quantity or 0 for item in thresholds))

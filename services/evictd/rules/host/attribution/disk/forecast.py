"""Predict whether a set of workloads will fill a disk, and find the ones to stop.

Stopping a workload deletes none of its files. The only benefit is that its writes end, so a
workload is stopped only if they would otherwise continue until the disk is full.

A *writer* is a workload whose disk usage grows. In its `DiskGrowth`, `lost` is the drop in the
disk's free space and `left` what remains. `until_peak` is set if the writer is only returning to an
earlier peak, and is what it will write until then.
"""

from collections.abc import Collection, Sequence
from enum import Enum, auto
from math import inf

from evictd.core import structs
from evictd.core.signals.names import resource_of
from evictd_schemas import DiskDecline, DiskGrowth
from evictd_schemas.values.pressure import Resource

DECLINE_SHARE_MIN = 0.25
"""Workloads are stopped only if together they cause this fraction of the drop in free space.

Ending a quarter of the writes makes the remaining space last a third longer.
"""
SIGNIFICANT_SHARE = 0.1
"""A workload that writes at less than this fraction of the fastest writer's rate is left alone."""
HORIZON_SECONDS = 86_400.0
"""Growth that takes longer than this to fill the disk is left to the operator."""
EXTRAPOLATION_MAX = 10
"""Steady writers are expected to write at most this multiple of what they have written so far.

A download or backup that is small compared with the free space can therefore finish.
"""
RESERVED_BYTES_MIN = 256 << 20
"""Sustained writes that justify a stop below a threshold that the operator has set."""
RESERVED_INODES_MIN = 16_384
"""The equivalent of `RESERVED_BYTES_MIN` at ext4's default of one inode per 16 KiB."""
REACTION_SECONDS = 30.0
"""The time needed to detect and stop a writer, including its termination grace period."""
REACTION_SCANS = 1.5
"""The reaction time in scan intervals, which applies if scans are far apart."""


class DiskForecast(Enum):
    """Whether a set of workloads will fill the disk. Only `FILLING` justifies stopping them."""

    ENDED = auto()
    """The workloads no longer write, or free disk space no longer drops."""
    BOUNDED = auto()
    """The workloads are within their earlier peaks, and those fit."""
    MINOR = auto()
    """These workloads cause too little of the disk growth for stopping them to help."""
    SLOW = auto()
    """The free space outlasts `HORIZON_SECONDS`."""
    UNCONFIRMED = auto()
    """The growth may be a burst, and there is time to wait for another scan."""
    FILLING = auto()
    """The growth is sustained, or so fast that the disk would be full before it is confirmed."""


def forecast(
    writers: Sequence[DiskGrowth], stopped_per_second: float = 0.0, *, sufficient: float = inf
) -> DiskForecast:
    """Predict whether these workloads, ordered fastest writer first, will together fill the disk.

    `stopped_per_second` is the write rate of the workloads that are already selected.
    Sustained growth of `sufficient` counts however small it is compared with the remaining space.
    """
    if not writers:
        return DiskForecast.ENDED

    fastest = writers[0]
    rate = sum(growth.latest_per_second for growth in writers)
    decline = fastest.latest_lost_per_second - stopped_per_second
    if min(rate, decline) <= 0:
        return DiskForecast.ENDED

    if all(growth.until_peak is not None for growth in writers):
        return DiskForecast.BOUNDED
    if round(rate / decline, 2) < DECLINE_SHARE_MIN:
        return DiskForecast.MINOR

    seconds_left = fastest.left / decline
    if seconds_left > HORIZON_SECONDS:
        return DiskForecast.SLOW

    reaction_seconds = max(REACTION_SECONDS, REACTION_SCANS * fastest.latest_seconds)
    # Writers are stopped one after another, and each stop waits for a new sample.
    if seconds_left <= reaction_seconds + (len(writers) - 1) * fastest.latest_seconds:
        return DiskForecast.FILLING

    sustained = sum(growth.sustained for growth in writers)
    is_confirmed = (
        fastest.sustained > 0
        and fastest.lost > 0
        and (sustained >= sufficient or EXTRAPOLATION_MAX * sustained >= fastest.left)
    )
    return DiskForecast.FILLING if is_confirmed else DiskForecast.UNCONFIRMED


def significant_writers(decline: DiskDecline) -> list[DiskGrowth]:
    """Return workloads writing at least a tenth as fast as the top disk writer, fastest first.

    Workloads within an earlier peak are left out. Their writes are deducted from the drop in free
    space, and what they may still write from the space that is left.
    """
    bounded = [growth for growth in decline.growing if growth.until_peak is not None]
    bounded_rate = sum(growth.latest_per_second for growth in bounded)
    needed = sum(growth.until_peak or 0 for growth in bounded)

    writers = [
        structs.replace(
            growth,
            left=max(0, growth.left - needed),
            latest_lost_per_second=growth.latest_lost_per_second - bounded_rate,
        )
        for growth in sorted(decline.growing, key=lambda growth: -growth.latest_per_second)
        if growth.until_peak is None
    ]
    return [
        growth
        for growth in writers
        if growth.latest_per_second >= SIGNIFICANT_SHARE * writers[0].latest_per_second > 0
    ]


def find_writers(
    decline: DiskDecline, candidates: Collection[str], *, is_reserved: bool = False
) -> list[str]:
    """Return the UIDs of the fewest candidates to stop so that the rest do not fill the disk.

    `is_reserved` means that the operator wants the remaining space kept free.
    """
    is_inodes = resource_of(decline.signal) is Resource.INODES
    reserved_min = RESERVED_INODES_MIN if is_inodes else RESERVED_BYTES_MIN
    sufficient = reserved_min if is_reserved else inf

    remaining = [growth for growth in significant_writers(decline) if growth.pod.uid in candidates]
    selected: list[str] = []
    stopped_per_second = 0.0
    while forecast(remaining, stopped_per_second, sufficient=sufficient) is DiskForecast.FILLING:
        growth = remaining.pop(0)
        selected.append(growth.pod.uid)
        stopped_per_second += growth.latest_per_second
    return selected

"""Relate each item's size to its previous measurement and to its usage history.

An item is one entry of the disk inventory, such as a volume. Its `recent` change is that between
its last two measurements, and its trend is the change over up to a day.
"""

from array import array
from bisect import bisect_left
from collections.abc import Mapping
from datetime import datetime

from evictd.core import structs
from evictd.core.usage.history import (
    DAY_SECONDS,
    Series,
    UsageHistories,
    UsageHistory,
    append,
    drop_stopped,
    find_next_time,
)
from evictd_schemas import DiskItem, Moment, UsageChange

BYTES = "bytes"
INODES = "inodes"
RECENT_SECONDS_MIN = 4.0
"""Measurements that are closer together give no useful rate."""
HISTORY_SECONDS = 55.0
"""The shortest interval of the history: one scan of an idle host, less timer jitter."""


def add_recent(item: DiskItem, previous: DiskItem | None) -> DiskItem:
    """Return the measurement to keep for the next call, with its `recent` change."""
    if previous is None or previous.time is None or item.time is None:
        return item
    seconds = (item.time - previous.time).total_seconds()
    if seconds < 0:  # The clock was set back.
        return item
    if seconds < RECENT_SECONDS_MIN:
        return previous

    inodes = None
    if item.inodes_used is not None and previous.inodes_used is not None:
        inodes = item.inodes_used - previous.inodes_used
    change = UsageChange(
        seconds=round(seconds, 1), bytes=item.used_bytes - previous.used_bytes, inodes=inodes
    )
    return structs.replace(item, recent=change)


def get_current_change(kept: DiskItem, now: datetime) -> UsageChange | None:
    """Return the `recent` change, or None once its age exceeds the time that it covers."""
    if kept.recent is None or kept.time is None:
        return None
    return kept.recent if (now - kept.time).total_seconds() < kept.recent.seconds else None


def record(
    histories: UsageHistories, moment: Moment, items: Mapping[str, DiskItem]
) -> UsageHistories:
    """Add the items, by key, to the histories of bytes and inodes if an interval has passed."""
    last = histories.get(BYTES, UsageHistory()).moment
    if last is not None and abs((moment.time - last.time).total_seconds()) < HISTORY_SECONDS:
        return histories
    usages = {
        BYTES: {key: item.used_bytes for key, item in items.items()},
        INODES: {key: item.inodes_used or 0 for key, item in items.items()},
    }
    return {
        unit: _append(histories.get(unit, UsageHistory()), moment, usage)
        for unit, usage in usages.items()
    }


def _append(history: UsageHistory, moment: Moment, usage: Mapping[str, int]) -> UsageHistory:
    """Add one reading per item. The history treats an item that `usage` lacks as stopped."""
    # The history is made for workloads, and takes a series without a `uid` for a stopped one.
    series = {key: structs.replace(item, uid=None) for key, item in history.series.items()}
    for key in usage:
        values = series[key].usage if key in series else array("f")
        series[key] = Series(uid=key, usage=values, since_seconds=0)
    history = structs.replace(history, series=series)
    return drop_stopped(append(history, moment, find_next_time(history, moment), usage))


def find_trend(
    histories: UsageHistories, moment: Moment, key: str, item: DiskItem
) -> UsageChange | None:
    """Return the change since the item's oldest usage of the last day, or None without one."""
    history = histories.get(BYTES)
    if history is None or key not in history.series:
        return None

    # Find the oldest reading, by a negative index: a series ends with the history's last time.
    now = find_next_time(history, moment)
    usage = history.series[key].usage
    intervals = min(len(usage), len(history.times) - bisect_left(history.times, now - DAY_SECONDS))
    index = next((index for index in range(-intervals, 0) if usage[index]), None)
    if index is None or now - history.times[index] < HISTORY_SECONDS:
        return None

    counts = histories.get(INODES, UsageHistory()).series.get(key)
    count = counts.usage[index] if counts is not None and len(counts.usage) >= -index else 0
    return UsageChange(
        seconds=round(now - history.times[index]),
        bytes=_subtract(item.used_bytes, usage[index]),
        inodes=_subtract(item.inodes_used, count) if count and item.inodes_used else None,
    )


def _subtract(amount: int, stored: float) -> int:
    """Subtract a stored 32-bit float, rounding `amount` likewise so that equal sizes give 0."""
    return round(array("f", (amount,))[0] - stored)

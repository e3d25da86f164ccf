"""Keep 15 days of each consumer's usage of a resource in a fixed number of intervals.

A consumer is a workload, by `namespace/name`, or everything outside the workloads. Each sample adds
an interval. Once the history is full, two neighbors are merged and keep their higher usage, so that
resolution decreases with age: an interval spans about a tenth of its age, up to about two hours.

A consumer's *baseline* is its usual peak. After an eviction, the next instance *inherits* the
earlier baseline, so that the same leak is recognized again.
"""

import math
import zlib
from array import array
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise, zip_longest
from operator import attrgetter
from typing import Any

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.time import elapsed_seconds
from evictd_schemas import Moment

OUTSIDE = ""
"""The name of the consumer that stands for all usage outside the measured workloads."""
HOST_PROCESSES = "processes"
"""The key of the history that divides memory outside the workloads among host processes."""
DAY_SECONDS = 86_400.0
RETENTION_SECONDS = 15 * DAY_SECONDS
INTERVALS_MAX = 320
STOPPED_MAX = 100
"""How many workloads keep their history while they are not running."""
ABSENCE_SECONDS = 3 * 3_600.0
USAGE_MAX = float(2**63)
SPACING_SECONDS_MIN = 0.001
"""Keeps the times distinct if samples repeat a time, or the clock was set back."""
FILE_NAME = "usage-history"
FORMAT_VERSION = 1
DECODED_BYTES_MAX = 32 << 20


class HeldLevel(Struct, frozen=True, array_like=True):
    """A `usage` that a workload kept without pressure, and the `seconds` that it spent near it."""

    usage: float
    seconds: float


class Series(Struct, frozen=True, kw_only=True):
    """One consumer's usage. The array is copied before every change.

    - `uid`: the running instance, or None while the workload is not running.
    - `usage`: its highest usage in each of the history's latest intervals; 0 while not running.
    - `since_seconds`: only the usage from this time on is measured.
    - `initial`: the baseline that it inherited at that time; 0 for a new workload. None if it was
      already running when it was first measured.
    - `steady`: the steady usage that it inherited with `initial`; None if there was none.
    - `held`: the level above `initial` that an earlier instance had held; None if there was none.
    """

    uid: str | None
    usage: array[Any]
    since_seconds: float
    initial: float | None = None
    steady: float | None = None
    held: HeldLevel | None = None


class UsageHistory(Struct, frozen=True, kw_only=True):
    """The usage of one resource on one node.

    `times` has the end of each interval, in seconds since the first sample. The last one is the
    latest sample, taken at `moment`.
    """

    moment: Moment | None = None
    times: tuple[float, ...] = ()
    series: dict[str, Series] = {}


type UsageHistories = Mapping[str, UsageHistory]
"""The histories of memory, PIDs and disks by signal, and that of `HOST_PROCESSES`."""


def find_next_time(history: UsageHistory, moment: Moment) -> float:
    """Return the history's time for a sample taken at `moment`; 0 for its first sample."""
    if history.moment is None or not history.times:
        return 0.0
    return history.times[-1] + max(elapsed_seconds(history.moment, moment), SPACING_SECONDS_MIN)


def append(
    history: UsageHistory, moment: Moment, seconds: float, usage: Mapping[str, float]
) -> UsageHistory:
    """Add an interval that ends at `seconds`, with each known consumer's `usage` (default 0)."""
    times = [*history.times, seconds]
    while len(times) > 2 and times[1] < seconds - RETENTION_SECONDS:
        del times[0]
    expired = len(history.times) + 1 - len(times)

    # If there are too many intervals, merge two. The index counts from the end; 0 means none.
    merged = _find_least_useful(times) - len(times) if len(times) > INTERVALS_MAX else 0

    series = {}
    for name, earlier in history.series.items():
        values = earlier.usage[-(len(times) - 1) :] if expired else earlier.usage[:]
        values.append(usage.get(name, 0))
        if merged and len(values) >= -merged:
            values[merged + 1] = max(values[merged], values[merged + 1])
            del values[merged]
        series[name] = structs.replace(earlier, usage=values)

    if merged:
        del times[merged]
    return UsageHistory(moment=moment, times=tuple(times), series=series)


def merge(earlier: Series | None, current: Series) -> Series:
    """Combine two series of one workload, as if the `current` instance had followed the other."""
    if earlier is None:
        return current
    pairs = zip_longest(reversed(earlier.usage), reversed(current.usage), fillvalue=0.0)
    usage = array("f", map(max, pairs))
    usage.reverse()
    # A baseline that was inherited later says that the usage before it included a leak.
    inherited = [item for item in (earlier, current) if item.initial]
    since = attrgetter("since_seconds")
    origin = max(inherited, key=since) if inherited else min(earlier, current, key=since)
    return structs.replace(origin, uid=current.uid, usage=usage)


def _find_least_useful(times: Sequence[float]) -> int:
    """Return the interval that, joined with the next, is shortest in relation to its age.

    The first and the latest sample are never merged.
    """
    now = times[-1]
    costs = [
        (end - start) / (age if (age := now - end) < DAY_SECONDS else DAY_SECONDS)
        for start, end in zip(times, times[2:-1], strict=False)
    ]
    return costs.index(min(costs)) + 1


def drop_stopped(history: UsageHistory) -> UsageHistory:
    """Limit the workloads that are not running to the `STOPPED_MAX` with the longest activity.

    A stream of short jobs therefore cannot displace a service that is being redeployed. Those that
    were running `ABSENCE_SECONDS` ago are kept in addition, so a reboot loses none.
    """
    times = history.times
    # `usage[-age]` is the sample from `ABSENCE_SECONDS` ago. Activity counts nonzero intervals.
    age = len(times) - max(0, bisect_right(times, times[-1] - ABSENCE_SECONDS) - 1)
    activity = {
        name: len(item.usage) - item.usage.count(0)
        for name, item in history.series.items()
        if item.uid is None and not (len(item.usage) >= age and item.usage[-age])
    }
    kept = sorted(activity, key=activity.__getitem__)[-STOPPED_MAX:]
    dropped = activity.keys() - {name for name in kept if activity[name]}
    series = {name: item for name, item in history.series.items() if name not in dropped}
    return structs.replace(history, series=series)


class _StoredSeries(Struct, array_like=True):
    uid: str | None
    usage: bytes
    since_seconds: float
    initial: float | None
    steady: float | None = None
    held: HeldLevel | None = None


class _StoredHistory(Struct):
    moment: Moment
    times: tuple[float, ...]
    series: dict[str, _StoredSeries]


class _StoredFile(Struct):
    version: int
    signals: dict[str, _StoredHistory]


def encode(histories: UsageHistories) -> bytes:
    """Serialize the histories as MessagePack, compressed with zlib for the sake of its checksum."""
    signals = {
        signal: _StoredHistory(
            history.moment,
            history.times,
            {
                name: _StoredSeries(
                    item.uid,
                    item.usage.tobytes(),
                    item.since_seconds,
                    item.initial,
                    item.steady,
                    item.held,
                )
                for name, item in history.series.items()
            },
        )
        for signal, history in histories.items()
        if history.moment is not None
    }
    return zlib.compress(msgspec.msgpack.encode(_StoredFile(FORMAT_VERSION, signals)), level=1)


def decode(content: bytes) -> UsageHistories:
    """Reverse `encode`. Raises `ValueError` for damaged content."""
    decompressor = zlib.decompressobj()
    try:
        packed = decompressor.decompress(content, DECODED_BYTES_MAX)
        stored = msgspec.msgpack.decode(packed, type=_StoredFile)
    except (zlib.error, msgspec.DecodeError) as error:
        raise ValueError(str(error)) from error
    if not decompressor.eof:
        raise ValueError("the content is incomplete")
    if stored.version != FORMAT_VERSION:
        raise ValueError(f"format version {stored.version} is not supported")
    return {signal: _restore(history) for signal, history in stored.signals.items()}


def _restore(stored: _StoredHistory) -> UsageHistory:
    times = stored.times
    is_ordered = all(start < end for start, end in pairwise(times))
    if not (0 < len(times) <= INTERVALS_MAX and is_ordered and math.isfinite(sum(times))):
        raise ValueError("the intervals are invalid")
    series = {
        name: Series(
            uid=item.uid,
            usage=array("f", item.usage),
            since_seconds=item.since_seconds,
            initial=item.initial,
            steady=item.steady,
            held=item.held,
        )
        for name, item in stored.series.items()
    }
    for name, item in series.items():
        held = item.held.usage + item.held.seconds if item.held else 0
        is_finite = math.isfinite(sum(item.usage) + (item.initial or 0) + (item.steady or 0) + held)
        if not (0 < len(item.usage) <= len(times) and is_finite and min(item.usage) >= 0):
            raise ValueError(f"the usage of {name!r} is invalid")
    return UsageHistory(moment=stored.moment, times=times, series=series)

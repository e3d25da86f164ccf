"""Remember when each workload was evicted, to detect eviction loops and back off."""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import TypeAlias

from msgspec import Struct

from evictd.core.formatting import qualified_name
from evictd.core.time import (
    Now,
    past_boot_seconds,
)
from evictd_schemas import PastEvictions, Pod, PodReference

EVICTION_WINDOW_SECONDS = 3_600.0
"""Evictions of one workload within this window count towards an eviction loop.

It is long enough for three evictions even if the workload is skipped for ten minutes after each.
"""

PUBLISHED_EVICTIONS_MAX = 20
"""Eviction times per workload in a Decision; enough for the back-off to reach its maximum."""


class EvictionTime(Struct, frozen=True, kw_only=True):
    """When an eviction completed, on the boot clock and as the reported wall-clock time."""

    boot_seconds: float
    time: datetime


class WorkloadEvictions(Struct, frozen=True, kw_only=True):
    """A workload's eviction times (`ends`, oldest first) and its last evicted instance (`pod`).

    With an `owner`, the workload consists of all pods of that controller.
    """

    pod: PodReference
    ends: tuple[EvictionTime, ...]
    owner: str = ""


EvictionHistory: TypeAlias = Mapping[str, WorkloadEvictions]
"""Recent evictions by `history_key`, with the most recently evicted workload last."""


def history_key(pod: Pod | PodReference, owner: str) -> str:
    """Return `namespace/Kind/name` of the pod's controller, or else the pod's `namespace/name`."""
    return f"{pod.namespace}/{owner}" if owner else qualified_name(pod)


def recent_evictions(history: EvictionHistory, name: str, now: Now) -> tuple[EvictionTime, ...]:
    """Return the workload's evictions within the last hour."""
    past = history.get(name)
    return () if past is None else _within_window(past.ends, now)


def export_evictions(history: EvictionHistory, now: Now) -> tuple[PastEvictions, ...]:
    """List recent evictions for the retained Decision message, so that they survive a restart."""
    return tuple(
        PastEvictions(
            pod=past.pod,
            times=tuple(end.time for end in past.ends[-PUBLISHED_EVICTIONS_MAX:]),
            owner=past.owner,
        )
        for name, past in history.items()
        if recent_evictions(history, name, now)
    )


def recover_evictions(
    history: EvictionHistory, published: Iterable[PastEvictions], now: Now
) -> EvictionHistory:
    """Merge the evictions in the retained Decision with those recorded since startup."""
    before = {
        history_key(past.pod, past.owner): past
        for past in (_import_evictions(entry, now) for entry in published)
        if past.ends
    }
    since = {name: _merge_evictions(before.get(name), past) for name, past in history.items()}
    return {**before, **since}


def _import_evictions(published: PastEvictions, now: Now) -> WorkloadEvictions:
    ends = tuple(
        EvictionTime(boot_seconds=past_boot_seconds(time, now), time=min(time, now.utc))
        for time in published.times
    )
    return WorkloadEvictions(
        pod=published.pod, ends=_within_window(ends, now), owner=published.owner
    )


def _merge_evictions(
    earlier: WorkloadEvictions | None, past: WorkloadEvictions
) -> WorkloadEvictions:
    """Merge recovered and new evictions; one seen before and after a restart counts once."""
    if earlier is None:
        return past
    if earlier.pod.uid == past.pod.uid:
        return earlier
    return WorkloadEvictions(pod=past.pod, ends=(*earlier.ends, *past.ends), owner=past.owner)


def _within_window(ends: tuple[EvictionTime, ...], now: Now) -> tuple[EvictionTime, ...]:
    return tuple(
        end for end in ends if end.boot_seconds > now.boot_seconds - EVICTION_WINDOW_SECONDS
    )

"""Keep one record of past evictions for each replica.

A record outlasts the replica's instances, and follows it when scaling renames it. The pods of a
Kubernetes controller share one, because each replacement has a new name. The Decision publishes
the parts of all records as separate lists, from which a restarted evictor rebuilds them.

The *Decision* is the evictor's retained status message, and a `Stopped` record is the responder's
message about a workload that it has stopped.
"""

import math
from collections.abc import Iterator
from datetime import datetime

from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.time import Now, past_boot_seconds
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Decision, PastEvictions, Pod, PodReference, StopHistory
from evictd_schemas.decision import RestorePlan
from evictd_schemas.relief import Beneficiary
from evictd_schemas.values.decision import Fate

EVICTION_WINDOW_SECONDS = 3_600.0
"""Evictions of one workload within this window count towards an eviction loop.

It is long enough for three evictions even if the workload is skipped for ten minutes after each.
"""
EXPIRY_SECONDS = 21_600.0
"""How long a stop affects later ones; well above the longest back-off, but less than a day."""
PUBLISHED_EVICTIONS_MAX = 20
"""Eviction times per workload in a Decision; enough for the back-off to reach its maximum."""


class EvictionTime(Struct, frozen=True, kw_only=True):
    """When an eviction completed, on the boot clock and as the reported wall-clock time."""

    boot_seconds: float
    time: datetime


class WorkloadEvictions(Struct, frozen=True, kw_only=True):
    """A workload's eviction times (`ends`, oldest first) and its last evicted instance (`pod`)."""

    pod: PodReference
    ends: tuple[EvictionTime, ...]
    owner: str = ""


class RecentStops(Struct, frozen=True, kw_only=True):
    """A workload's stop count as `published`, and when the evictor saw the first and last stop."""

    published: StopHistory
    first_boot_seconds: float
    boot_seconds: float


class ReplicaRecord(Struct, frozen=True, kw_only=True):
    """What the evictor remembers about one replica."""

    plan: RestorePlan | None = None
    """When its last evicted instance starts again. Dropped once it has run for ten minutes."""
    evictions: WorkloadEvictions | None = None
    """The evictor's own evictions, including the restarts that leave no `Stopped` record."""
    stops: RecentStops | None = None
    """Its `Stopped` records, whichever requester caused them."""
    beneficiary: Beneficiary | None = None
    """The latest stops of other workloads for its sake; see `futility`."""
    loop_uid: str = ""
    """The last instance that had an `EvictionLoop` event."""

    @property
    def last_boot_seconds(self) -> float:
        """When the replica was last evicted; infinite while the record is in use."""
        times = (self.stops, *(self.evictions.ends if self.evictions else ()))
        latest = max((item.boot_seconds for item in times if item), default=-math.inf)
        return math.inf if self.plan or self.beneficiary else latest

    def find_futility_end(self, now: Now) -> datetime | None:
        """Return until when nothing may be stopped for this replica; None if something may."""
        entry = self.beneficiary
        if entry is None or entry.outcome == Fate.PENDING or entry.until <= now.utc:
            return None
        return entry.until

    def list_evictions(self, now: Now) -> tuple[EvictionTime, ...]:
        """Return the evictions within the last hour."""
        ends = self.evictions.ends if self.evictions else ()
        start = now.boot_seconds - EVICTION_WINDOW_SECONDS
        return tuple(end for end in ends if end.boot_seconds > start)

    def with_evictions(self, added: WorkloadEvictions, now: Now) -> ReplicaRecord:
        """Count evictions. Each instance counts once, since its status may be delivered again."""
        if self.evictions and self.evictions.pod.uid == added.pod.uid:
            return self
        ends = (*self.list_evictions(now), *added.ends)
        return structs.replace(self, evictions=structs.replace(added, ends=ends))

    def with_stop(
        self, pod: PodReference, time: datetime, now: Now, *, is_requested: bool = False
    ) -> ReplicaRecord:
        """Count a stop, unless a restarted responder has only republished its record."""
        earlier = self.stops
        if earlier and earlier.published.pod.uid == pod.uid:
            return self

        first = now.boot_seconds
        entry = StopHistory(
            pod=pod, count=1, first_time=time, time=time, requested=int(is_requested)
        )
        if earlier and now.boot_seconds - earlier.boot_seconds <= EXPIRY_SECONDS:
            before = earlier.published
            first = earlier.first_boot_seconds
            entry = structs.replace(
                entry,
                count=before.count + entry.count,
                requested=before.requested + entry.requested,
                first_time=before.first_time,
            )

        stops = RecentStops(
            published=entry, first_boot_seconds=first, boot_seconds=now.boot_seconds
        )
        return structs.replace(self, stops=stops)

    def merge(self, newer: ReplicaRecord, now: Now) -> ReplicaRecord:
        """Add a newer record of the same replica."""
        record = structs.replace(
            self,
            stops=self.stops or newer.stops,
            plan=newer.plan or self.plan,
            beneficiary=newer.beneficiary or self.beneficiary,
            loop_uid=newer.loop_uid or self.loop_uid,
        )
        if newer.stops:
            last = newer.stops.published
            record = record.with_stop(last.pod, last.time, now, is_requested=bool(last.requested))
        return record.with_evictions(newer.evictions, now) if newer.evictions else record


def record_key(pod: Pod | PodReference, owner: str) -> str:
    """Return `namespace/Kind/name` of the pod's controller, or else the pod's `namespace/name`."""
    return f"{pod.namespace}/{owner}" if owner else qualified_name(pod)


def beneficiary_key(pod: Pod) -> str:
    """Return `namespace/name`, but without a host process's PID, which its restart changes."""
    name = qualified_name(pod)
    return name.removesuffix(f"-{pod.runtime_id}") if is_host_process(pod) else name


def export_records(
    decision: Decision, records: dict[str, ReplicaRecord], limit: int, now: Now
) -> Decision:
    """Add the newest `limit` entries of each part of the records to a Decision."""
    stops = [item.stops for item in records.values() if item.stops]
    stops.sort(key=lambda item: item.boot_seconds)

    recent = (item.evictions for item in records.values() if item.list_evictions(now))
    evictions = sorted(filter(None, recent), key=lambda item: item.ends[-1].boot_seconds)

    helped = {key: item.beneficiary for key, item in records.items() if item.beneficiary}
    return structs.replace(
        decision,
        beneficiaries=keep_newest(helped, limit),
        restore_plans=tuple(item.plan for item in records.values() if item.plan)[-limit:],
        stop_histories=tuple(item.published for item in stops[-limit:]),
        evictions=tuple(
            PastEvictions(
                pod=item.pod,
                times=tuple(end.time for end in item.ends[-PUBLISHED_EVICTIONS_MAX:]),
                owner=item.owner,
            )
            for item in evictions[-limit:]
        ),
    )


def import_records(decision: Decision, now: Now) -> Iterator[tuple[str, ReplicaRecord]]:
    """Yield each unexpired part of a record in a Decision, with the record's key."""
    for plan in decision.restore_plans:
        yield qualified_name(plan.pod), ReplicaRecord(plan=plan)
    for key, beneficiary in decision.beneficiaries.items():
        yield key, ReplicaRecord(beneficiary=beneficiary)

    stopped = {entry.pod for entry in decision.pending_restores}
    for entry in decision.stop_histories:
        first, last = (past_boot_seconds(time, now) for time in (entry.first_time, entry.time))
        if now.boot_seconds - last <= EXPIRY_SECONDS or entry.pod in stopped:
            stops = RecentStops(published=entry, first_boot_seconds=first, boot_seconds=last)
            yield qualified_name(entry.pod), ReplicaRecord(stops=stops)

    for past in decision.evictions:
        ends = tuple(
            EvictionTime(boot_seconds=past_boot_seconds(time, now), time=min(time, now.utc))
            for time in past.times
            if (now.utc - time).total_seconds() < EVICTION_WINDOW_SECONDS
        )
        evictions = WorkloadEvictions(pod=past.pod, ends=ends, owner=past.owner)
        yield record_key(past.pod, past.owner), ReplicaRecord(evictions=evictions if ends else None)

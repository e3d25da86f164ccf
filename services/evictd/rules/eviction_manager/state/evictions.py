"""The evictor's requests, and what it remembers about earlier evictions."""

import math

from msgspec import Struct

from evictd.core.protocol.annotations import read_annotations
from evictd.core.signals.names import resource_of
from evictd.core.workloads.pods import UNKNOWN_GRACE_SECONDS_MAX
from evictd.rules.eviction_manager.state.failures import Failure
from evictd_schemas import EvictionRequest, Moment, PodReference
from evictd_schemas.values.eviction import Intent, RequestType
from evictd_schemas.values.pressure import Resource


class TrackedRequest(Struct, frozen=True, kw_only=True):
    """An EvictionRequest that the evictor has published and not yet cleared.

    - `asked_boot_seconds`: when it got its current type, soft or hard, or a later outage ended.
    - `finished`: its dry-run Eviction has ended; the request is kept until the pressure clears.
    - `gone`: the target pod is no longer listed.
    - `following`: the group members to evict after the target.
    - `tightened`: it was escalated from soft to hard.
    - `cutoff_boot_seconds`: the end of its grace period, if a later sample has shortened it.
    """

    topic: str
    request: EvictionRequest
    pod: PodReference
    asked_boot_seconds: float
    finished: bool = False
    gone: bool = False
    following: tuple[PodReference, ...] = ()
    tightened: bool = False
    cutoff_boot_seconds: float | None = None

    @property
    def grace_end_boot_seconds(self) -> float:
        """The latest time at which the target gets SIGKILL, if its stop began at once."""
        seconds = self.request.spec.grace_period_seconds
        if seconds is None:
            return self.cutoff_boot_seconds or self.asked_boot_seconds + UNKNOWN_GRACE_SECONDS_MAX
        return max(self.cutoff_boot_seconds or 0, self.asked_boot_seconds + seconds)

    @property
    def signal(self) -> str:
        """The signal that triggered the eviction request; empty if it names none."""
        reason = self.request.spec.reason
        return "" if reason is None else reason.signal or ""

    @property
    def resource(self) -> Resource | None:
        """The resource under pressure, or None for a storage limit or `restartAbove`."""
        return resource_of(self.signal)

    @property
    def owner(self) -> str:
        """The target's controller as `Kind/name`; empty if evictions are counted by pod name."""
        return read_annotations(self.request.spec.reason).owner

    @property
    def hard(self) -> bool:
        return self.request.spec.type == RequestType.HARD

    @property
    def dry_run(self) -> bool:
        return self.request.spec.dry_run

    @property
    def withdrawn(self) -> bool:
        return self.request.spec.intent == Intent.WITHDRAWN

    @property
    def name(self) -> str:
        """The request's name in the Decision: `{domain}/{key}/{namespace}/{name}`."""
        spec = self.request.spec
        metadata = self.request.metadata
        return f"{spec.requester}/{metadata.namespace}/{metadata.name}"


class Orphan(Struct, frozen=True, kw_only=True):
    """A running pressure eviction of `target`, whose request was lost in a crash.

    `since_boot_seconds` is the first pass that has waited for it.
    """

    target: str
    resource: Resource | None
    hard: bool
    grace_seconds: int = 0
    since_boot_seconds: float = math.inf


class Instant(Struct, frozen=True, kw_only=True):
    """A point in time on both the observed node's clock (`moment`) and the evictor's boot clock."""

    moment: Moment | None
    boot_seconds: float


class EvictionRecords(Struct, frozen=True, kw_only=True):
    """Evictions in progress, and the outcome of recent ones. Names are `namespace/name`."""

    requests: tuple[TrackedRequest, ...] = ()
    """The requests that the evictor has published."""
    finished_request_uids: dict[str, str] = {}
    """By topic, the request whose final status was already handled."""
    target_uids: dict[str, str] = {}
    """The target of each running Eviction of any requester, by the Eviction's name."""
    orphans: dict[str, Orphan] = {}
    failures: dict[str, Failure] = {}
    """Temporarily skipped workloads, by name."""
    evicted_uids: tuple[str, ...] = ()
    """Evicted instances that observations may still list."""
    last_victim_exit: Instant | None = None

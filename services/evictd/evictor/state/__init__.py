"""The evictor's immutable state for one node.

After a restart, `recovery` rebuilds it from the retained Decision and requests. The usage history
is read from a file.
"""

import math
from collections.abc import Iterable
from datetime import datetime
from typing import TypeAlias, TypeVar

from msgspec import Struct, structs

from evictd.core.effects import BusEffect
from evictd.core.formatting import qualified_name
from evictd.core.holds import find_hold
from evictd.core.protocol.constants import Intent, RequestType
from evictd.core.signals.names import Resource, resource_of
from evictd.core.time import Now
from evictd.core.usage_history import UsageHistories
from evictd.evictor.attribution.causes import Consumer
from evictd.evictor.attribution.disk.growth import GrowthTracker
from evictd.evictor.attribution.growth import Measurement
from evictd.evictor.attribution.samples import UsageSample
from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.state.excess import Excess
from evictd.evictor.state.failures import Failure, Victim
from evictd.evictor.state.forecasts import ForecastState
from evictd.evictor.state.history import EvictionHistory
from evictd.evictor.state.restores import RestoreState
from evictd_schemas import (
    Decision,
    DiskDecline,
    EvictionRequest,
    Layout,
    Moment,
    OperatorCommand,
    OperatorCommandStatus,
    OrderStatus,
    Pod,
    PodReference,
    Pressure,
    ReclaimOutcome,
    Registration,
    Relief,
    SuspectedLeak,
    ThresholdStatus,
)

V = TypeVar("V")

ENTRIES_MAX = 1_000
"""Size limit of maps filled by external input, such as operator commands; the oldest are
dropped.
"""

OWNER_ANNOTATION = "owner"
"""Annotation of a request with the target's controller, under which its eviction is counted."""


class TrackedRequest(Struct, frozen=True, kw_only=True):
    """An EvictionRequest that the evictor has published and not yet cleared.

    - `asked_boot_seconds`: when it got its current type, soft or hard, or a later outage ended.
    - `finished`: its dry-run Eviction has ended; the request is kept until the pressure clears.
    - `gone`: the target pod is no longer listed.
    - `following`: the group members to evict after the target.
    - `tightened`: it was escalated from soft to hard.
    """

    topic: str
    request: EvictionRequest
    pod: PodReference
    asked_boot_seconds: float
    finished: bool = False
    gone: bool = False
    following: tuple[PodReference, ...] = ()
    tightened: bool = False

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
        reason = self.request.spec.reason
        return "" if reason is None else reason.annotations.get(OWNER_ANNOTATION, "")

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
        spec, metadata = self.request.spec, self.request.metadata
        return f"{spec.requester}/{metadata.namespace}/{metadata.name}"


class Orphan(Struct, frozen=True, kw_only=True):
    """A running pressure eviction of `target`, whose request was lost in a crash.

    `since_boot_seconds` is the first pass that has waited for it.
    """

    target: str
    resource: Resource | None
    hard: bool
    since_boot_seconds: float = math.inf


class FollowerQueue(Struct, frozen=True, kw_only=True):
    """The group members (`pods`) to evict, in order, now that the pod `after` has been evicted.

    That pod's request stays retained on `topic` until the next member is requested. `cause` has the
    annotations of that request which name the cause of the pressure.
    """

    topic: str
    pods: tuple[PodReference, ...]
    after: PodReference
    signal: str
    hard: bool
    cause: dict[str, str] = {}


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


class Instant(Struct, frozen=True, kw_only=True):
    """A point in time on both the observed node's clock (`moment`) and the evictor's boot clock."""

    moment: Moment | None
    boot_seconds: float


class SteeringState(Struct, frozen=True, kw_only=True):
    """The causes found while memory has been near a threshold.

    - `steered`: the latest causes that `lastResort` may touch.
    - `near_boot_seconds`: when memory stopped being near a threshold; infinite while it is.
    - `checked_free`: the most memory that has been free since the causes were last looked for.
    """

    steered: tuple[Consumer, ...] = ()
    near_boot_seconds: float = -math.inf
    checked_boot_seconds: float = -math.inf
    checked_free: int = 0


class EvictorState(Struct, frozen=True, kw_only=True):
    """Everything that the evictor remembers about one node.

    Maps are bounded by the node's pods, Evictions, signals and operator commands. Names are
    `namespace/name`, and float times are boot-clock seconds.

    Latest pass:
    - `judged`: by signal, the timestamp of the statistics already processed.
    - `handled`: sort key of the last Pressure processed.
    - `layout`, `observed`, `decision`: the last file system layout, sample time and Decision.
    - `told_to_act`: the configured mode was `act`.

    Evictions:
    - `own`: the evictor's published requests.
    - `spent`: by topic, the UID of the request whose final status was already handled.
    - `leaving`: the target UID of each running Eviction, by Eviction name.
    - `orphans`: those of them that an earlier evictor process requested, without a request left.
    - `failed`: temporarily skipped workloads, by name.
    - `victims`: workloads evicted in the last minute, by name.
    - `evicted`: UIDs of evicted instances that observations may still list.
    - `following`: group members queued for eviction.
    - `gone`: when the last victim disappeared.
    - `reliefs`: what the latest memory and PID evictions freed.
    - `responders`: the registered responders, by name.
    - `history`: recent eviction times, by name or controller.

    By signal:
    - `exhausted`: when a pass last found no pod to evict.
    - `announced`: the breach for which `EvictionThresholdMet` was emitted.
    - `clear_since`: since when no threshold has been met.
    - `warned`: when to start acting on a breach that predates `act` mode.
    - `usage`, `usage_history`: the latest memory or PID sample, and those of the last 15 days.
    - `growth`: the growth in that history, which is measured on demand.
    - `relieved`: the latest workload stopped for the current disk breach.
    - `fruitless`: reclaim steps that freed nothing, and when.
    - `reclaimed`: the last reclaim result during the current pressure.

    Other:
    - `reclaiming`: the reclaim order in progress.
    - `writing`, `losses`: disk usage samples and the growth computed from them (host profile).
    - `leaks`: the suspected leaks, which are next updated at `leak_check_boot_seconds`.
    - `leak_reports`: when the leaks of the last day were reported, by UID and signal.
    - `excesses`: the recent usage of the instances that have `restartAbove`, by UID.
    - `steering`: the causes that `lastResort` follows while memory is near a threshold.
    - `forecasts`: what the present growth will lead to. No decision depends on it.
    - `returns`: stopped workloads and restore progress.
    - `wishes`, `answers`: operator commands and their statuses, by topic.
    """

    judged: dict[str, datetime] = {}
    handled: tuple[int, int, int] = (-1, -1, -1)
    layout: Layout | None = None
    observed: Moment | None = None
    own: tuple[TrackedRequest, ...] = ()
    leaving: dict[str, str] = {}
    orphans: dict[str, Orphan] = {}
    failed: dict[str, Failure] = {}
    victims: dict[str, Victim] = {}
    evicted: tuple[str, ...] = ()
    following: tuple[FollowerQueue, ...] = ()
    wishes: dict[str, OperatorCommand] = {}
    answers: dict[str, OperatorCommandStatus] = {}
    reclaiming: PendingReclaim | None = None
    gone: Instant | None = None
    exhausted: dict[str, float] = {}
    announced: dict[str, str] = {}
    reported_loops: dict[str, str] = {}
    """By workload name, the UID of the last instance that had an `EvictionLoop` event."""
    clear_since: dict[str, Moment] = {}
    spent: dict[str, str] = {}
    writing: GrowthTracker | None = None
    losses: tuple[DiskDecline, ...] = ()
    relieved: dict[str, PodReference] = {}
    fruitless: dict[str, dict[str, float]] = {}
    reclaimed: dict[str, ReclaimOutcome] = {}
    history: EvictionHistory = {}
    usage_history: UsageHistories = {}
    usage: dict[str, UsageSample] = {}
    growth: dict[str, Measurement] = {}
    leaks: tuple[SuspectedLeak, ...] = ()
    leak_check_boot_seconds: float = 0.0
    leak_reports: dict[tuple[str, str], float] = {}
    excesses: dict[str, Excess] = {}
    steering: SteeringState = SteeringState()
    forecasts: ForecastState = ForecastState()
    responders: dict[str, Registration] = {}
    reliefs: tuple[Relief, ...] = ()
    warned: dict[str, float] = {}
    told_to_act: bool = False
    returns: RestoreState = RestoreState()
    decision: Decision | None = None

    def request(self, topic: str) -> TrackedRequest | None:
        """Return the evictor's request on this topic, if any."""
        return next((tracked for tracked in self.own if tracked.topic == topic), None)

    def hold(self, pod: Pod | PodReference, *, hard: bool, now: Now) -> OperatorCommand | None:
        """Return the operator's Hold command that prevents the pod's eviction, if any."""
        return find_hold(self.wishes.values(), qualified_name(pod), hard=hard, utc=now.utc)

    def with_holds(self, holds: Iterable[OperatorCommand]) -> "EvictorState":
        """Return a copy that also obeys holds which have no topic, for display only."""
        added = {f"hold {index}": hold for index, hold in enumerate(holds)}
        return structs.replace(self, wishes={**self.wishes, **added})

    def with_request(self, request: TrackedRequest) -> "EvictorState":
        """Return a copy with the request added, replacing any on the same topic."""
        others = tuple(tracked for tracked in self.own if tracked.topic != request.topic)
        return structs.replace(self, own=(*others, request))

    def without_request(self, topic: str) -> "EvictorState":
        """Return a copy without the request on this topic."""
        return structs.replace(
            self, own=tuple(tracked for tracked in self.own if tracked.topic != topic)
        )

    def with_published_growth(self, decision: Decision | None) -> "EvictorState":
        """Return a copy with the disk growth published in a Decision, for display only.

        The evictor itself measures again after a restart, because those writes may have ended.
        """
        return self if decision is None else structs.replace(self, losses=decision.losses)


Step: TypeAlias = tuple[EvictorState, tuple[BusEffect, ...]]


def apply_restore_step(
    state: EvictorState, step: tuple[RestoreState, tuple[BusEffect, ...]]
) -> Step:
    """Merge the restore logic's result into the evictor's state, passing on its messages."""
    restores, effects = step
    return structs.replace(state, returns=restores), effects


def pressure_sort_key(pressure: Pressure) -> tuple[int, int, int]:
    """Return a key that sorts Pressure messages from oldest to newest."""
    return (pressure.epoch, pressure.rev, pressure.sequence)

"""What the controller stores about each workload being evicted, and the updates that change it.

This state is saved in the on-disk journal, so its field names must not change. It holds timestamps
instead of remaining durations, so a restart does not move deadlines.

That workload instance is the *target*. Its requests share an *Eviction*, whose *chain* is the
ordered list of responders. A *snapshot* is the retained messages that the broker delivers on
subscribing.
"""

from collections.abc import Iterable
from datetime import datetime

from msgspec import Struct, field

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import Tick
from evictd.core.time import Now, truncate_to_second
from evictd.rules.eviction_requests import targets
from evictd.rules.eviction_requests.conditions import (
    REFUSALS,
    failure_reason,
    has_eviction_intent,
    is_eviction_finished,
)
from evictd.rules.eviction_requests.responders import ResponderDeadlines
from evictd.rules.eviction_requests.targets import TerminalTimes
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Moment,
    Pod,
    Registration,
    Report,
    RequestStatus,
    Timestamp,
)
from evictd_schemas.values.decision import Mode


class PodObserved(Struct, frozen=True, kw_only=True):
    """The result of looking up a pod being evicted, by name, in its node's latest pod list.

    `pod` may have a different UID, and is None if the name is not listed. `live` is false for a
    retained or cached list. `complete` means that the list includes every pod on the node.
    """

    pod: Pod | None
    moment: Moment
    live: bool
    complete: bool


class RequestUpdate(Struct, frozen=True, kw_only=True):
    """A new or changed EvictionRequest.

    `observed` is the latest observation of its target. `status` is the previously published status,
    recovered from the broker after a journal loss. `is_retained` means that the request comes from
    a snapshot, so its requester need not have published it again.
    """

    requester: str
    namespace: str
    name: str
    request: EvictionRequest
    observed: PodObserved | None = None
    status: RequestStatus | None = None
    is_retained: bool = False


class RequestDeleted(Struct, frozen=True, kw_only=True):
    """The retained message of an EvictionRequest was deleted."""

    requester: str
    namespace: str
    name: str


class RequestUnconfirmed(Struct, frozen=True, kw_only=True):
    """Both the journal and the broker have lost data, so a request may have been withdrawn."""

    requester: str
    namespace: str
    name: str


RequestChange = RequestUpdate | RequestDeleted | RequestUnconfirmed


class RequestChanges(Struct, frozen=True, kw_only=True):
    """Changes to different requests of one target, in the order in which they arrived."""

    changes: tuple[RequestChange, ...]


class ReportUpdate(Struct, frozen=True, kw_only=True):
    """A responder's progress report.

    `is_retained` means that it arrived as a retained message on subscribe.
    """

    namespace: str
    name: str
    responder: str
    report: Report
    is_retained: bool = False


class RegistrationUpdate(Struct, frozen=True, kw_only=True):
    """A responder's registration changed. `registration` is None if it was deleted."""

    responder: str
    registration: Registration | None


class NodeExpired(Struct, frozen=True, kw_only=True):
    """Notice that a remote node stopped reporting, so its eviction state must be deleted."""


class EvictionsRecovered(Struct, frozen=True, kw_only=True):
    """What a snapshot of the broker's retained messages says about one target.

    `evictions` and `requests` were accepted earlier, but the journal does not have them. `changes`
    are new. All come in one input: applied separately, an Eviction without requests would be
    canceled, and a request without an Eviction would create a second one.
    """

    evictions: tuple[Eviction, ...]
    requests: tuple[RequestUpdate, ...] = ()
    changes: tuple[RequestChange, ...] = ()
    observed: PodObserved | None = None


type ControllerInput = (
    RequestChange
    | PodObserved
    | ReportUpdate
    | RegistrationUpdate
    | EvictionsRecovered
    | NodeExpired
    | Tick
)


class ReceivedRequest(Struct, frozen=True, kw_only=True):
    """An EvictionRequest with controller-assigned metadata, its status and bookkeeping.

    - `received_boot_seconds`: when the latest spec arrived.
    - `deadline_time`: when a SoftWithDeadline request becomes Hard.
    - `evidence`: a complete pod list has arrived since the spec, or no further list is expected. A
      pod that is not listed then does not exist.
    - `unconfirmed`: the broker has the request's status but has lost the request. The flag is only
      read from stored state.
    - `expired`: its `expirationTime` has passed.
    """

    request: EvictionRequest
    status: RequestStatus
    received_boot_seconds: float
    deadline_time: Timestamp | None = None
    evidence: bool = False
    unconfirmed: bool = False
    expired: bool = False

    @property
    def topic_levels(self) -> tuple[str, str, str]:
        """The requester, namespace and name, which together identify the request."""
        metadata = self.request.metadata
        return self.request.spec.requester, metadata.namespace, metadata.name


class ChainCompletion(Struct, frozen=True, kw_only=True):
    """The time at which an Eviction's last responder finished.

    `seen` is true once a newer pod list has arrived, which shows whether the pod is gone.
    """

    time: Timestamp
    boot_seconds: float
    seen: bool = False


class ChainState(Struct, frozen=True, kw_only=True):
    """Bookkeeping for the running responder chain that the Eviction does not contain.

    Dictionaries are keyed by responder name.

    - `terms`: start and heartbeat deadlines, fixed when the chain was built.
    - `heartbeat_seconds`: the expected heartbeat interval.
    - `reports`, `heartbeat_times`: the latest report and the latest heartbeat time.
    - `merged_times`: when a report was last copied to the Eviction.
    - `left_times`: when the responder stopped being Active.
    - `lost_times`: when its connection was reported lost.
    - `dry_able`: the responders that support dry runs.
    - `stale`: the responder and heartbeat time of the last `ResponderStale` event.
    - `restore_seconds`: the longest `restoreDeadlineSeconds` of the responders.
    """

    eviction_uid: str = ""
    terms: dict[str, ResponderDeadlines] = {}
    heartbeat_seconds: dict[str, float] = {}
    reports: dict[str, Report] = {}
    heartbeat_times: dict[str, Timestamp] = field(name="signs", default_factory=dict)
    merged_times: dict[str, Timestamp] = {}
    left_times: dict[str, Timestamp] = {}
    lost_times: dict[str, Timestamp] = {}
    dry_able: tuple[str, ...] = ()
    finish: ChainCompletion | None = None
    stale: tuple[str, Timestamp] | None = None
    restore_seconds: float = 0.0


class ClockState(Struct, frozen=True, kw_only=True):
    """The boot clock and wall clock at a target's last reconcile step.

    `era` identifies the boot (or process run) within which `boot_seconds` values are comparable.
    Stored state can have `skew_seconds`, by which its timestamps are behind the wall clock.
    """

    era: str
    boot_seconds: float
    utc: Timestamp
    skew_seconds: float = 0.0


class TargetState(Struct, frozen=True, kw_only=True):
    """The controller's state for one workload instance whose eviction was requested.

    - `pod`: the pod last observed under the target's name.
    - `departed`: the target as last observed, once it is absent.
    - `absent`: an observation proved that the target no longer exists.
    - `reported_gone`: the built-in responder confirmed that it terminated.
    - `ended`: when the termination was first seen, by Eviction UID.
    - `orphaned`: when each Eviction lost its last owning request.
    - `run`: the bookkeeping for the latest responder chain.
    - `revision`: the controller's `epoch` and `rev` at the last step, if they were recorded.
    """

    requests: tuple[ReceivedRequest, ...] = ()
    evictions: tuple[Eviction, ...] = ()
    pod: Pod | None = None
    departed: Pod | None = None
    absent: bool = False
    reported_gone: bool = False
    ended: TerminalTimes = TerminalTimes()
    orphaned: TerminalTimes = TerminalTimes()
    run: ChainState = ChainState()
    clock: ClockState | None = None
    revision: tuple[int, int] | None = None

    @property
    def gone(self) -> bool:
        """Whether the target workload no longer exists."""
        return self.absent or self.reported_gone

    @property
    def over(self) -> bool:
        """Whether the target workload is gone or in a terminal phase."""
        return self.gone or targets.is_terminal(self.pod)


def protocol_time(now: Now) -> datetime:
    """Return the current time in whole seconds, the precision of Kubernetes timestamps."""
    return truncate_to_second(now.utc)


def is_dry_run(rules: ControllerRules, request: EvictionRequest) -> bool:
    """Return whether a request is a dry run. All are, unless the node's mode is `act`."""
    return request.spec.dry_run or rules.mode is not Mode.ACT


def is_refused(tracked: ReceivedRequest) -> bool:
    """Return whether the request's current spec was refused."""
    status = tracked.status
    current = status.observed_generation == status.generation
    return current and failure_reason(status.conditions) in REFUSALS


def participating_requests(
    rules: ControllerRules, state: TargetState, *, is_dry: bool
) -> tuple[ReceivedRequest, ...]:
    """Return the requests, also withdrawn ones, that count toward a dry-run or real Eviction.

    Unlike upstream, a refused request does not count. Its terms would otherwise apply to the
    Eviction of a valid request.
    """
    return tuple(item for item in state.requests if _participates(rules, item, is_dry=is_dry))


def standing_requests(
    rules: ControllerRules, state: TargetState, *, is_dry: bool
) -> tuple[ReceivedRequest, ...]:
    """Return the participating requests that still want the eviction."""
    wanting = with_eviction_intent(state.requests)
    return tuple(item for item in wanting if _participates(rules, item, is_dry=is_dry))


def _participates(rules: ControllerRules, tracked: ReceivedRequest, *, is_dry: bool) -> bool:
    is_counted = rules.policy.counts_refused_requests or not is_refused(tracked)
    return is_counted and is_dry_run(rules, tracked.request) == is_dry


def with_eviction_intent(requests: Iterable[ReceivedRequest]) -> tuple[ReceivedRequest, ...]:
    """Return the requests that are not withdrawn, expired or being deleted."""
    return tuple(
        item for item in requests if has_eviction_intent(item.request) and not item.expired
    )


def evictions_of_kind(state: TargetState, *, is_dry: bool) -> tuple[Eviction, ...]:
    """Return the target's dry-run Evictions or its real ones. Requests never mix the two."""
    return tuple(item for item in state.evictions if item.status.dry_run == is_dry)


def find_running(evictions: Iterable[Eviction]) -> Eviction | None:
    """Return the first unfinished Eviction, if any."""
    return next(
        (item for item in evictions if not is_eviction_finished(item.status.conditions)), None
    )


def find_own_eviction(state: TargetState, tracked: ReceivedRequest) -> Eviction | None:
    """Return the Eviction that a request's status refers to, if it still exists."""
    reference = tracked.status.eviction
    uid = None if reference is None else reference.uid
    return next((item for item in state.evictions if item.metadata.uid == uid), None)


def with_eviction(state: TargetState, eviction: Eviction) -> TargetState:
    """Return a copy of a workload's controller state with the Eviction added or replaced."""
    uids = [item.metadata.uid for item in state.evictions]
    if eviction.metadata.uid not in uids:
        return structs.replace(state, evictions=(*state.evictions, eviction))
    merged = tuple(
        eviction if item.metadata.uid == eviction.metadata.uid else item for item in state.evictions
    )
    return structs.replace(state, evictions=merged)


def with_request(state: TargetState, tracked: ReceivedRequest) -> TargetState:
    """Return a copy of a workload's controller state with the EvictionRequest added or replaced."""
    requests = {item.topic_levels: item for item in (*state.requests, tracked)}
    return structs.replace(state, requests=tuple(requests.values()))


def get_eviction(state: TargetState, uid: str) -> Eviction:
    """Return the Eviction with this UID, which must exist."""
    return next(item for item in state.evictions if item.metadata.uid == uid)

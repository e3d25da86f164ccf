"""Build an Eviction's responder chain and advance its state machine.

The chain is `status.targetResponders`. Responders run one at a time, highest priority first, and
the built-in responder (upstream's default responder) runs last. `progress_chain` is upstream's
responder progression, and `TRANSITIONS` gives the Active responder's next state.

The Kubernetes API has no failed responder state. A responder that ends with an error is Completed,
so that the next one takes over, and its status entry has `failed` set.

A pod *declares* responders by name, and a *registered* responder selects pods itself. A responder
is *lost* if its connection has dropped, and *committed* once it has reported a point of no return.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from enum import StrEnum
from itertools import takewhile

from msgspec import Struct

from evictd.core import structs
from evictd.core.protocol.constants import FINAL_STATES, ONLINE_STATUSES
from evictd.core.text.formatting import abbreviate, sanitize_text
from evictd.core.time import add_seconds
from evictd.core.workload_rules.processes import is_workload_process
from evictd.core.workloads.label_hashes import has_labels
from evictd.rules.eviction_requests import targets
from evictd.rules.eviction_requests.conditions import is_eviction_finished
from evictd_schemas import (
    DeclaredResponder,
    Eviction,
    EvictionStatus,
    Pod,
    Registration,
    ResponderStatus,
    TargetResponder,
)
from evictd_schemas import Target as EvictionTarget
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, InterruptionReason, ResponderState
from evictd_schemas.values.worker_status import PresenceStatus

RESPONDERS_MAX = 11
"""The longest chain: ten custom responders and the built-in one."""
OMITTED_NAMES_MAX = 100
"""The most omitted responders that one message names."""
REGISTERED_PRIORITY = 10_000
"""The default priority of a registered responder; Kubernetes uses it for a workload's
controller.
"""

Chain = tuple[TargetResponder, ...]

DEFAULT_DEADLINE_SECONDS = 1200.0
"""By default, a responder is interrupted after this long without a heartbeat."""
REPORT_GRACE_SECONDS = 5.0
"""How long to wait for the Active responder's final report after the target terminates."""
DRY_RUN_TIMEOUT_SECONDS = 30.0
"""A dry run ends at most this long after the built-in responder becomes Active."""


def responder_sort_key(responder: TargetResponder) -> tuple[bool, int, tuple[str, ...], str]:
    """Sort responders by descending priority, then by domain labels from the right, then by key."""
    domain, _, key = responder.name.partition("/")
    labels = tuple(reversed(domain.split(".")))
    missing = responder.priority is None
    return missing, -(responder.priority or 0), labels, key


def sort_chain(chain: Iterable[TargetResponder]) -> Chain:
    """Return responders in activation order. The stored order is not significant."""
    return tuple(sorted(chain, key=responder_sort_key))


def build_chain(
    existing: Chain,
    target: EvictionTarget,
    pod: Pod | None,
    registered: Mapping[str, Registration] | None = None,
) -> tuple[Chain, bool]:
    """Return an Eviction's responder chain, and whether it was just built.

    An existing chain never changes. A new one has the pod's declared responders, the matching
    registered responders and the built-in responder. They are activated in the order of
    `sort_chain`, highest priority first. The built-in responder has the priority 100.

    Extension: upstream knows only declared responders. A registered one that is lost is included,
    so that it can reconnect in time, or else is reported as skipped.
    """
    if existing:
        return existing, False

    declared = targets.declared_responders(target, pod)
    if not declared:
        return (), False
    assert pod is not None  # noqa: S101 - a missing pod declares no responders

    # Registered responders get the places that the declared ones leave.
    *custom, default = declared
    matching = _matching_responders(pod, {item.name for item in custom}, registered or {})
    free_places = RESPONDERS_MAX - 1 - len(custom)
    native = _list_native(pod, registered or {})
    members = [
        item for item in (*custom, *matching[:free_places], default) if item.name not in native
    ]

    chain = tuple(
        TargetResponder(name=item.name, priority=item.priority, state=ResponderState.INACTIVE)
        for item in members
    )
    return chain, True


def _list_native(pod: Pod, registered: Mapping[str, Registration]) -> set[str]:
    """Name the responders that are left to the built-in responder's native EvictionRequest."""
    return {
        name
        for name in pod.native_responders
        if name not in registered or registered[name].serves_natively
    }


def list_omitted(chain: Chain, pod: Pod, registered: Mapping[str, Registration]) -> tuple[str, ...]:
    """Name the registered responders that select the pod, but do not fit in its full chain."""
    if len(chain) < RESPONDERS_MAX:
        return ()
    matching = _matching_responders(pod, {item.name for item in chain}, registered)
    return tuple(item.name for item in matching)


def describe_omitted(names: Sequence[str], subject: str) -> str:
    """Say that these responders do not run for `subject`, and how to change that."""
    listed = abbreviate(names, OMITTED_NAMES_MAX)
    return (
        f"{listed} will not run for {subject}, because an eviction has at most"
        f" {RESPONDERS_MAX - 1} custom responders; narrow their selectors, or change the priorities"
    )


def responder_status(entries: Sequence[ResponderStatus], name: str) -> ResponderStatus | None:
    """Return the named responder's status entry, if any."""
    return next((entry for entry in entries if entry.name == name), None)


def active_responder(chain: Iterable[TargetResponder]) -> TargetResponder | None:
    """Return the Active responder, if any. A chain has at most one."""
    return next((item for item in chain if item.state == ResponderState.ACTIVE), None)


def active_responder_status(status: EvictionStatus) -> ResponderStatus | None:
    """Return the Active responder's status entry, or None if there is none."""
    current = active_responder(status.target_responders)
    return None if current is None else responder_status(status.responders, current.name)


def is_further_along(eviction: Eviction, other: Eviction) -> bool:
    """Return whether one version of an Eviction has finished, or is at a later responder."""

    def measure(status: EvictionStatus) -> tuple[bool, int]:
        activated = [item for item in status.responders if item.start_time is not None]
        return is_eviction_finished(status.conditions), len(activated)

    return measure(eviction.status) > measure(other.status)


def is_past_point_of_no_return(status: EvictionStatus) -> bool:
    """Return whether the Eviction continues even if all requests are withdrawn.

    Extension: upstream's responders cannot refuse a cancellation.
    """
    return is_active_responder_committed(status) or is_chain_committed(status)


def is_active_responder_committed(status: EvictionStatus) -> bool:
    """Return whether the Active responder has declared its work irreversible."""
    entry = active_responder_status(status)
    return entry is not None and entry.point_of_no_return


def is_chain_committed(status: EvictionStatus) -> bool:
    """Return whether a custom responder's irreversible work obliges the rest of the chain to run.

    The obligation ends if the built-in responder fails to stop the pod. Otherwise a withdrawal
    could never end its retries.
    """
    builtin = responder_status(status.responders, DEFAULT_RESPONDER)
    if status.dry_run or (builtin is not None and builtin.retryable_failure is not None):
        return False
    return any(entry.point_of_no_return for entry in status.responders if entry is not builtin)


def handles_pod(registration: Registration, pod: Pod) -> bool:
    """Return whether a responder is online and selects the pod."""
    return registration.status in ONLINE_STATUSES and selects_pod(registration, pod)


def selects_pod(registration: Registration, pod: Pod) -> bool:
    """Return whether a responder's namespaces and selector match the pod.

    No responder handles a single process of a workload, because it would drain the whole workload.
    """
    if is_workload_process(pod):
        return False
    if registration.namespaces and pod.namespace not in registration.namespaces:
        return False

    selector = registration.selector
    required_labels = {} if selector is None else selector.match_labels
    return has_labels(pod.labels, required_labels)


def _matching_responders(
    pod: Pod, declared: set[str], registrations: Mapping[str, Registration]
) -> list[DeclaredResponder]:
    matching = [
        DeclaredResponder(name=name, priority=registration.priority or REGISTERED_PRIORITY)
        for name, registration in registrations.items()
        if name not in declared
        and name != DEFAULT_RESPONDER
        and registration.status != PresenceStatus.DISCONNECTED
        and selects_pod(registration, pod)
    ]

    # If the chain has too few places, lost responders are the first to be omitted.
    lost = {name for name, item in registrations.items() if item.status == PresenceStatus.LOST}
    return sorted(matching, key=lambda item: (item.name in lost, -(item.priority or 0), item.name))


def responder_error(entry: ResponderStatus) -> str:
    """Return the error that a failed responder reported, on one line."""
    return sanitize_text(entry.message) or "no reason given"


class TargetPhase(StrEnum):
    """Whether an Eviction's target pod has terminated or, if not, is still to be evicted."""

    ENDED = "ended"  # deleted, replaced by another UID, or in a terminal phase
    UNWANTED = "unwanted"  # every request is withdrawn, expired or deleted
    WANTED = "wanted"


class ResponderActivity(StrEnum):
    """The Active responder's progress. Completion takes precedence over a missed deadline."""

    COMPLETED = "completed"
    SILENT = "silent"  # at or past its deadline
    WORKING = "working"


TRANSITIONS: Mapping[tuple[TargetPhase, ResponderActivity], ResponderState] = {
    (TargetPhase.ENDED, ResponderActivity.COMPLETED): ResponderState.COMPLETED,
    (TargetPhase.ENDED, ResponderActivity.SILENT): ResponderState.INTERRUPTED,
    (TargetPhase.ENDED, ResponderActivity.WORKING): ResponderState.ACTIVE,
    (TargetPhase.UNWANTED, ResponderActivity.COMPLETED): ResponderState.CANCELED,
    (TargetPhase.UNWANTED, ResponderActivity.SILENT): ResponderState.CANCELED,
    (TargetPhase.UNWANTED, ResponderActivity.WORKING): ResponderState.CANCELED,
    (TargetPhase.WANTED, ResponderActivity.COMPLETED): ResponderState.COMPLETED,
    (TargetPhase.WANTED, ResponderActivity.SILENT): ResponderState.INTERRUPTED,
    (TargetPhase.WANTED, ResponderActivity.WORKING): ResponderState.ACTIVE,
}


class ResponderDeadlines(Struct, frozen=True, kw_only=True):
    """The seconds allowed until a responder's first heartbeat, and between later heartbeats.

    Unlike upstream, where both are fixed at 20 minutes, each responder can set them.
    """

    start_seconds: float = DEFAULT_DEADLINE_SECONDS
    heartbeat_seconds: float = DEFAULT_DEADLINE_SECONDS


DEFAULT_DEADLINES = ResponderDeadlines()


class Deadline(Struct, frozen=True, kw_only=True):
    """When and why the Active responder will be interrupted.

    `time` is None until it has started.
    """

    time: datetime | None
    cause: InterruptionReason = InterruptionReason.HEARTBEAT_DEADLINE


type DeadlineFunction = Callable[[ResponderStatus], Deadline]


class ChainStep(Struct, frozen=True, kw_only=True):
    """The result of advancing a responder chain by one step.

    - `done`: no further responder can run.
    - `interruption`: why responders were interrupted in this step.
    - `skipped`: disconnected responders that were interrupted without becoming Active.
    """

    chain: Chain
    done: bool = False
    interruption: InterruptionReason | None = None
    skipped: frozenset[str] = frozenset()


def heartbeat_deadline(
    entry: ResponderStatus, deadlines: ResponderDeadlines = DEFAULT_DEADLINES
) -> Deadline:
    """Return a responder's deadline, measured from its last heartbeat or else from its start."""
    if entry.heartbeat_time is not None:
        return Deadline(time=entry.heartbeat_time + timedelta(seconds=deadlines.heartbeat_seconds))

    if entry.start_time is None:
        return Deadline(time=None, cause=InterruptionReason.START_DEADLINE)
    time = entry.start_time + timedelta(seconds=deadlines.start_seconds)
    return Deadline(time=time, cause=InterruptionReason.START_DEADLINE)


def activation_deadline(
    entry: ResponderStatus, deadlines: ResponderDeadlines, *, is_dry: bool
) -> Deadline:
    """Return the heartbeat deadline, capped for the built-in responder during a dry run."""
    deadline = heartbeat_deadline(entry, deadlines)
    if not is_dry or entry.name != DEFAULT_RESPONDER:
        return deadline
    if deadline.time is None or entry.start_time is None:
        return deadline

    latest = entry.start_time + timedelta(seconds=DRY_RUN_TIMEOUT_SECONDS)
    return structs.replace(deadline, time=min(deadline.time, latest))


def final_report_deadline(
    entry: ResponderStatus | None, termination_time: datetime | None
) -> datetime | None:
    """Return when to stop waiting for a responder's report after the target has terminated.

    This is upstream's completion deferral. None means that there is nothing to wait for.
    """
    if entry is None or entry.completion_time is not None or termination_time is None:
        return None
    return add_seconds(termination_time, REPORT_GRACE_SECONDS)


def progress_chain(
    chain: Chain,
    entries: Sequence[ResponderStatus],
    target: TargetPhase,
    now: datetime,
    *,
    termination_time: datetime | None = None,
    deadline_of: DeadlineFunction = heartbeat_deadline,
    is_eligible: Callable[[TargetResponder], bool] = lambda _: True,
    is_lost: Callable[[str], bool] = lambda _: False,
    activates_next: bool = True,
) -> ChainStep:
    """Advance a sorted responder chain by one step.

    A newly activated responder is not checked until the next step.

    - `termination_time`: when the target terminated.
    - `deadline_of`: returns a responder's deadline.
    - `is_eligible`: whether a responder may be activated; in a dry run, not all may.
    - `is_lost`: whether a responder is disconnected; it is skipped within this step.
    - `activates_next`: whether to activate the next responder when the current one finishes.
    """
    # The chain is done only in the step after its last responder has finished. As upstream,
    # NoFurtherResponder is therefore a status write of its own.
    eligible = [item for item in chain if item.state == ResponderState.ACTIVE or is_eligible(item)]
    if not eligible or eligible[-1].state in FINAL_STATES:
        return ChainStep(chain=chain, done=True)

    # Start the chain, unless the target has already ended or nothing requests its eviction.
    is_wanted = target is TargetPhase.WANTED
    current = active_responder(chain)
    if current is None:
        return _activate_next(chain, eligible if is_wanted else (), is_lost)

    # Decide whether the Active responder continues.
    entry = responder_status(entries, current.name) or ResponderStatus(name=current.name)
    activity, deadline = _classify_activity(entry, target, now, termination_time, deadline_of)
    state = TRANSITIONS[target, activity]
    if state is ResponderState.ACTIVE:
        return ChainStep(chain=chain)

    # End its activation, and activate its successor in the same status write.
    updated = _with_state(chain, current.name, state)
    successors = eligible[eligible.index(current) + 1 :] if is_wanted and activates_next else ()
    step = _activate_next(updated, successors, is_lost)

    has_missed_deadline = is_wanted and activity is ResponderActivity.SILENT
    return structs.replace(step, interruption=deadline.cause if has_missed_deadline else None)


def skip_to_builtin(chain: Chain, entries: Sequence[ResponderStatus]) -> ChainStep | None:
    """End all custom responders and activate the built-in responder in one step.

    Return None if the built-in responder has already been activated. Extension: this serves Hard
    requests, and upstream has no request types.
    """
    if not chain or chain[-1].state != ResponderState.INACTIVE:
        return None
    *before, default = chain
    ended = [_interrupt(item, responder_status(entries, item.name)) for item in before]
    started = structs.replace(default, state=ResponderState.ACTIVE)
    return ChainStep(chain=(*ended, started), interruption=InterruptionReason.HARD)


def _interrupt(responder: TargetResponder, entry: ResponderStatus | None) -> TargetResponder:
    if responder.state in FINAL_STATES:
        return responder
    reported = entry is not None and entry.completion_time is not None
    state = ResponderState.COMPLETED if reported else ResponderState.INTERRUPTED
    return structs.replace(responder, state=state)


def _classify_activity(
    entry: ResponderStatus,
    target: TargetPhase,
    now: datetime,
    termination_time: datetime | None,
    deadline_of: DeadlineFunction,
) -> tuple[ResponderActivity, Deadline]:
    if entry.completion_time is not None:
        return ResponderActivity.COMPLETED, Deadline(time=None)

    # Once the target has ended, only the short wait for a final report remains.
    if target is TargetPhase.ENDED:
        deadline = Deadline(time=final_report_deadline(entry, termination_time) or now)
    else:
        deadline = deadline_of(entry)

    # As upstream, a deadline is missed as soon as it is reached.
    silent = deadline.time is not None and now >= deadline.time
    return (ResponderActivity.SILENT if silent else ResponderActivity.WORKING), deadline


def _activate_next(
    chain: Chain,
    waiting: Sequence[TargetResponder],
    is_lost: Callable[[str], bool],
) -> ChainStep:
    """Activate the next connected responder, marking disconnected ones before it as Interrupted."""
    inactive = [item.name for item in waiting if item.state == ResponderState.INACTIVE]
    skipped = tuple(takewhile(is_lost, inactive))
    for name in skipped:
        chain = _with_state(chain, name, ResponderState.INTERRUPTED)
    step = ChainStep(chain=chain, skipped=frozenset(skipped))

    chosen = next(iter(inactive[len(skipped) :]), None)
    if chosen is None:
        return step
    started = _with_state(chain, chosen, ResponderState.ACTIVE)
    return structs.replace(step, chain=started)


def _with_state(chain: Chain, name: str, state: ResponderState) -> Chain:
    return tuple(
        structs.replace(item, state=state) if item.name == name else item for item in chain
    )

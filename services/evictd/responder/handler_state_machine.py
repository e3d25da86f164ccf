"""The pure state machine of a custom responder for one Eviction.

For any order of activations, cancellations, interruptions and lost connections:

- At most one handler runs at a time.
- The handler is cancelled when the responder stops being Active, unless the controller has recorded
  its point of no return.
- Completion is reported once.

`handler_runner` supplies the inputs and performs the effects.

The handler is the responder's `respond` callback, and `restore` undoes its work after a withdrawal.
A report tells the controller the handler's progress. To commit is to have the controller record the
point of no return, after which the eviction can no longer be withdrawn.
"""

from datetime import datetime
from enum import StrEnum
from typing import assert_never

from msgspec import Struct

from evictd.core import structs
from evictd.core.effects import (
    Assigned,
    BusEffect,
    Publish,
    Retract,
    Tick,
    WakeAt,
    without_revision,
)
from evictd.core.protocol.constants import MESSAGE_LENGTH_MAX
from evictd.core.time import Now, truncate_to_second
from evictd.rules.eviction_requests.conditions import failure_reason, is_eviction_finished
from evictd.rules.eviction_requests.metadata import report_topic
from evictd.rules.eviction_requests.responders import responder_status
from evictd_schemas import Eviction, Report, ResponderStatus
from evictd_schemas.values.eviction import ConditionReason, ResponderState

FORGET_SECONDS = 60.0
"""How long state is kept after an Eviction is deleted. If another client cleared the topic, the
controller republishes the Eviction, and a completed handler must not run again.
"""

HEARTBEATS_PER_DEADLINE = 3
"""The report interval shrinks so that this many heartbeats fit within a short deadline."""

NEW_MESSAGE_SECONDS = 1.0
"""The minimum time before a report with a new message, which a crash would otherwise lose."""

STARTED_MESSAGE = "started"

DRY_RUN_UNSUPPORTED_MESSAGE = "skipped: this responder does not support dry runs"


class CancelReason(StrEnum):
    """The reason why a handler was cancelled."""

    CANCELED = "canceled"
    """All requesters withdrew the eviction. The `restore` callback runs next."""
    INTERRUPTED = "interrupted"
    """The responder is no longer Active, and the next responder may already be running."""
    GONE = "gone"
    """The Eviction was deleted."""
    OUT_OF_CONTACT = "out of contact"
    """The broker has been unreachable for so long that another responder may have taken over."""
    STOPPING = "stopping"
    """The process is shutting down. The next process runs the handler again."""


class Phase(StrEnum):
    """The handler's lifecycle phase for one Eviction."""

    IDLE = "idle"
    WORKING = "working"
    CANCELLING = "leaving"
    """The handler was cancelled, or `restore` is running, and it has not exited yet."""
    DONE = "done"
    """The handler has completed and never runs again for this Eviction."""


class ActivationRules(Struct, frozen=True, kw_only=True):
    """The responder's settings and broker connectivity, as seen by the state machine.

    `pause_seconds` is the minimum time between reports with the same message.
    """

    node: str
    name: str
    supports_dry_run: bool = False
    pause_seconds: float = 20.0
    connected: bool = True


class ActivationState(Struct, frozen=True, kw_only=True):
    """A responder's state for one Eviction name. Boot times use the responder's own clock.

    - `report`: the latest report; `report_pending` is true until it is published.
    - `published_message`: the message of the report that was published last.
    - `has_started`: the Eviction has shown a heartbeat, so the handler ran even without `report`.
    - `undone`: the `restore` callback has run or is running.
    - `gone_boot_seconds`: when the Eviction was deleted or replaced; None while it exists.
    - `replacement`: a newer Eviction with the same name, waiting for the handler to exit.
    """

    eviction: Eviction | None = None
    phase: Phase = Phase.IDLE
    report: Report | None = None
    report_pending: bool = False
    published_message: str = ""
    has_started: bool = False
    undone: bool = False
    reported_boot_seconds: float = 0.0
    gone_boot_seconds: float | None = None
    replacement: Eviction | None = None


class ReportRecovered(Struct, frozen=True, kw_only=True, tag=True):
    """Input: a retained report that this responder published before it restarted."""

    report: Report


class Progressed(Struct, frozen=True, kw_only=True, tag=True):
    """Input: the handler reported progress for the Eviction with this UID."""

    uid: str
    message: str
    expected_completion_time: datetime | None = None


class CommitRequested(Struct, frozen=True, kw_only=True, tag=True):
    """Input: the handler asks the controller to record its point of no return."""

    uid: str


class HandlerExited(Struct, frozen=True, kw_only=True, tag=True):
    """Input: the handler has exited. A `message` of None keeps the last progress message."""

    uid: str
    message: str | None = None
    failed: bool = False


class StartHandler(Struct, frozen=True, kw_only=True, tag=True):
    """Effect: start the handler. `resumed` is true if an earlier attempt was interrupted."""

    eviction: Eviction
    resumed: bool


class RunRestore(Struct, frozen=True, kw_only=True, tag=True):
    """Effect: run only the `restore` callback, which results in `HandlerExited`.

    Used when an eviction is withdrawn after its handler has completed or was interrupted.
    """

    eviction: Eviction


class ConfirmCommit(Struct, frozen=True, kw_only=True, tag=True):
    """Effect: notify the handler that the controller has recorded its point of no return."""

    uid: str


class CancelHandler(Struct, frozen=True, kw_only=True, tag=True):
    """Effect: cancel the handler of the Eviction with this UID."""

    uid: str
    reason: CancelReason


type ActivationInput = Assigned | ReportRecovered | Progressed | CommitRequested | HandlerExited
ActivationEffect = BusEffect | StartHandler | RunRestore | ConfirmCommit | CancelHandler


type Step = tuple[ActivationState, tuple[ActivationEffect, ...]]


def advance(
    rules: ActivationRules, state: ActivationState, update: ActivationInput | Tick, now: Now
) -> Step:
    """Decide whether to start or cancel an eviction handler, or publish its progress.

    Return the responder's new state and the actions to perform. The update is a `Tick` when a timer
    expires or broker connectivity changes.
    """
    return _reconcile(rules, _apply_input(rules, state, update, now), now)


def is_active(rules: ActivationRules, state: ActivationState) -> bool:
    """Whether the responder is Active and the controller has not yet recorded its completion."""
    if state.gone_boot_seconds is not None or _chain_state(rules, state) != ResponderState.ACTIVE:
        return False
    entry = _status_entry(rules, state)
    return entry is None or entry.completion_time is None


def _apply_input(
    rules: ActivationRules, state: ActivationState, update: ActivationInput | Tick, now: Now
) -> ActivationState:
    match update:
        case Assigned(eviction=None):
            return _on_eviction_deleted(state, now)
        case Assigned(eviction=eviction):
            assert eviction is not None  # noqa: S101 - None is the case above
            return _on_eviction(state, eviction, now)
        case ReportRecovered(report=report):
            return _on_report_recovered(state, report)
        case Progressed():
            return _on_progress(state, update, now)
        case CommitRequested(uid=uid):
            return _on_commit_requested(state, uid, now)
        case HandlerExited():
            return _on_handler_exited(rules, state, update, now)
        case Tick():
            return state
        case _:
            assert_never(update)


def _on_eviction(state: ActivationState, eviction: Eviction, now: Now) -> ActivationState:
    current = state.eviction
    if current is not None and _is_older(eviction, state.replacement or current):
        return state

    # A new Eviction with the same name waits for the old one's handler to exit.
    if current is not None and current.metadata.uid != eviction.metadata.uid:
        if state.phase in (Phase.WORKING, Phase.CANCELLING):
            gone = now.boot_seconds if state.gone_boot_seconds is None else state.gone_boot_seconds
            return structs.replace(state, gone_boot_seconds=gone, replacement=eviction)
        state = ActivationState()

    state = structs.replace(state, eviction=eviction, gone_boot_seconds=None, replacement=None)
    return _check_recovered_report(state)


def _is_older(eviction: Eviction, current: Eviction) -> bool:
    """Compare two Evictions by `(epoch, rev)`. One without a revision is never older."""
    pair = (eviction.epoch, eviction.rev)
    return pair != (0, 0) and pair < (current.epoch, current.rev)


def _on_eviction_deleted(state: ActivationState, now: Now) -> ActivationState:
    if state.eviction is None or state.gone_boot_seconds is not None:
        return structs.replace(state, replacement=None)
    return structs.replace(state, gone_boot_seconds=now.boot_seconds, replacement=None)


def _on_report_recovered(state: ActivationState, report: Report) -> ActivationState:
    """Resume from the progress report that this responder left on the broker before it restarted.

    The report is ignored if this process has already started on the Eviction.
    """
    if state.phase is not Phase.IDLE or state.report is not None:
        return state
    return _check_recovered_report(structs.replace(state, report=without_revision(report)))


def _check_recovered_report(state: ActivationState) -> ActivationState:
    """Mark the handler as done if its report from before a restart shows that it completed.

    A report about a different Eviction UID is discarded.
    """
    if state.eviction is None or state.report is None:
        return state
    if state.report.eviction_uid != state.eviction.metadata.uid:
        return structs.replace(state, report=None)
    if state.phase is Phase.IDLE and state.report.completion_time is not None:
        return structs.replace(state, phase=Phase.DONE)
    return state


def _on_progress(state: ActivationState, update: Progressed, now: Now) -> ActivationState:
    if not _is_handler_running(state, update.uid) or state.report is None:
        return state
    report = structs.replace(
        state.report,
        heartbeat_time=truncate_to_second(now.utc),
        expected_completion_time=update.expected_completion_time,
        message=update.message[:MESSAGE_LENGTH_MAX],
    )
    return structs.replace(state, report=report, report_pending=True)


def _on_commit_requested(state: ActivationState, uid: str, now: Now) -> ActivationState:
    if not _is_handler_running(state, uid) or state.report is None:
        return state
    report = structs.replace(
        state.report, heartbeat_time=truncate_to_second(now.utc), point_of_no_return=True
    )
    return _mark_report_urgent(structs.replace(state, report=report))


def _on_handler_exited(
    rules: ActivationRules, state: ActivationState, update: HandlerExited, now: Now
) -> ActivationState:
    """Record the handler's exit.

    A cancelled handler is not complete even if it returned normally.
    """
    current = state.eviction
    if current is None or current.metadata.uid != update.uid:
        return state
    if state.phase is Phase.CANCELLING:
        state = structs.replace(state, phase=Phase.IDLE, report_pending=False)
    elif state.phase is Phase.WORKING:
        state = _complete(rules, state, update.message, now, failed=update.failed)
    if state.replacement is None:
        return state
    return ActivationState(eviction=state.replacement)


def _complete(
    rules: ActivationRules,
    state: ActivationState,
    message: str | None,
    now: Now,
    *,
    failed: bool = False,
) -> ActivationState:
    state = structs.replace(state, phase=Phase.DONE, report_pending=False)
    if not is_active(rules, state) or state.report is None:
        return state
    report = structs.replace(
        state.report,
        heartbeat_time=truncate_to_second(now.utc),
        completion_time=truncate_to_second(now.utc),
        failed=failed,
        message=(state.report.message if message is None else message)[:MESSAGE_LENGTH_MAX],
    )
    return _mark_report_urgent(structs.replace(state, report=report))


def _reconcile(rules: ActivationRules, state: ActivationState, now: Now) -> Step:
    """Start or cancel the handler, publish its report or forget a deleted Eviction.

    The result depends on the responder's current state, not on which update produced it.
    """
    state, effects = _reconcile_handler(rules, state, now)
    state, published = _publish_report(rules, state, now)
    state, expired = _expire_state(rules, state, now)
    return state, (*effects, *published, *expired)


def _reconcile_handler(rules: ActivationRules, state: ActivationState, now: Now) -> Step:
    """Start, cancel or undo the handler, as the Eviction and the handler's phase require."""
    if (eviction := state.eviction) is None:
        return state, ()

    entry = _status_entry(rules, state)
    if entry and entry.heartbeat_time and not is_eviction_finished(eviction.status.conditions):
        state = structs.replace(state, has_started=True)

    if state.phase is Phase.WORKING:
        return _confirm_or_cancel(rules, state, eviction.metadata.uid)
    if state.phase is Phase.CANCELLING or not rules.connected:
        return state, ()
    if state.phase is Phase.IDLE and is_active(rules, state):
        return _start_handler(rules, state, eviction, now)
    return _restore_if_withdrawn(rules, state, eviction)


def _confirm_or_cancel(rules: ActivationRules, state: ActivationState, uid: str) -> Step:
    """Confirm a running handler's point of no return, or cancel it if it may not continue."""
    if _is_committed(rules, state):
        return state, (ConfirmCommit(uid=uid),)

    cancel_reason = _cancel_reason(rules, state)
    if cancel_reason is None:
        return state, ()

    cancelling = structs.replace(
        state, phase=Phase.CANCELLING, undone=cancel_reason is CancelReason.CANCELED
    )
    return cancelling, (CancelHandler(uid=uid, reason=cancel_reason),)


def _restore_if_withdrawn(
    rules: ActivationRules, state: ActivationState, eviction: Eviction
) -> Step:
    """Run `restore` for a withdrawn eviction whose handler had started, even before a restart.

    The retained report marks the restore as outstanding, and is cleared once it has run.
    """
    if not (state.report or state.has_started) or state.gone_boot_seconds is not None:
        return state, ()
    if state.undone:
        cleared = structs.replace(state, report=None, has_started=False)
        return cleared, (Retract(topic=_topic(rules, state)),)
    if not _is_canceled(rules, state, eviction) or _is_committed(rules, state):
        return state, ()

    restoring = structs.replace(state, phase=Phase.CANCELLING, undone=True)
    return restoring, (RunRestore(eviction=eviction),)


def _is_canceled(rules: ActivationRules, state: ActivationState, eviction: Eviction) -> bool:
    """Whether the eviction was canceled during the responder's activation or after it."""
    if state.phase is Phase.IDLE and _chain_state(rules, state) == ResponderState.CANCELED:
        return True
    status = eviction.status
    return not status.dry_run and failure_reason(status.conditions) == ConditionReason.CANCELED


def _start_handler(
    rules: ActivationRules, state: ActivationState, eviction: Eviction, now: Now
) -> Step:
    """Start the handler with a first heartbeat, or skip a dry run that it does not support."""
    resumed = state.report is not None
    previous = state.report or Report(eviction_uid=eviction.metadata.uid, message=STARTED_MESSAGE)
    report = structs.replace(previous, heartbeat_time=truncate_to_second(now.utc))
    started = _mark_report_urgent(structs.replace(state, phase=Phase.WORKING, report=report))

    if eviction.status.dry_run and not rules.supports_dry_run:
        return _complete(rules, started, DRY_RUN_UNSUPPORTED_MESSAGE, now), ()

    effects: tuple[ActivationEffect, ...] = (StartHandler(eviction=eviction, resumed=resumed),)
    if _is_committed(rules, started):
        effects = (*effects, ConfirmCommit(uid=eviction.metadata.uid))
    return started, effects


def _publish_report(rules: ActivationRules, state: ActivationState, now: Now) -> Step:
    """Publish the handler's latest progress, or set a timer if it is rate-limited.

    Nothing is published unless the responder is Active, since the controller would not accept it.
    """
    if not state.report_pending or state.report is None or not is_active(rules, state):
        return state, ()

    interval_seconds = _report_interval_seconds(rules, state)
    if state.report.message != state.published_message:
        interval_seconds = min(interval_seconds, NEW_MESSAGE_SECONDS)
    due_seconds = state.reported_boot_seconds + interval_seconds
    if due_seconds > now.boot_seconds:
        return state, (WakeAt(boot_seconds=due_seconds),)

    publish = Publish(topic=_topic(rules, state), message=state.report)
    published = structs.replace(
        state,
        report_pending=False,
        published_message=state.report.message,
        reported_boot_seconds=now.boot_seconds,
    )
    return published, (publish,)


def _report_interval_seconds(rules: ActivationRules, state: ActivationState) -> float:
    """Return the minimum time between reports, shortened to fit the heartbeat deadline.

    Both timestamps come from the controller, so clock skew between hosts has no effect.
    """
    entry = _status_entry(rules, state)
    last = None if entry is None else entry.heartbeat_time or entry.start_time
    if entry is None or entry.deadline_time is None or last is None:
        return rules.pause_seconds
    deadline_seconds = (entry.deadline_time - last).total_seconds()
    return min(rules.pause_seconds, max(0.0, deadline_seconds) / HEARTBEATS_PER_DEADLINE)


def _expire_state(rules: ActivationRules, state: ActivationState, now: Now) -> Step:
    """Drop the state and report of a deleted Eviction after `FORGET_SECONDS`.

    The controller also clears reports, but one may have been in flight when it did.
    """
    if state.gone_boot_seconds is None or state.phase in (Phase.WORKING, Phase.CANCELLING):
        return state, ()
    due_seconds = state.gone_boot_seconds + FORGET_SECONDS
    if due_seconds > now.boot_seconds:
        return state, (WakeAt(boot_seconds=due_seconds),)
    effects = () if state.report is None else (Retract(topic=_topic(rules, state)),)
    return ActivationState(), effects


def _cancel_reason(rules: ActivationRules, state: ActivationState) -> CancelReason | None:
    """Return why the handler must be cancelled, or None if it may continue."""
    if state.gone_boot_seconds is not None:
        return CancelReason.GONE
    if is_active(rules, state):
        return None if rules.connected else CancelReason.OUT_OF_CONTACT
    return (
        CancelReason.CANCELED
        if _chain_state(rules, state) == ResponderState.CANCELED
        else CancelReason.INTERRUPTED
    )


def _is_committed(rules: ActivationRules, state: ActivationState) -> bool:
    """Whether the controller has recorded the point of no return.

    Reporting it is not enough, because a withdrawal may reach the controller first.
    """
    entry = _status_entry(rules, state)
    return entry is not None and entry.point_of_no_return


def _is_handler_running(state: ActivationState, uid: str) -> bool:
    current = state.eviction
    return state.phase is Phase.WORKING and current is not None and current.metadata.uid == uid


def _mark_report_urgent(state: ActivationState) -> ActivationState:
    """Mark the report for immediate publication, bypassing the rate limit."""
    return structs.replace(state, report_pending=True, reported_boot_seconds=float("-inf"))


def _chain_state(rules: ActivationRules, state: ActivationState) -> str | None:
    chain = () if state.eviction is None else state.eviction.status.target_responders
    return next((item.state for item in chain if item.name == rules.name), None)


def _status_entry(rules: ActivationRules, state: ActivationState) -> ResponderStatus | None:
    entries = () if state.eviction is None else state.eviction.status.responders
    return responder_status(entries, rules.name)


def _topic(rules: ActivationRules, state: ActivationState) -> str:
    assert state.eviction is not None  # noqa: S101 - every report has an Eviction
    return report_topic(rules.node, state.eviction, rules.name)

"""Merge the Active responder's progress reports into the Eviction's status.

Upstream, a responder writes its own entry of `status.responders`, and the API server validates the
write. Here, it publishes a report on its own topic, and the controller applies the same rules while
copying it: only the Active responder's entry changes, and its times never move backward.

Routine reports are rate-limited: a report is *pending* until it is *flushed* to the Eviction. A
responder that reports a *point of no return* has begun work that a withdrawal cannot cancel.
`state.run` holds the latest report of each responder.
"""

from datetime import datetime, timedelta
from enum import StrEnum

from evictd.core import structs
from evictd.core.effects import without_revision
from evictd.core.protocol.constants import Policy
from evictd.core.time import Now, in_utc, truncate_to_second
from evictd.rules.eviction_requests.conditions import is_eviction_finished, transition_time
from evictd.rules.eviction_requests.responders import (
    DEFAULT_DEADLINES,
    activation_deadline,
    active_responder,
    active_responder_status,
    responder_status,
)
from evictd.rules.eviction_requests.state import (
    ChainState,
    ReportUpdate,
    TargetState,
    protocol_time,
    with_eviction,
)
from evictd.rules.eviction_requests.validation import future_time_fields
from evictd_schemas import Eviction, Report, ResponderStatus, RetryableFailure
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, RequestConditionType

LATE_REPORT_SECONDS = 60.0
"""For this long after a responder stops being Active, its reports are ignored, not rejected."""
DEADLINE_MARGIN = timedelta(seconds=1)
"""A pending report is published this long before the deadline that the Eviction shows."""


class ReportDisposition(StrEnum):
    """Whether the controller applies a responder's report, drops it silently or rejects it."""

    ACCEPTED = "accepted"
    IGNORED = "ignored"
    REJECTED = "rejected"


def classify_report(state: TargetState, update: ReportUpdate, now: Now) -> ReportDisposition:
    """Decide whether to accept, ignore or reject a responder's report.

    Only the Active responder's reports are accepted, and the built-in responder's report of an OOM
    kill. Reports for another Eviction UID, slightly late reports and retained reports are ignored.
    The rest are rejected.
    """
    eviction = find_eviction(state, update.namespace, update.name)
    if eviction is None:
        return ReportDisposition.IGNORED if update.is_retained else ReportDisposition.REJECTED
    if update.report.eviction_uid != eviction.metadata.uid:
        return ReportDisposition.IGNORED

    current = active_responder(eviction.status.target_responders)
    if current is not None and current.name == update.responder:
        return ReportDisposition.ACCEPTED
    if _confirms_oom_kill(eviction, update):
        return ReportDisposition.IGNORED if current is None else ReportDisposition.ACCEPTED

    # A responder cannot know that its activation has just ended, so a late report is not an error.
    deactivated_at = _deactivation_time(state, eviction, update.responder)
    tolerance = timedelta(seconds=LATE_REPORT_SECONDS)
    is_late = deactivated_at is not None and now.utc - deactivated_at <= tolerance
    return (
        ReportDisposition.IGNORED if is_late or update.is_retained else ReportDisposition.REJECTED
    )


def apply_report(policy: Policy, state: TargetState, update: ReportUpdate, now: Now) -> TargetState:
    """Record a responder's report. Duplicate and unaccepted reports change nothing."""
    eviction = find_eviction(state, update.namespace, update.name)
    if eviction is None or classify_report(state, update, now) is not ReportDisposition.ACCEPTED:
        return state

    # The kernel can kill the target while another responder is Active, so this is recorded even if
    # the built-in responder has not started.
    entry = responder_status(eviction.status.responders, update.responder)
    if entry is not None and _confirms_oom_kill(eviction, update):
        entry = structs.replace(entry, oom_killed=True, skips_restore=update.report.skips_restore)
        eviction = with_responder_status(eviction, entry)
        state = with_eviction(state, eviction)
    if future_time_fields(update.report, now) or entry is None or entry.start_time is None:
        return state

    # MQTT can deliver a report twice, and a repetition must not count as a heartbeat.
    run = state.run if state.run.eviction_uid == eviction.metadata.uid else ChainState()
    report = without_revision(update.report)
    if run.reports.get(entry.name) == report:
        return state

    run = structs.replace(
        run,
        eviction_uid=eviction.metadata.uid,
        reports={**run.reports, entry.name: report},
        heartbeat_times=_update_heartbeats(run, entry, report, now, is_retained=update.is_retained),
    )
    gone = _confirms_target_gone(eviction, entry.name, report)
    state = structs.replace(state, run=run, reported_gone=state.reported_gone or gone)
    return flush_report(policy, state, eviction, now)


def flush_report(policy: Policy, state: TargetState, eviction: Eviction, now: Now) -> TargetState:
    """Copy the Active responder's latest report to the Eviction's status if an update is due.

    Routine progress is rate-limited so that a chatty responder does not flood subscribers. An
    unpublished heartbeat still extends the deadline.
    """
    due = next_flush_time(policy, state, eviction)
    return state if due is None or due > now.utc else publish_report(state, eviction, now)


def publish_report(state: TargetState, eviction: Eviction, now: Now) -> TargetState:
    """Copy the Active responder's pending report to the Eviction's status, due or not."""
    run = state.run
    entry = active_responder_status(eviction.status)
    assert entry is not None  # noqa: S101 - only the Active responder has a pending report

    updated = _merge_report(eviction, entry, run, protocol_time(now))
    times = {**run.merged_times, entry.name: protocol_time(now)}
    state = structs.replace(state, run=structs.replace(run, merged_times=times))
    return with_eviction(state, with_responder_status(eviction, updated))


def next_flush_time(policy: Policy, state: TargetState, eviction: Eviction) -> datetime | None:
    """Return when a rate-limited report is due to be published, or None if none is pending."""
    entry = active_responder_status(eviction.status)
    return None if entry is None else _due_time(policy, state, eviction, entry)


def last_heartbeat(state: TargetState, entry: ResponderStatus) -> datetime | None:
    """Return a responder's latest heartbeat, published or not, or else its start time."""
    candidates = (state.run.heartbeat_times.get(entry.name), entry.heartbeat_time, entry.start_time)
    return max((time for time in candidates if time is not None), default=None)


def find_eviction(state: TargetState, namespace: str, name: str) -> Eviction | None:
    for eviction in state.evictions:
        if (eviction.metadata.namespace, eviction.metadata.name) == (namespace, name):
            return eviction
    return None


def with_responder_status(eviction: Eviction, entry: ResponderStatus) -> Eviction:
    entries = tuple(
        entry if item.name == entry.name else item for item in eviction.status.responders
    )
    return structs.replace(eviction, status=structs.replace(eviction.status, responders=entries))


def _due_time(
    policy: Policy, state: TargetState, eviction: Eviction, entry: ResponderStatus
) -> datetime | None:
    """Return when to publish the responder's latest report, or None if it changes nothing."""
    report = state.run.reports.get(entry.name)
    start = entry.start_time
    if state.run.eviction_uid != eviction.metadata.uid or report is None or start is None:
        return None
    updated = _merge_report(eviction, entry, state.run, start)
    if updated == entry:
        return None

    # The first report, a completion and a point of no return are published at once.
    completed = updated.completion_time != entry.completion_time
    urgent = completed or updated.point_of_no_return != entry.point_of_no_return
    last = state.run.merged_times.get(entry.name)
    if urgent or last is None:
        return start

    # Routine progress waits, but the published deadline must not seem to pass meanwhile.
    due = last + timedelta(seconds=policy.report_pause_seconds)
    if entry.deadline_time is None:
        return due
    return min(due, max(entry.deadline_time - DEADLINE_MARGIN, last + DEADLINE_MARGIN))


def _merge_report(
    eviction: Eviction, entry: ResponderStatus, run: ChainState, now: datetime
) -> ResponderStatus:
    """Return a responder's status updated from its latest report.

    Heartbeat and completion times never move backward or into the future. Completion cannot be
    undone. Only the built-in responder can retract its point of no return, if it sent no signal.
    """
    report = run.reports[entry.name]
    start = entry.start_time or now
    heartbeat = run.heartbeat_times.get(entry.name, entry.heartbeat_time)
    is_target_gone = _confirms_target_gone(eviction, entry.name, report)

    expected = report.expected_completion_time
    if expected is not None:
        expected = max(start, truncate_to_second(in_utc(expected)))
    completion = entry.completion_time or _clamp_time(report.completion_time, start, now)
    if completion is None and is_target_gone:
        completion = now

    will_retry = entry.name == DEFAULT_RESPONDER and completion is None
    stays_committed = entry.point_of_no_return and not will_retry
    updated = structs.replace(
        entry,
        heartbeat_time=heartbeat,
        expected_completion_time=expected,
        completion_time=completion,
        message=report.message,
        point_of_no_return=report.point_of_no_return or stays_committed,
        retryable_failure=_retry_status_in_utc(report),
        failed=report.failed and completion is not None,
        restarting=report.restarting and is_target_gone,
        killed=report.killed and is_target_gone,
        skips_restore=report.skips_restore and is_target_gone,
    )
    if heartbeat == entry.heartbeat_time:
        return updated

    # A new heartbeat extends the deadline.
    deadlines = run.terms.get(entry.name, DEFAULT_DEADLINES)
    deadline = activation_deadline(updated, deadlines, is_dry=eviction.status.dry_run)
    return structs.replace(updated, deadline_time=deadline.time)


def _retry_status_in_utc(report: Report) -> RetryableFailure | None:
    failure = report.retryable_failure
    if failure is None or failure.next_try_time is None:
        return failure
    return structs.replace(failure, next_try_time=in_utc(failure.next_try_time))


def _update_heartbeats(
    run: ChainState, entry: ResponderStatus, report: Report, now: Now, *, is_retained: bool
) -> dict[str, datetime]:
    """Return each responder's last heartbeat time, updated from a new progress report.

    Without `heartbeatTime`, the arrival time is used, unless the report is a retained message.
    """
    start = entry.start_time or now.utc
    arrival = protocol_time(now)
    heartbeat = _clamp_time(report.heartbeat_time, start, arrival)
    if heartbeat is None and not is_retained:
        heartbeat = max(start, arrival)

    candidates = (run.heartbeat_times.get(entry.name), entry.heartbeat_time, heartbeat)
    latest = max((time for time in candidates if time is not None), default=None)
    return run.heartbeat_times if latest is None else {**run.heartbeat_times, entry.name: latest}


def _confirms_target_gone(eviction: Eviction, responder: str, report: Report) -> bool:
    """Return whether a responder's report proves that the pod being evicted has terminated.

    `targetGone` is trusted only from the built-in responder, and never in a dry run.
    """
    is_trusted = responder == DEFAULT_RESPONDER and not eviction.status.dry_run
    return is_trusted and report.target_gone


def _confirms_oom_kill(eviction: Eviction, update: ReportUpdate) -> bool:
    report = update.report
    return report.oom_killed and _confirms_target_gone(eviction, update.responder, report)


def _clamp_time(time: datetime | None, start: datetime, now: datetime) -> datetime | None:
    return None if time is None else max(start, min(truncate_to_second(in_utc(time)), now))


def _deactivation_time(state: TargetState, eviction: Eviction, responder: str) -> datetime | None:
    """Return when a responder stopped being Active, or else when its Eviction finished."""
    entry = responder_status(eviction.status.responders, responder)
    if entry is None or entry.start_time is None:
        return None

    run = state.run
    if run.eviction_uid == eviction.metadata.uid and responder in run.left_times:
        return run.left_times[responder]
    if not is_eviction_finished(eviction.status.conditions):
        return None
    return max(transition_time(eviction.status.conditions, kind) for kind in RequestConditionType)

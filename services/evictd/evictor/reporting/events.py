"""Build the events that the evictor publishes, each with a message and supporting data."""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import to_builtins

from evictd.core.addresses import AddressChanges, build_event_details, summarize_changes
from evictd.core.advice import Offender, offender_details
from evictd.core.causes import Rule, describe_cause, describe_leak, format_period
from evictd.core.compiled_config import Mode, Rules
from evictd.core.effects import Emit, EventDetails, emit
from evictd.core.formatting import describe_breach, qualified_name, threshold_kind
from evictd.core.log_advice import AFTER_TRUNCATION
from evictd.core.plain_words import describe_cause_first
from evictd.core.pods import pod_reference
from evictd.core.reclaim_descriptions import (
    INSPECT_ADVICE,
    describe_dry_run,
    describe_freed,
    has_truncated,
)
from evictd.core.restart_level import RESTART_SIGNAL
from evictd.core.restore_outlook import suggest_restore
from evictd.core.signals.names import DISK_RESOURCES, PID_AVAILABLE, PSI_STARVED, resource_of
from evictd.core.time import Now
from evictd.evictor.eligibility import Verdict
from evictd.evictor.inputs import PressureUpdate, is_hard_threshold
from evictd.evictor.mode import describe_mode
from evictd.evictor.state import EvictorState
from evictd.evictor.state.records import EXPIRY_SECONDS, Fate
from evictd.evictor.state.restores import StoppedWorkload
from evictd_schemas import (
    GrowthForecast,
    OperatorCommandStatus,
    OrderStatus,
    Pod,
    PodReference,
    RankedPod,
    Shortfall,
    Stopped,
    SuspectedLeak,
    ThresholdStatus,
    topics,
)
from evictd_schemas.relief import Beneficiary, ProcessEviction, StuckWorkload

CONSUMERS_MAX = 5
"""Number of workloads listed in a `NothingLeftToEvict` or `WouldEvict` event."""


class EventReason(StrEnum):
    """Values of the `reason` field in the evictor's events."""

    THRESHOLD_MET = "EvictionThresholdMet"
    RECLAIM_FINISHED = "ReclaimFinished"
    NOTHING_LEFT = "NothingLeftToEvict"
    WOULD_EVICT = "WouldEvict"
    LOOP = "EvictionLoop"
    DID_NOT_HELP = "EvictionDidNotHelp"
    PROCESS_FAILED = "ProcessEvictionFailed"
    LEAK_SUSPECTED = "LeakSuspected"
    STUCK_AT_LIMIT = "StuckAtLimit"
    DISK_FILLING = "DiskFilling"
    DISK_FULL = "DiskFull"
    RESTART_IGNORED = "RestartAboveIgnored"
    RESTORED = "Restored"
    STILL_STOPPED = "StillStopped"
    FORGOTTEN = "Forgotten"
    COMMAND_ANSWERED = "WishAnswered"


def threshold_met(
    rules: Rules, state: EvictorState, update: PressureUpdate, threshold: ThresholdStatus, now: Now
) -> tuple[EvictorState, tuple[Emit, ...]]:
    """Emit `EvictionThresholdMet`, unless it was already emitted for this breach or pass.

    The kubelet profile emits it on every pass in `act` mode; otherwise it is once per breach.
    """
    key = f"{threshold.signal}/{threshold_kind(threshold)}"
    transition = _deduplication_key(rules, update, threshold)
    if state.breaches.announced.get(key) == transition:
        return state, ()
    event = _build_event(
        rules,
        now,
        reason=EventReason.THRESHOLD_MET,
        message=_describe_attempt(rules, threshold),
        transition=f"{key}|{transition}",
        details=_threshold_details(threshold),
    )
    return state.with_breaches(announced={**state.breaches.announced, key: transition}), (event,)


def _describe_attempt(rules: Rules, threshold: ThresholdStatus) -> str:
    resource = resource_of(threshold.signal)
    if rules.profile.plain_words:
        mode = "" if rules.mode is Mode.ACT else f"; {describe_mode(rules)}, so nothing is stopped"
        return describe_breach(threshold) + mode
    if rules.mode is Mode.ACT:
        return f"Attempting to reclaim {resource}: {describe_breach(threshold)}"
    return f"Would reclaim {resource}: {describe_breach(threshold)}; {describe_mode(rules)}"


def would_evict(
    rules: Rules,
    state: EvictorState,
    threshold: ThresholdStatus,
    unit: Sequence[Pod],
    *,
    running: Sequence[Pod],
    cause: str,
    note: str,
    details: EventDetails,
    now: Now,
) -> tuple[EvictorState, tuple[Emit, ...]]:
    """Emit `WouldEvict` for what `observe` mode leaves running, once while the condition lasts.

    A second victim is named only if the first has exited, since evicting that might have sufficed.
    """
    key = f"{threshold.signal}/{threshold_kind(threshold)}/victim"
    if any(pod.uid == state.breaches.announced.get(key) for pod in running):
        return state, ()
    names = ", ".join(map(qualified_name, unit[:CONSUMERS_MAX]))
    if len(unit) > CONSUMERS_MAX:
        names += f" and {len(unit) - CONSUMERS_MAX} more"
    began = now.utc if threshold.first_observed is None else threshold.first_observed.time
    message = f"Would evict {names}: {describe_breach(threshold)}"
    if cause:
        clauses = (describe_cause_first(cause, threshold), f"{names} would be evicted", note)
        message = "; ".join(filter(None, clauses))
    event = _build_event(
        rules,
        now,
        reason=EventReason.WOULD_EVICT,
        message=message,
        about=unit[0].uid,
        transition=f"{key}|{began.isoformat()}",
        subject=qualified_name(unit[0]),
        details={
            **_threshold_details(threshold),
            "pod": to_builtins(pod_reference(unit[0])),
            **details,
        },
    )
    return state.with_breaches(announced={**state.breaches.announced, key: unit[0].uid}), (event,)


def reclaim_finished(
    rules: Rules, signal: str, outcome: OrderStatus, *, enough: bool, now: Now
) -> Emit:
    """Build the `ReclaimFinished` event: how much was freed and whether that was enough."""
    errors = [f"{step.step}: {step.error}" for step in outcome.steps if step.error]
    verdict = "which is enough" if enough else "which is not enough"
    failed = f" ({'; '.join(errors)})" if errors else ""
    advice = AFTER_TRUNCATION if has_truncated(outcome.steps) else ""
    return _build_reclaim_event(
        rules,
        now,
        signal=signal,
        outcome=outcome,
        message=f"{describe_freed(signal, outcome.steps)}, {verdict}{failed}{advice}",
        details={
            "freedBytes": sum(step.freed_bytes for step in outcome.steps),
            "freedInodes": sum(step.freed_inodes for step in outcome.steps),
            "enough": enough,
            "errors": errors,
        },
    )


def reclaim_previewed(rules: Rules, signal: str, outcome: OrderStatus, now: Now) -> Emit:
    """Build the `ReclaimFinished` event for a dry run: what each step would remove."""
    return _build_reclaim_event(
        rules,
        now,
        signal=signal,
        outcome=outcome,
        message=f"{describe_dry_run(outcome.steps)}; nothing was removed, {describe_mode(rules)}",
        details={"dryRun": True},
    )


def _build_reclaim_event(
    rules: Rules,
    now: Now,
    *,
    signal: str,
    outcome: OrderStatus,
    message: str,
    details: EventDetails,
) -> Emit:
    return _build_event(
        rules,
        now,
        reason=EventReason.RECLAIM_FINISHED,
        message=f"{signal}: {message}",
        transition=outcome.order_uid,
        details={
            "signal": signal,
            **details,
            "steps": [to_builtins(step) for step in outcome.steps],
        },
    )


def nothing_left_to_evict(
    rules: Rules,
    update: PressureUpdate,
    threshold: ThresholdStatus,
    ranking: Sequence[RankedPod],
    *,
    why: str,
    shortfall: Shortfall | None,
    details: EventDetails,
    now: Now,
) -> Emit:
    """Build the `NothingLeftToEvict` event, listing the largest known consumers.

    `details` adds the disk growth or the memory or PID shortfall to the event's data.
    """
    largest = sorted(ranking, key=lambda row: -(row.usage or 0))[:CONSUMERS_MAX]
    consumers = [
        {"pod": qualified_name(row.pod), "usage": row.usage, "verdict": str(row.verdict)}
        for row in largest
    ]
    message = f"{describe_breach(threshold)}, and {why}"
    is_host_disk = rules.profile.plain_words and resource_of(threshold.signal) in DISK_RESOURCES
    if shortfall is not None and shortfall.cause is not None and shortfall.rule == Rule.EXEMPT:
        cause = describe_cause_first(describe_cause(threshold.signal, shortfall.cause), threshold)
        message = f"{cause}; nothing else is evicted for it. {shortfall.consumer}"
    elif threshold.signal == PSI_STARVED or is_host_disk:
        message = f"{why}; {describe_breach(threshold)}"
    if is_host_disk:
        message += f". {INSPECT_ADVICE}"
    held = [qualified_name(row.pod) for row in ranking if row.verdict == Verdict.HELD]
    if held and rules.profile.plain_words:
        message += f". A hold covers {', '.join(held[:CONSUMERS_MAX])}; see `evictd status`"
    return _build_event(
        rules,
        now,
        reason=EventReason.NOTHING_LEFT,
        message=message,
        transition=f"{threshold.signal}|{update.pressure.epoch}|{update.pressure.sequence}",
        details={**_threshold_details(threshold), "consumers": consumers, **details},
    )


def eviction_loop(
    rules: Rules, pod: PodReference, evictions: int, seconds: float, now: Now, *, owner: str = ""
) -> Emit:
    """Build the `EvictionLoop` event for a workload that keeps being evicted and restarted."""
    name = qualified_name(pod)
    period = format_period(seconds)
    message = f"{name} was evicted {evictions} times in {period}"
    if owner:
        message = f"{evictions} pods of {pod.namespace}/{owner} were evicted in {period}"
    return _build_event(
        rules,
        now,
        reason=EventReason.LOOP,
        message=message,
        about=pod.uid,
        transition="loop",
        subject=name,
        details={"pod": to_builtins(pod), "evictions": evictions, "seconds": seconds}
        | ({"owner": owner} if owner else {}),
    )


def process_loop(
    rules: Rules, pod: PodReference, service: str, evictions: int, seconds: float, *, now: Now
) -> Emit:
    """Build the `EvictionLoop` event for a service that keeps losing single processes."""
    return _build_event(
        rules,
        now,
        reason=EventReason.LOOP,
        message=f"{evictions} processes of {service} were ended in {format_period(seconds)}",
        about=pod.uid,
        transition="loop",
        subject=service,
        details={
            "pod": to_builtins(pod),
            "evictions": evictions,
            "seconds": seconds,
            "service": service,
        },
    )


def process_eviction_failed(
    rules: Rules, attempt: ProcessEviction, message: str, now: Now, *, needs_operator: bool
) -> Emit:
    """Build the `ProcessEvictionFailed` event. Its subject is the process's workload."""
    return _build_event(
        rules,
        now,
        reason=EventReason.PROCESS_FAILED,
        message=message,
        about=attempt.process.uid,
        transition=attempt.requested.time.isoformat(),
        subject=qualified_name(attempt.pod),
        details={
            "pod": to_builtins(attempt.pod),
            "signal": attempt.threshold.signal,
            "program": attempt.process.name,
            "outcome": str(attempt.outcome),
            "needsOperator": needs_operator,
        },
    )


def did_not_help(rules: Rules, entry: Beneficiary, now: Now) -> Emit:
    """Build the `EvictionDidNotHelp` event. Its subject is the workload that was not helped."""
    name, victims = qualified_name(entry.pod), dict.fromkeys(map(qualified_name, entry.victims))
    limit = "PID" if entry.signal == PID_AVAILABLE else "memory"
    fate = "lost a process anyway" if entry.outcome == Fate.KILLED else "ended anyway"
    remedy = f"find what makes it grow, or give it a {limit} limit"
    if entry.outcome == Fate.STARVED:
        fate, remedy = "is still starved", "it probably needs more memory than the host has"
    return _build_event(
        rules,
        now,
        reason=EventReason.DID_NOT_HELP,
        message=f"Stopping {' and '.join(victims)} did not help {name}, which {fate}. Nothing is "
        f"stopped for it in the next {format_period(EXPIRY_SECONDS)}; {remedy}",
        about=entry.pod.uid,
        transition=entry.time.isoformat(),
        subject=name,
        details=to_builtins(entry),
    )


def leak_suspected(rules: Rules, leak: SuspectedLeak, now: Now, *, advice: str = "") -> Emit:
    """Build the `LeakSuspected` event for a workload or host process that keeps growing."""
    return _build_event(
        rules,
        now,
        reason=EventReason.LEAK_SUSPECTED,
        message="; ".join(filter(None, (describe_leak(leak, now.utc), advice))),
        about=leak.pod.uid,
        transition=f"{leak.signal}|{leak.before}",
        subject=qualified_name(leak.pod),
        details=to_builtins(leak),
    )


def stuck_at_limit(rules: Rules, stuck: StuckWorkload, offender: Offender, now: Now) -> Emit:
    """Build the `StuckAtLimit` event for a workload that its own limit keeps from working."""
    details = {"pod": to_builtins(stuck.pod), "signal": stuck.signal, "limit": stuck.limit}
    return _build_event(
        rules,
        now,
        reason=EventReason.STUCK_AT_LIMIT,
        message=stuck.message,
        about=stuck.pod.uid,
        transition=f"{stuck.signal}|{now.utc.isoformat()}",
        subject=qualified_name(stuck.pod),
        details=details | offender_details(offender),
    )


def disk_filling(
    rules: Rules,
    forecast: GrowthForecast,
    now: Now,
    *,
    message: str,
    subject: str | None,
    is_urgent: bool,
) -> Emit:
    """Build the `DiskFilling` event. Its subject is the writer, if a workload is to blame."""
    return _build_event(
        rules,
        now,
        reason=EventReason.DISK_FILLING,
        message=message,
        transition=f"{forecast.signal}|{now.utc.isoformat()}",
        subject=subject,
        details={**to_builtins(forecast), "urgent": is_urgent},
    )


def disk_full(
    rules: Rules, details: EventDetails, now: Now, *, message: str, subject: str | None
) -> Emit:
    """Build the `DiskFull` event. `details` has the signal and its reading."""
    return _build_event(
        rules,
        now,
        reason=EventReason.DISK_FULL,
        message=message,
        transition=f"{details['signal']}|{now.utc.isoformat()}",
        subject=subject,
        details=details,
    )


def restart_notice(rules: Rules, pod: Pod, now: Now, *, reason: EventReason, message: str) -> Emit:
    """Build the event for a workload with `restartAbove` that evictd leaves running."""
    return _build_event(
        rules,
        now,
        reason=reason,
        message=message,
        about=pod.uid,
        transition=f"{reason}|{pod.restart_above}",
        subject=qualified_name(pod),
        details={
            "signal": RESTART_SIGNAL,
            "restartAbove": pod.restart_above,
            "pod": to_builtins(pod_reference(pod)),
        },
    )


def restored(
    rules: Rules,
    name: str,
    stopped: Stopped,
    seconds: float,
    changes: AddressChanges,
    *,
    ordered: bool,
    now: Now,
) -> Emit:
    """Build the `Restored` event for a workload that evictd stopped and that is running again.

    `ordered` is true if evictd itself started it.
    """
    how = "was restored" if ordered else "was started outside evictd"
    return _build_stopped_event(
        rules,
        now,
        name=name,
        stopped=stopped,
        reason=EventReason.RESTORED,
        message=f"{name} {how}, {format_period(seconds)} after it was stopped"
        + summarize_changes(changes),
        details={"seconds": seconds, "ordered": ordered, **build_event_details(changes)},
    )


def still_stopped(rules: Rules, name: str, workload: StoppedWorkload, now: Now) -> Emit:
    """Build the `StillStopped` event, which gives the reason and the remedy."""
    seconds, why = now.boot_seconds - workload.since_boot_seconds, workload.why
    if workload.stopped.signal is None:
        why = f"it failed to start: {workload.stopped.start_error or 'see its log'}"
    remedy = "" if workload.refusal else f"; {suggest_restore(name)}"
    return _build_stopped_event(
        rules,
        now,
        name=name,
        stopped=workload.stopped,
        reason=EventReason.STILL_STOPPED,
        message=f"{name} is still stopped after {format_period(seconds)}: {why}{remedy}",
        details={"seconds": seconds, "why": why},
    )


def forgotten(rules: Rules, name: str, stopped: Stopped, *, by_operator: bool, now: Now) -> Emit:
    """Build the `Forgotten` event for a stopped workload that will no longer be restored.

    `by_operator` is true after a Forget command, and false if the workload was removed.
    """
    why = "an operator asked evictd to forget it" if by_operator else "it was removed"
    return _build_stopped_event(
        rules,
        now,
        name=name,
        stopped=stopped,
        reason=EventReason.FORGOTTEN,
        message=f"{name} will not be restored: {why}",
        details={"wished": by_operator},
    )


def _build_stopped_event(
    rules: Rules,
    now: Now,
    *,
    name: str,
    stopped: Stopped,
    reason: EventReason,
    message: str,
    details: EventDetails,
) -> Emit:
    """Build an event about a stopped workload, with one event ID per UID and reason."""
    return _build_event(
        rules,
        now,
        reason=reason,
        message=message,
        about=stopped.uid,
        transition=reason.lower(),
        subject=name,
        details={"pod": name, "signal": stopped.signal, **details},
    )


def command_answered(rules: Rules, topic: str, answer: OperatorCommandStatus, now: Now) -> Emit:
    """Build the `WishAnswered` event, which reports a state change of an operator command."""
    until = "" if answer.until is None else answer.until.isoformat()
    return _build_event(
        rules,
        now,
        reason=EventReason.COMMAND_ANSWERED,
        message=f"{answer.message} ({answer.warning})" if answer.warning else answer.message,
        about=topic,
        transition=f"{answer.verb}|{answer.target}|{until}|{answer.state}",
        subject=answer.target,
        details={"wish": to_builtins(answer)}
        | ({"warning": answer.warning} if answer.warning else {}),
    )


def _deduplication_key(rules: Rules, update: PressureUpdate, threshold: ThresholdStatus) -> str:
    quiet = rules.profile.one_event_a_crossing or rules.mode is not Mode.ACT
    if quiet and threshold.first_observed is not None:
        return threshold.first_observed.time.isoformat()
    return f"{update.pressure.epoch}|{update.pressure.sequence}"


def _threshold_details(threshold: ThresholdStatus) -> EventDetails:
    return {
        "signal": threshold.signal,
        "resource": str(resource_of(threshold.signal)),
        "available": threshold.available,
        "threshold": threshold.quantity,
        "value": threshold.value,
        "hard": is_hard_threshold(threshold),
    }


def _build_event(
    rules: Rules,
    now: Now,
    *,
    reason: str,
    message: str,
    transition: str,
    details: EventDetails,
    about: str | None = None,
    subject: str | None = None,
) -> Emit:
    """Build an evictor event. It concerns the node unless `about` names another object."""
    return emit(
        node=rules.node,
        worker=topics.Role.EVICTOR,
        reason=str(reason),
        message=message,
        time=now.utc,
        about=about or rules.node,
        transition=transition,
        subject=subject,
        details=details,
    )

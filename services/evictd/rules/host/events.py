"""Build the events about restores, loops, leaks, single processes and operator commands.

A *cause* is a workload or host process whose growth explains the pressure. A *beneficiary* is a
workload for whose sake others were stopped. A `Stopped` record is the responder's retained message
about a workload that it has stopped.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.text.causes import describe_leak
from evictd.core.text.formatting import format_period
from evictd.core.text.restore_outlook import suggest_restore
from evictd.core.time import Now
from evictd.core.workload_rules.addresses import AddressChanges, summarize_changes
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.events import build_event, build_workload_event
from evictd.rules.host.state.records import EXPIRY_SECONDS
from evictd.rules.host.state.restores import StoppedWorkload
from evictd_schemas import OperatorCommandStatus, PodReference, Stopped, SuspectedLeak
from evictd_schemas.events.evictions import EvictionLoop, ProcessEvictionFailed
from evictd_schemas.events.pressure import EvictionDidNotHelp
from evictd_schemas.events.restores import Forgotten, Restored, StillStopped, StoppedEvent
from evictd_schemas.events.warnings import LeakSuspected
from evictd_schemas.events.workers import WishAnswered
from evictd_schemas.relief import Beneficiary, ProcessEviction
from evictd_schemas.values.decision import Fate
from evictd_schemas.values.orders import WaitCode


def eviction_loop(
    rules: Rules, pod: PodReference, evictions: int, seconds: float, now: Now, *, owner: str = ""
) -> Emit:
    """Build the `EvictionLoop` event for a workload that keeps being evicted and restarted."""
    period = format_period(seconds)
    message = f"{qualified_name(pod)} was evicted {evictions} times in {period}"
    if owner:
        message = f"{evictions} pods of {pod.namespace}/{owner} were evicted in {period}"
    data = EvictionLoop(message=message, pod=pod, evictions=evictions, seconds=seconds, owner=owner)
    return build_workload_event(rules, now, data, pod, transition="loop")


def process_loop(
    rules: Rules, pod: PodReference, service: str, evictions: int, seconds: float, *, now: Now
) -> Emit:
    """Build the `EvictionLoop` event for a service that keeps losing single processes."""
    message = f"{evictions} processes of {service} were ended in {format_period(seconds)}"
    data = EvictionLoop(
        message=message, pod=pod, evictions=evictions, seconds=seconds, service=service
    )
    return build_event(rules, now, data, about=pod.uid, transition="loop", subject=service)


def process_eviction_failed(
    rules: Rules, attempt: ProcessEviction, message: str, now: Now, *, needs_operator: bool
) -> Emit:
    """Build the `ProcessEvictionFailed` event. Its subject is the process's workload."""
    data = ProcessEvictionFailed(
        message=message,
        pod=attempt.pod,
        signal=attempt.threshold.signal,
        program=attempt.process.name,
        outcome=attempt.outcome,
        needs_operator=needs_operator,
    )
    return build_event(
        rules,
        now,
        data,
        about=attempt.process.uid,
        transition=attempt.requested.time.isoformat(),
        subject=qualified_name(attempt.pod),
    )


def did_not_help(rules: Rules, entry: Beneficiary, now: Now) -> Emit:
    """Build the `EvictionDidNotHelp` event. Its subject is the workload that was not helped."""
    name = qualified_name(entry.pod)
    victims = dict.fromkeys(map(qualified_name, entry.victims))
    limit = "PID" if entry.signal == PID_AVAILABLE else "memory"
    fate = "lost a process anyway" if entry.outcome == Fate.KILLED else "ended anyway"
    remedy = f"find what makes it grow, or give it a {limit} limit"
    if entry.outcome == Fate.STARVED:
        fate = "is still starved"
        remedy = "it probably needs more memory than the host has"

    data = EvictionDidNotHelp(
        message=f"Stopping {' and '.join(victims)} did not help {name}, which {fate}. Nothing is "
        f"stopped for it in the next {format_period(EXPIRY_SECONDS)}; {remedy}",
        **structs.asdict(entry),
    )
    return build_workload_event(rules, now, data, entry.pod, transition=entry.time.isoformat())


def leak_suspected(rules: Rules, leak: SuspectedLeak, now: Now, *, advice: str = "") -> Emit:
    """Build the `LeakSuspected` event for a workload or host process that keeps growing."""
    message = "; ".join(filter(None, (describe_leak(leak, now.utc), advice)))
    data = LeakSuspected(message=message, remedy=advice, **structs.asdict(leak))
    return build_workload_event(
        rules, now, data, leak.pod, transition=f"{leak.signal}|{leak.before}"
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
    data = Restored(
        message=f"{name} {how}, {format_period(seconds)} after it was stopped"
        + summarize_changes(changes),
        seconds=seconds,
        ordered=ordered,
        address_changes=changes,
        drain=stopped.drain.reason if stopped.drain else None,
    )
    return _build_stopped_event(rules, now, data, name, stopped)


def still_stopped(rules: Rules, name: str, workload: StoppedWorkload, now: Now) -> Emit:
    """Build the `StillStopped` event, which gives the reason and the remedy."""
    seconds = now.boot_seconds - workload.since_boot_seconds
    why = workload.why
    start_error = ""
    if workload.stopped.signal is None:
        start_error = workload.stopped.start_error or "see its log"
        why = f"it failed to start: {start_error}"

    remedy = "" if workload.refusal else f"; {suggest_restore(name)}"
    message = f"{name} is still stopped after {format_period(seconds)}: {why}{remedy}"
    data = StillStopped(
        message=message,
        seconds=seconds,
        why=why,
        start_error=start_error,
        unstartable=bool(workload.refusal),
    )
    return _build_stopped_event(rules, now, data, name, workload.stopped)


def forgotten(rules: Rules, name: str, stopped: Stopped, *, by_operator: bool, now: Now) -> Emit:
    """Build the `Forgotten` event for a stopped workload that will no longer be restored.

    `by_operator` is true after a Forget command, and false if the workload was removed or replaced.
    """
    why = "it was removed"
    if by_operator:
        why = "an operator asked evictd to forget it"
    elif stopped.wait and stopped.wait.code == WaitCode.OTHER_RELEASE:
        why = "another release has replaced it"
    data = Forgotten(message=f"{name} will not be restored: {why}", by_operator=by_operator)
    return _build_stopped_event(rules, now, data, name, stopped)


def _build_stopped_event(
    rules: Rules, now: Now, data: StoppedEvent, name: str, stopped: Stopped
) -> Emit:
    """Build an event about a stopped workload, with one event ID per UID and reason."""
    data = structs.replace(data, pod=name, signal=stopped.signal)
    return build_event(
        rules, now, data, about=stopped.uid, transition=data.reason.lower(), subject=name
    )


def command_answered(rules: Rules, topic: str, status: OperatorCommandStatus, now: Now) -> Emit:
    """Build the `WishAnswered` event, which reports a state change of an operator command."""
    data = WishAnswered(
        message=f"{status.message} ({status.warning})" if status.warning else status.message,
        command=status,
        warning=status.warning or "",
    )

    until = "" if status.until is None else status.until.isoformat()
    transition = f"{status.verb}|{status.target}|{until}|{status.state}"
    return build_event(rules, now, data, about=topic, transition=transition, subject=status.target)

"""The problems of workloads that evictd or the kernel has stopped, started or held back.

An *outage* is a workload that should run but is down. The responder reports outages, and leaves out
whatever an operator has stopped, removed or redeployed. A `Stopped` record describes a workload
that evictd has stopped and not yet restored, and is a problem for as long as it exists.

A *hold* is an operator's pause of evictions and restores. A problem is *urgent* if it needs an
operator, and otherwise *routine*.
"""

from collections.abc import Iterator
from enum import StrEnum

from evictd.core import structs
from evictd.core.protocol.drains import describe_drain, format_restore_command
from evictd.core.protocol.holds import format_hold_expiry, is_covered
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.text.formatting import format_names, format_period, quote_for_shell
from evictd.core.text.reclaim_descriptions import INSPECT_ADVICE
from evictd.core.text.restore_outlook import UNSTARTABLE_RUNTIMES, suggest_restore
from evictd.core.workload_rules.restore_waits import is_left_by_operator
from evictd.core.workloads.identity import identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import is_restored_automatically
from evictd.interfaces.problems.model import Code, Problem, Severity
from evictd.interfaces.problems.node_state import NodeState
from evictd.rules.host.restore.orders import STILL_STOPPED_SECONDS
from evictd_schemas import Stopped
from evictd_schemas.events.restarts import FAILURE_PHRASES
from evictd_schemas.outages import Outage
from evictd_schemas.values.decision import BlockerKind, ConcernKind
from evictd_schemas.values.worker_status import OutageCause, OutageFailure

RECOVERING = "it is ready again, and evictd checks that it stays so"


class StopCause(StrEnum):
    """Why a stop is urgent."""

    REFUSED = "Refused"
    NEEDS_OPERATOR = "NeedsOperator"
    OVERDUE = "Overdue"
    ADDRESS = "Address"


def find_failed_starts(state: NodeState) -> Iterator[Problem]:
    for name, outage in _list_outages(state, OutageCause.START):
        failure = FAILURE_PHRASES.get(outage.failure, "is not ready")
        age = format_period(state.measure_seconds(outage.time))
        yield Problem(
            code=Code.START_FAILED,
            subject=name,
            since=outage.since,
            message=f"{name} {failure} after its restart",
            detail=RECOVERING if outage.recovering else f"evictd started it {age} ago",
            remedy=f"check its log{_suggest_command(outage, 'logs')}; {_suggest_forget(name)}",
        )


def find_killed_services(state: NodeState) -> Iterator[Problem]:
    for name, outage in _list_outages(state, OutageCause.OOM_KILL):
        if outage.failure == OutageFailure.EXITED:
            predicate, detail = "is down", "it has not returned by itself"
            remedy = f"start it{_suggest_command(outage, 'start')}"
        else:
            predicate = FAILURE_PHRASES.get(outage.failure, "is not ready")
            detail = RECOVERING if outage.recovering else "it has been started again"
            remedy = f"check its log{_suggest_command(outage, 'logs')}"

        yield Problem(
            code=Code.KILLED,
            subject=name,
            since=outage.time,
            message=f"{name} {predicate} since the kernel {'probably ' * outage.likely}killed it",
            detail=detail,
            remedy=f"{remedy}; {_suggest_forget(name)}",
        )


def find_removed_victims(state: NodeState) -> Iterator[Problem]:
    for name, outage in _list_outages(state, OutageCause.STOP):
        yield Problem(
            code=Code.REMOVED,
            subject=name,
            severity=Severity.ROUTINE if outage.project_stopped else Severity.URGENT,
            since=outage.since,
            message=f"{name} was removed and cannot be restored",
            detail="the rest of its project was stopped too"
            if outage.project_stopped
            else "something, such as a prune, deleted it while evictd kept it stopped",
            remedy=f"deploy it again, as with `docker compose up -d`; {_suggest_forget(name)}",
        )


def find_crash_loops(state: NodeState) -> Iterator[Problem]:
    for concern in state.list_concerns(ConcernKind.CRASH_LOOP):
        if (record := state.stopped.get(concern.subject)) and is_left_by_operator(record):
            continue
        yield Problem(
            code=Code.CRASH_LOOP,
            subject=concern.subject,
            since=concern.since,
            message=f"{concern.subject} is mostly down",
            detail=f"it keeps being evicted, and {concern.detail}",
            remedy="fix it or roll it back; `evictd history` shows how it grows",
        )


def find_stuck_workloads(state: NodeState) -> Iterator[Problem]:
    for stuck in state.decision.stuck if state.decision else ():
        name, limit = (
            qualified_name(stuck.pod),
            "PID" if stuck.signal == PID_AVAILABLE else "memory",
        )
        yield Problem(
            code=Code.STUCK,
            subject=name,
            since=state.find_start(ConcernKind.STUCK, name),
            message=f"{name} is stuck at its {limit} limit",
            detail=stuck.message,
            remedy="raise the limit or restart it, which evictd does not do",
            cause=stuck.signal,
        )


def find_stale_proxies(state: NodeState) -> Iterator[Problem]:
    for proxy in state.stale_proxies:
        name, upstreams = qualified_name(proxy.pod), format_names(proxy.upstreams)
        error = proxy.reload_error
        failure = f", and its reloadCommand gave: {error}" if error else ""
        reload = f"run `{proxy.command}`" if proxy.command else "reload it"
        yield Problem(
            code=Code.RELOAD_FAILED if proxy.reload_error else Code.STALE_PROXY,
            subject=name,
            since=proxy.since,
            message=f"{name} may have an old address of {upstreams or 'a workload'}",
            detail=f"its requests may fail or go astray{failure}",
            remedy=f"{reload}, and then `evictd forget {quote_for_shell(name)}`",
            cause=upstreams,
        )


def find_drain(state: NodeState) -> Iterator[Problem]:
    """Report a drained node. That becomes urgent after a reboot, the usual reason for a drain."""
    if times := [record.time for record in state.stopped.values() if record.drain]:
        uptime = state.uptime_seconds
        has_rebooted = uptime is not None and state.measure_seconds(min(times)) > uptime
        yield Problem(
            code=Code.DRAINED,
            subject=state.node,
            severity=Severity.URGENT if has_rebooted else Severity.ROUTINE,
            since=min(times),
            message=f"the host is {'still drained after a reboot' if has_rebooted else 'drained'}",
            detail=describe_drain(state.stopped),
            remedy=f"to end the drain, run `{format_restore_command(state.node)}`",
        )


def find_stopped_workloads(state: NodeState) -> Iterator[Problem]:
    """Report each stopped workload: as routine if the stop was requested or will end soon."""
    for name, record in state.stopped.items():
        stop, needs_operator = _describe_stop(state, name, record)
        seconds = state.measure_seconds(record.wait_end_time or record.time)
        is_requested = record.signal is None
        if is_left_by_operator(record):
            yield stop
        elif record.start_error or (is_requested and record.attempts):
            error = record.start_error or "see its log"
            stop = structs.replace(
                stop, detail=error, remedy=f"correct that; {_suggest_start(name)}"
            )
            yield _make_urgent(stop, StopCause.REFUSED, "failed to start")
        elif _find_blocker(state, record)[0] == BlockerKind.ADDRESS:
            yield _make_urgent(stop, StopCause.ADDRESS, "waits for its address")
        elif not is_requested and seconds >= STILL_STOPPED_SECONDS:
            yield _make_urgent(stop, StopCause.OVERDUE, "is still stopped")
        elif not is_requested and needs_operator:
            yield _make_urgent(stop, StopCause.NEEDS_OPERATOR, "stays stopped")
        elif not record.drain:  # `find_drain` reports those together.
            yield stop


def find_starting_workloads(state: NodeState) -> Iterator[Problem]:
    for restart in state.unready_restarts:
        name = qualified_name(restart.pod)
        yield Problem(
            code=Code.STARTING,
            subject=name,
            severity=Severity.ROUTINE,
            since=restart.time,
            message=f"{name} is not ready yet after its restart",
            remedy="wait for it to become ready",
        )


def find_workloads_running_again(state: NodeState) -> Iterator[Problem]:
    for outage in filter(_is_running_again, state.outages):
        name = qualified_name(outage.pod)
        yield Problem(
            code=Code.STARTING,
            subject=name,
            severity=Severity.ROUTINE,
            since=None,
            message=f"{name} is running again",
            detail="evictd checks that it stays up",
            remedy="",
        )


def _find_blocker(state: NodeState, record: Stopped) -> tuple[str, str]:
    """Return the kind and the description of what a restore waits for; empty if unknown."""
    restores = state.decision.pending_restores if state.decision else ()
    blockers = ((item.code, item.why) for item in restores if item.pod.uid == record.uid)
    return next(blockers, ("", ""))


def _describe_stop(state: NodeState, name: str, record: Stopped) -> tuple[Problem, bool]:
    """Return a stop as a routine problem, and whether only an operator can end it."""
    decision, pod = state.decision, identify_stopped(name, record)
    plans = decision.restore_plans if decision else ()
    blocker, detail = _find_blocker(state, record)
    has_left_files = any(plan.left_files for plan in plans if plan.pod.uid == record.uid)
    remedy, needs_operator = _suggest_start(name), True
    hold = next((item for item in state.holds if is_covered(item.command, pod)), None)
    if record.runtime in UNSTARTABLE_RUNTIMES:  # Whatever started it may do so again.
        detail = "evictd cannot start it"
        remedy = _suggest_own_start(name)
        needs_operator = hold is not None
    elif record.wait and is_left_by_operator(record):
        detail = record.wait.message
    elif hold is not None:
        detail = f"a hold pauses its restore {format_hold_expiry(hold.command)}"
        remedy = hold.release
    elif not is_restored_automatically(record):
        detail = record.wait.message if record.wait else "evictd does not start it by itself"
    elif blocker == BlockerKind.ADDRESS:
        remedy = (
            "start that workload first, or set `resolvesNames: true` if the proxy has a "
            f"resolver; to start it anyway, run `evictd restore {quote_for_shell(name)}`"
        )
    elif blocker == BlockerKind.HEADROOM and has_left_files:
        remedy = f"its files remain, so free some space; {INSPECT_ADVICE}"
    elif blocker == BlockerKind.RUNTIME:
        remedy, needs_operator = _suggest_own_start(name), False
    elif blocker != BlockerKind.OPERATOR:
        remedy, needs_operator = f"evictd restores it when it can; {remedy}", False
    stop = Problem(
        code=Code.STOPPED,
        subject=name,
        severity=Severity.ROUTINE,
        since=record.time,
        message=f"{name} is stopped",
        detail=detail,
        remedy=remedy,
    )
    return stop, needs_operator


def _make_urgent(stop: Problem, cause: StopCause, predicate: str) -> Problem:
    message = f"{stop.subject} {predicate}"
    return structs.replace(stop, severity=Severity.URGENT, cause=cause, message=message)


def _is_running_again(outage: Outage) -> bool:
    """Return whether the workload is ready again, and only has to stay so.

    A crashing workload never counts. Otherwise each crash would open a new urgent problem.
    """
    return outage.recovering and outage.failure != OutageFailure.CRASHING


def _list_outages(state: NodeState, cause: OutageCause) -> Iterator[tuple[str, Outage]]:
    for outage in state.outages:
        if outage.cause == cause and not _is_running_again(outage):
            yield qualified_name(outage.pod), outage


def _suggest_command(outage: Outage, verb: str) -> str:
    if outage.runtime not in ("docker", "podman") or not outage.runtime_name:
        return ""
    return f" with `{outage.runtime} {verb} {quote_for_shell(outage.runtime_name)}`"


def _suggest_start(name: str) -> str:
    return f"{suggest_restore(name)}; {_suggest_forget(name)}"


def _suggest_own_start(name: str) -> str:
    return f"start it without evictd; {_suggest_forget(name)}"


def _suggest_forget(name: str) -> str:
    return f"if it may stay down, run `evictd forget {quote_for_shell(name)}`"

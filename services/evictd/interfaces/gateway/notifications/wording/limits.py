"""Word the events about a workload that approaches or reaches a limit, its own or the host's.

`describe` returns the parts of a notification, or None for any other event. The `subject` is the
workload that the event is about. The title names it, so the other parts call it "it".
`quote_message` falls back to the event's own message if its second argument is empty.
"""

from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.text.advice import suggest_setting
from evictd.core.text.causes import format_amount
from evictd.core.text.formatting import format_period
from evictd.interfaces.gateway.notifications.notices import Role, Wording
from evictd.interfaces.gateway.notifications.wording.sentences import (
    RUNNING_AGAIN,
    Subject,
    describe_growth,
    join_sentences,
    quote_message,
)
from evictd.interfaces.gateway.notifications.wording.stops import identify_instance
from evictd.interfaces.problems import Code
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.kernel import OOMKillLoop, SystemOOM
from evictd_schemas.events.warnings import LeakSuspected, RestartAboveIgnored

HOST_LIMIT = "host"
HOST_EXHAUSTED = "the host ran out of memory"


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case LeakSuspected():
            return _describe_leak(data, subject)
        case RestartAboveIgnored():
            cause = f"evictd does not restart it above {data.restart_above}, because {data.why}"
            title = f"restartAbove is ignored for {subject}"
            return Wording(title=title, cause=quote_message(data, cause if data.why else ""))
        case SystemOOM():
            return _describe_kill(data, subject)
        case OOMKillLoop():
            why = (
                "the host runs out of memory"
                if data.limit == HOST_LIMIT
                else "it reaches its own memory limit"
            )
            count = f"{why}, and {data.processes} were killed in {format_period(data.seconds)}"
            return Wording(
                title=f"the kernel keeps killing processes in {subject}",
                cause=quote_message(data, count if data.remedy else ""),
                advice=join_sentences(f"To fix it: {data.remedy}" if data.remedy else ""),
                is_urgent=True,
            )
    return None


def _describe_leak(data: LeakSuspected, subject: Subject) -> Wording:
    signal = data.signal or ""
    cause = ""
    state = ""
    if data.expected_time is not None:
        growth = CauseGrowth(
            workload=subject.name, before=data.before, amount=data.usage, seconds=data.seconds
        )
        end = f"exhausts the host's {'PIDs' if signal == PID_AVAILABLE else 'memory'}"
        if data.limit is not None:
            end = f"reaches its limit of {format_amount(signal, data.limit)}"
        seconds = (data.expected_time - subject.time).total_seconds()
        when = f"in about {format_period(seconds)}" if seconds >= 60 else "at any time"
        cause = describe_growth(signal, growth, subject)
        state = f"at that rate, it {end} {when}"
    return Wording(
        title=f"{subject} may be leaking {'PIDs' if signal == PID_AVAILABLE else 'memory'}",
        cause=quote_message(data, cause),
        state=join_sentences(state),
        advice=join_sentences(data.remedy),
        role=Role.FORECAST,
    )


def _describe_kill(data: SystemOOM, subject: Subject) -> Wording:
    processes = "a process" if data.killed <= 1 else f"{data.killed} processes"
    victim = subject if data.ended else f"{processes} in {subject}"
    title = f"the kernel {'probably ' * data.likely}killed {victim}"
    cause = HOST_EXHAUSTED if data.limit == HOST_LIMIT else "it is unknown which limit was reached"
    if data.is_at_own_limit:
        limit = format_amount(MEMORY_AVAILABLE, data.limit_bytes)
        cause = f"it reached its own memory limit of {limit}"
    state = (
        "It is not running. Start it if it does not come back by itself."
        if data.ended
        else "Its other processes keep running."
    )
    if not subject.name:
        title = f"the kernel killed {processes}"
        state = "`dmesg` shows the victim."
    return Wording(
        title=title,
        cause=quote_message(data, cause if data.killed else ""),
        state=state,
        advice=f"To fix it, {suggest_setting(data.offender)}." if data.offender else "",
        past_state=RUNNING_AGAIN,
        is_urgent=True,
        stopped=identify_instance(subject, data.pod) if data.ended and subject.name else {},
        announces=(Code.KILLED, subject.name) if data.ended else None,
    )

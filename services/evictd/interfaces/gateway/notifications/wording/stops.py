"""Word the events about stopped workloads and ended processes.

`describe` returns the parts of a notification, or None for any other event. The `subject` is the
workload that the event is about. The `past_*` parts replace the others if it runs again before the
notification is sent. Its *followers* are the workloads that are about to stop with it.
"""

from evictd.core import structs
from evictd.core.protocol.constants import LOCAL_STORAGE, PRESSURE_REQUESTERS
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.text.formatting import NAMES_MAX, format_period
from evictd.core.text.plain_words import name_participant
from evictd.interfaces.gateway.notifications.notices import NAME_LENGTH_MAX, Role, Wording
from evictd.interfaces.gateway.notifications.wording.sentences import (
    RUNNING_AGAIN,
    Subject,
    describe_cause,
    describe_low_resource,
    join_sentences,
    quote_message,
)
from evictd.interfaces.problems import Code
from evictd_schemas import PodReference
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import (
    Evicted,
    EvictionLoop,
    Outlook,
    ProcessEvicted,
    ProcessEvictionFailed,
)


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case Evicted():
            return _describe_stop(data, subject)
        case ProcessEvicted():
            cause = data.growth and describe_cause(data.signal or "", data.growth, subject)
            return Wording(
                title=f"runaway process in {subject} ended",
                cause=quote_message(data, cause or ""),
                state="The work of that process is lost, but the rest keeps running.",
            )
        case ProcessEvictionFailed():
            return _describe_process_failure(data, subject)
        case EvictionLoop():
            return _describe_loop(data, subject)
    return None


def has_left_files(data: Evicted) -> bool:
    """Whether a stop for a disk has freed nothing, so that the operator has to."""
    is_disk = resource_of(data.signal or "") in DISK_RESOURCES
    return is_disk and not data.frees_space and data.restore not in (Outlook.EXTERNAL, None)


def is_requested(data: Evicted) -> bool:
    """Whether an operator or another program has asked for the stop, and evictd has not."""
    if data.requesters:
        return not any(name in PRESSURE_REQUESTERS for name in data.requesters)
    return data.signal is None


def identify_instance(subject: Subject, pod: PodReference | None) -> dict[str, str]:
    """Return a value for `Wording.stopped`: the workload's name and its UID, or "" if unknown."""
    return {subject.name: pod.uid[:NAME_LENGTH_MAX] if pod else ""}


def _describe_stop(data: Evicted, subject: Subject) -> Wording:
    is_lasting = data.restore is Outlook.MANUAL or has_left_files(data)
    is_urgent = is_lasting and not is_requested(data)
    stop_verb = "stays stopped" if is_urgent else "stopped"
    verb = "is restarting" if data.restarting else stop_verb
    wording = Wording(
        title=f"{'Demo: ' * data.simulated}{subject} {verb}",
        loss=join_sentences(*data.warnings),
        past_title=f"{subject} {'was stopped and restored' if is_lasting else 'restarted'}",
        past_state=RUNNING_AGAIN,
        past_note=f"Its start had to wait, because {data.back_off}." if data.back_off else "",
        role=Role.STOP,
        is_urgent=is_urgent,
        announces=(Code.STOPPED, subject.name),
        may_return=data.restore in (Outlook.AUTOMATIC, Outlook.BACK_OFF) and not is_lasting,
        followers=tuple(name[:NAME_LENGTH_MAX] for name in data.followers[:NAMES_MAX]),
        stopped=identify_instance(subject, data.pod),
    )
    if data.outlook is None:
        return structs.replace(wording, cause=quote_message(data))
    note = "" if data.note == data.process_failure else data.note
    return structs.replace(
        wording,
        cause=join_sentences(_explain_stop(data, subject), data.process_failure),
        state=join_sentences(*_list_consequences(data), note),
    )


def _explain_stop(data: Evicted, subject: Subject) -> str:
    if is_requested(data):
        names = " and ".join(map(_name_requester, data.requesters)) or "by a client"
        reason = data.request_reason.rstrip(".")
        return f"requested {names}" + (f': "{reason}"' if reason else "")
    if LOCAL_STORAGE in data.requesters:
        return "it exceeded its storage limit"
    if data.growth is None and data.note:  # It was not chosen, but had to stop with the victim.
        return describe_low_resource(data.signal or "")
    return describe_cause(data.signal or "", data.growth, subject)


def _name_requester(name: str) -> str:
    return f"by {name}" if (plain := name_participant(name)) == name else f"from the {plain}"


def _list_consequences(data: Evicted) -> tuple[str, ...]:
    if data.simulated:
        return ("This is a demo node, so nothing was really stopped",)
    if data.restarting:
        return ("evictd is starting it again",)
    if data.restore is Outlook.EXTERNAL and not data.outlook:
        return (
            "Kubernetes replaces it" if data.service else "It has no controller that replaces it",
        )
    files = "Its files remain, so free some space" if has_left_files(data) else ""
    return files, data.outlook or ""


def _describe_process_failure(data: ProcessEvictionFailed, subject: Subject) -> Wording:
    ended = f"evictd ended its runaway {data.program} process"
    if data.needs_operator:
        return Wording(
            title=f"{subject} may need a restart",
            cause=quote_message(data, f"{ended}, which was not replaced" if data.program else ""),
            state="Restart it if it no longer works, since evictd is not allowed to.",
            is_urgent=True,
        )
    return Wording(
        title=f"{subject} stopped",
        cause=quote_message(data, f"it exited after {ended}" if data.program else ""),
        state="It is restored like an evicted workload.",
        past_title=f"{subject} restarted",
        past_state=RUNNING_AGAIN,
        role=Role.STOP,
        may_return=True,
        stopped=identify_instance(subject, data.pod),
    )


def _describe_loop(data: EvictionLoop, subject: Subject) -> Wording:
    title = f"{subject} keeps being evicted"
    counted = "evictions"
    if data.service is not None:
        title = f"{subject} keeps having runaway processes"
        counted = "ended processes"
    elif data.owner and data.pod:
        title = f"pods of {data.pod.namespace}/{data.owner} keep being evicted"
    count = f"that makes {data.evictions} {counted} in {format_period(data.seconds)}"
    cause = quote_message(data, count if data.evictions else "")
    return Wording(title=title, cause=cause, role=Role.LOOP)

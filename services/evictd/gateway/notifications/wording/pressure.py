"""Word the events about pressure that evictd does not relieve, and about its own faults."""

from evictd.core import structs
from evictd.core.acceleration import CAVEAT, compare_rates, suggest_restores
from evictd.core.cause_growth import summarize_cause
from evictd.core.causes import Rule, format_period
from evictd.core.events.definition import EventData
from evictd.core.events.evictions import EvictionFailed, EvictionRequested
from evictd.core.events.pressure import (
    EvictionDidNotHelp,
    GrowthAccelerated,
    NothingLeftToEvict,
    WouldEvict,
)
from evictd.core.events.workers import ProtectionDegraded
from evictd.core.formatting import qualified_name
from evictd.core.reclaim_descriptions import INSPECT_ADVICE
from evictd.core.signals.data_disks import describe_place
from evictd.core.signals.names import (
    DISK_RESOURCES,
    PID_AVAILABLE,
    STALL_SIGNALS,
    Resource,
    resource_of,
)
from evictd.core.signals.quantities import format_rounded
from evictd.evictor.state.records import EXPIRY_SECONDS, Fate
from evictd.gateway.notifications.notices import TEXT_LENGTH_MAX, Wording
from evictd.gateway.notifications.wording.sentences import (
    PRESSURE_ENDED,
    Subject,
    describe_cause,
    describe_growth,
    describe_shortage,
    join_names,
    join_sentences,
    quote_message,
)
from evictd_schemas import Shortfall

DEGRADED_TITLE = "Protection degraded"
RESOURCE_NAMES = {
    Resource.MEMORY: "memory",
    Resource.EPHEMERAL_STORAGE: "disk space",
    Resource.INODES: "inodes",
    Resource.PIDS: "PIDs",
}
FATES: dict[str, str] = {
    Fate.KILLED: "lost a process",
    Fate.ENDED: "exited",
    Fate.STARVED: "is still starved of memory",
}


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case WouldEvict() | EvictionRequested():
            return _describe_preview(data, subject)
        case NothingLeftToEvict():
            return _describe_unrelieved(data, subject)
        case EvictionFailed():
            return Wording(
                title=f"{subject} could not be evicted",
                cause=join_sentences(describe_shortage(data.signal or "")),
                advice=join_sentences(f"The reason: {data.message}" if data.message else ""),
                state="It still runs, so stop it by hand, or see `evictd status`.",
                past_state=PRESSURE_ENDED,
                is_urgent=True,
                signal=data.signal or "",
            )
        case EvictionDidNotHelp() if data.victims and data.outcome in FATES:
            return _describe_futile_stops(data, subject)
        case GrowthAccelerated() if data.victims:
            return _describe_acceleration(data, subject)
        case ProtectionDegraded():
            return Wording(
                title="Protection limited" if data.permanent else DEGRADED_TITLE,
                cause=quote_message(data),
                is_urgent=not data.permanent,
            )
    return None


def describe_health_problem(problem: str) -> Wording:
    """Word a problem that the gateway itself has found, such as a worker that is down."""
    text = " ".join(problem[:TEXT_LENGTH_MAX].split())
    return Wording(
        title=DEGRADED_TITLE,
        cause=join_sentences(text),
        past_title="Protection was degraded",
        past_state="That has ended since.",
        is_urgent=True,
        is_unhealthy=True,
    )


def _describe_preview(data: WouldEvict | EvictionRequested, subject: Subject) -> Wording:
    growth, title = data.growth, f"{subject} would have been stopped"
    if growth and growth.restart_above is not None:
        title = f"{subject} would have been restarted"
    if (offender := data.offender) and offender.program and not offender.is_pool:
        title = f"a runaway process in {offender.workload} would have been ended"
        name = growth.workload if growth else offender.workload
        subject = Subject(name=name, label=name, time=subject.time)
    is_known = growth is not None or data.offender is None
    cause = describe_cause(data.signal or "", growth, subject, "chosen") if is_known else ""
    state = "Nothing was stopped, since evictd is not in act mode."
    is_pressure = resource_of(data.signal or "") is not None
    return Wording(
        title=title,
        cause=quote_message(data, cause),
        state=state + (" Check the host." if is_pressure else ""),
        past_state=f"{state} {PRESSURE_ENDED}",
        signal=(data.signal or "") * is_pressure,
    )


def _describe_unrelieved(data: NothingLeftToEvict, subject: Subject) -> Wording | None:
    signal, shortfall = data.signal or "", data.shortfall
    if (resource := resource_of(signal)) is None:
        return None
    what = RESOURCE_NAMES[resource] + describe_place(signal)
    cause = shortfall.cause if shortfall else None
    culprit = data.writer or (qualified_name(cause.pod) if cause and cause.pod else "")
    wording = Wording(
        title=f"{culprit} is using up the {what}" if culprit else f"running out of {what}",
        past_title=f"{culprit} used up the {what}" if culprit else describe_shortage(signal),
        past_state=PRESSURE_ENDED,
        is_urgent=True,
        signal=signal,
    )
    if not data.why:
        return structs.replace(wording, cause=quote_message(data))
    if shortfall and shortfall.starved_pod:
        return _describe_starvation(wording, shortfall, qualified_name(shortfall.starved_pod))
    why, growth, verdict = data.why, "", "evictd cannot free enough"
    if shortfall and shortfall.rule not in (Rule.HELD, Rule.SETTLED):
        why = shortfall.consumer or why
    if shortfall and cause and shortfall.rule == Rule.EXEMPT:
        named = Subject(name=culprit, label=culprit, time=subject.time)
        growth = describe_growth(signal, summarize_cause(cause), named)
        verdict = "evictd cannot stop it" if culprit else verdict
    is_disk = resource in DISK_RESOURCES
    state = join_sentences(
        f"{_describe_rest(data)}, and {verdict}, so {'free some space' if is_disk else 'act now'}",
        f"a hold covers {join_names(data.held)}" if data.held else "",
        why,
        INSPECT_ADVICE if is_disk else "`evictd status` has the details",
    )
    return structs.replace(wording, cause=join_sentences(growth), state=state)


def _describe_rest(data: NothingLeftToEvict) -> str:
    signal = data.signal or ""
    if signal in STALL_SIGNALS or data.available is None:
        return "the host is thrashing" if signal in STALL_SIGNALS else "a threshold is met"
    amount, resource = format_rounded(signal, max(0, data.available)), resource_of(signal)
    if resource in (Resource.PIDS, Resource.INODES):
        return f"only {amount} {RESOURCE_NAMES[resource]} are left"
    return f"only {amount} is left"


def _describe_starvation(wording: Wording, shortfall: Shortfall, name: str) -> Wording:
    return structs.replace(
        wording,
        title=f"{name} is starved of memory",
        past_title=f"{name} was starved of memory",
        cause="It runs, but very slowly.",
        state=join_sentences(
            "evictd can stop nothing for it, so act now", shortfall.restriction, shortfall.consumer
        ),
    )


def _describe_acceleration(data: GrowthAccelerated, subject: Subject) -> Wording:
    stopped = {qualified_name(victim): victim.uid for victim in data.victims}
    victims = join_names(stopped)
    return Wording(
        title=f"{subject} grows faster since the stop of {victims}",
        cause=f"It gained {compare_rates(data)}.",
        state=join_sentences(suggest_restores(data), CAVEAT),
        past_title=f"{subject} grew faster during the stop of {victims}",
        past_state=f"{victims} {'is' if len(stopped) == 1 else 'are'} running again.",
        is_urgent=True,
        stopped=stopped,
    )


def _describe_futile_stops(data: EvictionDidNotHelp, subject: Subject) -> Wording:
    victims = join_names(map(qualified_name, data.victims))
    period = format_period(EXPIRY_SECONDS)
    limit = "PID" if data.signal == PID_AVAILABLE else "memory"
    remedy = f"Find what makes it grow, or give it a {limit} limit."
    if data.outcome == Fate.STARVED:
        remedy = "It probably needs more memory than the host has."
    return Wording(
        title=f"{subject} {FATES[data.outcome]} despite evictions",
        cause=f"Stopping {victims} did not help.",
        state=f"Check {subject}: evictd stops no other workload for it in the next {period}.",
        advice=remedy,
        is_urgent=True,
    )

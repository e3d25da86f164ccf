"""Word the events about pressure that evictd does not relieve, and about its own faults.

`describe` returns the parts of a notification, or None for any other event. The `subject` is the
workload that the event is about. The `past_*` parts replace the others if the pressure or the stop
has ended before the notification is sent.
"""

from evictd.core.signals.names import PID_AVAILABLE, resource_of
from evictd.core.text.formatting import format_period
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.gateway.notifications.notices import Wording
from evictd.interfaces.gateway.notifications.wording.sentences import (
    PRESSURE_ENDED,
    Subject,
    describe_cause,
    describe_low_resource,
    join_sentences,
    join_sorted,
    quote_message,
)
from evictd.messages.acceleration_phrases import CAVEAT, compare_rates, suggest_restores
from evictd.rules.host.state.records import EXPIRY_SECONDS
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import EvictionFailed, EvictionRequested
from evictd_schemas.events.pressure import EvictionDidNotHelp, GrowthAccelerated, WouldEvict
from evictd_schemas.events.workers import ProtectionDegraded
from evictd_schemas.values.decision import Fate

FATES: dict[str, str] = {
    Fate.KILLED: "lost a process",
    Fate.ENDED: "exited",
    Fate.STARVED: "is still starved of memory",
}


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case WouldEvict() | EvictionRequested():
            return _describe_preview(data, subject)
        case EvictionFailed():
            return Wording(
                title=f"{subject} could not be evicted",
                cause=join_sentences(describe_low_resource(data.signal or "")),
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
                title="Protection limited" if data.permanent else data.title,
                cause=quote_message(data),
                is_urgent=not data.permanent,
            )
    return None


def _describe_preview(data: WouldEvict | EvictionRequested, subject: Subject) -> Wording:
    """Word an eviction that did not happen, because the mode is `observe` or `dry-run`."""
    growth = data.growth
    title = f"{subject} would have been stopped"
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
        signal=(data.signal or "") if is_pressure else "",
    )


def _describe_acceleration(data: GrowthAccelerated, subject: Subject) -> Wording:
    stopped = {qualified_name(victim): victim.uid for victim in data.victims}
    victims = join_sorted(stopped)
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
    victims = join_sorted(map(qualified_name, data.victims))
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

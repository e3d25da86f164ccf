"""Remember the pressure that no eviction can relieve, for as long as its threshold is met.

A *concern* is a lasting problem that the evictor lists in its Decision message. Each record here is
one, with the workload at fault and advice for the operator. A *Shortfall* is the part of the
published Decision that says how much is lacking, and which rule chose the victim.
"""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.text.causes import describe_cause
from evictd.core.text.formatting import format_names
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.concerns import continue_concerns
from evictd_schemas import ThresholdStatus
from evictd_schemas.concerns import Concern
from evictd_schemas.values.decision import ConcernKind, Rule, Verdict


def record_unrelieved(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    choice: VictimChoice,
    result: NoVictim,
) -> EvictorState:
    """Record why a due threshold has no victim."""
    shortfall = choice.shortfall
    workload = result.details.culprit
    detail = ""
    advice = result.why

    if shortfall and shortfall.starved_pod:
        workload = qualified_name(shortfall.starved_pod)
    elif shortfall and shortfall.rule not in (Rule.HELD, Rule.SETTLED):
        advice = shortfall.consumer or advice
        detail = describe_cause(threshold.signal, shortfall.cause) if shortfall.cause else ""
    if held := [qualified_name(row.pod) for row in choice.ranking if row.verdict == Verdict.HELD]:
        advice = f"a hold covers {format_names(held)}; {advice}"

    concern = Concern(
        kind=ConcernKind.UNRELIEVED,
        subject=threshold.signal,
        since=context.now.utc,
        workload=workload,
        hard=is_hard_threshold(threshold),
        detail=detail,
        advice=advice,
    )
    concerns = continue_concerns(state.concerns, (concern, *state.concerns))
    return structs.replace(state, concerns=concerns)


def list_unrelieved(context: PassContext, state: EvictorState) -> Iterator[Concern]:
    """Yield the records whose threshold is still met. The node condition would clear too late."""
    met = {
        (item.signal, is_hard_threshold(item))
        for item in context.update.pressure.thresholds
        if item.met and not item.subsided
    }
    for concern in state.concerns:
        if concern.kind == ConcernKind.UNRELIEVED and (concern.subject, concern.hard) in met:
            yield concern

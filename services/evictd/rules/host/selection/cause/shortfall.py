"""Convert the result of the `rules` to and from the Shortfall that a Decision publishes.

`evictd rank` has no usage history, so it reads the rule and its terms from that message.

A *case* is the rule that applies, and its *terms* are the conditions that a victim must meet. A
*restraint* is a reason to stop nothing. A *cause* is a workload or host process whose growth
explains the pressure. It is *exempt* if it may not be evicted. `Shortfall.growing` has the UIDs of
the causes under `Rule.CAUSE`, and otherwise those of the workloads above their median usage.
"""

from typing import assert_never

from evictd.core import structs
from evictd.core.signals.names import PSI_STARVED
from evictd.core.workloads.pods import PRIORITY_MIN, pod_reference
from evictd.rules.host.attribution.causes import publish_cause
from evictd.rules.host.selection.cause import consumers, restraints, wording
from evictd.rules.host.selection.cause.rules import (
    Case,
    FullHost,
    StopCause,
    StopNothing,
    YieldToCause,
    choose_exempt_cause,
)
from evictd.rules.host.selection.cause.situation import Situation, sum_rates
from evictd.rules.host.selection.cause.starvation import describe_starved
from evictd.rules.host.selection.cause.starved_rule import find_starved
from evictd_schemas import Cause, Shortfall
from evictd_schemas.values.decision import Rule

SPARES_ALL = PRIORITY_MIN
"""The `priorityLimit` with which bus `v1` publishes `StopNothing`, as no priority is lower."""


def publish_case(situation: Situation, case: Case) -> Shortfall:
    """Return the Shortfall that states a case."""
    breach = situation.breach
    shortfall = _summarize(situation)
    terms = wording.describe_terms(breach.signal, case, shortfall.starved)
    shortfall = structs.replace(shortfall, restriction=terms)
    match case:
        case StopCause(relief_to_yield=relief):
            return structs.replace(
                shortfall,
                rule=Rule.CAUSE,
                cause=case.cause,
                larger_cause=_find_larger_cause(situation),
                growing=case.cause_uids,
                # No workload frees the whole capacity, so that amount lets none take the cause's
                # place.
                minimum_relief=breach.sample.capacity if relief is None else relief,
            )
        case YieldToCause():
            return structs.replace(
                shortfall,
                rule=Rule.EXEMPT,
                cause=case.cause,
                growing=case.above_median,
                priority_limit=case.below_priority,
                minimum_relief=case.minimum_relief,
            )
        case FullHost():
            return structs.replace(
                shortfall,
                rule=Rule.FULL,
                cause=situation.outside_step,
                growing=case.above_median,
                minimum_relief=case.minimum_relief,
                skips_unmeasured=case.skips_unmeasured,
            )
        case StopNothing(reason, growing):
            shortfall = structs.replace(shortfall, growing=growing, priority_limit=SPARES_ALL)
            return shortfall if reason is None else _add_restraint(shortfall, reason)
    assert_never(case)


def read_case(shortfall: Shortfall) -> Case:
    """Return a case that chooses the same victim as the one that was published."""
    cause = shortfall.cause
    limit = shortfall.priority_limit
    if shortfall.rule == Rule.CAUSE and cause is not None:
        return StopCause(
            cause=cause, cause_uids=shortfall.growing, relief_to_yield=shortfall.minimum_relief
        )
    if limit is None:
        return FullHost(
            above_median=shortfall.growing,
            can_end_pressure=shortfall.evictable >= shortfall.deficit,
            minimum_relief=shortfall.minimum_relief,
            skips_unmeasured=shortfall.skips_unmeasured,
        )
    if limit == SPARES_ALL or cause is None:
        return StopNothing(None, shortfall.growing)
    return YieldToCause(
        cause=cause,
        below_priority=limit,
        minimum_relief=shortfall.minimum_relief,
        above_median=shortfall.growing,
    )


def _summarize(situation: Situation) -> Shortfall:
    """Return what all cases publish."""
    breach = situation.breach
    shortfall = Shortfall(
        deficit=breach.deficit,
        evictable=situation.evictable,
        growth_per_second=sum_rates(breach.causes),
        exempt_growth_per_second=sum_rates(situation.exempt_causes),
        consumer=_describe_exempt_consumer(situation),
    )
    if breach.signal != PSI_STARVED:
        return shortfall
    if (pod := find_starved(situation)) is None:
        return structs.replace(shortfall, starved="a workload is starved")
    return structs.replace(shortfall, starved=describe_starved(pod), starved_pod=pod_reference(pod))


def _describe_exempt_consumer(situation: Situation) -> str:
    breach = situation.breach
    context = breach.context
    pod = None
    if situation.exempt_causes:
        pod = choose_exempt_cause(situation).pod
    elif situation.outside_step is None:
        pod = consumers.find_largest(breach.sample, context.active_pods, situation.eligible)

    if pod is None:
        processes = context.update.observation.processes
        return consumers.describe_host(breach.signal, max(0, breach.sample.outside), processes)
    row = situation.rows.get(pod.uid)
    return consumers.describe_workload(context.rules, breach.signal, breach.sample, pod, row)


def _find_larger_cause(situation: Situation) -> Cause | None:
    """Return the heaviest cause if it is exempt, so that the reason does not hide it."""
    exempt = next(iter(situation.exempt_causes), None)
    if exempt is None or exempt.weight <= situation.candidate_causes[0].weight:
        return None
    return publish_cause(exempt)


def _add_restraint(shortfall: Shortfall, reason: restraints.Restraint) -> Shortfall:
    match reason:
        case restraints.GrowthEnded() | restraints.StarvedIsRefilling():
            return structs.replace(shortfall, rule=Rule.SETTLED)
        case restraints.CauseIsHeld(cause):
            return structs.replace(shortfall, rule=Rule.HELD, cause=cause)
        case restraints.CauseIsStopping() | restraints.ListIsLate():
            return structs.replace(shortfall, rule=Rule.EXEMPT, is_delayed=True)
        case restraints.YieldingDidNotHelp(cause, until):
            consumer = f"{shortfall.consumer}; {wording.describe_futility(until)}"
            return structs.replace(shortfall, rule=Rule.EXEMPT, cause=cause, consumer=consumer)
        case (
            restraints.EnoughHaveYielded(cause)
            | restraints.CauseCarriesTraffic(cause)
            | restraints.ProtectionIsImplicit(cause)
        ):
            return structs.replace(shortfall, rule=Rule.EXEMPT, cause=cause)
        case restraints.StarvationPersisted():  # `EvictionDidNotHelp` has reported this.
            return structs.replace(shortfall, rule=Rule.STARVED, is_delayed=True)
        case restraints.NoCandidateStarves():
            consumer = shortfall.consumer if reason.cause else ""
            return structs.replace(
                shortfall, rule=Rule.STARVED, cause=reason.cause, consumer=consumer
            )
    assert_never(reason)

"""Evict the workload whose growth causes memory or PID pressure.

This module ranks the workloads, applies the `rules` to them, and builds the VictimChoice.

A `Subject` is the threshold that needs a victim, with the pass's inputs and the evictor's state. A
*candidate* is a workload that may be evicted. A *cause* is a workload or host process whose growth
explains the pressure. A *unit* is a victim together with the dependents and group members that must
stop with it. A *Shortfall* is the part of the published Decision that says how much is lacking, and
which rule chose the victim.
"""

from collections.abc import Collection, Mapping
from functools import partial

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.cause_growth import summarize_cause
from evictd.core.signals.names import PSI_STARVED
from evictd.core.text.causes import describe_cause
from evictd.core.text.formatting import format_names
from evictd.core.time import elapsed_seconds
from evictd.core.workload_rules.classification import COVERED_AUTOMATICALLY, classify
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.candidates import mark_victim
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice, name_protected
from evictd.rules.eviction_manager.state.failures import delay_retry
from evictd.rules.host.attribution.samples import expected_relief
from evictd.rules.host.selection.cause.admission import Admission, omit_sidecars
from evictd.rules.host.selection.cause.breach import Breach, find_breach
from evictd.rules.host.selection.cause.processes import select_process
from evictd.rules.host.selection.cause.restraints import CauseIsStopping, ListIsLate
from evictd.rules.host.selection.cause.rules import Case, StopCause, StopNothing, Units, assess
from evictd.rules.host.selection.cause.shortfall import publish_case, read_case
from evictd.rules.host.selection.cause.situation import Situation, measure_excess
from evictd.rules.host.selection.cause.starved_rule import REFILL_SECONDS, assess_starvation
from evictd.rules.host.selection.cause.wording import describe_skip
from evictd.rules.host.selection.inferred_dependencies import detach_causes
from evictd.rules.host.selection.policy_helpers import (
    Ranking,
    Subject,
    build_ranking,
    explain_shortfall,
    wait_for_list,
)
from evictd.rules.host.selection.relations import EvictionUnit
from evictd.rules.host.usage.verification import completed_stops
from evictd_schemas import Cause, RankedPod, Shortfall
from evictd_schemas.values.decision import Rule
from evictd_schemas.values.observation import RestorePolicy

NOT_RUNNING = "it has exited, and waits for its restart policy"


def select(subject: Subject) -> VictimChoice:
    """Select the victim. For a threshold that is not met, the ranking decides.

    If a hard threshold finds no victim, pods whose eviction failed recently are tried again,
    because losing the host would take down every workload.
    """
    breach = find_breach(subject.context, subject.state, subject.highest)
    if breach is not None:
        breach = _prefer_new_growth(subject, breach)
    selection = _select(subject, breach, retry_failed=False)

    may_retry = bool(subject.state.evictions.failures) and is_hard_threshold(subject.threshold)
    if may_retry and not selection.unit:
        retried = _select(_retry_restarted_causes(subject, breach), breach, retry_failed=True)
        selection = retried if retried.unit else selection

    if selection.process:
        return selection
    return _name_cause(subject, name_protected(subject, selection))


def select_workload(subject: Subject, uid: str, cause: Cause) -> VictimChoice:
    """Select a known cause whether or not the threshold is still met, if it may be evicted."""
    pods = subject.context.active_pods
    # Whether a traffic carrier has grown most is known only during a breach.
    uids = [pod.uid for pod in pods if pod.uid == uid and not pod.restarts_as_cause]
    ranking = _rank(subject, uids, retry_failed=True)
    units = ranking.list_units()
    unit = units.get(uid, ())
    unit = () if _awaits_hard_threshold(subject, unit) else omit_sidecars(unit)

    shortfall = Shortfall(deficit=0, evictable=0, rule=Rule.CAUSE, cause=cause, growing=(uid,))
    rows = _annotate(subject, ranking, units, unit, {})
    selection = VictimChoice(ranking=rows, unit=unit, shortfall=shortfall)
    return _name_cause(subject, selection)


def explain(subject: Subject, selection: VictimChoice) -> NoVictim:
    """Explain a selection that has no victim."""
    shortfall = selection.shortfall
    if shortfall is not None and shortfall.is_delayed:
        return NoVictim(why=shortfall.restriction, is_waiting=True)

    if shortfall is not None and shortfall.starved:
        why = "; ".join(filter(None, (shortfall.starved, shortfall.restriction)))
        advice = f"; {shortfall.consumer}" if shortfall.cause else ""
        return NoVictim(
            why=why + advice,
            is_waiting=shortfall.rule == Rule.SETTLED or _is_refilling(subject),
            is_cause_known=shortfall.cause is not None,
        )

    reason = next((row.unhelpful for row in selection.ranking if row.unhelpful), "")
    needs_operator = shortfall is not None and shortfall.rule not in (Rule.HELD, Rule.SETTLED)
    advice = shortfall.consumer if shortfall and needs_operator else ""
    return wait_for_list(subject) or explain_shortfall(subject, selection, reason, advice)


def _is_refilling(subject: Subject) -> bool:
    """Return whether a stop is so recent that workloads are still reading their pages back in."""
    state = subject.state
    now = subject.state.last_pass.observed
    return now is not None and any(
        elapsed_seconds(stop.observed, now) < REFILL_SECONDS
        for stop in completed_stops(state, subject.threshold.signal)
    )


def _retry_restarted_causes(subject: Subject, breach: Breach | None) -> Subject:
    """End the retry delay of each cause that something else has restarted.

    The delay keeps evictd from fighting a supervisor over a workload that must stay stopped. A
    cause with `restore: auto` need not stay stopped, so it may be evicted again at once.
    """
    context = subject.context
    uids = breach.cause_uids if breach else ()
    causes = (pod for pod in context.active_pods if pod.uid in uids)
    names = {qualified_name(pod) for pod in causes if pod.restore == RestorePolicy.AUTO}

    failures = dict(subject.state.evictions.failures)
    for name in names & failures.keys():
        if failures[name].published.all_instances:
            failures[name] = delay_retry(failures[name], context.now, 0)
    return structs.replace(subject, state=subject.state.with_evictions(failures=failures))


def _prefer_new_growth(subject: Subject, breach: Breach) -> Breach:
    """Leave out a cause that a restart has not shrunk, if another candidate has grown.

    Stopping it again would free memory only until its next start.
    """
    if (other := breach.without_regained_levels()) is None:
        return breach
    match _assess(other, _rank(subject, other.cause_uids, retry_failed=False)):
        case StopCause() | StopNothing(CauseIsStopping() | ListIsLate()), _:
            return other
        case _:
            return breach


def _rank(subject: Subject, cause_uids: Collection[str], *, retry_failed: bool) -> Ranking:
    """Rank the active pods, and let the causes among them count as candidates if they may."""
    admission = Admission(subject)
    admitted = admission.admit(cause_uids)
    processes = filter(is_host_process, admitted.values())
    ranking = build_ranking(
        subject,
        (*subject.context.active_pods, *processes),
        detach=partial(detach_causes, cause_uids=cause_uids),
        retry_failed=retry_failed,
        admitted=admitted,
    )
    rows = admission.annotate(ranking.rows, ranking.pods)
    return structs.replace(ranking, rows=tuple(rows))


def _select(subject: Subject, breach: Breach | None, *, retry_failed: bool) -> VictimChoice:
    """Rank the workloads, and apply the rules to them. `breach` is None if no threshold is met."""
    cause_uids = breach.cause_uids if breach else frozenset()
    ranking = _rank(subject, cause_uids, retry_failed=retry_failed)
    units = ranking.list_units()
    if breach is None:
        exited = {uid: NOT_RUNNING for uid in units if ranking.pods[uid].restarting}
        unit = next((members for uid, members in units.items() if uid not in exited), ())
        return VictimChoice(ranking=_annotate(subject, ranking, units, unit, exited), unit=unit)

    case, shortfall = _assess(breach, ranking)
    if (selection := select_process(breach, shortfall, ranking.rows)) is not None:
        return selection

    # A workload that was admitted only to stop with the cause must not be stopped in its place.
    own_units = {uid: unit for uid, unit in units.items() if _may_lead(subject, unit, cause_uids)}
    choice = case.choose(breach, own_units)
    skipped = dict.fromkeys(units.keys() - own_units.keys(), "it stops only with the cause")
    for key, skip in choice.skipped.items():
        skipped[key] = describe_skip(breach, skip, shortfall.restriction)

    uid = choice.victim
    unit = () if uid is None else units[uid]
    if _awaits_hard_threshold(subject, unit):
        skipped = dict.fromkeys(units, "the cause waits for a hard threshold")
        names = format_names([qualified_name(pod) for pod in unit if pod.uid in cause_uids])
        consumer = f"{names} is evicted only as the cause at a hard threshold"
        shortfall = structs.replace(shortfall, consumer=consumer)
        unit = ()
    unit = omit_sidecars(unit)

    # On a full host, report the victim's usage above its median in place of a cause.
    if shortfall.cause is None and uid is not None and uid in shortfall.growing:
        shortfall = structs.replace(shortfall, cause=measure_excess(breach, ranking.pods[uid]))
    rows = _annotate(subject, ranking, units, unit, skipped)
    return VictimChoice(ranking=rows, unit=unit, shortfall=shortfall)


def _may_lead(subject: Subject, unit: EvictionUnit, cause_uids: Collection[str]) -> bool:
    """Return whether a unit may be the victim: it has a cause, or only ordinary candidates."""
    has_cause = any(pod.uid in cause_uids for pod in unit)
    return has_cause or all(is_evictable(subject.context.rules, pod) for pod in unit)


def _awaits_hard_threshold(subject: Subject, unit: EvictionUnit) -> bool:
    """Return whether the threshold is soft, and the unit has a member that is no candidate."""
    return not is_hard_threshold(subject.threshold) and not _may_lead(subject, unit, ())


def _assess(breach: Breach, ranking: Ranking) -> tuple[Case, Shortfall]:
    """Return the case that applies, with its published form."""
    if breach.published is not None:
        return read_case(breach.published), breach.published
    situation = Situation(breach, {row.pod.uid: row for row in ranking.rows})
    case = assess_starvation(situation) if breach.signal == PSI_STARVED else assess(situation)
    return case, publish_case(situation, case)


def _annotate(
    subject: Subject, ranking: Ranking, units: Units, unit: EvictionUnit, skipped: Mapping[str, str]
) -> tuple[RankedPod, ...]:
    """Mark the victim, and give each candidate what it would free and any reason to skip it."""
    # Without a victim, the reason for skipping any candidate may have to be reported.
    rows = {row.pod.uid: row for row in ranking.rows[: subject.described_max if unit else None]}

    # Each member of the victim's unit shows what that whole unit frees.
    for uid, members in {**units, **{pod.uid: unit for pod in unit}}.items():
        if uid not in rows:
            continue
        reason = None if members is unit else skipped.get(uid)
        rows[uid] = structs.replace(
            rows[uid],
            expected_relief=expected_relief(members, subject.threshold.signal),
            unhelpful=reason,
            why=f"skipped: {reason}; {rows[uid].why}" if reason else rows[uid].why,
        )

    return mark_victim((*rows.values(), *ranking.rows[len(rows) :]), unit[0].uid if unit else None)


def _name_cause(subject: Subject, selection: VictimChoice) -> VictimChoice:
    """Add the growth behind the pressure, if any, to the Decision's and the request's reason."""
    if (shortfall := selection.shortfall) is None or (cause := shortfall.cause) is None:
        return selection

    is_automatic = shortfall.rule == Rule.CAUSE and any(
        classify(subject.context.rules, pod).is_automatic
        for pod in subject.context.active_pods
        if cause.pod and pod.uid == cause.pod.uid
    )
    growth = describe_cause(subject.threshold.signal, cause)
    if is_automatic:
        growth += f" ({COVERED_AUTOMATICALLY})"
    growth = "; ".join(filter(None, (growth, shortfall.starved)))

    relation = _describe_relation(shortfall, cause, selection.unit)
    if shortfall.larger_cause is not None:
        larger = describe_cause(subject.threshold.signal, shortfall.larger_cause)
        relation = "; ".join(filter(None, (relation, f"{larger}, but cannot be evicted")))

    text = "; ".join(filter(None, (growth, relation)))
    annotations = RequestAnnotations(
        cause="" if cause.pod is None else qualified_name(cause.pod),
        growth_text=growth,
        growth=structs.replace(summarize_cause(cause, shortfall), is_automatic=is_automatic),
        growth_seconds=cause.seconds,
        note=relation,
    )

    # On a full host, the growth is only worth knowing. It is not why the victim was chosen.
    message = f"{'Note' if shortfall.rule == Rule.FULL else 'Cause'}: {text}. "
    return structs.replace(selection, cause=text, message=message, annotations=annotations)


def _describe_relation(shortfall: Shortfall, cause: Cause, unit: EvictionUnit) -> str:
    """Explain why the victim is not the cause itself; empty if it is, or yields by priority."""
    if shortfall.rule == Rule.EXEMPT:
        return shortfall.consumer
    source = next((pod for pod in unit[1:] if cause.pod and pod.uid == cause.pod.uid), None)
    if source is None:
        return ""

    is_peer = unit[0].group and unit[0].group == source.group
    relation = "is in its group" if is_peer else "depends on it"
    return f"{qualified_name(unit[0])} stops first because it {relation}"

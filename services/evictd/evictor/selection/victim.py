"""Select the victim for a threshold, together with the pods that must be evicted with it.

`select_victim` takes the first eligible pod in the ranking. The host profile evicts the cause of
memory or PID pressure (see `relief.shortfall`). Under disk pressure it selects by write rate
instead (see `disk.selection`), because a stop frees no space. On Kubernetes, the victim must help
to end the pressure (see `relief.coverage`).
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct, structs

from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.evictor.decision import ROWS_MAX
from evictd.evictor.disk.selection import (
    annotate_write_rates,
    find_loss,
    select_disk_victims,
    stops_only_writer,
)
from evictd.evictor.inputs import PassContext, is_hard_threshold
from evictd.evictor.relief.coverage import select_covering
from evictd.evictor.relief.last_resort import admit_causes
from evictd.evictor.relief.rules import choose_victim
from evictd.evictor.relief.samples import expected_relief
from evictd.evictor.relief.shortfall import Breach, assess, find_breach
from evictd.evictor.selection import groups
from evictd.evictor.selection.candidates import (
    Verdict,
    assign_verdicts,
    eligible_uids,
    mark_victim,
    next_victim,
)
from evictd.evictor.selection.groups import EvictionUnit, Relations
from evictd.evictor.selection.ranking import rank
from evictd.evictor.state import EvictorState
from evictd_schemas import RankedPod, Shortfall, ThresholdStatus


class Selection(Struct, frozen=True, kw_only=True):
    """The ranking with its victim marked, and all pods to evict, victim first (`unit`)."""

    ranking: tuple[RankedPod, ...] = ()
    unit: EvictionUnit = ()
    shortfall: Shortfall | None = None


def select_victim(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    described_max: int | None = ROWS_MAX,
) -> Selection:
    """Rank the active pods for a threshold and select the ones to evict.

    If a hard threshold finds no candidate, the host profile retries pods whose eviction failed
    recently, because losing the host would take down every workload. `described_max` limits the
    rows whose usage is put into words, by default to those that a Decision lists.
    """
    breach = None
    if _checks_relief(context, threshold):
        breach = find_breach(context, state, _find_highest(context, threshold))
    choice = _rank_and_select(context, state, threshold, breach, described_max, retry_failed=False)
    may_retry = is_hard_threshold(threshold) and context.rules.profile.failed_victim_moves_on
    if not choice.unit and may_retry and not stops_only_writer(context.rules, threshold.signal):
        last = _rank_and_select(context, state, threshold, breach, described_max, retry_failed=True)
        choice = last if last.unit else choice
    if choice.unit and described_max and next_victim(choice.ranking[:described_max]) is None:
        return select_victim(context, state, threshold, described_max=None)
    return choice


def _checks_relief(context: PassContext, threshold: ThresholdStatus) -> bool:
    is_disk = resource_of(threshold.signal) in DISK_RESOURCES
    return context.rules.profile.checks_relief and not is_disk


def _rank_and_select(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    breach: Breach | None,
    described_max: int | None,
    *,
    retry_failed: bool,
) -> Selection:
    rules, signal = context.rules, threshold.rank_by or threshold.signal
    running = context.active_pods if breach is None else admit_causes(breach)
    entries = rank(rules.profile, signal, context.layout, running)
    order = assign_verdicts(
        rules,
        state,
        signal,
        entries,
        hard=is_hard_threshold(threshold),
        now=context.now,
        retry_failed=retry_failed,
        described_max=described_max,
    )
    ranked = [entry.pod for entry in entries]
    if stops_only_writer(rules, signal):  # every victim is a cause
        detached = groups.detach_inferred(ranked)
    else:
        detached = groups.detach_causes(ranked, () if breach is None else breach.cause_uids)
    pods = {pod.uid: pod for pod in detached}
    relations = (
        groups.find_relations(tuple(pods.values())) if rules.profile.goes_together else Relations()
    )
    non_blocking = frozenset({Verdict.FAILED} if retry_failed else ())
    order = groups.apply_relations(relations, pods, order, non_blocking=non_blocking)
    if stops_only_writer(rules, signal):
        order = annotate_write_rates(find_loss(context.layout, state, signal), signal, order)
        unit = select_disk_victims(context, state, signal, eligible_uids(order), relations.unit)
    elif rules.skips_unhelpful:
        highest = _find_highest(context, threshold)
        order, shortfall = select_covering(context, state, highest, entries, order)
        row = next_victim(order)
        unit = () if row is None else (pods[row.pod.uid],)
        return Selection(ranking=order, unit=unit, shortfall=shortfall if threshold.met else None)
    else:
        units = groups.rank_units(relations, pods, order)
        if _checks_relief(context, threshold):
            return _select_helpful(
                state, threshold, breach, order, units, described_max=described_max
            )
        unit = next(iter(units.values()), ())
    return Selection(ranking=mark_victim(order, unit[0].uid if unit else None), unit=unit)


def _find_highest(context: PassContext, threshold: ThresholdStatus) -> ThresholdStatus:
    """Return the highest triggered threshold on the same signal that is likewise hard or soft.

    Evictions must lift the signal above that one to end the pressure.
    """
    peers = (
        other
        for other in context.update.pressure.thresholds
        if other.due
        and other.signal == threshold.signal
        and is_hard_threshold(other) == is_hard_threshold(threshold)
    )
    return max((threshold, *peers), key=lambda other: other.quantity or 0)


def _select_helpful(
    state: EvictorState,
    threshold: ThresholdStatus,
    breach: Breach | None,
    order: Sequence[RankedPod],
    units: Mapping[str, EvictionUnit],
    *,
    described_max: int | None,
) -> Selection:
    """Select the victim of memory or PID pressure. Without a `breach`, the ranking decides.

    Each candidate's ranking row gets the amount it would free and any reason for skipping it.
    """
    shortfall, victim_uid = None, next(iter(units), None)
    skipped: dict[str, str] = {}
    if breach is not None:
        shortfall = assess(breach, {row.pod.uid: row.verdict for row in order})
        requested = {request.pod.uid for request in state.own if not request.withdrawn}
        victim_uid, skipped = choose_victim(breach, shortfall, units, requested)
    unit = () if victim_uid is None else units[victim_uid]
    # Without a victim, the reason for skipping any candidate may have to be reported.
    rows = {row.pod.uid: row for row in order[: described_max if unit else None]}
    for uid, members in {**units, **{pod.uid: unit for pod in unit}}.items():
        if uid not in rows:
            continue
        reason = None if members is unit else skipped.get(uid)
        rows[uid] = structs.replace(
            rows[uid],
            expected_relief=expected_relief(members, threshold.signal),
            unhelpful=reason,
            why=f"skipped: {reason}; {rows[uid].why}" if reason else rows[uid].why,
        )
    return Selection(
        ranking=mark_victim((*rows.values(), *order[len(rows) :]), unit[0].uid if unit else None),
        unit=unit,
        shortfall=shortfall,
    )

"""Stop the workloads that are filling a disk, whatever their rank, since a stop frees no space."""

from msgspec import structs

from evictd.core.causes import GROWTH_ANNOTATION
from evictd.core.formatting import qualified_name
from evictd.evictor.disk import selection as writers
from evictd.evictor.eligibility import eligible_uids
from evictd.evictor.selection import groups
from evictd.evictor.selection.candidates import mark_victim
from evictd.evictor.selection.policies.common import (
    NoVictim,
    Selection,
    Subject,
    build_ranking,
    explain_ranking,
    wait_for_list,
)


def select(subject: Subject) -> Selection:
    context, state, threshold = subject.context, subject.state, subject.threshold
    signal = threshold.rank_by or threshold.signal
    # Every victim is a cause, so no inferred dependency shields it.
    ranking = build_ranking(subject, context.active_pods, detach=groups.detach_inferred)
    loss = writers.find_loss(context.layout, state, signal)
    rows = writers.annotate_write_rates(loss, signal, ranking.rows)
    candidates = eligible_uids(rows)
    unit = writers.select_disk_victims(context, state, signal, candidates, ranking.relations.unit)
    if not unit:
        return Selection(ranking=rows)
    growth = writers.victim_growth(context.rules, context.layout, state, threshold.signal, unit[0])
    annotations = {}
    if growth:
        writes = writers.format_writes(threshold.signal, growth)
        annotations[GROWTH_ANNOTATION] = f"{qualified_name(unit[0])} {writes}"
    return Selection(
        ranking=mark_victim(rows, unit[0].uid),
        unit=unit,
        message=f"{writers.describe_disk_victim(threshold.signal, unit[0], growth)} "
        if growth
        else "",
        annotations=annotations,
        is_writer=True,
    )


def explain(subject: Subject, selection: Selection) -> NoVictim:
    context, state, signal = subject.context, subject.state, subject.threshold.signal
    if eligible_uids(selection.ranking) and writers.is_scan_pending(
        context, state, subject.threshold
    ):
        return NoVictim(why="waiting for a disk usage scan", is_waiting=True)
    if (waiting := wait_for_list(subject)) is not None:
        return waiting
    why = writers.explain_no_writer(context, state, signal, selection.ranking)
    result = explain_ranking(subject, selection, why)
    return structs.replace(
        result,
        details={**writers.disk_event_details(context, state, signal), **result.details},
        is_cause_known=writers.is_disk_filling(context, state, signal),
    )

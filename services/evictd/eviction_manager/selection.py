"""Evict the first eligible pod in the ranking, as the kubelet does."""

from evictd.eviction_manager.candidates import mark_victim
from evictd.host.selection.policies.common import (
    NoVictim,
    Subject,
    VictimChoice,
    build_ranking,
    explain_ranking,
    name_protected,
)


def select(subject: Subject) -> VictimChoice:
    ranking = build_ranking(subject, subject.context.active_pods)
    unit = next(iter(ranking.list_units().values()), ())
    rows = mark_victim(ranking.rows, unit[0].uid if unit else None)
    return name_protected(subject, VictimChoice(ranking=rows, unit=unit))


def explain(subject: Subject, selection: VictimChoice) -> NoVictim:
    return explain_ranking(subject, selection)

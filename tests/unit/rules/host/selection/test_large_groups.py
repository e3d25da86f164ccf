"""The work for large groups and dependency chains grows linearly."""

import pytest

from evictd.core.workloads.pods import pod_reference
from evictd.rules.host.selection import groups
from evictd.rules.host.selection.relations import find_relations
from evictd_schemas import Pod, RankedPod
from evictd_schemas.values.decision import Verdict

COUNT = 2_000


def build_pod(shape: str, number: int) -> Pod:
    neighbors = {"group": (), "chain": (number - 1,), "mutual": (number - 1, number + 1)}[shape]
    return Pod(
        namespace="shop",
        name=str(number),
        uid=str(number),
        group="all" if shape == "group" else None,
        depends_on=tuple(f"shop/{other}" for other in neighbors),
    )


@pytest.mark.parametrize("last", [Verdict.CANDIDATE, Verdict.PROTECTED])
@pytest.mark.parametrize(("shape", "size"), [("group", COUNT), ("chain", 1), ("mutual", COUNT)])
def test_large_units_are_complete_and_bounded(shape: str, size: int, last: Verdict) -> None:
    pods = [build_pod(shape, number) for number in range(COUNT)]
    order = [
        RankedPod(
            pod=pod_reference(pod), verdict=last if pod is pods[-1] else Verdict.CANDIDATE, why=""
        )
        for pod in pods
    ]
    relations, by_uid = find_relations(pods), {pod.uid: pod for pod in pods}
    rows = groups.apply_relations(relations, by_uid, order)
    sizes = [*map(len, groups.rank_units(relations, by_uid, rows).values())]
    assert sizes[:1] == ([size] if last is Verdict.CANDIDATE else [])
    assert sum(sizes) <= groups.COMPARED_MEMBERS_MAX + COUNT
    assert sum(len(row.why) for row in rows) < 100 * COUNT

"""Compose's `depends_on` is a start order, and stops no dependents."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

from evictd.interfaces.views.predictions.ranking import format_ranking
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking

EXPLICIT = {"depends_on": ("shop/metrics",)}
INFERRED = {**EXPLICIT, "inferred_dependencies": ("shop/metrics",)}


def fill_host(*, db_growth=0, **dependents):
    """Meet the threshold while `metrics` is slightly above its median, and return the harness."""
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    for step in (0, 0, 0, 0, 0, 0, 1, 2):
        harness.pods = []
        harness.pod("db", uses=f"{1_000 + db_growth * step}Mi", protected=True)
        harness.pod("metrics", uses=f"{1_500 + 20 * step}Mi")
        harness.pod("other", uses="1200Mi")
        for name, fields in dependents.items():
            harness.pod(name, uses="50Mi", **fields)
        harness.observe(f"{1_014 + (20 + db_growth) * (2 - step)}Mi", after=60)
    return harness


def stopped_by(harness):
    (request,) = harness.state.evictions.requests
    return [pod.name for pod in (request.pod, *request.following)]


@pytest.mark.parametrize("db_growth", [0, 500], ids=["full host", "protected cause"])
def test_bystander_stops_without_its_compose_dependents(db_growth):
    harness = fill_host(db_growth=db_growth, api=INFERRED, front={**INFERRED, "priority": 100})
    assert stopped_by(harness) == ["metrics"]


def test_only_the_explicit_dependent_stops_too():
    needs_api = dict.fromkeys(INFERRED, ("shop/api",))
    harness = fill_host(api=EXPLICIT, login=INFERRED, front=needs_api)
    assert stopped_by(harness) == ["api", "metrics"]


def test_indirect_dependency_of_a_protected_workload_is_no_bystander():
    proxy = {**dict.fromkeys(INFERRED, ("shop/api",)), "protected": True}
    assert stopped_by(fill_host(api=INFERRED, proxy=proxy)) == ["other"]


def test_ranking_leads_with_the_chosen_workload_instead_of_its_dependent():
    harness = fill_host(api=EXPLICIT, login=EXPLICIT)
    update = PressureUpdate(pressure=harness.pressure, observation=harness.view)
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    lines = [line.split() for line in format_ranking(snapshot, explain_ranking(snapshot))]
    first = next(index for index, words in enumerate(lines) if words[:1] == ["1."])
    assert lines[first][:3] == ["1.", "shop/metrics", "Next"]
    assert " ".join(lines[first + 1]) == "also stops shop/api, shop/login"

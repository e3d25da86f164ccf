"""Tests of the explanations in ranking rows: inexact usage, ignored budgets and protection."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

from evictd.core.compiled_config import Budget, Portion
from evictd_schemas import MemoryStatistics, PodStatistics, ProcessStatistics
from evictd_schemas.values.decision import Mode

MIB = 1 << 20


def ranking_reason(signal: str, **marks: bool) -> str:
    """Return the ranking explanation of a pod whose memory statistics carry these flags."""
    harness = EvictorHarness(rules_of(f"{signal}<1Gi"))
    memory = MemoryStatistics(working_set_bytes=512 * MIB, **marks)
    harness.pod("web", stats=PodStatistics(memory=memory))
    decision = harness.observe(signals={signal: "512Mi"}).decision
    assert decision is not None
    return decision.ranking[0].why


@pytest.mark.parametrize(
    ("marks", "doubt"),
    [
        ({"includes_cache": True}, "; usage includes file cache"),
        ({"estimated": True}, "; usage is estimated from its processes"),
        ({}, ""),
    ],
)
def test_ranking_reports_inexact_memory_usage(marks: dict[str, bool], doubt: str) -> None:
    """Podman includes file cache, and usage is summed over processes without cgroup accounting."""
    expected = f"uses 512Mi with no request{doubt}; priority 0"
    assert ranking_reason("memory.available", **marks) == expected


def test_host_treats_missing_memory_statistics_as_unmeasured() -> None:
    """A kernel without memory accounting still reports process counts."""
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    harness.pod("web", stats=PodStatistics(process_stats=ProcessStatistics(process_count=7)))
    harness.pod("small", uses="1Mi")
    decision = harness.observe("512Mi").decision
    assert decision is not None
    small, web = decision.ranking
    assert (small.pod.name, web.pod.name) == ("small", "web")
    assert web.why.startswith("has no usage statistics, so it ranks last")


def test_disk_ranking_omits_memory_caveats() -> None:
    assert "cache" not in ranking_reason("nodefs.available", includes_cache=True)


ALL = Budget(name="all", minimum_available=Portion(amount=1))


def reasons_with_budgets(*budgets: Budget) -> dict[str, str]:
    """Return each pod's ranking explanation under memory pressure."""
    harness = EvictorHarness(rules_of("memory.available<1Gi", mode=Mode.OBSERVE, budgets=budgets))
    harness.pod("web", uses="512Mi")
    harness.pod("db", uses="256Mi", critical=True)
    decision = harness.deliver(harness.evaluate("512Mi")).decision
    assert decision is not None
    return {row.pod.name: row.why for row in decision.ranking}


def test_ignored_budget_is_reported_for_eligible_pods_only() -> None:
    reported = reasons_with_budgets(ALL)
    assert reported["web"].endswith("; budget all (minAvailable 1) ignored")
    assert "budget" not in reported["db"]


def test_absent_or_unmatched_budget_is_not_reported() -> None:
    assert "budget" not in reasons_with_budgets()["web"]
    assert "budget" not in reasons_with_budgets(Budget(name="x", match_labels={"app": "x"}))["web"]


def test_ranking_explains_runtime_protection() -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    harness.pod("job", protected=True, protected_reason="started with --rm")
    turn = harness.observe("500Mi")
    assert turn.victims == []
    assert turn.decision is not None
    assert turn.decision.ranking[0].why.startswith("started with --rm; ")


@pytest.mark.parametrize("signal", ["nodefs.available", "nodefs.inodesFree"])
@pytest.mark.parametrize(("kubelet", "usage"), [(False, None), (True, 0)])
def test_unmeasured_disk_usage_is_zero_only_for_the_kubelet(
    signal: str, usage: int | None, *, kubelet: bool
) -> None:
    harness = EvictorHarness(rules_of(f"{signal}<1Gi", kubelet=kubelet))
    harness.pod("web", disk_usage_error="layer size unknown: no permission")
    decision = harness.observe(signals={signal: "500Mi"}).decision
    assert decision is not None
    assert decision.ranking[0].usage == usage
    assert "no permission" in decision.ranking[0].why

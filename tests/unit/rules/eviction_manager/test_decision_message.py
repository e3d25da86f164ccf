"""Tests of the Decision's reason: composite thresholds, memory views and skipped pods."""

from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import host, observe_disk
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, amount, rules_of
from tests.unit.workers.evictor.harnesses.explanations import STALL, SWAP, reason_of, rules_with

from evictd_schemas import SignalReading
from evictd_schemas.values.decision import Mode


def test_partly_met_threshold_names_unmet_alternatives() -> None:
    assert reason_of(rules_with(any_of=(SWAP, STALL)), "1Gi") == (
        "memory.available is 1Gi, below the hard threshold 2Gi, but swap.available is not below"
        " 1Gi and stalls (psi.memory.full.avg10) do not exceed 20%"
    )


def test_partly_met_threshold_names_unmet_required_terms() -> None:
    rules = rules_with(all_of=(SWAP, STALL))
    reason = reason_of(rules, "1Gi", **{"swap.available": "500Mi"})
    assert reason == (
        "memory.available is 1Gi, below the hard threshold 2Gi, but stalls (psi.memory.full.avg10)"
        " do not exceed 20%"
    )


def test_composite_threshold_with_healthy_main_signal_is_not_reported() -> None:
    assert reason_of(rules_with(any_of=(SWAP,)), "4Gi") == "no resource pressure"


def test_sustained_hard_threshold_reports_elapsed_time() -> None:
    assert reason_of(rules_with(sustained_seconds=10), "1Gi") == (
        "memory.available is 1Gi, below the hard threshold 2Gi for 0 s, not due yet"
    )


HARD = "memory.available<1Gi"


def reason_under_pressure(harness: EvictorHarness) -> str:
    """Return the Decision's reason under memory pressure."""
    decision = harness.observe("900Mi").decision
    assert decision is not None
    return decision.reason


def test_reason_names_protected_pods_ranked_before_victim() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("proxy", uses="3Gi", protected=True)
    harness.pod("web", uses="2Gi")
    harness.pod("small", uses="1Gi", protected=True)
    assert reason_under_pressure(harness).endswith("; protected workloads skipped: shop/proxy")


def test_reason_names_at_most_three_protected_pods() -> None:
    harness = EvictorHarness(rules_of(HARD))
    for place in range(5):
        harness.pod(f"kept-{place}", uses=f"{9 - place}Gi", protected=True)
    harness.pod("web", uses="2Gi")
    assert reason_under_pressure(harness).endswith(
        ": shop/kept-0, shop/kept-1, shop/kept-2 and 2 more"
    )


def test_reason_omits_skipped_clause_without_protected_pods() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="2Gi")
    assert "skipped" not in reason_under_pressure(harness)


def test_disk_reason_names_no_skipped_pods() -> None:
    harness = host()
    harness.pods = [structs.replace(pod, protected=pod.name == "big") for pod in harness.pods]
    observe_disk(harness, "4Gi", "1Mi")
    result = observe_disk(harness, "1Gi", "3Gi")
    assert result.verdicts() == {"big": "Protected", "small": "Victim"}
    assert harness.state.decision is not None
    assert "skipped" not in harness.state.decision.reason


MEMORY = "memory.available<1Gi"


def reason_for_views(
    *, kubelet: bool, working_set: str, mem_available: str | None, threshold: str = MEMORY
) -> str:
    """Return the Decision's reason for a host with two measures of available memory."""
    harness = EvictorHarness(rules_of(threshold, kubelet=kubelet, mode=Mode.OBSERVE))
    harness.pod("web", uses="512Mi")
    counting = working_set if kubelet or mem_available is None else mem_available
    update = harness.evaluate(counting, signals={"nodefs.available": "10Gi"})
    assert update is not None
    views = {"working_set": amount(working_set)}
    if mem_available is not None:
        views["mem_available"] = amount(mem_available)
    memory = SignalReading(available=amount(working_set), capacity=amount("16Gi"), views=views)
    signals = {**update.observation.signals, "memory.available": memory}
    observation = structs.replace(update.observation, signals=signals)
    decision = harness.deliver(structs.replace(update, observation=observation)).decision
    assert decision is not None
    return decision.reason


def test_kubelet_reason_names_both_memory_views() -> None:
    assert reason_for_views(kubelet=True, working_set="512Mi", mem_available="6Gi").endswith(
        "; memory.available is taken as 512Mi (working_set), not 6Gi (mem_available):"
        " 5.5Gi is file cache"
    )


def test_lower_mem_available_is_not_attributed_to_cache() -> None:
    reason = reason_for_views(kubelet=True, working_set="4Gi", mem_available="3Gi")
    assert reason.endswith("is taken as 4Gi (working_set), not 3Gi (mem_available)")


def test_view_that_agrees_with_free_needs_no_explanation() -> None:
    reason = reason_for_views(kubelet=False, working_set="512Mi", mem_available="6Gi")
    assert reason == "no resource pressure"


def test_single_memory_view_is_not_mentioned() -> None:
    reason = reason_for_views(kubelet=False, working_set="4Gi", mem_available=None)
    assert reason == "no resource pressure"


def test_equal_memory_views_are_not_mentioned() -> None:
    reason = reason_for_views(kubelet=False, working_set="4Gi", mem_available="4Gi")
    assert reason == "no resource pressure"


def test_disk_decision_omits_memory_views() -> None:
    reason = reason_for_views(
        kubelet=False, working_set="512Mi", mem_available="6Gi", threshold="nodefs.available<12Gi"
    )
    assert "memory" not in reason

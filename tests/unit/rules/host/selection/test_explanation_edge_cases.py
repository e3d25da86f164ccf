"""Tests of edge cases in Decision reasons and ranking explanations."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import DISK
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, amount, pod_of, rules_of
from tests.unit.workers.evictor.harnesses.explanations import (
    STALL,
    SWAP,
    reason_of,
    rules_with,
    snapshot_of,
)

from evictd.rules.eviction_manager.inputs import sort_by_urgency
from evictd.rules.eviction_manager.requests.builder import pressure_reason
from evictd.rules.host.selection.explanation import explain_ranking, suggest_changes
from evictd_schemas import PodResources, SignalReading, ThresholdStatus
from evictd_schemas.values.decision import Candidates, Mode
from evictd_schemas.values.pressure import Resource

HARD = "memory.available<1Gi"


def test_met_alternative_hides_other_alternatives() -> None:
    rules = rules_with(any_of=(SWAP, STALL), all_of=(SWAP,))
    reason = reason_of(rules, "1Gi", **{"psi.memory.full.avg10": "50"})
    assert reason.endswith("but swap.available is not below 1Gi")


def test_pod_level_request_without_statistics_still_gets_message() -> None:
    rule = ThresholdStatus(
        signal="memory.available",
        operator="LessThan",
        value="1Gi",
        grace_period_seconds=0,
        available=amount("900Mi"),
    )
    pod = pod_of("web", uses=None, pod_resources=PodResources(requests={"memory": amount("1Gi")}))
    found = pressure_reason("memory.available", Resource.MEMORY, (rule,), pod)
    assert "was low on resource: memory" in (found.message or "")


def test_unknown_signals_are_the_least_urgent() -> None:
    thresholds = [
        ThresholdStatus(signal=signal, operator="LessThan", value="1", grace_period_seconds=0)
        for signal in ("gpu.available", "nodefs.available", "memory.available")
    ]
    ordered = [rule.signal for rule in sort_by_urgency(thresholds)]
    assert ordered == ["memory.available", "nodefs.available", "gpu.available"]


def test_explanation_defaults_to_breached_signal() -> None:
    harness = EvictorHarness(rules_of(HARD, DISK))
    harness.pods = [pod_of("web")]
    signals = {"nodefs.available": "1Gi"}
    update = harness.evaluate("8Gi", signals=signals)
    assert update is not None
    snapshot = structs.replace(snapshot_of(pod_of("web")), rules=harness.rules, update=update)
    assert explain_ranking(snapshot).signal == "nodefs.available"
    assert explain_ranking(snapshot, "memory.available").signal == "memory.available"
    calm = structs.replace(
        snapshot, update=harness.evaluate("8Gi", signals={"nodefs.available": "9Gi"})
    )
    assert explain_ranking(calm).signal == "memory.available"


def test_suggests_request_and_priority_changes() -> None:
    web, batch = pod_of("web", uses="2Gi"), pod_of("batch", uses="1Gi")
    snapshot = snapshot_of(web, batch)
    explanation = explain_ranking(snapshot)
    found = {item.setting: item.outcome for item in suggest_changes(snapshot, explanation, web.uid)}
    assert found["request: {memory: 2Gi}"] == "shop/batch is evicted before it"
    assert found["priority: 1"] == "shop/batch is evicted before it"
    least = {
        item.setting: item.outcome for item in suggest_changes(snapshot, explanation, batch.uid)
    }
    assert least["priority: -1"] == "it is the first to be evicted"


def test_ineligible_pod_is_shown_its_rank_as_candidate() -> None:
    web, batch = pod_of("web", uses="2Gi"), pod_of("batch", uses="1Gi", labelled=True)
    snapshot = snapshot_of(web, batch, candidates=Candidates.LABELLED)
    (change,) = suggest_changes(snapshot, explain_ranking(snapshot), web.uid)
    assert change.outcome == "it is a candidate, the first to be evicted"
    protected = pod_of("tiny", uses="1Mi", labelled=True, protected=True)
    snapshot = snapshot_of(batch, protected, candidates=Candidates.LABELLED)
    (change,) = suggest_changes(snapshot, explain_ranking(snapshot), protected.uid)
    assert (change.setting, change.outcome) == (
        "protect: false",
        "it is a candidate, at its current rank",
    )


def test_zero_available_is_formatted_as_zero_bytes() -> None:
    reading = SignalReading(available=0, capacity=amount("16Gi"))
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web")
    view = harness.observe(signals={"memory.available": "0"})
    assert reading.available == 0
    assert view.decision is not None
    assert "memory.available is 0 bytes, below" in view.decision.reason


@pytest.mark.parametrize(("kubelet", "place"), [(True, "first"), (False, "last")])
def test_unmeasured_pod_explains_its_rank(kubelet: bool, place: str) -> None:
    harness = EvictorHarness(rules_of(HARD, kubelet=kubelet, mode=Mode.OBSERVE))
    harness.pods = [pod_of("web", uses=None), pod_of("db")]
    result = harness.observe("900Mi")
    assert result.decision is not None
    whys = {row.pod.name: row.why for row in result.decision.ranking}
    assert whys["web"].startswith(f"has no usage statistics, so it ranks {place}")


def test_failed_pod_reports_remaining_skip_time() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pods = [pod_of("a", uses="2Gi"), pod_of("b", uses="1Gi")]
    harness.observe("900Mi")
    harness.answer("a", "Failed", "NoFurtherResponder")
    result = harness.observe("900Mi", after=100)
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith("its eviction failed, skipped for 500 s")


def test_protection_that_nobody_asked_for_can_be_lifted():
    job = pod_of(
        "job", uses="1Gi", protected=True, protected_reason="--rm", implicit_protection="AutoRemove"
    )
    snapshot = snapshot_of(job)

    (change,) = suggest_changes(snapshot, explain_ranking(snapshot), job.uid)

    assert change.setting == "protect: false"

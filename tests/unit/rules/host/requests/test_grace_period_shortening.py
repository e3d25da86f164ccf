"""Tests of cutting a hard eviction's grace period short when pressure worsens."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, StepResult, rules_of

from evictd_schemas.values.decision import Mode

MEMORY = "memory.available<1Gi"
PSI = "psi.memory.full.avg10"


def graces(result: StepResult) -> list[int | None]:
    return [request.spec.grace_period_seconds for request in result.requests]


def evicting_harness(*thresholds: str, kubelet: bool = False) -> EvictorHarness:
    """Create a node on which a hard eviction has just been requested."""
    harness = EvictorHarness(rules_of(*(thresholds or (MEMORY,)), kubelet=kubelet))
    harness.pod("web", uses="2Gi", termination_grace_period_seconds=30)
    assert graces(harness.observe("900Mi")) == [1 if kubelet else 10]
    return harness


def test_grace_is_cut_below_half_the_threshold() -> None:
    harness = evicting_harness()
    assert graces(harness.observe("600Mi", after=0.25)) == []
    assert graces(harness.observe("511Mi", after=0.25)) == [0]


def test_cutoff_is_published_once() -> None:
    harness = evicting_harness()
    harness.observe("500Mi", after=0.25)
    assert graces(harness.observe("400Mi", after=0.25)) == []


def test_memory_stall_cuts_grace() -> None:
    harness = evicting_harness()
    assert graces(harness.observe("900Mi", after=0.25, signals={PSI: "60"})) == []
    assert graces(harness.observe("900Mi", after=0.25, signals={PSI: "59"})) == [0]


def test_cutoff_keeps_request_topic_type_and_reason() -> None:
    harness = evicting_harness()
    before = harness.retained[harness.topic_of("web")]
    (after,) = harness.observe("300Mi", after=0.25).requests
    assert after.spec.grace_period_seconds == 0
    assert (after.spec.type, after.spec.reason) == (before.spec.type, before.spec.reason)
    assert len(harness.retained) == 1


def test_kubelet_profile_never_cuts_grace() -> None:
    harness = evicting_harness(kubelet=True)
    assert graces(harness.observe("300Mi", after=0.25)) == []


def test_soft_eviction_keeps_its_grace() -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi/5"))
    harness.pod("web", uses="2Gi", termination_grace_period_seconds=30)
    harness.observe("900Mi")
    assert graces(harness.observe("900Mi")) == [30]
    assert graces(harness.observe("100Mi", after=0.25)) == []


def test_pid_pressure_does_not_cut_memory_eviction_grace() -> None:
    harness = evicting_harness(MEMORY, "pid.available<1000")
    result = harness.observe("900Mi", after=0.25, signals={"pid.available": "100"})
    assert 0 not in graces(result)


def test_grace_is_cut_after_restart() -> None:
    harness = evicting_harness()
    harness.restart()
    assert graces(harness.observe("400Mi", after=0.25)) == [0]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_grace_is_not_cut_outside_act_mode(mode: Mode) -> None:
    harness = EvictorHarness(rules_of(MEMORY, mode=mode))
    harness.pod("web", uses="2Gi", termination_grace_period_seconds=30)
    harness.observe("900Mi")
    assert graces(harness.observe("300Mi", after=0.25)) == []


def test_default_stop_timeout_is_left_to_the_engine_only_in_a_soft_eviction() -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi/5", "memory.available<500Mi"))
    harness.pod(
        "web", uses="2Gi", termination_grace_period_seconds=10, has_default_grace_period=True
    )
    harness.observe("900Mi")
    assert graces(harness.observe("900Mi")) == [None]
    assert graces(harness.observe("400Mi")) == [10]

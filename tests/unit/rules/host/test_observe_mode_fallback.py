"""Tests that a node configured to act stays in observe mode until it has a candidate."""

from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, pod_of, rules_of

from evictd.core.compiled_config import HOST
from evictd.workers.evictor.inputs import StoppedUpdate
from evictd_schemas import Pod, Stopped
from evictd_schemas.values.decision import Candidates, Mode

MEMORY = "memory.available<1Gi"
DISK = "nodefs.available<2Gi"


def harness_of(
    *pods: Pod, thresholds: tuple[str, ...] = (MEMORY,), **fields: Any
) -> EvictorHarness:
    """Create a node in `act` mode on which only labelled workloads are candidates."""
    harness = EvictorHarness(rules_of(*thresholds, **{"candidates": Candidates.LABELLED, **fields}))
    harness.pods = list(pods)
    return harness


def labelled_pod(name: str, **fields: Any) -> Pod:
    return pod_of(name, labelled=True, uses="1Gi", **fields)


@pytest.mark.parametrize("pods", [(), (pod_of("web"),), (labelled_pod("web", protected=True),)])
def test_act_without_candidates_falls_back_to_observe_with_hint(
    pods: tuple[Pod, ...],
) -> None:
    harness = harness_of(*pods)
    for available in ("8Gi", "500Mi"):
        result = harness.observe(available)
        assert result.requests == []
        assert result.decision is not None
        assert result.decision.mode == "observe"
        assert "mode is act, but no workload is an eviction candidate" in result.decision.reason
        assert "evictd init --update" in result.decision.reason


def test_reclaim_is_dry_run_without_candidates() -> None:
    harness = harness_of(pod_of("web"), thresholds=(DISK,), reclaim_steps=("images",))
    result = harness.observe(signals={"nodefs.available": "1Gi"})
    assert [order.dry_run for order in result.orders] == [True]
    assert result.decision is not None
    assert result.decision.mode == "observe"


def test_first_candidate_enables_act_mode() -> None:
    harness = harness_of(pod_of("web"))
    harness.observe("8Gi")
    harness.pods.append(labelled_pod("batch"))
    result = harness.observe("500Mi")
    assert result.victims == ["batch"]
    assert result.decision is not None
    assert result.decision.mode == "act"
    assert "mode is act, but" not in result.decision.reason


def test_late_candidate_does_not_repeat_startup_delay() -> None:
    harness = harness_of(pod_of("web"), profile=structs.replace(HOST, warns_before_first_act=True))
    harness.observe("8Gi")
    harness.pods.append(labelled_pod("batch"))
    assert harness.observe("500Mi").victims == ["batch"]


def test_act_mode_persists_after_last_candidate_is_evicted() -> None:
    harness = harness_of(pod_of("web"), labelled_pod("batch"))
    assert harness.observe("500Mi").victims == ["batch"]
    harness.gone("batch")
    result = harness.observe("500Mi")
    assert result.decision is not None
    assert result.decision.mode == "act"
    harness.restart()
    result = harness.observe("500Mi")
    assert result.decision is not None
    assert result.decision.mode == "act"


def test_stopped_workload_keeps_act_mode_without_candidates() -> None:
    harness = harness_of(pod_of("web"))
    harness.deliver(
        StoppedUpdate(
            namespace="shop",
            name="batch",
            stopped=Stopped(uid=labelled_pod("batch").uid, time=harness.now.utc),
        )
    )
    result = harness.observe("8Gi")
    assert result.decision is not None
    assert result.decision.mode == "act"


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_other_modes_show_no_candidate_hint(mode: Mode) -> None:
    decision = harness_of(pod_of("web"), mode=mode).observe("8Gi").decision
    assert decision is not None
    assert decision.mode == mode
    assert "mode is act, but" not in decision.reason


def test_candidates_all_enables_act_mode_immediately() -> None:
    harness = harness_of(pod_of("web", protected=True), candidates=Candidates.ALL)
    decision = harness.observe("8Gi").decision
    assert decision is not None
    assert decision.mode == "act"

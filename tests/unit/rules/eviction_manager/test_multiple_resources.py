"""Tests of simultaneous pressure on several resources."""

from typing import Any

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of

from evictd_schemas import PodStatistics, ProcessStatistics

SOFT_MEMORY = "memory.available<2Gi/10"
HARD_PIDS = "pid.available<1k"
HARD_DISK = "nodefs.available<1Gi"


def harness_of(*thresholds: str, **fields: Any) -> EvictorHarness:
    """Create a node with a large, slowly stopping pod and a pod with many processes."""
    harness = EvictorHarness(rules_of(*thresholds, **fields))
    harness.pod("db", uses="3Gi", termination_grace_period_seconds=600)
    processes = ProcessStatistics(process_count=20_000)
    harness.pod("bomb", stats=PodStatistics(process_stats=processes))
    return harness


def observe_healthy(harness: EvictorHarness, **signals: str) -> dict[str, str]:
    """Deliver an observation without pressure, and return its signal values."""
    named = {"pid.available": "9k", "nodefs.available": "9Gi", **signals}
    harness.observe("8Gi", signals=named)
    return named


@pytest.mark.parametrize("kubelet", [True, False])
def test_soft_memory_eviction_does_not_block_hard_pid_eviction(kubelet: bool) -> None:
    harness = harness_of(SOFT_MEMORY, HARD_PIDS, kubelet=kubelet)
    signals = observe_healthy(harness)
    harness.observe("1Gi", signals=signals)
    assert harness.observe("1Gi", signals=signals).victims == ["db"]
    result = harness.observe("1Gi", signals={**signals, "pid.available": "10"})
    assert result.victims == ["bomb"]
    assert result.decision is not None
    assert (result.decision.signal, result.decision.hard) == ("pid.available", True)


@pytest.mark.parametrize("kubelet", [True, False])
def test_disk_is_reclaimed_during_memory_eviction(kubelet: bool) -> None:
    harness = harness_of("memory.available<2Gi", HARD_DISK, kubelet=kubelet)
    signals = observe_healthy(harness)
    assert harness.observe("1Gi", signals=signals).victims == ["db"]
    result = harness.observe("1Gi", after=1, signals={**signals, "nodefs.available": "10Mi"})
    assert (result.action, [order.signal for order in result.orders]) == (
        "Reclaim",
        ["nodefs.available"],
    )


def test_most_urgent_wait_is_reported_when_all_thresholds_wait() -> None:
    harness = harness_of("memory.available<2Gi", HARD_PIDS)
    signals = observe_healthy(harness)
    harness.observe("1Gi", signals=signals)
    signals["pid.available"] = "900"
    harness.observe("1Gi", after=1, signals=signals)
    result = harness.observe("1Gi", after=1, signals=signals)
    assert (result.action, result.requests) == ("Wait", [])
    assert result.decision is not None
    assert result.decision.reason.startswith("shop/db is being evicted")


@pytest.mark.parametrize(("kubelet", "action"), [(True, "Wait"), (False, "Reclaim")])
def test_host_handles_disk_when_memory_has_no_candidate(kubelet: bool, action: str) -> None:
    """The kubelet profile considers only one resource per pass."""
    harness = EvictorHarness(rules_of("memory.available<2Gi", HARD_DISK, kubelet=kubelet))
    harness.pod("db", uses="3Gi", critical=True)
    signals = observe_healthy(harness)
    harness.observe("1Gi", signals=signals)
    result = harness.observe("1Gi", signals={**signals, "nodefs.available": "10Mi"})
    assert result.action == action


def test_most_urgent_signal_is_reported_when_nothing_can_be_relieved() -> None:
    harness = EvictorHarness(rules_of("memory.available<2Gi", HARD_PIDS))
    harness.pod("db", uses="3Gi", critical=True)
    signals = observe_healthy(harness)
    result = harness.observe("1Gi", signals={**signals, "pid.available": "10"})
    assert (result.action, result.events) == (
        "Wait",
        ["EvictionThresholdMet", "NothingLeftToEvict"],
    )
    assert result.decision is not None
    assert result.decision.signal == "memory.available"

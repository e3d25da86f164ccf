"""An evicted instance that lingers in the view does not block the next eviction."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of


def evict_largest(*, kubelet: bool = False, simulated: bool = False) -> EvictorHarness:
    harness = EvictorHarness(rules_of("memory.available<1Gi", kubelet=kubelet, simulated=simulated))
    harness.pod("large", uses="2Gi")
    harness.pod("small", uses="1Gi")
    assert harness.observe("500Mi").victims == ["large"]
    harness.answer("large")
    return harness


@pytest.mark.parametrize("kubelet", [False, True])
def test_incomplete_lists_lead_to_each_victim_once(*, kubelet: bool) -> None:
    harness = evict_largest(kubelet=kubelet)
    harness.gone("large")
    assert harness.observe("500Mi", pods_complete=False).victims == ["small"]
    harness.gone("small")
    harness.answer("small")
    assert harness.observe("500Mi", after=7200, pods_complete=False).victims == []


def test_stale_complete_list_does_not_repeat_the_victim() -> None:
    assert evict_largest().observe("500Mi").victims == ["small"]


def test_simulated_node_can_evict_the_same_uid_again() -> None:
    assert evict_largest(simulated=True).observe("500Mi").victims == ["large"]


def test_instance_is_forgotten_when_it_leaves_the_view() -> None:
    harness = evict_largest()
    harness.gone("large")
    harness.observe("8Gi")
    assert harness.state.evictions.evicted_uids == ()


@pytest.mark.parametrize("complete", [False, True])
def test_samples_from_before_the_stop_cause_no_eviction(*, complete: bool) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi", kubelet=True))
    harness.pod("large", uses="2Gi")
    harness.pod("small", uses="1Gi")
    assert harness.observe("500Mi").victims == ["large"]
    in_flight = [harness.evaluate("500Mi", after=0.1, pods_complete=complete) for _ in range(2)]
    harness.tick(after=0.1)
    harness.answer("large")
    for update in in_flight:
        assert update is not None
        assert harness.deliver(update).victims == []
    harness.gone("large")
    assert harness.observe("500Mi", after=0.1).victims == ["small"]


def test_lagging_uptime_does_not_block_the_next_eviction() -> None:
    harness = evict_largest(kubelet=True)
    result = harness.observe("500Mi", pods_complete=False, boot_id="two", uptime_seconds=1)
    assert result.victims == ["small"]

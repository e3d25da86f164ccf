"""On a real cluster, evictd leaves to the kubelet what an early eviction would only make worse."""

import pytest
from tests.unit.workers.evictor.harnesses.cluster_node import breach, create_harness
from tests.unit.workers.evictor.harnesses.evictor import NODE, EvictorHarness

from evictd.config import load_text, rules_of

EVERY_SELECTOR = pytest.mark.parametrize("settings", ["", "skipUnhelpfulEvictions: false"])


def add_pod(harness, name, **fields):
    defaults = {"runtime": "kubernetes", "owner": f"ReplicaSet/{name}", "uses": "400Mi"}
    harness.pod(name, **defaults | fields)


def evict(harness, name):
    assert breach(harness).victims == [name]
    harness.gone(name)
    harness.answer(name)
    harness.observe("1100Mi", after=20)


@EVERY_SELECTOR
def test_nothing_is_evicted_if_the_victim_has_no_controller(settings):
    harness = create_harness(settings)
    add_pod(harness, "bare", owner="")
    add_pod(harness, "web", priority=1)

    result = breach(harness)
    assert result.victims == []
    assert "NothingLeftToEvict" in result.events
    assert "shop/bare is next, but no controller would replace it" in result.event_messages[-1]
    assert [row.verdict for row in result.decision.ranking] == ["Candidate", "Candidate"]


def test_pod_without_controller_does_not_shield_an_earlier_victim():
    harness = create_harness()
    add_pod(harness, "web")
    add_pod(harness, "bare", owner="", priority=1)
    assert breach(harness).victims == ["web"]


@EVERY_SELECTOR
@pytest.mark.parametrize("restarts", [False, True])
def test_leak_of_an_exempt_pod_costs_two_evictions_in_each_episode(settings, restarts):
    harness = create_harness(settings)
    add_pod(harness, "leak", uses="6Gi", protected=True)
    for index in range(4):
        add_pod(harness, f"web-{index}", priority=index)
    evict(harness, "web-0")
    evict(harness, "web-1")
    if restarts:
        harness.restart()

    result = breach(harness)
    assert result.victims == []
    assert "2 evictions have not ended this pressure" in result.event_messages[-1]
    assert harness.observe("710Mi", after=7200).victims == []

    harness.observe("4Gi")
    harness.observe("4Gi", after=301)
    assert breach(harness).victims == ["web-2"]


def test_kubelet_profile_alone_evicts_a_pod_without_controller():
    settings = "{mode: act, profile: kubelet, evictionHard: {memory.available: 1000Mi}}"
    harness = EvictorHarness(rules_of(load_text(settings, "test").configuration, NODE))
    add_pod(harness, "bare", owner="")
    assert harness.observe("710Mi").victims == ["bare"]

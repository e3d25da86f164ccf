"""Tests of the eviction pass: one victim at a time, and hard thresholds before soft ones."""

from datetime import timedelta

import pytest
from tests.unit.workers.evictor.harnesses.evictor import START, EvictorHarness, rules_of, uid_of

from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import Decision, OperatorCommand, topics
from evictd_schemas.values.decision import Candidates, Mode

HARD = "memory.available<1Gi"
SOFT = "memory.available<2Gi/120"


def add_three_pods(harness: EvictorHarness) -> EvictorHarness:
    """Add a pod within its request, one far above it, and a large critical pod."""
    harness.pod("web", uses="512Mi", asks="1Gi", termination_grace_period_seconds=30)
    harness.pod("batch", uses="900Mi", asks="256Mi", termination_grace_period_seconds=30)
    harness.pod("proxy", uses="2Gi", critical=True)
    return harness


def test_hard_threshold_evicts_during_soft_grace_period() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, SOFT, kubelet=True)))
    assert harness.observe("3Gi").action == "None"
    assert harness.observe("1536Mi").action == "Wait"
    result = harness.observe("900Mi")
    assert (result.action, result.victims) == ("Evict", ["batch"])
    request = result.requests[0]
    assert (request.spec.type, request.spec.grace_period_seconds) == ("Hard", 1)
    harness.gone("batch")
    harness.answer("batch")
    assert harness.observe("3Gi", after=60).action == "Wait"
    assert harness.observe("3Gi", after=300).action == "None"


def test_host_profile_caps_hard_termination_grace() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("slow", uses="2Gi", termination_grace_period_seconds=3600)
    assert harness.observe("900Mi").requests[0].spec.grace_period_seconds == 10
    other = EvictorHarness(rules_of(HARD))
    other.pod("quick", uses="2Gi", termination_grace_period_seconds=3)
    assert other.observe("900Mi").requests[0].spec.grace_period_seconds == 3


def test_host_soft_eviction_uses_pod_grace_period() -> None:
    harness = EvictorHarness(rules_of("memory.available<2Gi/30"))
    harness.pod("web", uses="2Gi", termination_grace_period_seconds=45)
    harness.observe("1Gi")
    request = harness.observe("1Gi", after=30).requests[0]
    assert (request.spec.type, request.spec.grace_period_seconds) == ("Soft", 45)


def test_request_is_named_after_pod_and_carries_reason() -> None:
    harness = EvictorHarness(rules_of(HARD))
    pod = harness.pod("web", uses="2Gi")
    result = harness.observe("900Mi")
    (topic,) = harness.retained
    entry = topics.parse(topic)
    assert entry is not None
    assert entry.names["name"] == f"web-{pod.uid[:8]}"
    reason = result.requests[0].spec.reason
    assert reason is not None
    assert reason.signal == "memory.available"
    assert reason.message.startswith(
        "The node was low on resource: memory. Threshold quantity: 1Gi, available: 900Mi. "
    )
    assert result.decision is not None
    assert result.decision.eviction_requests == (f"evictd.io/node-pressure/shop/web-{pod.uid[:8]}",)
    assert result.events == ["EvictionThresholdMet"]


def test_running_hard_eviction_blocks_next_victim() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    assert harness.observe("900Mi").victims == ["batch"]
    for _ in range(2):
        result = harness.observe("900Mi")
        assert (result.action, result.victims) == ("Wait", [])
        assert result.verdicts()["batch"] == "Victim"


def test_host_selects_next_victim_after_30_second_timeout() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    harness.observe("900Mi", after=20)
    result = harness.observe("900Mi", after=10)
    assert result.victims == ["web"]
    assert result.verdicts() == {"proxy": "Critical", "batch": "Failed", "web": "Victim"}


def test_kubelet_profile_retries_same_pod() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    harness.observe("900Mi")
    result = harness.observe("900Mi", after=31)
    assert (result.action, result.victims) == ("Wait", [])
    harness.answer("batch", "Failed", "NoFurtherResponder")
    assert harness.observe("900Mi").victims == ["batch"]


def test_host_skips_pod_after_failed_eviction() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    assert harness.answer("batch", "Failed", "NoFurtherResponder").retracted
    assert harness.observe("900Mi").victims == ["web"]
    harness.gone("web")
    harness.answer("web")
    assert harness.observe("900Mi").verdicts()["batch"] == "Failed"
    assert harness.observe("900Mi", after=600).victims == ["batch"]


def test_both_profiles_skip_pod_after_invalid_request() -> None:
    for kubelet in (False, True):
        harness = add_three_pods(EvictorHarness(rules_of(HARD, kubelet=kubelet)))
        harness.observe("900Mi")
        harness.answer("batch", "Failed", "EvictionInvalid")
        assert harness.observe("900Mi").victims == ["web"]


def test_soft_eviction_blocks_next_victim_without_timeout() -> None:
    harness = add_three_pods(EvictorHarness(rules_of("memory.available<2Gi/30")))
    harness.observe("1536Mi")
    assert harness.observe("1536Mi", after=30).victims == ["batch"]
    assert harness.observe("1536Mi", after=600).action == "Wait"


def test_hard_threshold_escalates_soft_request() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, "memory.available<2Gi/30")))
    harness.observe("1536Mi")
    harness.observe("1536Mi", after=30)
    soft_topic = harness.topic_of("batch")
    result = harness.observe("900Mi")
    assert result.victims == ["batch"]
    assert result.requests[0].spec.type == "Hard"
    assert list(harness.retained) == [soft_topic]
    assert harness.observe("900Mi").action == "Wait"


def test_hard_threshold_selects_new_top_ranked_pod() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, "memory.available<2Gi/30")))
    harness.observe("1536Mi")
    harness.observe("1536Mi", after=30)
    harness.pod("leak", uses="4Gi", asks="1Mi")
    result = harness.observe("900Mi")
    assert result.victims == ["leak"]
    assert len(harness.retained) == 2


def test_memory_eviction_does_not_block_pid_eviction() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, "pid.available<1k")))
    harness.observe("900Mi", signals={"pid.available": "5k"})
    result = harness.observe("900Mi", signals={"pid.available": "10"})
    assert result.decision is not None
    assert (result.action, result.decision.signal) == ("Evict", "pid.available")


def test_host_waits_for_settle_period_after_eviction() -> None:
    """Freed memory takes a moment to appear in the statistics."""
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("10Mi")
    harness.gone("batch")
    harness.answer("batch")
    assert harness.observe("900Mi", after=0.5).victims == []
    assert harness.observe("900Mi", after=0.5).victims == ["web"]


def test_kubelet_profile_has_no_settle_period() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    harness.observe("900Mi")
    harness.gone("batch")
    harness.answer("batch")
    assert harness.observe("900Mi", after=0.1).victims == ["web"]


def test_vanished_target_unblocks_next_eviction() -> None:
    """Eviction must proceed even if the controller never reports the result."""
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("10Mi")
    harness.gone("batch")
    harness.observe("900Mi", after=1)
    assert harness.observe("900Mi", after=1).victims == ["web"]


def test_incomplete_pod_list_does_not_prove_target_gone() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    harness.observe("900Mi")
    harness.gone("batch")
    result = harness.observe("900Mi", after=5, pods_complete=False)
    assert (result.action, result.victims) == ("Wait", [])


def test_critical_and_protected_pods_are_never_evicted() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("proxy", uses="4Gi", critical=True)
    harness.pod("shop-db", uses="4Gi", protected=True)
    harness.pod("static", uses="4Gi", annotations={"kubernetes.io/config.source": "file"})
    result = harness.observe("900Mi")
    assert result.victims == []
    assert result.events == ["EvictionThresholdMet", "NothingLeftToEvict"]
    assert set(result.verdicts().values()) == {"Critical", "Protected"}


def test_nothing_left_event_is_emitted_once_per_breach() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("proxy", uses="4Gi", critical=True)
    assert "NothingLeftToEvict" in harness.observe("900Mi").events
    assert "NothingLeftToEvict" not in harness.observe("900Mi").events
    harness.observe("4Gi", after=10)
    harness.observe("4Gi", after=400)
    assert "NothingLeftToEvict" in harness.observe("900Mi").events


def test_nothing_left_is_not_reported_before_workloads_are_listed() -> None:
    harness = EvictorHarness(rules_of(HARD))
    assert "NothingLeftToEvict" not in harness.observe("900Mi", pods_complete=False).events
    assert "NothingLeftToEvict" in harness.observe("900Mi").events


def test_labelled_candidates_exclude_unlabelled_pods() -> None:
    harness = EvictorHarness(rules_of(HARD, candidates=Candidates.LABELLED))
    harness.pod("bystander", uses="4Gi")
    harness.pod("marked", uses="200Mi", labelled=True)
    result = harness.observe("900Mi")
    assert result.victims == ["marked"]
    assert result.verdicts() == {"bystander": "Protected", "marked": "Victim"}


@pytest.mark.parametrize("include_hard", [False, True])
@pytest.mark.parametrize("hard", [False, True])
def test_hold_blocks_hard_eviction_only_with_include_hard(hard: bool, include_hard: bool) -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD if hard else "memory.available<1Gi/30")))
    command = OperatorCommand(verb="Hold", target="shop/batch", include_hard=include_hard)
    harness.deliver(CommandUpdate(topic="wishes/one", command=command))
    harness.observe("4Gi")
    result = harness.observe("900Mi")
    if not hard:
        result = harness.observe("900Mi", after=30)
    assert result.victims == (["batch"] if hard and not include_hard else ["web"])


def test_expired_hold_allows_eviction() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD)))
    until = START + timedelta(seconds=60)
    command = OperatorCommand(verb="Hold", target=None, include_hard=True, until=until)
    harness.deliver(CommandUpdate(topic="wishes/one", command=command))
    result = harness.observe("900Mi")
    assert result.verdicts() == {"proxy": "Critical", "batch": "Held", "web": "Held"}
    assert harness.observe("900Mi", after=50).victims == ["batch"]


def test_repeated_evictions_of_one_name_emit_loop_event() -> None:
    harness = EvictorHarness(rules_of(HARD))
    reported: list[str] = []
    for instance in range(4):
        harness.pods = []
        harness.pod("phoenix", uses="4Gi", uid=uid_of(f"phoenix {instance}"))
        assert harness.observe("900Mi", after=100).victims == ["phoenix"]
        harness.pods = []
        reported += harness.answer("phoenix").events
    assert reported == ["EvictionLoop", "EvictionLoop"]


def test_widely_spaced_evictions_are_not_a_loop() -> None:
    harness = EvictorHarness(rules_of(HARD))
    for instance in range(4):
        harness.pods = []
        harness.pod("phoenix", uses="4Gi", uid=uid_of(f"phoenix {instance}"))
        harness.observe("900Mi", after=2000)
        harness.pods = []
        assert harness.answer("phoenix").events == []


def test_decision_explains_every_ranking_row() -> None:
    harness = add_three_pods(EvictorHarness(rules_of(HARD, kubelet=True)))
    decision = harness.observe("900Mi").decision
    assert isinstance(decision, Decision)
    assert decision.ranking_total == 3
    assert [row.why for row in decision.ranking] == [
        "critical: never evicted; uses 2Gi with no request; priority 0",
        "uses 644Mi more than its 256Mi request; priority 0",
        "uses 512Mi of its 1Gi request; priority 0",
    ]
    assert decision.reason == (
        "memory.available is 900Mi, below the hard threshold 1Gi:"
        " shop/batch uses 644Mi more than its 256Mi request; priority 0;"
        " protected workloads skipped: shop/proxy"
    )
    assert decision.mode == Mode.ACT


def test_psi_signal_is_not_formatted_as_bytes() -> None:
    harness = EvictorHarness(rules_of("psi.memory.full.avg10<60"))
    harness.pod("web", uses="512Mi")
    harness.observe(signals={"psi.memory.full.avg10": "90"})
    decision = harness.observe(signals={"psi.memory.full.avg10": "55"}).decision
    assert decision is not None
    assert decision.reason.startswith(
        "psi.memory.full.avg10 is 55 (stalled 45% of the time), below the hard threshold 60:"
    )
    assert "uses 512Mi" in decision.reason


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_threshold_event_names_mode_when_not_acting(mode: Mode) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi", mode=mode))
    harness.pod("web", uses="2Gi")
    message = harness.observe("900Mi").event_messages[0]
    assert message.startswith("memory.available is 900Mi")
    assert message.endswith(f"; mode is {mode}, so nothing is stopped")

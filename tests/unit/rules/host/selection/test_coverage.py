"""Victim selection with the defaults for Kubernetes, where an eviction must be able to help."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.cluster_node import breach, create_harness
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, amount
from tests.unit.workers.responder.policy.driver import eviction

from evictd.rules.eviction_manager.inputs import EvictionUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd_schemas import (
    PodStatistics,
    PodTarget,
    ProcessStatistics,
    ResponderStatus,
    RetryableFailure,
    Target,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


def block(harness: EvictorHarness, name: str) -> None:
    """Have a PodDisruptionBudget refuse the pod's eviction."""
    (pod,) = (item for item in harness.pods if item.name == name)
    plain, retryable_failure = eviction(), RetryableFailure(cause="DisruptionBudget", attempts=1)
    entry = ResponderStatus(name=DEFAULT_RESPONDER, retryable_failure=retryable_failure)
    blocked = structs.replace(
        plain,
        spec=structs.replace(plain.spec, target=Target(pod=PodTarget(name=name, uid=pod.uid))),
        status=structs.replace(plain.status, responders=(entry,)),
    )
    update = EvictionUpdate(namespace="shop", name=name, eviction=blocked)
    assert harness.deliver(update).withdrawn == [name]
    harness.deliver(structs.replace(update, eviction=None))
    harness.answer(name, "Failed", "CanceledDueToNoRequesters")


@pytest.mark.parametrize(
    ("sizes", "memory", "victim"),
    [
        (["300Mi", "7000Mi"], "710Mi", 0),
        (["12Mi", "80Mi", "7000Mi"], "710Mi", 2),
        (["150Mi", "200Mi", "7000Mi"], "710Mi", 1),
        ([None, "300Mi"], "710Mi", 1),
        (["11Mi", "300Mi"], "999Mi", 1),
        (["100Mi", "100Mi", None], "710Mi", None),
        (["12Mi"] * 40, "710Mi", None),
    ],
)
def test_victim_is_the_largest_of_the_first_pods_that_cover_the_shortfall(
    sizes: list[str | None], memory: str, victim: int | None
) -> None:
    harness = create_harness()
    for index, size in enumerate(sizes):
        harness.pod(f"pod-{index}", uses=size, priority=index)
    result = breach(harness, memory)
    assert result.victims == ([] if victim is None else [f"pod-{victim}"])
    assert ("NothingLeftToEvict" in result.events) == (victim is None)


def test_preview_without_pressure_follows_the_same_rule() -> None:
    harness = create_harness()
    harness.pod("starting", uses=None)
    harness.pod("tiny", uses="11Mi", priority=-1)
    harness.pod("web", uses="300Mi")
    update = harness.evaluate("8Gi")
    assert update is not None
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    explanation = explain_ranking(snapshot)
    assert [row.verdict for row in explanation.ranking] == ["Candidate", "Candidate", "Victim"]
    assert explanation.shortfall is None


def test_setting_restores_the_kubelets_choice() -> None:
    harness = create_harness("skipUnhelpfulEvictions: false")
    harness.pod("large", uses="7000Mi")
    harness.pod("starting", uses=None, priority=100_000)
    assert breach(harness).victims == ["starting"]


def test_blocked_pod_is_named_and_small_pods_are_spared() -> None:
    harness = create_harness()
    harness.pod("database", uses="7000Mi", asks="7100Mi")
    harness.pod("small", uses="80Mi")
    assert breach(harness).victims == ["database"]
    block(harness, "database")
    result = harness.observe("710Mi")
    assert (result.victims, result.events) == ([], ["NothingLeftToEvict"])
    assert "would not free the 290Mi needed" in result.event_messages[0]
    assert "shop/database uses 6.8Gi (a PodDisruptionBudget blocked" in result.event_messages[0]
    assert harness.observe("710Mi").events == []
    assert harness.observe("710Mi", after=600).victims == ["database"]


def test_pods_within_their_requests_are_not_evicted_for_a_blocked_leak() -> None:
    harness = create_harness()
    harness.pod("leak", uses="6000Mi", asks="500Mi")
    harness.pod("web", uses="400Mi", asks="500Mi")
    assert breach(harness).victims == ["leak"]
    block(harness, "leak")
    result = harness.observe("710Mi")
    assert (result.victims, result.events) == ([], ["NothingLeftToEvict"])
    assert "without those that are within their requests" in result.event_messages[0]
    assert "shop/leak uses 5.9Gi (a PodDisruptionBudget blocked" in result.event_messages[0]
    assert harness.observe("710Mi", after=600).victims == ["leak"]


@pytest.mark.parametrize(
    ("blocked_request", "other_request"), [("5900Mi", "500Mi"), ("1Gi", "1Mi")]
)
def test_blocked_pod_is_passed_over_if_its_excess_is_small_or_the_next_has_one_too(
    blocked_request: str, other_request: str
) -> None:
    harness = create_harness()
    harness.pod("database", uses="6000Mi", asks=blocked_request)
    harness.pod("web", uses="400Mi", asks=other_request)
    assert breach(harness).victims == ["database"]
    block(harness, "database")
    assert harness.observe("710Mi").victims == ["web"]


def test_message_explains_why_many_small_pods_do_not_count() -> None:
    harness = create_harness()
    for index in range(40):
        harness.pod(f"pod-{index}", uses="12Mi")
    (message,) = (text for text in breach(harness).event_messages if "would not free" in text)
    assert "290Mi needed without those that use less than a tenth of that" in message


def test_replacements_back_off_together_even_after_a_restart() -> None:
    harness = create_harness()
    harness.pod("important", uses="4Gi", priority=10)
    harness.pod("web-0", uses="400Mi", owner="ReplicaSet/web")
    assert breach(harness).victims == ["web-0"]
    for index, seconds in enumerate((60, 120, 240)):
        harness.gone(f"web-{index}")
        assert ("EvictionLoop" in harness.answer(f"web-{index}").events) == (index == 2)
        harness.pod(f"web-{index + 1}", uses="400Mi", owner="ReplicaSet/web")
        waiting = harness.observe("710Mi", after=20)
        assert "evictions of shop/ReplicaSet/web are in back-off" in waiting.event_messages[-1]
        harness.restart()
        assert harness.observe("710Mi", after=seconds - 21).victims == []
        assert harness.observe("710Mi", after=2).victims == [f"web-{index + 1}"]
        harness.restart()


def test_back_off_does_not_cover_other_controllers() -> None:
    harness = create_harness()
    harness.pod("web", uses="400Mi", owner="ReplicaSet/web")
    harness.pod("job", uses="300Mi", owner="Job/web")
    assert breach(harness).victims == ["web"]
    harness.gone("web")
    harness.answer("web")
    assert harness.observe("710Mi", after=20).victims == ["job"]


def test_unrelievable_memory_pressure_does_not_hide_pid_pressure() -> None:
    harness = create_harness()
    for name, count, priority in (("idle", 2, -1), ("forking", 900, 0)):
        statistics = PodStatistics(process_stats=ProcessStatistics(process_count=count))
        harness.pod(name, stats=statistics, priority=priority)
    assert breach(harness, signals={"pid.available": "500"}).victims == ["forking"]


def test_hard_threshold_escalates_the_running_eviction() -> None:
    harness = create_harness("evictionHard: {memory.available: 500Mi}")
    harness.pod("first", uses="300Mi")
    harness.pod("second", uses="4Gi", priority=1)
    (soft,) = breach(harness).requests
    assert (soft.spec.type, soft.spec.deadline_seconds) == ("SoftWithDeadline", 120)
    result = harness.observe("100Mi")
    assert result.victims == ["first"]
    assert (result.requests[0].spec.type, result.requests[0].spec.deadline_seconds) == (
        "Hard",
        None,
    )
    assert result.decision is not None
    assert result.decision.shortfall is not None
    assert result.decision.shortfall.deficit == amount("400Mi")


def test_deadline_can_be_disabled() -> None:
    harness = create_harness("evictionSoftDeadlineSeconds: 0")
    harness.pod("web", uses="1Gi")
    assert [request.spec.type for request in breach(harness).requests] == ["Soft"]

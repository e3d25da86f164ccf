"""Tests that a workload restarted externally soon after its eviction is temporarily skipped."""

from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, rules_of, uid_of
from tests.unit.workers.evictor.harnesses.restore import HARD, RestoreHarness, restore_harness

from evictd.rules.eviction_manager.state.failures import SKIP_SECONDS
from evictd.rules.host.restore.orders import RESTORE_SECONDS
from evictd.rules.host.state.victims import EXTERNAL_RESTART_SECONDS


def evict_pod(harness: EvictorHarness, name: str = "web", *, seen_gone: bool = False) -> None:
    """Cause memory pressure and complete the eviction of the named pod."""
    assert harness.observe("900Mi").victims == [name]
    harness.gone(name)
    if seen_gone:
        harness.observe("8Gi", after=1)
    harness.answer(name)


def two_pods(**fields: object) -> EvictorHarness:
    """Create a node on which `web` uses more memory than `other`."""
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="2Gi", **fields)
    harness.pod("other", uses="1Gi")
    return harness


@pytest.mark.parametrize("seen_gone", [False, True])
def test_externally_restarted_victim_is_skipped_for_ten_minutes(*, seen_gone: bool) -> None:
    harness = two_pods()
    evict_pod(harness, seen_gone=seen_gone)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    result = harness.observe("900Mi", after=10)
    assert result.verdicts() == {"web": "Failed", "other": "Victim"}
    assert result.decision is not None
    assert result.decision.ranking[0].why.startswith(
        "it was restarted externally within 10 s of its eviction, skipped for 600 s"
    )


def test_later_instances_are_skipped_too() -> None:
    harness = two_pods()
    evict_pod(harness)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    harness.observe("8Gi")
    harness.gone("web")
    harness.pod("web", uses="2Gi", uid=uid_of("web 3"))
    assert harness.observe("900Mi").verdicts()["web"] == "Failed"
    assert harness.observe("900Mi", after=SKIP_SECONDS).verdicts()["web"] == "Victim"


def test_workload_started_after_one_minute_is_normal_candidate() -> None:
    harness = two_pods()
    evict_pod(harness)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    assert (
        harness.observe("900Mi", after=EXTERNAL_RESTART_SECONDS + 1).verdicts()["web"] == "Victim"
    )


def test_restart_action_is_not_a_failure() -> None:
    harness = two_pods(action="restart")
    evict_pod(harness)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"), action="restart")
    assert harness.observe("900Mi").verdicts()["web"] == "Victim"


def test_start_after_escalation_to_stop_is_a_failure() -> None:
    harness = two_pods(action="restart")
    for instance in range(2, 5):
        evict_pod(harness)
        harness.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"), action="restart")
    assert harness.observe("900Mi").verdicts() == {"other": "Victim", "web": "Failed"}


@pytest.mark.parametrize("answered", [False, True])
def test_restore_by_evictd_is_not_a_failure(*, answered: bool) -> None:
    harness = RestoreHarness(rules_of(HARD, transition_seconds=10))
    harness.pod("web", uses="2Gi")
    harness.pod("other", uses="1Gi")
    evict_pod(harness)
    harness.record_stop("web", used="100Mi", uid=uid_of("web"))
    (order,) = (order for _ in range(3) for order in harness.observe_healthy().orders)
    if answered:
        harness.status(order, "Finished")
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    assert harness.seconds < EXTERNAL_RESTART_SECONDS < RESTORE_SECONDS + 1
    assert "Failed" not in harness.observe("900Mi").verdicts().values()


def test_kubelet_profile_evicts_restarted_pod_again() -> None:
    harness = EvictorHarness(rules_of(HARD, kubelet=True))
    harness.pod("web", uses="2Gi")
    evict_pod(harness)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    assert harness.observe("900Mi").verdicts() == {"web": "Victim"}


def test_third_eviction_is_a_loop_despite_skip_periods() -> None:
    harness = EvictorHarness(rules_of(HARD))
    reported: list[str] = []
    for instance in range(3):
        harness.pods = []
        harness.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"))
        harness.observe("8Gi", after=5)
        assert harness.observe("900Mi", after=SKIP_SECONDS + 1).victims == ["web"]
        harness.gone("web")
        reported += harness.answer("web").events
    assert reported == ["EvictionLoop"]


@pytest.mark.parametrize("is_record_first", [True, False])
def test_loop_is_reported_once_per_eviction(is_record_first: bool) -> None:
    """Both the finished request and the `Stopped` record show the loop."""
    harness = restore_harness()
    reported: list[str] = []
    for instance in range(1, 5):
        harness.pods = []
        harness.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"))
        harness.observe("8Gi", after=5)
        assert harness.observe("100Mi", after=SKIP_SECONDS + 1).victims == ["web"]
        harness.gone("web")
        steps = [
            partial(harness.record_stop, "web", instance=instance),
            partial(harness.answer, "web"),
        ]
        for step in steps if is_record_first else reversed(steps):
            reported += step().events
    assert reported.count("EvictionLoop") == 2


def test_skip_survives_evictor_restart() -> None:
    harness = two_pods()
    evict_pod(harness)
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    harness.observe("900Mi")
    harness.restart()
    harness.observe("8Gi")
    result = harness.observe("900Mi")
    assert result.decision is not None
    row = result.decision.ranking[0]
    assert (row.verdict, row.pod.name) == ("Failed", "web")
    assert row.why.startswith("it was restarted externally within 10 s of its eviction, skipped")


def test_external_restart_is_detected_after_evictor_restart() -> None:
    harness = RestoreHarness(rules_of(HARD))
    harness.pod("web", uses="2Gi")
    harness.pod("other", uses="1Gi")
    evict_pod(harness)
    harness.record_stop("web", uid=uid_of("web"))
    harness.observe("8Gi")
    harness.restart()
    harness.pod("web", uses="2Gi", uid=uid_of("web 2"))
    assert harness.observe("900Mi").verdicts() == {"web": "Failed", "other": "Victim"}


def test_hard_pressure_stops_pod_after_webhook_failure() -> None:
    harness = EvictorHarness(rules_of(HARD, "memory.available<2Gi/10"))
    harness.pod("web", uses="3Gi", action="webhook")
    harness.pod("other", uses="2Gi")
    harness.observe("1536Mi")
    assert harness.observe("1536Mi", after=10).victims == ["web"]
    harness.answer("web", kind="Failed", reason="NoFurtherResponder")
    assert harness.observe("1536Mi").verdicts() == {"web": "Failed", "other": "Victim"}
    assert harness.observe("900Mi").verdicts()["web"] == "Victim"


@given(
    st.lists(st.tuples(st.sampled_from(["back", "gone", "wait"]), st.floats(0.1, 90)), max_size=15)
)
def test_soft_pressure_never_evicts_during_skip_period(
    scenario: list[tuple[str, float]],
) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi/0.01"))
    harness.pod("web", uses="2Gi", uid=uid_of("web 0"))
    instance, gone_at, quiet_until = 0, None, 0.0
    for what, after in scenario:
        if what == "back" and not harness.pods:
            instance += 1
            harness.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"))
            if (
                gone_at is not None
                and harness.seconds + after - gone_at <= EXTERNAL_RESTART_SECONDS
            ):
                quiet_until = harness.seconds + after + SKIP_SECONDS
            gone_at = None
        elif what == "gone":
            harness.pods = []
        result = harness.observe("900Mi", after=after)
        if result.victims:
            assert harness.seconds >= quiet_until
            harness.pods = []
            harness.answer("web")
            gone_at = harness.seconds

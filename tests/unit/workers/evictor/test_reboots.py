"""Tests of a node that reboots with its clock hours behind, as hosts without an RTC battery do."""

from datetime import timedelta

from tests.unit.workers.evictor.harnesses.evictor import START, EvictorHarness, rules_of

MEMORY = "memory.available<1Gi"
BEHIND = START - timedelta(hours=3)


def test_clock_set_back_does_not_delay_next_victim() -> None:
    harness = EvictorHarness(rules_of(MEMORY))
    harness.pod("web", uses="512Mi")
    harness.pod("batch", uses="900Mi")
    harness.observe("8Gi")
    assert harness.observe("900Mi").victims == ["batch"]
    harness.gone("batch")
    harness.answer("batch")
    victims = [
        name
        for sample in range(2)  # the first sample only resets the signal timestamps
        for name in harness.observe(
            "900Mi",
            boot_id="two",
            uptime_seconds=5.0 + 10 * sample,
            time=BEHIND + timedelta(seconds=10 * sample),
        ).victims
    ]
    assert victims == ["web"]


def test_request_is_withdrawn_one_transition_period_after_reboot() -> None:
    harness = EvictorHarness(rules_of(f"{MEMORY}/10", transition_seconds=60))
    harness.pod("web", uses="512Mi", termination_grace_period_seconds=3600)
    harness.observe("8Gi")
    harness.observe("900Mi")
    assert harness.observe("900Mi").victims == ["web"]
    harness.observe("8Gi")
    results = [
        harness.observe(
            "8Gi",
            boot_id="two",
            uptime_seconds=5.0 + 10 * sample,
            time=BEHIND + timedelta(seconds=10 * sample),
        )
        for sample in range(8)
    ]
    assert [name for result in results for name in result.withdrawn] == ["web"]

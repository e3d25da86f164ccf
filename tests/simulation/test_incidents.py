"""Test the incident benchmark's ground truth, and hold the host profile to a subset of it."""

import re
from collections import Counter
from dataclasses import replace

import pytest

from lab.incidents.generator import Consumer, Growth, Incident, Resource, Restart, generate
from lab.incidents.host import Host
from lab.incidents.patterns import DAY, GIB, HOUR, MIB
from lab.incidents.policies import run_policy
from lab.incidents.scoring import FirstVictim, GroundTruth, Outcome

pytestmark = pytest.mark.slow


def build_leak(*, evictable: bool = True, limit: int = 8 * GIB) -> Incident:
    """Return a host with 1000Mi available, on which a workload leaks 10Mi per second."""
    growth = Growth(resource=Resource.MEMORY, rate=10 * MIB, start=0, end=900, limit=limit)
    return Incident(
        seed=0,
        cause="evictable-leak" if evictable else "exempt-leak",
        onset=0,
        memory=2000 * MIB,
        hot_cache=MIB,
        swap_watermark=0,
        swap_kind="no",
        swap=0,
        has_psi=True,
        release_seconds=4,
        pids=4096,
        disk=GIB,
        disk_free=GIB,
        consumers=[
            Consumer(name="leaker", memory=190 * MIB, pids=1, evictable=evictable, growth=growth),
            Consumer(name="large", memory=800 * MIB, pids=1, evictable=True),
            Consumer(name="small", memory=10 * MIB, pids=1, evictable=True),
        ],
    )


def test_host_releases_memory_over_the_release_delay() -> None:
    host = Host(build_leak(limit=0))
    host.stop("large")
    host.advance(2)
    assert host.memory_free == pytest.approx(1400 * MIB)
    host.advance(4)
    assert host.memory_free == pytest.approx(1800 * MIB)


def test_stopping_a_bystander_only_postpones_exhaustion() -> None:
    truth = GroundTruth(build_leak())
    assert truth.exhaustion_time([]) == 100
    assert truth.exhaustion_time(["large"]) == 180
    assert truth.survives(["leaker"])


@pytest.mark.parametrize(
    ("incident", "victims", "misses"),
    [
        (build_leak(), [], ["wrong first victim", "not relieved"]),
        (build_leak(), ["leaker"], []),
        (build_leak(), ["large", "leaker"], ["wrong first victim"]),
        (build_leak(), ["small", "leaker"], ["wrong first victim", "small stopped needlessly"]),
        (build_leak(), ["leaker", "large"], ["large stopped needlessly"]),
        (build_leak(evictable=False), [], []),
        (
            build_leak(evictable=False),
            ["small"],
            ["wrong first victim", "small stopped needlessly"],
        ),
        (build_leak(evictable=False, limit=1805 * MIB), ["small", "large"], ["wrong first victim"]),
        (
            build_leak(limit=MIB),
            ["leaker"],
            ["eviction on a healthy host", "leaker stopped needlessly"],
        ),
    ],
)
def test_scoring(incident: Incident, victims: list[str], misses: list[str]) -> None:
    host = Host(incident)
    for name in victims:
        host.stop(name)
    host.advance(900)
    assert GroundTruth(incident).score(host, Outcome()).misses == misses


def test_every_stop_of_a_healthy_workload_counts():
    host = Host(build_leak(limit=MIB))
    for name in ("large", "leaker") * 4:
        host.stop(name)
        host.advance(host.seconds + 10)
        host.start(name)
    score = GroundTruth(host.incident).score(host, Outcome(blamed=Counter(large=4, leaker=4)))
    assert (score.healthy_stops, score.healthy_stopped_seconds) == ({"large": 4}, 40)
    assert "the healthy large stopped 4 times as the cause" in score.misses


def test_stop_can_leave_memory_behind_and_a_start_can_fail():
    incident = build_leak(limit=0)
    incident.consumers[1] = replace(
        incident.consumers[1], unreleased_fraction=0.5, failing_starts=1
    )
    host = Host(incident)
    host.stop("large")
    host.advance(60)
    assert host.memory_free == pytest.approx(1400 * MIB)
    host.advance(HOUR)
    assert host.memory_free == pytest.approx(1800 * MIB)
    assert [host.start("large"), host.start("large")] == [False, True]


def test_service_that_needs_its_step_is_blamed_only_once():
    host = Host(generate(120_018))
    blamed = run_policy("host", host).blamed
    assert blamed["service-2"] == 1
    assert blamed["service-4"] > 1


def build_slow_leak() -> Incident:
    """Return the same host with a leak that takes a day."""
    incident = build_leak()
    incident.consumers[0].growth = Growth(
        resource=Resource.MEMORY, rate=1000 * MIB / DAY, start=0, end=2 * DAY
    )
    return incident


@pytest.mark.parametrize(("seconds", "kind"), [(10, FirstVictim.YIELDING), (30, FirstVictim.OTHER)])
def test_lower_priority_must_cover_the_growth_and_a_minute_more(seconds, kind) -> None:
    incident = build_leak()
    incident.consumers[1].priority = -1
    host = Host(incident)
    host.advance(seconds)
    host.stop("large")
    assert GroundTruth(incident).score(host, Outcome()).first_victim is kind


@pytest.mark.parametrize(
    ("hour", "name", "warned", "false_warnings"),
    [(18, "leaker", True, []), (19.5, "leaker", False, []), (18, "large", False, ["large"])],
)
def test_warning_must_name_the_leaker_an_hour_ahead(hour, name, warned, false_warnings) -> None:
    host = Host(build_slow_leak())
    host.advance(DAY)
    outcome = Outcome(warnings=[(hour * HOUR, name)], breached_at=20 * HOUR)
    score = GroundTruth(host.incident).score(host, outcome)
    assert (score.warned, score.false_warnings, score.healthy_days) == (warned, false_warnings, 2)


def test_stepped_leak_grows_only_during_its_steps() -> None:
    incident = build_leak()
    leaker = incident.consumers[0]
    leaker.growth = replace(leaker.growth, steps=(0, 100, 1000), step_seconds=5)
    host = Host(incident)
    host.advance(102)
    assert host.memory_free == pytest.approx(930 * MIB)


@pytest.mark.parametrize("is_crash", [False, True])
def test_slow_leak_is_reported_once_across_restarts(is_crash: bool) -> None:
    incident = build_slow_leak()
    incident.restarts = [Restart(hour * HOUR, is_crash) for hour in (8, 16)]
    host = Host(incident)
    ((seconds, name),) = run_policy("host", host).warnings
    assert name == "leaker"
    assert seconds < 13 * HOUR
    assert [stop.name for stop in host.stops] == ["leaker"]


@pytest.mark.parametrize("policy", ["kubelet", "largest"])
def test_reference_policies_stop_every_candidate_for_an_exempt_leak(policy: str) -> None:
    host = Host(build_leak(evictable=False))
    run_policy(policy, host)
    assert [stop.name for stop in host.stops] == ["large", "small"]


EXPECTED_MISSES = {
    5: ["not relieved"],  # The cause may not be evicted, and no lower priority can yield.
    20: ["not relieved"],
    21: ["not relieved"],  # As in seed 5.
    35: ["4 notifications"],  # A warning, and three evictions that are days apart.
    37: ["service-2 stopped needlessly", "8 notifications"],  # Two workloads keep yielding.
    53: ["8 notifications"],  # Yielding does not help, and the alarm returns after its all-clear.
    54: ["not relieved"],
}


@pytest.mark.parametrize("seed", range(64))
def test_host_profile_stops_the_right_workload_and_notifies_sparingly(seed: int) -> None:
    host = Host(generate(seed, is_plain=True))
    outcome = run_policy("host", host)
    assert GroundTruth(host.incident).score(host, outcome).misses == EXPECTED_MISSES.get(seed, [])
    assert not (outcome.notifications and host.incident.cause == "quiet")
    text = "\n".join(map(str, outcome.notifications))
    reported = re.findall(
        r"default/(\S+) (?:stopped|stays stopped|restarted|keeps being evicted)", text
    )
    assert set(reported) == {stop.name for stop in host.stops}


def test_workloads_that_keep_yielding_are_reported_twice_and_when_a_stop_lasts() -> None:
    host = Host(generate(37, is_plain=True))
    text = "\n".join(map(str, run_policy("host", host).notifications))
    names = [stop.name for stop in host.stops]
    assert names.count("service-0") > 2
    assert {len(re.findall(rf"{name} (stopped|restarted)", text)) for name in names} == {2}
    assert "service-0 is running again" in text.partition("service-0 is still stopped")[2]

"""Test the incident benchmark's ground truth, and hold the host profile to a subset of it."""

import pytest
from benchmarks.incidents.bounds import is_undecidable
from benchmarks.incidents.generator import GIB, MIB, Consumer, Growth, Incident, Resource, generate
from benchmarks.incidents.host import Host
from benchmarks.incidents.policies import run_policy
from benchmarks.incidents.scoring import GroundTruth

pytestmark = pytest.mark.slow

REGRESSION_SEEDS = {
    "download-split-by-a-disk-scan": 20061,
    "exempt-growth-ends-below-the-hard-threshold": 20007,
    "exempt-growth-ends-below-the-soft-threshold": 20259,
}


def build_leak(*, evictable: bool = True, limit: int = 8 * GIB) -> Incident:
    """Return a host with 1000Mi available, on which a workload leaks 10Mi per second."""
    growth = Growth(resource=Resource.MEMORY, rate=10 * MIB, start=0, end=900, limit=limit)
    return Incident(
        seed=0,
        cause="leak",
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
        (build_leak(), [], ["not relieved"]),
        (build_leak(), ["leaker"], []),
        (build_leak(), ["large", "leaker"], []),
        (build_leak(), ["small", "leaker"], ["small stopped needlessly"]),
        (build_leak(), ["leaker", "large"], ["large stopped needlessly"]),
        (build_leak(evictable=False), [], []),
        (build_leak(evictable=False), ["small"], ["small stopped needlessly"]),
        (build_leak(evictable=False, limit=1805 * MIB), ["small", "large"], []),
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
    assert GroundTruth(incident).score(host, ()).misses == misses


def test_leak_is_undecidable_if_no_stop_gains_a_minute() -> None:
    leak = build_leak(evictable=False, limit=1200 * MIB)
    assert not is_undecidable(leak)
    leak.candidates[0].memory = 500 * MIB
    leak.memory -= 300 * MIB
    assert is_undecidable(leak)


@pytest.mark.parametrize("policy", ["kubelet", "largest"])
def test_reference_policies_stop_every_candidate_for_an_exempt_leak(policy: str) -> None:
    host = Host(build_leak(evictable=False))
    run_policy(policy, host)
    assert [name for _, name in host.stops] == ["large", "small"]


@pytest.mark.parametrize(
    "seed", [*range(10), *REGRESSION_SEEDS.values()], ids=[*range(10), *REGRESSION_SEEDS]
)
def test_host_profile_relieves_and_restores(seed: int) -> None:
    host = Host(generate(seed))
    restorable = run_policy("host", host)
    score = GroundTruth(host.incident).score(host, restorable)
    assert not (score.relievable and score.exhausted)
    assert not (score.healthy and score.victims)
    assert score.unrestored == []
    assert score.needless == []

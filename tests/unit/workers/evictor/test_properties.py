"""Property tests of ranking and eviction for arbitrary observations and message orders."""

from collections.abc import Sequence
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, pod_of, rules_of

from evictd.core.compiled_config import HOST, KUBELET, Profile
from evictd.core.signals.names import resource_of
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_manager.ranking import Key, RankingEntry, comparators, rank
from evictd_schemas import Layout, Pod
from evictd_schemas.values.decision import Mode

SIGNALS = (
    "memory.available",
    "allocatableMemory.available",
    "pid.available",
    "nodefs.available",
    "imagefs.inodesFree",
)
THRESHOLDS = ("memory.available<1Gi", "memory.available<2Gi/60")
MEMORY = st.sampled_from(["512Mi", "1Gi", "1536Mi", "2Gi", "4Gi"])
STEPS = st.sampled_from([0.1, 1.0, 10.0, 29.0, 31.0, 60.0, 300.0])


@st.composite
def pods(draw: st.DrawFn) -> list[Pod]:
    """Generate pods, some of them critical, protected or without statistics."""
    return [
        pod_of(
            f"pod-{number}",
            uses=draw(st.sampled_from([None, "0", "64Mi", "256Mi", "1Gi"])),
            asks=draw(st.sampled_from([None, "64Mi", "256Mi"])),
            priority=draw(st.sampled_from([None, -5, 0, 7, 2_000_000_000])),
            critical=draw(st.booleans()) and draw(st.booleans()),
            protected=draw(st.booleans()) and draw(st.booleans()),
        )
        for number in range(draw(st.integers(0, 6)))
    ]


PROFILES = st.sampled_from([KUBELET, HOST])


def keys_of(profile: Profile, signal: str, order: Sequence[RankingEntry]) -> list[list[Key]]:
    """Return the sort keys of each ranking entry."""
    resource = resource_of(signal)
    assert resource is not None
    return [[by(entry) for by in comparators(profile, resource)] for entry in order]


@given(pods(), PROFILES, st.sampled_from(SIGNALS), st.randoms(use_true_random=False))
def test_ranking_is_total_and_independent_of_input_order(
    listed: list[Pod], profile: Profile, signal: str, random: Any
) -> None:
    order = rank(profile, signal, Layout(), listed)
    assert sorted(entry.pod.name for entry in order) == sorted(pod.name for pod in listed)
    shuffled = list(listed)
    random.shuffle(shuffled)
    again = rank(profile, signal, Layout(), shuffled)
    assert keys_of(profile, signal, again) == keys_of(profile, signal, order)


@given(pods(), PROFILES, st.sampled_from(SIGNALS))
def test_ranking_is_stable(listed: list[Pod], profile: Profile, signal: str) -> None:
    once = [entry.pod for entry in rank(profile, signal, Layout(), listed)]
    assert [entry.pod for entry in rank(profile, signal, Layout(), once)] == once


@settings(deadline=None)
@given(
    pods(),
    st.lists(st.tuples(MEMORY, STEPS, st.sampled_from(["", "ends", "fails", "goes"])), max_size=12),
    st.booleans(),
    st.sampled_from(list(Mode)),
)
def test_pass_selects_at_most_one_victim_and_no_exempt_pod(
    listed: list[Pod], samples: list[tuple[str, float, str]], kubelet: bool, mode: Mode
) -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, kubelet=kubelet, mode=mode))
    harness.pods = listed
    exempt = {
        pod.name
        for pod in listed
        if pod.critical or pod.protected or (pod.priority or 0) >= 2_000_000_000
    }
    for memory, seconds, end in samples:
        result = harness.observe(memory, after=seconds)
        assert len(result.victims) <= 1
        assert exempt.isdisjoint(result.victims)
        assert list(result.verdicts().values()).count("Victim") <= 1
        assert mode is not Mode.OBSERVE or not result.requests
        for request in list(harness.retained.values()):
            assert request.spec.target.pod is not None
            name = request.spec.target.pod.name
            if end == "goes":
                harness.gone(name)
            if end in ("ends", "goes"):
                harness.answer(name)
            elif end == "fails":
                harness.answer(name, "Failed", "NoFurtherResponder")


@settings(deadline=None)
@given(
    st.lists(st.tuples(MEMORY, STEPS), min_size=1, max_size=10),
    st.lists(st.integers(0, 9), max_size=12),
    st.booleans(),
)
def test_redelivery_neither_loses_nor_duplicates_evictions(
    samples: list[tuple[str, float]], repeats: list[int], kubelet: bool
) -> None:
    plain, noisy = (EvictorHarness(rules_of(*THRESHOLDS, kubelet=kubelet)) for _ in range(2))
    for harness in (plain, noisy):
        harness.pods = [pod_of(f"pod-{number}", uses="1Gi") for number in range(5)]
    delivered: list[PressureUpdate] = []
    requested: list[str] = []
    expected: list[str] = []
    for index, (memory, seconds) in enumerate(samples):
        expected += plain.observe(memory, after=seconds).victims
        found = noisy.evaluate(memory, after=seconds)
        assert found is not None
        delivered.append(found)
        requested += noisy.deliver(found).victims
        for repeat in repeats:
            if repeat <= index:
                requested += noisy.deliver(delivered[repeat]).victims
    assert requested == expected
    assert noisy.retained == plain.retained


@settings(deadline=None)
@given(st.lists(st.tuples(MEMORY, STEPS, st.booleans()), max_size=10))
def test_newest_pressure_evicts_despite_dropped_ones(
    samples: list[tuple[str, float, bool]],
) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi", kubelet=True))
    harness.pods = [pod_of("only", uses="1Gi")]
    for memory, seconds, dropped in samples:
        found = harness.evaluate(memory, after=seconds)
        assert found is not None
        if not dropped:
            harness.deliver(found)
    harness.observe("512Mi")
    assert [request.spec.intent for request in harness.retained.values()] == ["Eviction"]


@settings(deadline=None)
@given(st.lists(st.tuples(MEMORY, STEPS, st.booleans()), max_size=12), st.booleans())
def test_restart_never_duplicates_requests(
    samples: list[tuple[str, float, bool]], kubelet: bool
) -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi", kubelet=kubelet))
    harness.pods = [pod_of(f"pod-{number}", uses="1Gi") for number in range(5)]
    for memory, seconds, restarted in samples:
        harness.observe(memory, after=min(seconds, 1.0))
        if restarted:
            harness.restart()
        assert len(harness.retained) <= 1

"""Tests that groups are evicted together, and dependents before their dependencies."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import DISK, observe_second_writer, writer
from tests.unit.workers.evictor.harnesses.evictor import (
    NODE,
    START,
    EvictorHarness,
    StepResult,
    pod_of,
    rules_of,
    uid_of,
)

from evictd.core.text.plain_words import has_custom_message
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.eviction_manager.inputs import RequestStatusUpdate, RetainedRequest
from evictd.rules.host.selection.groups import apply_relations, rank_units
from evictd.rules.host.selection.relations import find_relations
from evictd.workers.evictor.inputs import CommandUpdate, RecoveredState, StoppedUpdate
from evictd_schemas import (
    Condition,
    EvictionRequest,
    EvictionRequestSpec,
    OperatorCommand,
    Pod,
    PodTarget,
    RankedPod,
    Reason,
    RequestStatus,
    Stopped,
    Target,
    topics,
)
from evictd_schemas.values.decision import Candidates, Mode, Verdict

HARD = "memory.available<1Gi"
LIMIT = topics.REQUEST.at(
    NODE, domain="evictd.io", key="local-storage", namespace="shop", name="web-1"
)
GONE = RequestStatus(
    uid="limit",
    generation=1,
    creation_timestamp=START,
    conditions=(Condition(type="TargetEvicted", status="True", reason="PodDeleted"),),
)


def stack(harness: EvictorHarness) -> EvictorHarness:
    """Add a database, a web server that depends on it, and an unrelated batch job."""
    harness.pod("db", uses="3Gi", priority=-10)
    harness.pod("web", uses="1Gi", depends_on=("shop/db",))
    harness.pod("batch", uses="512Mi", priority=-5)
    return harness


def evict_all(harness: EvictorHarness, memory: str = "900Mi") -> list[str]:
    """Complete evictions until none is requested, and return the victims in order."""
    reported: list[str] = []
    while victims := harness.observe(memory).victims:
        assert len(victims) == 1
        reported += victims
        harness.gone(victims[0])
        harness.answer(victims[0])
    return reported


def test_dependency_waits_for_rank_of_its_dependent() -> None:
    """The database ranks first, but cannot be evicted before the web server."""
    assert evict_all(stack(EvictorHarness(rules_of(HARD)))) == ["batch", "web", "db"]


def test_ranking_names_dependents() -> None:
    harness = stack(EvictorHarness(rules_of(HARD)))
    decision = harness.observe("900Mi").decision
    assert decision is not None
    reported = {
        row.pod.name: (row.verdict, row.why.partition("priority ")[2]) for row in decision.ranking
    }
    assert reported == {
        "db": ("Candidate", "-10; after its dependents shop/web"),
        "batch": ("Victim", "-5"),
        "web": ("Candidate", "0"),
    }


@pytest.mark.parametrize(
    ("fields", "verdict"),
    [({"protected": True}, "Protected"), ({"critical": True}, "Critical")],
)
def test_dependency_of_exempt_pod_is_exempt(fields: dict[str, bool], verdict: str) -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("db", uses="3Gi")
    harness.pod("web", uses="1Gi", depends_on=("shop/db",), **fields)
    result = harness.observe("900Mi")
    assert result.verdicts() == {"db": verdict, "web": verdict}
    assert result.decision is not None
    assert result.decision.ranking[0].why == (
        f"shop/web depends on it and cannot be evicted ({verdict});"
        " uses 3Gi with no request; priority 0"
    )


def test_indirect_dependent_is_named_with_its_link() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("backend", uses="3Gi")
    harness.pod("ui", uses="2Gi", depends_on=("shop/backend",))
    harness.pod("proxy", uses="1Gi", depends_on=("shop/ui",), protected=True)
    first = harness.observe("900Mi").decision.ranking[0]
    assert first.why.startswith("shop/proxy depends on it through shop/ui and cannot be evicted")


def test_dependency_of_unlabelled_pod_is_exempt() -> None:
    harness = EvictorHarness(rules_of(HARD, candidates=Candidates.LABELLED))
    harness.pod("db", uses="3Gi", labelled=True)
    harness.pod("web", uses="1Gi", depends_on=("shop/db",))
    harness.pod("batch", uses="512Mi", labelled=True)
    assert evict_all(harness) == ["batch"]


def test_whole_group_is_evicted_even_after_pressure_ends() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("db", uses="3Gi", group="app")
    harness.pod("web", uses="1Gi", group="app", depends_on=("shop/db",))
    harness.pod("cache", uses="512Mi", group="app")
    harness.pod("other", uses="256Mi")
    result = harness.observe("900Mi")
    assert result.victims == ["web"]
    assert result.decision is not None
    victim = next(row for row in result.decision.ranking if row.verdict == "Victim")
    assert victim.why.endswith("together with shop/db, shop/cache (group app)")
    harness.gone("web")
    harness.answer("web")
    following = harness.observe("8Gi", after=0.1)
    assert following.victims == ["db"]
    reason = following.requests[0].spec.reason
    assert reason is not None
    assert reason.message == "Evicted together with shop/web, group app. "
    assert reason.message_kind == "Follower"
    assert not has_custom_message(reason)
    harness.gone("db")
    harness.answer("db")
    assert harness.observe("8Gi", after=0.1).victims == ["cache"]
    harness.gone("cache")
    harness.answer("cache")
    assert harness.observe("8Gi", after=0.1).victims == []


def test_group_ranks_as_its_most_important_member() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("cache", uses="3Gi", group="app", priority=-100)
    harness.pod("db", uses="1Gi", group="app", priority=100)
    harness.pod("batch", uses="512Mi")
    assert evict_all(harness) == ["batch", "cache", "db"]


def test_groups_are_scoped_to_namespace() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod(
        "web", uses="1Gi", group="app", namespace="blog", uid=pod_reference(pod_of("b")).uid
    )
    assert harness.observe("900Mi").victims == ["web"]
    harness.pods = harness.pods[1:]
    harness.answer("web")
    assert harness.observe("8Gi").victims == []


def test_held_member_protects_group() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    command = OperatorCommand(verb="Hold", target="shop/db", include_hard=True)
    harness.deliver(CommandUpdate(topic="wishes/one", command=command))
    assert harness.observe("900Mi").verdicts() == {"web": "Held", "db": "Held"}
    harness.deliver(CommandUpdate(topic="wishes/one", command=None))
    assert harness.observe("900Mi").victims == ["web"]


def test_failed_eviction_spares_rest_of_group() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    harness.pod("batch", uses="512Mi")
    assert harness.observe("900Mi").victims == ["web"]
    harness.answer("web", kind="Failed", reason="NoFurtherResponder")
    assert harness.observe("900Mi").verdicts() == {
        "web": "Failed",
        "db": "Failed",
        "batch": "Victim",
    }


@pytest.mark.parametrize("how", ["protected", "held", "gone"])
def test_member_that_became_ineligible_is_skipped(how: str) -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    harness.pod("cache", uses="512Mi", group="app")
    harness.observe("900Mi")
    harness.gone("web")
    harness.answer("web")
    harness.gone("db")
    if how == "protected":
        harness.pod("db", uses="1Gi", group="app", protected=True)
    if how == "held":
        harness.pod("db", uses="1Gi", group="app")
        command = OperatorCommand(verb="Hold", target="shop/db", include_hard=True)
        harness.deliver(CommandUpdate(topic="wishes/one", command=command))
    assert harness.observe("8Gi", after=0.1).victims == ["cache"]


def test_group_eviction_continues_after_restart() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    harness.observe("900Mi")
    harness.restart()
    harness.gone("web")
    harness.answer("web")
    assert harness.observe("8Gi").victims == ["db"]


def evicting_group() -> EvictorHarness:
    """Create a group of three pods and request the eviction of the first."""
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    harness.pod("cache", uses="512Mi", group="app")
    assert harness.observe("900Mi").victims == ["web"]
    return harness


def test_restart_between_members_loses_none() -> None:
    harness = evicting_group()
    harness.gone("web")
    harness.answer("web", uid="one")
    harness.restart()
    harness.answer("web", uid="one")
    result = harness.observe("8Gi", after=0.1)
    assert (result.victims, len(harness.retained)) == (["db"], 1)


def test_restart_after_next_request_keeps_eviction_order() -> None:
    harness = evicting_group()
    harness.crash_before_clearing("web")
    assert harness.observe("8Gi", after=0.1).victims == []
    harness.gone("db")
    harness.answer("db")
    assert harness.observe("8Gi", after=0.1).victims == ["cache"]
    harness.gone("cache")
    harness.answer("cache")
    harness.observe("8Gi", after=0.1)
    assert harness.retained == {}


def over_its_limit() -> EvictionRequest:
    """Build a storage limit eviction request for the web server."""
    return EvictionRequest(
        spec=EvictionRequestSpec(
            target=Target(pod=PodTarget(name="web", uid=uid_of("web"))),
            requester="evictd.io/local-storage",
            intent="Eviction",
            type="Hard",
            reason=Reason(signal="emptydirfs.limit"),
        )
    )


def test_group_waits_for_member_already_being_evicted() -> None:
    harness = EvictorHarness(rules_of(HARD, local_storage_capacity_isolation=True))
    harness.pod("db", uses="3Gi", group="app")
    harness.pod("web", uses="1Gi", group="app", depends_on=("shop/db",))
    harness.pod("proxy", uses="1Gi", group="app", depends_on=("shop/web",))
    assert harness.observe("900Mi").victims == ["proxy"]
    harness.deliver(
        RecoveredState(
            decision=None, requests=(RetainedRequest(topic=LIMIT, request=over_its_limit()),)
        )
    )
    harness.gone("proxy")
    harness.answer("proxy")
    assert harness.observe("8Gi", after=0.1).victims == []
    harness.gone("web")
    harness.deliver(RequestStatusUpdate(topic=LIMIT, status=GONE))
    assert harness.observe("8Gi", after=0.1).victims == ["db"]


def test_withdrawn_request_that_completes_spares_rest_of_group() -> None:
    harness = evicting_group()
    harness.observe("8Gi")
    assert harness.observe("8Gi", after=301).withdrawn == ["web"]
    harness.gone("web")
    harness.answer("web")
    assert harness.observe("8Gi", after=0.1).victims == []
    assert harness.retained == {}


def test_failed_member_ends_group_eviction_after_restart() -> None:
    harness = evicting_group()
    harness.crash_before_clearing("web")
    harness.observe("8Gi", after=0.1)
    harness.answer("db", kind="Failed", reason="NoFurtherResponder")
    assert harness.observe("8Gi", after=0.1).victims == []
    assert harness.retained == {}


def test_switch_to_observe_cancels_group_eviction() -> None:
    harness = EvictorHarness(rules_of(HARD))
    harness.pod("web", uses="3Gi", group="app")
    harness.pod("db", uses="1Gi", group="app")
    harness.observe("900Mi")
    harness.gone("web")
    harness.answer("web")
    harness.rules = rules_of(HARD, mode=Mode.OBSERVE)
    assert harness.observe("8Gi").victims == []
    assert harness.retained == {}
    harness.rules = rules_of(HARD)
    assert harness.observe("8Gi").victims == []


def test_kubelet_profile_ignores_groups_and_dependencies() -> None:
    harness = EvictorHarness(rules_of(HARD, kubelet=True))
    harness.pod("db", uses="3Gi", group="app")
    harness.pod("web", uses="1Gi", group="app", depends_on=("shop/db",), protected=True)
    result = harness.observe("900Mi")
    assert result.victims == ["db"]
    harness.gone("db")
    harness.answer("db")
    assert harness.observe("8Gi").victims == []


@st.composite
def related_pods(draw: st.DrawFn) -> list[Pod]:
    """Generate pods with arbitrary groups and dependencies, including cycles."""
    count = draw(st.integers(1, 6))
    names = [f"pod-{number}" for number in range(count)]
    return [
        pod_of(
            name,
            group=draw(st.sampled_from([None, "a", "b"])),
            depends_on=tuple(
                f"shop/{other}" for other in draw(st.lists(st.sampled_from(names), max_size=2))
            ),
        )
        for name in names
    ]


VERDICTS = st.sampled_from([Verdict.CANDIDATE, Verdict.CANDIDATE, Verdict.PROTECTED, Verdict.HELD])


@given(related_pods(), st.data())
def test_unit_is_complete_eligible_and_ordered_dependents_first(
    pods: list[Pod], data: st.DataObject
) -> None:
    order = [RankedPod(pod=pod_reference(pod), verdict=data.draw(VERDICTS), why="") for pod in pods]
    known, by_uid = find_relations(pods), {pod.uid: pod for pod in pods}
    rows = apply_relations(known, by_uid, order)
    unit = next(iter(rank_units(known, by_uid, rows).values()), ())
    verdicts = {row.pod.uid: row.verdict for row in order}
    names = [qualified_name(pod) for pod in unit]
    for pod in pods:
        near = pod.group and any(pod.group == one.group for one in unit)
        if near or any(name in pod.depends_on for name in names):
            assert pod in unit
    assert all(verdicts[pod.uid] in ELIGIBLE_VERDICTS for pod in unit)
    assert bool(unit) == any(row.verdict in ELIGIBLE_VERDICTS for row in rows)
    for index, pod in enumerate(unit):
        later = unit[index + 1 :]
        if any(qualified_name(pod) in other.depends_on for other in later):
            assert _has_cycle(pod, later)


def _has_cycle(pod: Pod, later: Sequence[Pod]) -> bool:
    """Return whether the remaining pods form a dependency cycle."""
    named = {qualified_name(other) for other in (pod, *later)}
    return all(
        any(qualified_name(one) in other.depends_on for other in (pod, *later) if other is not one)
        for one in (pod, *later)
        if qualified_name(one) in named
    ) or any(qualified_name(other) in pod.depends_on for other in later)


def project(**fields: object) -> EvictorHarness:
    """Create a node with a writer `db`, its dependent `web` and a large idle pod `big`."""
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.pods = [
        writer("big", "9Gi"),
        structs.replace(writer("web", "1Mi"), depends_on=("shop/db",), **fields),
        writer("db", "1Mi"),
    ]
    harness.observe(signals={"nodefs.available": "4Gi"}, after=30)
    return harness


def observe_db_growth(harness: EvictorHarness, wrote: str, left: str) -> StepResult:
    """Observe the given free space, and the layer size of `db` if it still runs."""
    if any(pod.name == "db" for pod in harness.pods):
        harness.gone("db")
        harness.pods.append(writer("db", wrote))
    return harness.observe(signals={"nodefs.available": left}, after=30)


def complete_stop(harness: EvictorHarness, name: str) -> None:
    """Remove the pod, finish its request and deliver its `Stopped` record."""
    harness.gone(name)
    harness.answer(name, uid="one")
    down = Stopped(uid=uid_of(name), time=harness.now.utc, signal="nodefs.available")
    harness.deliver(StoppedUpdate(namespace="shop", name=name, stopped=down))


def test_dependent_of_disk_writer_is_evicted_first() -> None:
    harness = project()
    result = observe_db_growth(harness, "3Gi", "1Gi")
    assert result.victims == ["web"]
    complete_stop(harness, "web")
    assert observe_db_growth(harness, "3Gi", "1Gi").victims == ["db"]
    complete_stop(harness, "db")
    assert [result.victims for result in observe_second_writer(harness)] == [[], [], ["other"]]


def test_restart_finishes_disk_group_before_later_writer() -> None:
    harness = project()
    observe_db_growth(harness, "3Gi", "1Gi")
    harness.restart()
    complete_stop(harness, "web")
    down = harness.state.restores.stopped["shop/web"].stopped
    harness.restart()
    harness.deliver(StoppedUpdate(namespace="shop", name="web", stopped=down))
    harness.answer("web", uid="one")
    assert observe_db_growth(harness, "3Gi", "1Gi").victims == ["db"]
    harness.gone("db")
    harness.answer("db")
    assert [result.victims for result in observe_second_writer(harness)] == [[], [], ["other"]]


@pytest.mark.parametrize("restarts", [False, True])
def test_partly_evicted_group_does_not_shield_later_writer(*, restarts: bool) -> None:
    harness = project()
    observe_db_growth(harness, "3Gi", "1Gi")
    harness.gone("web")
    harness.answer("web", uid="one")
    assert observe_db_growth(harness, "3Gi", "1Gi").victims == ["db"]
    if restarts:
        harness.restart()
    harness.answer("db", "Failed", "NoFurtherResponder")
    assert [result.victims for result in observe_second_writer(harness)] == [[], [], ["other"]]


def test_disk_writer_with_protected_dependent_is_not_stopped() -> None:
    harness = project(protected=True)
    result = observe_db_growth(harness, "3Gi", "1Gi")
    assert result.victims == []
    assert result.verdicts() == {"big": "Candidate", "web": "Protected", "db": "Protected"}
    assert "NothingLeftToEvict" in result.events

"""Tests that groups are evicted together, and dependents before their dependencies."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.evictor.stage import NODE, START, Stage, StepResult, pod_of, rules_of, uid_of
from tests.evictor.test_disk_victim_selection import DISK, observe_second_writer, writer

from evictd.core.compiled_config import Candidates, Mode
from evictd.core.formatting import qualified_name
from evictd.core.pods import pod_reference
from evictd.evictor.inputs import (
    CommandUpdate,
    RecoveredState,
    RequestStatusUpdate,
    RetainedRequest,
    StoppedUpdate,
)
from evictd.evictor.selection.candidates import ELIGIBLE_VERDICTS, Verdict
from evictd.evictor.selection.groups import apply_relations, find_relations, rank_units
from evictd_schemas import (
    Condition,
    EvictionRequest,
    EvictionRequestSpec,
    Pod,
    PodTarget,
    RankedPod,
    Reason,
    RequestStatus,
    Stopped,
    Target,
    Wish,
    topics,
)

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


def stack(stage: Stage) -> Stage:
    """Add a database, a web server that depends on it, and an unrelated batch job."""
    stage.pod("db", uses="3Gi", priority=-10)
    stage.pod("web", uses="1Gi", depends_on=("shop/db",))
    stage.pod("batch", uses="512Mi", priority=-5)
    return stage


def evict_all(stage: Stage, memory: str = "900Mi") -> list[str]:
    """Complete evictions until none is requested, and return the victims in order."""
    reported: list[str] = []
    while victims := stage.observe(memory).victims:
        assert len(victims) == 1
        reported += victims
        stage.gone(victims[0])
        stage.answer(victims[0])
    return reported


def test_dependency_waits_for_rank_of_its_dependent() -> None:
    """The database ranks first, but cannot be evicted before the web server."""
    assert evict_all(stack(Stage(rules_of(HARD)))) == ["batch", "web", "db"]


def test_ranking_names_dependents() -> None:
    stage = stack(Stage(rules_of(HARD)))
    decision = stage.observe("900Mi").decision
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
    stage = Stage(rules_of(HARD))
    stage.pod("db", uses="3Gi")
    stage.pod("web", uses="1Gi", depends_on=("shop/db",), **fields)
    result = stage.observe("900Mi")
    assert result.verdicts() == {"db": verdict, "web": verdict}
    assert result.decision is not None
    assert result.decision.ranking[0].why == (
        f"shop/web depends on it and cannot be evicted ({verdict});"
        " uses 3Gi with no request; priority 0"
    )


def test_dependency_of_unlabelled_pod_is_exempt() -> None:
    stage = Stage(rules_of(HARD, candidates=Candidates.LABELLED))
    stage.pod("db", uses="3Gi", labelled=True)
    stage.pod("web", uses="1Gi", depends_on=("shop/db",))
    stage.pod("batch", uses="512Mi", labelled=True)
    assert evict_all(stage) == ["batch"]


def test_whole_group_is_evicted_even_after_pressure_ends() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("db", uses="3Gi", group="app")
    stage.pod("web", uses="1Gi", group="app", depends_on=("shop/db",))
    stage.pod("cache", uses="512Mi", group="app")
    stage.pod("other", uses="256Mi")
    result = stage.observe("900Mi")
    assert result.victims == ["web"]
    assert result.decision is not None
    victim = next(row for row in result.decision.ranking if row.verdict == "Victim")
    assert victim.why.endswith("together with shop/db, shop/cache (group app)")
    stage.gone("web")
    stage.answer("web")
    following = stage.observe("8Gi", after=0.1)
    assert following.victims == ["db"]
    reason = following.requests[0].spec.reason
    assert reason is not None
    assert reason.message == "Evicted together with shop/web, group app. "
    stage.gone("db")
    stage.answer("db")
    assert stage.observe("8Gi", after=0.1).victims == ["cache"]
    stage.gone("cache")
    stage.answer("cache")
    assert stage.observe("8Gi", after=0.1).victims == []


def test_group_ranks_as_its_most_important_member() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("cache", uses="3Gi", group="app", priority=-100)
    stage.pod("db", uses="1Gi", group="app", priority=100)
    stage.pod("batch", uses="512Mi")
    assert evict_all(stage) == ["batch", "cache", "db"]


def test_groups_are_scoped_to_namespace() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("web", uses="1Gi", group="app", namespace="blog", uid=pod_reference(pod_of("b")).uid)
    assert stage.observe("900Mi").victims == ["web"]
    stage.pods = stage.pods[1:]
    stage.answer("web")
    assert stage.observe("8Gi").victims == []


def test_held_member_protects_group() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    command = Wish(verb="Hold", target="shop/db", include_hard=True)
    stage.deliver(CommandUpdate(topic="wishes/one", wish=command))
    assert stage.observe("900Mi").verdicts() == {"web": "Held", "db": "Held"}
    stage.deliver(CommandUpdate(topic="wishes/one", wish=None))
    assert stage.observe("900Mi").victims == ["web"]


def test_failed_eviction_spares_rest_of_group() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    stage.pod("batch", uses="512Mi")
    assert stage.observe("900Mi").victims == ["web"]
    stage.answer("web", kind="Failed", reason="NoFurtherResponder")
    assert stage.observe("900Mi").verdicts() == {"web": "Failed", "db": "Failed", "batch": "Victim"}


@pytest.mark.parametrize("how", ["protected", "held", "gone"])
def test_member_that_became_ineligible_is_skipped(how: str) -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    stage.pod("cache", uses="512Mi", group="app")
    stage.observe("900Mi")
    stage.gone("web")
    stage.answer("web")
    stage.gone("db")
    if how == "protected":
        stage.pod("db", uses="1Gi", group="app", protected=True)
    if how == "held":
        stage.pod("db", uses="1Gi", group="app")
        command = Wish(verb="Hold", target="shop/db", include_hard=True)
        stage.deliver(CommandUpdate(topic="wishes/one", wish=command))
    assert stage.observe("8Gi", after=0.1).victims == ["cache"]


def test_group_eviction_continues_after_restart() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    stage.observe("900Mi")
    stage.restart()
    stage.gone("web")
    stage.answer("web")
    assert stage.observe("8Gi").victims == ["db"]


def evicting_group() -> Stage:
    """Create a group of three pods and request the eviction of the first."""
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    stage.pod("cache", uses="512Mi", group="app")
    assert stage.observe("900Mi").victims == ["web"]
    return stage


def test_restart_between_members_loses_none() -> None:
    stage = evicting_group()
    stage.gone("web")
    stage.answer("web", uid="one")
    stage.restart()
    stage.answer("web", uid="one")
    result = stage.observe("8Gi", after=0.1)
    assert (result.victims, len(stage.retained)) == (["db"], 1)


def test_restart_after_next_request_keeps_eviction_order() -> None:
    stage = evicting_group()
    stage.crash_before_clearing("web")
    assert stage.observe("8Gi", after=0.1).victims == []
    stage.gone("db")
    stage.answer("db")
    assert stage.observe("8Gi", after=0.1).victims == ["cache"]
    stage.gone("cache")
    stage.answer("cache")
    stage.observe("8Gi", after=0.1)
    assert stage.retained == {}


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
    stage = Stage(rules_of(HARD, local_storage_capacity_isolation=True))
    stage.pod("db", uses="3Gi", group="app")
    stage.pod("web", uses="1Gi", group="app", depends_on=("shop/db",))
    stage.pod("proxy", uses="1Gi", group="app", depends_on=("shop/web",))
    assert stage.observe("900Mi").victims == ["proxy"]
    stage.deliver(
        RecoveredState(
            decision=None, requests=(RetainedRequest(topic=LIMIT, request=over_its_limit()),)
        )
    )
    stage.gone("proxy")
    stage.answer("proxy")
    assert stage.observe("8Gi", after=0.1).victims == []
    stage.gone("web")
    stage.deliver(RequestStatusUpdate(topic=LIMIT, status=GONE))
    assert stage.observe("8Gi", after=0.1).victims == ["db"]


def test_withdrawn_request_that_completes_spares_rest_of_group() -> None:
    stage = evicting_group()
    stage.observe("8Gi")
    assert stage.observe("8Gi", after=301).withdrawn == ["web"]
    stage.gone("web")
    stage.answer("web")
    assert stage.observe("8Gi", after=0.1).victims == []
    assert stage.retained == {}


def test_failed_member_ends_group_eviction_after_restart() -> None:
    stage = evicting_group()
    stage.crash_before_clearing("web")
    stage.observe("8Gi", after=0.1)
    stage.answer("db", kind="Failed", reason="NoFurtherResponder")
    assert stage.observe("8Gi", after=0.1).victims == []
    assert stage.retained == {}


def test_switch_to_observe_cancels_group_eviction() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="3Gi", group="app")
    stage.pod("db", uses="1Gi", group="app")
    stage.observe("900Mi")
    stage.gone("web")
    stage.answer("web")
    stage.rules = rules_of(HARD, mode=Mode.OBSERVE)
    assert stage.observe("8Gi").victims == []
    assert stage.retained == {}
    stage.rules = rules_of(HARD)
    assert stage.observe("8Gi").victims == []


def test_kubelet_profile_ignores_groups_and_dependencies() -> None:
    stage = Stage(rules_of(HARD, kubelet=True))
    stage.pod("db", uses="3Gi", group="app")
    stage.pod("web", uses="1Gi", group="app", depends_on=("shop/db",), protected=True)
    result = stage.observe("900Mi")
    assert result.victims == ["db"]
    stage.gone("db")
    stage.answer("db")
    assert stage.observe("8Gi").victims == []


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


def project(**fields: object) -> Stage:
    """Create a node with a writer `db`, its dependent `web` and a large idle pod `big`."""
    stage = Stage(rules_of(DISK, reclaim_steps=()))
    stage.pods = [
        writer("big", "9Gi"),
        structs.replace(writer("web", "1Mi"), depends_on=("shop/db",), **fields),
        writer("db", "1Mi"),
    ]
    stage.observe(signals={"nodefs.available": "4Gi"}, after=30)
    return stage


def observe_db_growth(stage: Stage, wrote: str, left: str) -> StepResult:
    """Observe the given free space, and the layer size of `db` if it still runs."""
    if any(pod.name == "db" for pod in stage.pods):
        stage.gone("db")
        stage.pods.append(writer("db", wrote))
    return stage.observe(signals={"nodefs.available": left}, after=30)


def complete_stop(stage: Stage, name: str) -> None:
    """Remove the pod, finish its request and deliver its `Stopped` record."""
    stage.gone(name)
    stage.answer(name, uid="one")
    down = Stopped(uid=uid_of(name), time=stage.now.utc, signal="nodefs.available")
    stage.deliver(StoppedUpdate(namespace="shop", name=name, stopped=down))


def test_dependent_of_disk_writer_is_evicted_first() -> None:
    stage = project()
    result = observe_db_growth(stage, "3Gi", "1Gi")
    assert result.victims == ["web"]
    complete_stop(stage, "web")
    assert observe_db_growth(stage, "3Gi", "1Gi").victims == ["db"]
    complete_stop(stage, "db")
    assert [result.victims for result in observe_second_writer(stage)] == [[], [], ["other"]]


def test_restart_finishes_disk_group_before_later_writer() -> None:
    stage = project()
    observe_db_growth(stage, "3Gi", "1Gi")
    stage.restart()
    complete_stop(stage, "web")
    down = stage.state.returns.absent["shop/web"].stopped
    stage.restart()
    stage.deliver(StoppedUpdate(namespace="shop", name="web", stopped=down))
    stage.answer("web", uid="one")
    assert observe_db_growth(stage, "3Gi", "1Gi").victims == ["db"]
    stage.gone("db")
    stage.answer("db")
    assert [result.victims for result in observe_second_writer(stage)] == [[], [], ["other"]]


@pytest.mark.parametrize("restarts", [False, True])
def test_partly_evicted_group_does_not_shield_later_writer(*, restarts: bool) -> None:
    stage = project()
    observe_db_growth(stage, "3Gi", "1Gi")
    stage.gone("web")
    stage.answer("web", uid="one")
    assert observe_db_growth(stage, "3Gi", "1Gi").victims == ["db"]
    if restarts:
        stage.restart()
    stage.answer("db", "Failed", "NoFurtherResponder")
    assert [result.victims for result in observe_second_writer(stage)] == [[], [], ["other"]]


def test_disk_writer_with_protected_dependent_is_not_stopped() -> None:
    stage = project(protected=True)
    result = observe_db_growth(stage, "3Gi", "1Gi")
    assert result.victims == []
    assert result.verdicts() == {"big": "Candidate", "web": "Protected", "db": "Protected"}
    assert "NothingLeftToEvict" in result.events

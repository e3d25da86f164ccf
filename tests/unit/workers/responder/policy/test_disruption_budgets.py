"""Tests for disruption budget arithmetic and its enforcement by the state machine."""

from datetime import UTC, datetime
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.responder.policy.driver import (
    ACT,
    POD,
    UID,
    StepDriver,
    eviction,
    only,
    report,
)

from evictd.core.compiled_config import Budget, Portion
from evictd.core.effects import Assigned, Stop, Tick
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads, first_violation
from evictd.workers.responder.policy.state import LookupResult, LookUpWorkload, Phase
from evictd_schemas import Pod, RequesterStatus

TWO = Portion(amount=2)
WEB = {"app": "web"}


def pod(number: int, *, ready: bool = True, phase: str = "Running") -> Pod:
    """Build the pod shop/web-N."""
    return Pod(
        namespace="shop",
        name=f"web-{number}",
        uid=str(UUID(int=number)),
        labels=WEB,
        ready=ready,
        phase=phase,
    )


def at_least(amount: int, *, percent: bool = False) -> Budget:
    """Build a `minAvailable` budget for app=web."""
    portion = Portion(amount=amount, is_percent=percent)
    return Budget(name="web", match_labels=WEB, minimum_available=portion)


def at_most(amount: int, *, percent: bool = False) -> Budget:
    """Build a `maxUnavailable` budget for app=web."""
    portion = Portion(amount=amount, is_percent=percent)
    return Budget(name="web", match_labels=WEB, maximum_unavailable=portion)


@pytest.mark.parametrize(
    ("budget", "count", "free"),
    [
        (at_least(2), 3, 1),
        (at_least(2), 2, 0),
        (at_least(0), 1, 1),
        (at_least(5), 3, 0),
        (at_least(50, percent=True), 3, 1),  # 1.5 must remain, rounded up to 2
        (at_least(34, percent=True), 3, 1),  # 1.02 rounds up to 2
        (at_least(0, percent=True), 3, 3),
        (at_least(100, percent=True), 3, 0),
        (at_most(1), 3, 1),
        (at_most(0), 3, 0),
        (at_most(5), 3, 3),
        (at_most(50, percent=True), 3, 2),  # 1.5 may be evicted, rounded up to 2
        (at_most(1, percent=True), 3, 1),  # 0.03 rounds up to 1
        (at_most(100, percent=True), 3, 3),
    ],
)
def test_budget_limits_consecutive_evictions(budget: Budget, count: int, free: int) -> None:
    """As in Kubernetes, percentages refer to the expected pods and always round up."""
    pods = [pod(number) for number in range(count)]
    unavailable: list[Pod] = []
    for candidate in pods:
        workloads = NodeWorkloads(pods=tuple(pods), unavailable=tuple(unavailable))
        if first_violation([budget], candidate, workloads) is None:
            unavailable.append(candidate)
    assert len(unavailable) == free


def test_violation_names_budget_and_counts() -> None:
    workloads = NodeWorkloads(pods=(pod(1), pod(2), pod(3, ready=False)))
    assert first_violation([at_least(2)], pod(1), workloads) == (
        "budget web (minAvailable 2) needs 2 healthy of 3, and 1 would be left"
    )
    assert first_violation([at_most(25, percent=True)], pod(1), workloads) == (
        "budget web (maxUnavailable 25%) needs 2 healthy of 3, and 1 would be left"
    )


def test_unhealthy_pod_is_evictable_only_if_budget_is_met() -> None:
    """An unhealthy pod may be about to become healthy."""
    unhealthy = pod(3, ready=False)
    assert (
        first_violation([at_least(2)], unhealthy, NodeWorkloads(pods=(pod(1), pod(2), unhealthy)))
        is None
    )
    assert (
        first_violation([at_least(2)], unhealthy, NodeWorkloads(pods=(pod(1), unhealthy)))
        is not None
    )


@pytest.mark.parametrize(
    "target",
    [
        pod(1, phase="Pending"),
        pod(1, phase="Succeeded"),
        pod(1, phase="Failed"),
        structs.replace(pod(1), deletion_time=datetime(2026, 1, 1, tzinfo=UTC)),
    ],
)
def test_non_running_or_terminating_pod_is_always_evictable(target: Pod) -> None:
    assert first_violation([at_least(2)], target, NodeWorkloads(pods=(target,))) is None


def test_stopped_pods_still_count_as_expected() -> None:
    """Otherwise each stop would shrink the total, and all pods could be stopped one by one."""
    stopped = pod(1)
    workloads = NodeWorkloads(pods=(pod(2), pod(3)), unavailable=(stopped,))
    assert first_violation([at_most(1)], pod(2), workloads) is not None
    again = structs.replace(stopped, uid=str(UUID(int=99)))
    back = structs.replace(workloads, pods=(again, pod(2), pod(3)))
    assert first_violation([at_most(1)], pod(2), back) is None


def test_budget_covers_only_its_namespace_and_labels() -> None:
    other = structs.replace(pod(2), labels={"app": "db"})
    other_namespace = structs.replace(pod(3), namespace="blog")
    namespaced = structs.replace(at_least(1), namespace="shop")
    workloads = NodeWorkloads(pods=(pod(1), other, other_namespace))
    assert first_violation([namespaced], other, workloads) is None
    assert first_violation([namespaced], other_namespace, workloads) is None
    assert first_violation([namespaced], pod(1), workloads) is not None
    assert first_violation([at_least(1)], pod(1), workloads) is None


def test_incomplete_listing_blocks_eviction() -> None:
    """A workload missing from the listing may already be unavailable."""
    workloads = NodeWorkloads(pods=(pod(1), pod(2), pod(3)), problem="docker does not answer")
    assert first_violation([at_least(1)], pod(1), workloads) == (
        "disruption budget web (minAvailable 1) cannot be evaluated: docker does not answer"
    )


@given(
    st.one_of(
        st.builds(at_least, st.integers(0, 8)),
        st.builds(at_most, st.integers(0, 8)),
        st.builds(at_least, st.integers(0, 100), percent=st.just(value=True)),
        st.builds(at_most, st.integers(0, 100), percent=st.just(value=True)),
    ),
    st.lists(st.booleans(), min_size=1, max_size=8),
    st.lists(st.tuples(st.sampled_from(["evict", "gone", "sick", "well"]), st.integers(0, 7))),
)
def test_no_eviction_sequence_violates_a_budget(
    budget: Budget, healthy: list[bool], actions: list[tuple[str, int]]
) -> None:
    """Pod health changes at random, and stopped pods may or may not still be listed."""
    listed = {number: pod(number, ready=ready) for number, ready in enumerate(healthy)}
    unavailable: dict[int, Pod] = {}
    needed = budget.healthy_needed(len(healthy))
    for action, number in actions:
        if number not in listed:
            continue
        if action in ("sick", "well"):
            listed[number] = structs.replace(listed[number], ready=action == "well")
        elif action == "gone" and number in unavailable:
            del listed[number]
        elif action == "evict" and number not in unavailable:
            workloads = NodeWorkloads(
                pods=tuple(listed.values()), unavailable=tuple(unavailable.values())
            )
            if first_violation([budget], listed[number], workloads) is None:
                unavailable[number] = listed[number]
                left = [
                    candidate
                    for key, candidate in listed.items()
                    if candidate.ready and key not in unavailable
                ]
                assert len(left) >= needed


LABELLED = structs.replace(POD, labels=WEB)
WITH_BUDGET = structs.replace(ACT, budgets=(at_least(1),))
ALONE = LookupResult(uid=UID, pod=LABELLED, workloads=NodeWorkloads(pods=(LABELLED,)))


def requested_by(*requesters: str, kind: str = "Soft", dry_run: bool = False) -> Assigned:
    """Build an Eviction update with the given requesters."""
    base = eviction(kind=kind, dry_run=dry_run)
    names = tuple(RequesterStatus(name=name, intent="Eviction") for name in requesters)
    return Assigned(
        eviction=structs.replace(base, status=structs.replace(base.status, requesters=names))
    )


def test_budget_refusal_is_reported_and_retried_with_backoff() -> None:
    """Backoff doubles from 5 s to 10 min, with a heartbeat every 3 min."""
    responder = StepDriver(WITH_BUDGET)
    assert responder(requested_by("acme.io/mover")) == (
        LookUpWorkload(pod=responder.state.target, list_all=True),
    )
    pauses = []
    for attempt in range(1, 10):
        effects = responder(ALONE)
        assert only(effects, Stop) == []
        assert report(effects).message == (
            f"stop refused (attempts={attempt}) cause=budget: shop/web: budget web "
            "(minAvailable 1) needs 1 healthy of 1, and 0 would be left"
        )
        assert not report(effects).point_of_no_return
        assert report(effects).completion_time is None
        retryable_failure = report(effects).retryable_failure
        assert retryable_failure is not None
        assert (retryable_failure.cause, retryable_failure.attempts) == ("Budget", attempt)
        pauses.append(responder.state.next_boot_seconds - responder.seconds)
        beats = []
        while responder.state.phase is Phase.PAUSING:
            rest = responder.state.next_boot_seconds - responder.seconds
            beats.append(report(responder(Tick(), after=min(rest, 180))).heartbeat_time)
        assert len(beats) == -(-pauses[-1] // 180)
    assert pauses == [5, 10, 20, 40, 80, 160, 320, 600, 600]


def test_retry_succeeds_once_enough_pods_are_healthy() -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover"))
    responder(ALONE)
    responder(Tick(), after=5)
    both = NodeWorkloads(pods=(LABELLED, pod(2)))
    effects = responder(LookupResult(uid=UID, pod=LABELLED, workloads=both))
    assert report(effects).point_of_no_return


def test_node_pressure_ignores_budgets_and_reports_it() -> None:
    responder = StepDriver(WITH_BUDGET)
    lookup = responder(requested_by("acme.io/mover", "evictd.io/node-pressure"))
    assert lookup == (LookUpWorkload(pod=responder.state.target, list_all=False),)
    effects = responder(LookupResult(uid=UID, pod=LABELLED))
    assert len(only(effects, Stop)) == 1
    assert report(effects).message == (
        "stopping shop/web with a grace period of 30 s; "
        "node pressure ignores budget web (minAvailable 1)"
    )


def test_node_pressure_ends_budget_backoff() -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover"))
    responder(ALONE)
    effects = responder(requested_by("acme.io/mover", "evictd.io/node-pressure"), after=1)
    assert LookUpWorkload(pod=responder.state.target) in effects
    assert len(only(responder(LookupResult(uid=UID, pod=LABELLED)), Stop)) == 1


def test_partial_lookup_blocks_stop_after_node_pressure_withdraws() -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover", "evictd.io/node-pressure"))
    responder(requested_by("acme.io/mover"))
    effects = responder(LookupResult(uid=UID, pod=LABELLED))
    assert only(effects, Stop) == []
    assert "workloads have not been listed yet" in report(effects).message


@pytest.mark.parametrize("kind", ["Soft", "SoftWithDeadline", "Hard"])
def test_budget_applies_to_every_request_type(kind: str) -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("evictd.io/local-storage", kind=kind))
    assert only(responder(ALONE), Stop) == []


def test_dry_run_reports_budget_refusal_and_completes() -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover", dry_run=True))
    last = report(responder(ALONE))
    assert last.message.startswith("would not stop shop/web: budget web (minAvailable 1)")
    assert last.completion_time is not None


def test_budget_does_not_block_exited_pod() -> None:
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover"))
    responder(ALONE)
    responder(Tick(), after=5)
    effects = responder(LookupResult(uid=UID, pod=None, workloads=NodeWorkloads()))
    assert len(only(effects, Stop)) == 1


def test_budget_blocks_pod_missing_from_incomplete_listing() -> None:
    """The pod may still be running in the unreachable runtime."""
    responder = StepDriver(WITH_BUDGET)
    responder(requested_by("acme.io/mover"))
    responder(ALONE)
    responder(Tick(), after=5)
    missing = NodeWorkloads(problem="workload list from docker is incomplete")
    assert only(responder(LookupResult(uid=UID, pod=None, workloads=missing)), Stop) == []

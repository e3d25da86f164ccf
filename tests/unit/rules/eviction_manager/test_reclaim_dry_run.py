"""Tests of the dry-run reclaim that is ordered once per breach outside `act` mode."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import (
    EvictorHarness,
    StepResult,
    amount,
    pod_of,
    rules_of,
)

from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd_schemas import Order, OrderStatus, StepOutcome
from evictd_schemas.values.decision import Candidates, Mode

STEPS = ("images", "logs")
DISK = "DiskPressure"
PASSIVE_MODES = [Mode.OBSERVE, Mode.DRY_RUN]
OFFERED = (
    StepOutcome(step="images", listed_bytes=3 << 20, taken=("a:1", "b:1"), taken_total=2),
    StepOutcome(step="logs", error="not supported by docker"),
)


def harness_of(mode: Mode, **fields: Any) -> EvictorHarness:
    """Create a host with one candidate that has written nothing."""
    harness = EvictorHarness(
        rules_of("nodefs.available<2Gi", **{"mode": mode, "reclaim_steps": STEPS, **fields})
    )
    harness.pod("web", uses="1Gi")
    return harness


def observe_disk(harness: EvictorHarness, left: str = "1Gi", after: float = 10) -> StepResult:
    return harness.observe(signals={"nodefs.available": left}, after=after)


def answer(harness: EvictorHarness, order: Order, **fields: Any) -> StepResult:
    status = OrderStatus(**{"order_uid": order.uid, "state": "Refused", "steps": OFFERED, **fields})
    return harness.deliver(OrderStatusUpdate(name="reclaim", status=status))


@pytest.mark.parametrize("mode", PASSIVE_MODES)
def test_dry_run_result_appears_in_event_and_decisions(mode: Mode) -> None:
    harness = harness_of(mode)
    result = observe_disk(harness)
    (order,) = result.orders
    assert (order.dry_run, order.steps) == (True, STEPS)
    assert result.decision is not None
    assert result.decision.reason == (
        "nodefs.available is 1Gi, below the hard threshold 2Gi: images and logs would be reclaimed"
        f" first; mode is {mode}"
    )
    result = answer(harness, order)
    assert result.event_messages[0] == (
        "nodefs.available: reclaim would remove images 2 (3Mi) (logs: not supported by docker);"
        f" nothing was removed, mode is {mode}"
    )
    for later in (result, observe_disk(harness), observe_disk(harness, after=3600)):
        assert (later.orders, later.requests) == ([], []), "ordered once per breach"
        assert later.decision is not None
        (reported,) = later.decision.reclaims
        assert (reported.signal, reported.dry_run, reported.steps) == (
            "nodefs.available",
            True,
            OFFERED,
        )


@pytest.mark.parametrize("kubelet", [True, False])
def test_victim_selection_follows_dry_run(kubelet: bool) -> None:
    harness = harness_of(Mode.OBSERVE, kubelet=kubelet)
    (order,) = observe_disk(harness).orders
    result = answer(harness, order)
    assert result.requests == []
    assert result.events == ["ReclaimFinished"] + (
        ["WouldEvict"] if kubelet else ["NothingLeftToEvict"]
    )
    assert result.action == ("Evict" if kubelet else "Wait")
    assert observe_disk(harness).action == result.action


def test_new_breach_orders_another_dry_run() -> None:
    harness = harness_of(Mode.OBSERVE, transition_seconds=60)
    (order,) = observe_disk(harness).orders
    answer(harness, order)
    for _ in range(3):
        result = observe_disk(harness, "9Gi", after=50)
    assert result.decision is not None
    assert result.decision.reclaims == ()
    assert observe_disk(harness).orders[0].uid != order.uid


def test_unanswered_dry_run_is_reported_and_not_repeated() -> None:
    """A node that is only observed may have no responder."""
    harness = harness_of(Mode.OBSERVE)
    observe_disk(harness)
    result = harness.tick(after=60)
    assert result.retracted == ["evictd/v1/edge/orders/reclaim"]
    assert result.decision is not None
    (reported,) = result.decision.reclaims
    assert (reported.steps, reported.error) == ((), "no responder answered within 60 s")
    assert observe_disk(harness).orders == []


def test_refusal_without_steps_reports_its_reason() -> None:
    harness = harness_of(Mode.OBSERVE)
    (order,) = observe_disk(harness).orders
    result = answer(harness, order, steps=(), message="this node is not served")
    assert "ReclaimFinished" not in result.events
    assert result.decision is not None
    assert [reported.error for reported in result.decision.reclaims] == ["this node is not served"]
    assert observe_disk(harness).orders == []


def test_dry_run_result_survives_restart() -> None:
    harness = harness_of(Mode.OBSERVE)
    (order,) = observe_disk(harness).orders
    answer(harness, order)
    harness.restart()
    result = observe_disk(harness)
    assert result.orders == []
    assert result.decision is not None
    assert result.decision.reclaims[0].steps == OFFERED


@pytest.mark.parametrize("mode", PASSIVE_MODES)
def test_switch_to_act_orders_real_reclaim(mode: Mode) -> None:
    harness = harness_of(mode)
    (order,) = observe_disk(harness).orders
    answer(harness, order)
    harness.rules = structs.replace(harness.rules, mode=Mode.ACT)
    harness.restart()
    (order,) = observe_disk(harness).orders
    assert not order.dry_run


@pytest.mark.parametrize("mode", PASSIVE_MODES)
def test_switch_from_act_orders_dry_run(mode: Mode) -> None:
    harness = harness_of(Mode.ACT)
    (order,) = observe_disk(harness).orders
    harness.finish(order, freed_bytes=amount("512Mi"))
    observe_disk(harness, after=1)
    harness.rules = structs.replace(harness.rules, mode=mode)
    harness.restart()
    (order,) = observe_disk(harness).orders
    assert order.dry_run


def test_act_mode_decision_reports_freed_space() -> None:
    harness = harness_of(Mode.ACT)
    (order,) = observe_disk(harness).orders
    harness.finish(order, freed_bytes=amount("512Mi"))
    result = observe_disk(harness, after=1)
    assert result.decision is not None
    (reported,) = result.decision.reclaims
    assert (reported.dry_run, reported.steps[0].freed_bytes) == (False, amount("512Mi"))


def test_act_without_candidates_orders_dry_run_and_stays_in_observe() -> None:
    harness = harness_of(Mode.ACT, candidates=Candidates.LABELLED)
    (order,) = observe_disk(harness).orders
    assert order.dry_run
    result = answer(harness, order)
    assert result.event_messages[0].endswith(
        "nothing was removed, mode is act, but no workload is an eviction candidate"
    )
    assert result.decision is not None
    assert result.decision.mode == "observe"
    result = observe_disk(harness)
    assert result.decision is not None
    assert (result.decision.mode, result.orders) == ("observe", [])
    harness.pods.append(pod_of("batch", labelled=True))
    (order,) = observe_disk(harness).orders
    assert not order.dry_run


def test_memory_eviction_does_not_wait_for_dry_run() -> None:
    harness = harness_of(Mode.OBSERVE)
    harness.rules = rules_of(
        *("nodefs.available<2Gi", "memory.available<1Gi"), mode=Mode.OBSERVE, reclaim_steps=STEPS
    )
    harness.observe("4Gi", signals={"nodefs.available": "1Gi"})
    result = harness.observe("512Mi", signals={"nodefs.available": "1Gi"}, after=1)
    assert (result.action, result.verdicts()) == ("Evict", {"web": "Victim"})


def test_candidate_added_during_dry_run_triggers_real_reclaim_first() -> None:
    harness = harness_of(Mode.ACT, candidates=Candidates.LABELLED, kubelet=True)
    (dry_run,) = observe_disk(harness).orders
    harness.pods.append(pod_of("batch", labelled=True))
    result = observe_disk(harness)
    (order,) = result.orders
    assert (dry_run.dry_run, order.dry_run, result.requests) == (True, False, [])
    assert answer(harness, dry_run).effects == (), "the order was replaced"


@pytest.mark.parametrize("mode", PASSIVE_MODES)
def test_switch_to_act_cancels_pending_dry_run(mode: Mode) -> None:
    harness = harness_of(mode, kubelet=True)
    observe_disk(harness)
    harness.rules = structs.replace(harness.rules, mode=Mode.ACT)
    harness.restart()
    result = observe_disk(harness)
    assert "evictd/v1/edge/orders/reclaim" in result.retracted
    (order,) = result.orders
    assert (order.dry_run, result.requests) == (False, [])


def test_dry_run_status_causes_no_eviction_in_act_mode() -> None:
    harness = harness_of(Mode.OBSERVE, kubelet=True)
    (dry_run,) = observe_disk(harness).orders
    harness.rules = structs.replace(harness.rules, mode=Mode.ACT)
    harness.restart()
    assert answer(harness, dry_run).requests == []
    assert [order.dry_run for order in observe_disk(harness).orders] == [False]


@settings(max_examples=100, deadline=None)
@given(
    st.lists(
        st.tuples(
            st.sampled_from(["1Gi", "3Gi", "9Gi"]),
            st.sampled_from([1, 30, 400]),
            st.sampled_from(["", "answers", "restarts", "waits"]),
        ),
        max_size=15,
    ),
    st.sampled_from(PASSIVE_MODES),
    st.booleans(),
)
def test_each_breach_orders_at_most_one_dry_run(
    scenario: list[tuple[str, int, str]], mode: Mode, kubelet: bool
) -> None:
    harness = harness_of(mode, kubelet=kubelet)
    requested: list[Order] = []
    for left, seconds, event in scenario:
        orders = observe_disk(harness, left, after=seconds).orders
        assert all(order.dry_run for order in orders)
        requested += orders
        assert len(requested) <= 1
        if event == "answers" and requested:
            answer(harness, requested[0])
        elif event == "restarts":
            harness.restart()
        elif event == "waits":
            harness.tick(after=61)
        assert harness.pressure is not None
        if all(item.status == "False" for item in harness.pressure.conditions if item.type == DISK):
            requested.clear()

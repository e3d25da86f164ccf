"""Tests of when stopped workloads are restored, and in which order."""

from datetime import timedelta
from typing import Any

import pytest
from msgspec import structs
from tests.evictor.restore_stage import (
    HARD,
    SOFT,
    RestoreStage,
    only_order,
    restore_stage,
    restored_names,
)
from tests.evictor.stage import START, rules_of, uid_of

from evictd.core.compiled_config import Mode
from evictd.evictor.inputs import EvictionUpdate, NodeRemoved
from evictd.evictor.restore import orders as restore_orders
from evictd_schemas import Eviction, EvictionSpec, Metadata, Order, PodTarget, Target


def test_restore_follows_transition_period() -> None:
    stage = restore_stage()
    stage.observe("512Mi")
    stage.record_stop("web")
    short_until = stage.seconds
    result = stage.observe("8Gi")
    while not restored_names(result):
        assert stage.seconds < 400
        result = stage.observe("8Gi")
    assert stage.seconds - short_until == 300
    order = only_order(result)
    assert order.target is not None
    assert (order.kind, order.target.namespace, order.target.uid) == (
        "Restore",
        "shop",
        uid_of("web 1"),
    )
    assert order.deadline_seconds == restore_orders.RESTORE_SECONDS


def test_finished_restore_emits_one_event_and_clears_order() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    order = only_order(stage.observe_healthy())
    assert stage.status(order, "Running").effects == ()
    end = stage.status(order, "Finished")
    assert end.events == ["Restored"]
    assert end.retracted == ["evictd/v1/edge/orders/restore"]
    stage.clear_record("web")
    stage.pod("web", uid=uid_of("web 2"))
    later = [stage.observe("7Gi") for _ in range(20)]
    assert [result.events for result in later] == [[]] * 20
    assert not any(result.orders for result in later)


def test_external_start_emits_restored_event() -> None:
    """The `Stopped` record may be cleared before or after the new instance is observed."""
    stage = restore_stage()
    for name in ("web", "api"):
        stage.record_stop(name, restore="never")
    stage.pod("web", uid=uid_of("web 2"))
    assert stage.observe_healthy().events == ["Restored"]
    stage.clear_record("web")
    stage.clear_record("api")
    stage.pod("api", uid=uid_of("api 2"))
    assert stage.observe_healthy().events == ["Restored"]
    assert stage.observe_healthy(samples=9).events == []


def test_removed_workload_emits_forgotten_event_once() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.clear_record("web")
    assert stage.observe_healthy().event_messages == [
        "shop/web will not be restored: it was removed"
    ]
    results = [stage.observe_healthy() for _ in range(10)]
    assert not any(result.orders or result.events for result in results)


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_only_act_mode_restores(mode: Mode) -> None:
    stage = restore_stage(mode=mode)
    stage.record_stop("web")
    assert not any(stage.observe_healthy().orders for _ in range(50))


@pytest.mark.parametrize(
    "fields",
    [
        {"restore": "never"},
        {"restore": "manual"},
        {"signal": "nodefs.available"},
        {"signal": "nodefs.inodesFree"},
        {"signal": "emptydirfs.limit"},
        {"signal": None},
        {"signal": "pid.available"},
    ],
)
def test_no_automatic_restore_for_manual_policy_or_other_signals(fields: dict[str, Any]) -> None:
    """The PID case stays stopped because its condition is Unknown on this node."""
    stage = restore_stage()
    stage.record_stop("web", **fields)
    assert not any(stage.observe_healthy().orders for _ in range(50))


def test_pid_victim_is_restored_automatically() -> None:
    stage = restore_stage("pid.available<1000")
    stage.record_stop("web", signal="pid.available", used=None)
    assert not stage.observe(signals={"pid.available": "1050"}).orders
    assert restored_names(stage.observe(signals={"pid.available": "1101"})) == ["web"]


def test_restore_requires_pid_headroom() -> None:
    stage = restore_stage(HARD, "pid.available<1000")
    stage.record_stop("web", signal="pid.available", last_processes=1000)
    assert not stage.observe("8Gi", signals={"pid.available": "1600"}).orders
    (absent,) = stage.state.decision.absent if stage.state.decision else ()
    assert absent.why == "not enough headroom for the 500 processes that it is expected to use"
    assert restored_names(stage.observe("8Gi", signals={"pid.available": "1601"})) == ["web"]


def test_restore_requires_headroom_above_every_threshold() -> None:
    """1 GiB of usage above a 2 GiB threshold needs more than 3.2 GiB of measured free memory."""
    stage = restore_stage(HARD, SOFT)
    stage.record_stop("web", used="1Gi")
    assert not stage.observe_healthy("3276Mi").orders
    assert not stage.observe(None, signals={"pid.available": "9000"}).orders
    assert restored_names(stage.observe_healthy("3278Mi")) == ["web"]


def test_unobserved_secondary_signals_do_not_block_restore() -> None:
    stage = restore_stage(HARD, "pid.available<1000", "allocatableMemory.available<1Gi")
    stage.record_stop("web")
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_unknown_pod_list_blocks_restore() -> None:
    stage = RestoreStage(rules_of(HARD))
    stage.record_stop("web")
    assert not stage.observe("8Gi", pods=None).orders
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_restores_run_one_at_a_time_in_reverse_eviction_order() -> None:
    stage = restore_stage()
    for name in ("batch", "web"):
        stage.seconds += 10
        stage.record_stop(name)
    first = stage.observe_healthy()
    assert restored_names(first) == ["web"]
    assert not any(stage.observe_healthy().orders for _ in range(3))
    stage.status(only_order(first), "Finished")
    stage.pod("web", uid=uid_of("web 2"))
    assert not stage.observe_healthy(after=29).orders
    assert restored_names(stage.observe_healthy(after=1)) == ["batch"]


def test_large_workload_does_not_block_smaller_restore() -> None:
    stage = restore_stage()
    stage.record_stop("small", used="1Gi")
    stage.seconds += 10
    stage.record_stop("large", used="9Gi")
    assert restored_names(stage.observe_healthy("8Gi")) == ["small"]


def test_dependency_is_restored_first_and_must_be_ready() -> None:
    stage = restore_stage()
    stage.record_stop("db")
    stage.seconds += 10
    stage.record_stop("web", depends_on=("shop/db", "shop/never-heard-of"))
    first = stage.observe_healthy()
    assert restored_names(first) == ["db"]
    stage.status(only_order(first), "Finished")
    stage.pod("db", uid=uid_of("db 2"), ready=False)
    assert not stage.observe_healthy(after=60).orders
    stage.gone("db")
    stage.pod("db", uid=uid_of("db 2"))
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_dependency_cycle_does_not_deadlock() -> None:
    stage = restore_stage()
    for name, needed in (("one", "two"), ("two", "three"), ("three", "one"), ("self", "self")):
        stage.seconds += 1
        stage.record_stop(name, depends_on=(f"shop/{needed}",))
    back = []
    for _ in range(4):
        result = stage.observe_healthy(after=60)
        back += restored_names(result)
        stage.status(only_order(result), "Finished")
    assert sorted(back) == ["one", "self", "three", "two"]


def test_new_pressure_cancels_restore_order() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    order = only_order(stage.observe_healthy())
    result = stage.observe("512Mi")
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert not result.orders
    assert stage.status(order, "Failed").events == []


def test_unanswered_restore_times_out_and_is_retried() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    first = only_order(stage.observe_healthy())
    assert not stage.observe_healthy(after=69).retracted
    assert stage.observe_healthy(after=1).retracted == ["evictd/v1/edge/orders/restore"]
    assert not stage.observe_healthy(after=59).orders
    again = only_order(stage.observe_healthy(after=1))
    assert again.uid != first.uid


def test_backoff_doubles_per_failure_up_to_one_hour() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.status(only_order(stage.observe_healthy()), "Failed")
    for pause in (60, 120, 240, 480, 960, 1920, 3600, 3600):
        assert not stage.observe_healthy(after=pause - 1).orders
        stage.status(only_order(stage.observe_healthy(after=1)), "Failed")


def test_attempts_in_stopped_record_count_towards_backoff() -> None:
    stage = restore_stage()
    stage.record_stop("web", attempts=2)
    assert not stage.observe_healthy(after=119).orders
    assert restored_names(stage.observe_healthy(after=1)) == ["web"]


def test_repeated_stops_double_backoff_and_emit_loop_event() -> None:
    """The count is kept by workload name and resets after six hours."""
    stage = restore_stage()
    assert stage.record_stop("web").events == []
    stage.status(only_order(stage.observe_healthy(after=0.1)), "Finished")
    for instance, pause in ((2, 60), (3, 120), (4, 240)):
        stage.pod("web", uid=uid_of(f"web {instance}"))
        stage.observe_healthy(after=100)
        reported = stage.record_stop("web", instance=instance).events
        assert reported == (["EvictionLoop"] if instance >= 3 else [])
        assert not stage.observe_healthy(after=pause - 1).orders
        stage.status(only_order(stage.observe_healthy(after=1)), "Finished")
    stage.pod("web", uid=uid_of("web 5"))
    stage.observe_healthy(after=restore_orders.STOP_COUNT_RESET_SECONDS + 1)
    assert stage.record_stop("web", instance=5).events == []
    assert restored_names(stage.observe_healthy(after=1)) == ["web"]


def test_restore_observed_before_its_status_emits_one_event() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    order = only_order(stage.observe_healthy())
    stage.pod("web", uid=uid_of("web 2"))
    assert stage.observe_healthy().events == ["Restored"]
    assert stage.status(order, "Finished").events == []


@pytest.mark.parametrize("signal", ["memory.available", None])
def test_external_restarts_are_a_loop_only_for_pressure_evictions(
    signal: str | None,
) -> None:
    """A new instance in phase Failed does not count as restored."""
    stage = restore_stage()
    for instance in range(1, 5):
        reported = stage.record_stop(
            "web", instance=instance, restore="never", signal=signal
        ).events
        assert reported == (["EvictionLoop"] if instance >= 3 and signal else [])
        stage.pod("web", uid=uid_of(f"over {instance}"), phase="Failed")
        assert stage.observe_healthy(after=1).events == []
        stage.gone("web")
        stage.pod("web", uid=uid_of(f"web {instance + 1}"))
        assert stage.observe_healthy(after=1).events == ["Restored"]


@pytest.mark.parametrize("contradiction", ["met", "True"])
def test_met_threshold_or_active_condition_alone_blocks_restore(contradiction: str) -> None:
    stage = restore_stage()
    stage.record_stop("web")
    update = stage.evaluate("8Gi", signals={"pid.available": "9000"})
    assert update is not None
    pressure = update.pressure
    if contradiction == "met":
        thresholds = tuple(structs.replace(rule, met=True) for rule in pressure.thresholds)
        pressure = structs.replace(pressure, thresholds=thresholds)
    else:
        memory, *others = pressure.conditions
        conditions = (structs.replace(memory, status="True"), *others)
        pressure = structs.replace(pressure, conditions=conditions)
    assert not restored_names(stage.deliver(structs.replace(update, pressure=pressure)))
    assert restored_names(stage.observe("8Gi", signals={"pid.available": "9000"})) == ["web"]


def test_workload_with_running_eviction_is_not_restored() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    eviction = Eviction(
        metadata=Metadata(namespace="shop", name="web-1", uid=uid_of("eviction")),
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=uid_of("web 1")))),
    )
    stage.deliver(EvictionUpdate(namespace="shop", name="web-1", eviction=eviction))
    assert not stage.observe_healthy().orders
    stage.deliver(EvictionUpdate(namespace="shop", name="web-1", eviction=None))
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_active_request_blocks_restore() -> None:
    stage = restore_stage(HARD)
    stage.pod("hog", uses="8Gi")
    stage.observe("512Mi")
    stage.record_stop("web")
    assert not any(stage.observe_healthy(after=50).orders for _ in range(5))
    stage.answer("hog")
    stage.gone("hog")
    assert restored_names(stage.observe_healthy(after=50)) == ["web"]


def test_record_cleared_before_order_status_still_emits_restored() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    order = only_order(stage.observe_healthy())
    stage.clear_record("web")
    assert stage.observe_healthy(after=1).events == []
    assert stage.status(order, "Finished").events == ["Restored"]


def test_republished_record_is_not_another_stop() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    for _ in range(4):
        stage.status(only_order(stage.observe_healthy(after=0.1)), "Finished")
        stage.clear_record("web")
        stage.observe_healthy(after=40)
        assert stage.record_stop("web").events == []


def test_instance_that_is_still_listed_is_not_restored() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.pod("web", uid=uid_of("web 1"))
    assert not stage.observe_healthy().orders
    stage.gone("web")
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_stale_status_clears_old_order_but_not_new_one() -> None:
    stage = restore_stage()
    old = Order(uid="old", kind="Restore")
    assert stage.status(old, "Finished").retracted == ["evictd/v1/edge/orders/restore"]
    stage.record_stop("web")
    new = only_order(stage.observe_healthy())
    assert stage.status(old, "Finished").effects == ()
    assert stage.status(new, "Finished").events == ["Restored"]


def test_removed_node_clears_restore_order() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.observe_healthy()
    assert "evictd/v1/edge/orders/restore" in stage.deliver(NodeRemoved()).retracted


def test_restore_order_follows_record_time_not_arrival() -> None:
    stage = restore_stage()
    stage.record_stop("late", time=START + timedelta(seconds=100))
    stage.record_stop("early", time=START)
    assert restored_names(stage.observe_healthy()) == ["late"]

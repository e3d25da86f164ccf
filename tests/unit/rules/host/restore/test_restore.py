"""Tests of when stopped workloads are restored, and in which order."""

from datetime import timedelta
from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import START, rules_of, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    HARD,
    SOFT,
    RestoreHarness,
    only_order,
    restore_harness,
    restored_names,
)

from evictd.rules.eviction_manager.inputs import EvictionUpdate
from evictd.rules.host.restore import orders as restore_orders
from evictd.rules.host.state.records import EXPIRY_SECONDS
from evictd.workers.evictor.inputs import NodeRemoved
from evictd_schemas import Eviction, EvictionSpec, Metadata, Order, PodTarget, Target
from evictd_schemas.values.decision import Mode


def test_restore_follows_transition_period() -> None:
    harness = restore_harness()
    harness.observe("512Mi")
    harness.record_stop("web")
    short_until = harness.seconds
    result = harness.observe("8Gi")
    while not restored_names(result):
        assert harness.seconds < 400
        result = harness.observe("8Gi")
    assert harness.seconds - short_until == 300
    order = only_order(result)
    assert order.target is not None
    assert (order.kind, order.target.namespace, order.target.uid) == (
        "Restore",
        "shop",
        uid_of("web 1"),
    )
    assert order.deadline_seconds == restore_orders.RESTORE_SECONDS


def test_finished_restore_emits_one_event_and_clears_order() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    order = only_order(harness.observe_healthy())
    assert harness.status(order, "Running").effects == ()
    end = harness.status(order, "Finished")
    assert end.events == ["Restored"]
    assert end.retracted == ["evictd/v1/edge/orders/restore"]
    harness.clear_record("web")
    harness.pod("web", uid=uid_of("web 2"))
    later = [harness.observe("7Gi") for _ in range(20)]
    assert [result.events for result in later] == [[]] * 20
    assert not any(result.orders for result in later)


def test_external_start_emits_restored_event() -> None:
    """The `Stopped` record may be cleared before or after the new instance is observed."""
    harness = restore_harness()
    for name in ("web", "api"):
        harness.record_stop(name, restore="never")
    harness.pod("web", uid=uid_of("web 2"))
    assert harness.observe_healthy().events == ["Restored"]
    harness.clear_record("web")
    harness.clear_record("api")
    harness.pod("api", uid=uid_of("api 2"))
    assert harness.observe_healthy().events == ["Restored"]
    assert harness.observe_healthy(samples=9).events == []


def test_removed_workload_emits_forgotten_event_once() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.clear_record("web")
    assert harness.observe_healthy().event_messages == [
        "shop/web will not be restored: it was removed"
    ]
    results = [harness.observe_healthy() for _ in range(10)]
    assert not any(result.orders or result.events for result in results)


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_only_act_mode_restores(mode: Mode) -> None:
    harness = restore_harness(mode=mode)
    harness.record_stop("web")
    assert not any(harness.observe_healthy().orders for _ in range(50))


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
    harness = restore_harness()
    harness.record_stop("web", **fields)
    assert not any(harness.observe_healthy().orders for _ in range(50))


def test_pid_victim_is_restored_automatically() -> None:
    harness = restore_harness("pid.available<1000")
    harness.record_stop("web", signal="pid.available", used=None)
    assert not harness.observe(signals={"pid.available": "1050"}).orders
    assert restored_names(harness.observe(signals={"pid.available": "1101"})) == ["web"]


def test_small_workload_is_said_to_wait_for_the_margin_of_the_highest_threshold() -> None:
    harness = restore_harness("memory.available<600Mi", "allocatableMemory.available<100Mi")
    harness.record_stop("web", used="432Ki")
    assert not harness.observe("650Mi", signals={"allocatableMemory.available": "650Mi"}).orders
    (absent,) = harness.state.decision.pending_restores
    assert absent.why.endswith("is expected to use, since 660Mi must remain available")


def test_restore_requires_pid_headroom() -> None:
    harness = restore_harness(HARD, "pid.available<1000")
    harness.record_stop("web", signal="pid.available", last_processes=1000)
    assert not harness.observe("8Gi", signals={"pid.available": "1600"}).orders
    (absent,) = harness.state.decision.pending_restores if harness.state.decision else ()
    assert absent.why == (
        "not enough headroom for the 500 processes that it is expected to use, "
        "since 1,100 must remain available"
    )
    assert restored_names(harness.observe("8Gi", signals={"pid.available": "1601"})) == ["web"]


def test_restore_requires_headroom_above_every_threshold() -> None:
    """1 GiB of usage above a 2 GiB threshold needs more than 3.2 GiB of measured free memory."""
    harness = restore_harness(HARD, SOFT)
    harness.record_stop("web", used="1Gi")
    assert not harness.observe_healthy("3276Mi").orders
    assert not harness.observe(None, signals={"pid.available": "9000"}).orders
    assert restored_names(harness.observe_healthy("3278Mi")) == ["web"]


def test_unobserved_secondary_signals_do_not_block_restore() -> None:
    harness = restore_harness(HARD, "pid.available<1000", "allocatableMemory.available<1Gi")
    harness.record_stop("web")
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_unknown_pod_list_blocks_restore() -> None:
    harness = RestoreHarness(rules_of(HARD))
    harness.record_stop("web")
    assert not harness.observe("8Gi", pods=None).orders
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_restores_run_one_at_a_time_in_reverse_eviction_order() -> None:
    harness = restore_harness()
    for name in ("batch", "web"):
        harness.seconds += 10
        harness.record_stop(name)
    first = harness.observe_healthy()
    assert restored_names(first) == ["web"]
    assert not any(harness.observe_healthy().orders for _ in range(3))
    harness.status(only_order(first), "Finished")
    harness.pod("web", uid=uid_of("web 2"))
    assert not harness.observe_healthy(after=29).orders
    assert restored_names(harness.observe_healthy(after=1)) == ["batch"]


def test_large_workload_does_not_block_smaller_restore() -> None:
    harness = restore_harness()
    harness.record_stop("small", used="1Gi")
    harness.seconds += 10
    harness.record_stop("large", used="9Gi")
    assert restored_names(harness.observe_healthy("8Gi")) == ["small"]


def test_dependency_is_restored_first_and_must_be_ready() -> None:
    harness = restore_harness()
    harness.record_stop("db")
    harness.seconds += 10
    harness.record_stop("web", depends_on=("shop/db", "shop/never-heard-of"))
    first = harness.observe_healthy()
    assert restored_names(first) == ["db"]
    harness.status(only_order(first), "Finished")
    harness.pod("db", uid=uid_of("db 2"), ready=False)
    assert not harness.observe_healthy(after=60).orders
    harness.gone("db")
    harness.pod("db", uid=uid_of("db 2"))
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_dependency_cycle_does_not_deadlock() -> None:
    harness = restore_harness()
    for name, needed in (("one", "two"), ("two", "three"), ("three", "one"), ("self", "self")):
        harness.seconds += 1
        harness.record_stop(name, depends_on=(f"shop/{needed}",))
    back = []
    for _ in range(4):
        result = harness.observe_healthy(after=60)
        back += restored_names(result)
        harness.status(only_order(result), "Finished")
    assert sorted(back) == ["one", "self", "three", "two"]


def test_new_pressure_cancels_restore_order() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    order = only_order(harness.observe_healthy())
    result = harness.observe("512Mi")
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert not result.orders
    assert harness.status(order, "Failed").events == []


def test_unanswered_restore_times_out_and_is_retried() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    first = only_order(harness.observe_healthy())
    assert not harness.observe_healthy(after=69).retracted
    assert harness.observe_healthy(after=1).retracted == ["evictd/v1/edge/orders/restore"]
    assert not harness.observe_healthy(after=59).orders
    again = only_order(harness.observe_healthy(after=1))
    assert again.uid != first.uid


def test_backoff_doubles_per_failure_up_to_one_hour() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.status(only_order(harness.observe_healthy()), "Failed")
    for pause in (60, 120, 240, 480, 960, 1920, 3600, 3600):
        assert not harness.observe_healthy(after=pause - 1).orders
        harness.status(only_order(harness.observe_healthy(after=1)), "Failed")


def test_attempts_in_stopped_record_count_towards_backoff() -> None:
    harness = restore_harness()
    harness.record_stop("web", attempts=2)
    assert not harness.observe_healthy(after=119).orders
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]


def test_repeated_stops_double_backoff_and_emit_loop_event() -> None:
    """The count is kept by workload name and resets after six hours."""
    harness = restore_harness()
    assert harness.record_stop("web").events == []
    harness.status(only_order(harness.observe_healthy(after=0.1)), "Finished")
    for instance, pause in ((2, 60), (3, 120), (4, 240)):
        harness.pod("web", uid=uid_of(f"web {instance}"))
        harness.observe_healthy(after=100)
        reported = harness.record_stop("web", instance=instance).events
        assert reported == (["EvictionLoop"] if instance >= 3 else [])
        assert not harness.observe_healthy(after=pause - 1).orders
        harness.status(only_order(harness.observe_healthy(after=1)), "Finished")
    harness.pod("web", uid=uid_of("web 5"))
    harness.observe_healthy(after=EXPIRY_SECONDS + 1)
    assert harness.record_stop("web", instance=5).events == []
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]


def test_restore_observed_before_its_status_emits_one_event() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    order = only_order(harness.observe_healthy())
    harness.pod("web", uid=uid_of("web 2"))
    assert harness.observe_healthy().events == ["Restored"]
    assert harness.status(order, "Finished").events == []


def test_requested_stops_do_not_count_toward_a_loop() -> None:
    harness, reported = restore_harness(), []
    for instance, signal in enumerate([None, None, *["memory.available"] * 3], start=1):
        reported += [harness.record_stop("web", instance=instance, signal=signal).events]
    assert reported == [[], [], [], [], ["EvictionLoop"]]


@pytest.mark.parametrize("signal", ["memory.available", None])
def test_external_restarts_are_a_loop_only_for_pressure_evictions(
    signal: str | None,
) -> None:
    """A new instance in phase Failed does not count as restored."""
    harness = restore_harness()
    for instance in range(1, 5):
        reported = harness.record_stop(
            "web", instance=instance, restore="never", signal=signal
        ).events
        assert reported == (["EvictionLoop"] if instance >= 3 and signal else [])
        harness.pod("web", uid=uid_of(f"over {instance}"), phase="Failed")
        assert harness.observe_healthy(after=1).events == []
        harness.gone("web")
        harness.pod("web", uid=uid_of(f"web {instance + 1}"))
        assert harness.observe_healthy(after=1).events == ["Restored"]


@pytest.mark.parametrize("contradiction", ["met", "True"])
def test_met_threshold_or_active_condition_alone_blocks_restore(contradiction: str) -> None:
    harness = restore_harness()
    harness.record_stop("web")
    update = harness.evaluate("8Gi", signals={"pid.available": "9000"})
    assert update is not None
    pressure = update.pressure
    if contradiction == "met":
        thresholds = tuple(structs.replace(rule, met=True) for rule in pressure.thresholds)
        pressure = structs.replace(pressure, thresholds=thresholds)
    else:
        memory, *others = pressure.conditions
        conditions = (structs.replace(memory, status="True"), *others)
        pressure = structs.replace(pressure, conditions=conditions)
    assert not restored_names(harness.deliver(structs.replace(update, pressure=pressure)))
    assert restored_names(harness.observe("8Gi", signals={"pid.available": "9000"})) == ["web"]


def test_workload_with_running_eviction_is_not_restored() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    eviction = Eviction(
        metadata=Metadata(namespace="shop", name="web-1", uid=uid_of("eviction")),
        spec=EvictionSpec(target=Target(pod=PodTarget(name="web", uid=uid_of("web 1")))),
    )
    harness.deliver(EvictionUpdate(namespace="shop", name="web-1", eviction=eviction))
    assert not harness.observe_healthy().orders
    harness.deliver(EvictionUpdate(namespace="shop", name="web-1", eviction=None))
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_active_request_blocks_restore() -> None:
    harness = restore_harness(HARD)
    harness.pod("hog", uses="8Gi")
    harness.observe("512Mi")
    harness.record_stop("web")
    assert not any(harness.observe_healthy(after=50).orders for _ in range(5))
    harness.answer("hog")
    harness.gone("hog")
    assert restored_names(harness.observe_healthy(after=50)) == ["web"]


def test_record_cleared_before_order_status_still_emits_restored() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    order = only_order(harness.observe_healthy())
    harness.clear_record("web")
    assert harness.observe_healthy(after=1).events == []
    assert harness.status(order, "Finished").events == ["Restored"]


def test_republished_record_is_not_another_stop() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    for _ in range(4):
        harness.status(only_order(harness.observe_healthy(after=0.1)), "Finished")
        harness.clear_record("web")
        harness.observe_healthy(after=40)
        assert harness.record_stop("web").events == []


def test_instance_that_is_still_listed_is_not_restored() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.pod("web", uid=uid_of("web 1"))
    assert not harness.observe_healthy().orders
    harness.gone("web")
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_stale_status_clears_old_order_but_not_new_one() -> None:
    harness = restore_harness()
    old = Order(uid="old", kind="Restore")
    assert harness.status(old, "Finished").retracted == ["evictd/v1/edge/orders/restore"]
    harness.record_stop("web")
    new = only_order(harness.observe_healthy())
    assert harness.status(old, "Finished").effects == ()
    assert harness.status(new, "Finished").events == ["Restored"]


def test_removed_node_clears_restore_order() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.observe_healthy()
    assert "evictd/v1/edge/orders/restore" in harness.deliver(NodeRemoved()).retracted


def test_restore_order_follows_record_time_not_arrival() -> None:
    harness = restore_harness()
    harness.record_stop("late", time=START + timedelta(seconds=100))
    harness.record_stop("early", time=START)
    assert restored_names(harness.observe_healthy()) == ["late"]


def test_pressure_does_not_cancel_a_start_that_has_begun() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    order = only_order(harness.observe_healthy())
    harness.status(order, "Running")
    assert not harness.observe("512Mi", after=1).retracted
    assert harness.status(order, "Finished").event_data[0]["ordered"]


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"signal": "nodefs.available", "restore": "manual"}, "manual restore required"),
        ({"restore": "manual"}, "restore: manual"),
        ({"used": "900Gi"}, "not enough headroom"),
    ],
)
def test_workload_that_stays_stopped_is_reported_after_an_hour(fields, why) -> None:
    harness = restore_harness()
    harness.record_stop("web", **fields)
    assert not harness.observe_healthy(after=3_599).events
    (event,) = harness.observe_healthy(after=1).event_data
    assert event["reason"] == "StillStopped"
    assert why in event["message"]
    assert "`evictd restore shop/web`" in event["message"]


@pytest.mark.parametrize("seconds", [3_600, 86_400])
def test_long_stop_is_reported_once_across_restarts(seconds) -> None:
    harness = restore_harness()
    harness.record_stop("web", restore="manual")
    assert harness.observe_healthy(after=seconds).events == ["StillStopped"]
    assert not harness.observe_healthy().events
    harness.restart_with_records()
    assert not harness.observe_healthy().events


def test_stop_that_an_operator_wanted_is_not_reported() -> None:
    harness = restore_harness()
    harness.record_stop("requested", signal=None)
    harness.record_stop("forgotten", restore="manual")
    harness.command("Forget", "shop/forgotten")
    assert "StillStopped" not in harness.observe_healthy(after=7_200).events

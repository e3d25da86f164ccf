"""Tests of the Hold, Restore and Forget commands, and of restore state across restarts."""

from datetime import timedelta, timezone

import pytest
from tests.evictor.restore_stage import (
    HARD,
    RestoreStage,
    only_order,
    restore_stage,
    restored_names,
)
from tests.evictor.stage import START, StepResult, uid_of
from tests.evictor.test_reclaim import limited

from evictd.evictor.inputs import NodeRemoved
from evictd_schemas import Order, WishAnswer

FORGET = "evictd/v1/edge/orders/forget"


def answer(stage: RestoreStage) -> tuple[str, str] | None:
    """Return the state and message of the only command in the last Decision."""
    decision = stage.state.decision
    answers: tuple[WishAnswer, ...] = () if decision is None else decision.wishes
    return (answers[0].state, answers[0].message) if answers else None


def forgets(result: StepResult) -> list[str]:
    """Return the names of the workloads for which the step published forget orders."""
    return [
        order.target.name
        for order in result.orders
        if order.kind == "Forget" and order.target is not None
    ]


def stopped_again() -> RestoreStage:
    """Restore a workload by a command that stays retained, then stop the workload again."""
    stage = restore_stage()
    stage.record_stop("web", restore="never")
    stage.status(only_order(stage.command("Restore", "shop/web")), "Finished")
    stage.pod("web", uid=uid_of("web 2"))
    stage.observe_healthy()
    stage.record_stop("web", instance=2, restore="never")
    return stage


@pytest.mark.parametrize(
    "fields",
    [
        {"restore": "manual"},
        {"restore": "never"},
        {"signal": "nodefs.available"},
        {"signal": None},
        {"attempts": 9},
    ],
)
def test_restore_command_overrides_policy_and_backoff(fields: dict[str, object]) -> None:
    stage = restore_stage()
    stage.record_stop("web", **fields)
    assert not stage.observe_healthy().orders
    reported = stage.command("Restore", "shop/web")
    assert reported.event_messages[0].endswith("restore of shop/web queued")
    assert restored_names(reported) == ["web"]
    end = stage.status(only_order(reported), "Finished")
    assert end.events == ["Restored", "WishAnswered"]
    stage.observe_healthy()
    assert answer(stage) == ("Done", "shop/web is no longer stopped")


def test_restore_command_applies_once() -> None:
    stage = stopped_again()
    assert not any(stage.observe_healthy(after=4000).orders for _ in range(5))


def test_restore_command_ignores_headroom_and_soft_pressure() -> None:
    stage = restore_stage("memory.available<1Gi", "memory.available<2Gi/60")
    stage.record_stop("web", used="9Gi")
    stage.observe("1100Mi")
    assert restored_names(stage.command("Restore", "shop/web")) == ["web"]
    assert not stage.observe("1100Mi").retracted


@pytest.mark.parametrize("signal", ["memory.available", "pid.available", "nodefs.available"])
@pytest.mark.parametrize("force", [False, True])
def test_hard_threshold_blocks_restore_command_unless_forced(signal: str, force: bool) -> None:
    stage = restore_stage(f"{signal}<1000", reclaim_steps=())
    stage.record_stop("web", signal=signal)
    stage.observe(signals={signal: "500"})
    assert not stage.command("Restore", "shop/web").orders
    assert not stage.observe(signals={signal: "500"}).orders
    why = f"{signal} is below its hard threshold (override with --force)"
    assert answer(stage) == ("Waiting", f"restore of shop/web is waiting: {why}")
    if force:
        assert restored_names(stage.command("Restore", "shop/web", force=True)) == ["web"]
        assert not stage.observe(signals={signal: "500"}).retracted
    else:
        assert restored_names(stage.observe(signals={signal: "1001"})) == ["web"]


def test_disk_pressure_does_not_block_requested_restore_of_memory_victim() -> None:
    stage = restore_stage("memory.available<1Gi", "nodefs.available<1Gi", reclaim_steps=())
    stage.observe("8Gi", signals={"nodefs.available": "512Mi"})
    stage.record_stop("web")
    assert restored_names(stage.command("Restore", "shop/web")) == ["web"]


@pytest.mark.parametrize("result", ["Failed", "Refused"])
def test_unsuccessful_requested_restore_pauses(result: str) -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.status(only_order(stage.command("Restore", "shop/web", force=True)), result)
    assert not stage.observe_healthy(after=29).orders
    assert restored_names(stage.observe_healthy(after=1)) == ["web"]


def test_requested_workload_is_restored_first_once_a_sample_is_recent() -> None:
    stage = restore_stage()
    for name in ("web", "batch", "late"):
        stage.seconds += 20
        stage.record_stop(name)
    assert not stage.command("Restore", "shop/web").orders
    assert restored_names(stage.observe_healthy()) == ["web"]
    assert answer(stage) == ("Waiting", "restoring shop/web")
    assert not any(stage.observe_healthy().orders for _ in range(3))


def test_restore_without_target_restores_all_in_dependency_order() -> None:
    stage = restore_stage()
    stage.record_stop("db", restore="never")
    stage.record_stop("web", restore="never", depends_on=("shop/db",))
    result = stage.command("Restore")
    for name in ("db", "web"):
        assert restored_names(result) == [name]
        stage.status(only_order(result), "Finished")
        stage.clear_record(name)
        result = stage.observe_healthy(after=1)
    assert answer(stage) == ("Done", "no workloads remain stopped")


def test_restore_command_does_not_wait_for_unrequested_dependency() -> None:
    stage = restore_stage()
    stage.record_stop("db", restore="manual")
    stage.record_stop("web", restore="manual", depends_on=("shop/db",))
    assert restored_names(stage.command("Restore", "shop/web")) == ["web"]


def test_dependency_needs_minimum_uptime() -> None:
    """A start time in the future means that the clock was changed, and is ignored."""
    stage = restore_stage()
    stage.record_stop("web", depends_on=("shop/db",))
    stage.pod("db", start_time=stage.now.utc + timedelta(seconds=8))
    assert not stage.observe_healthy(after=10).orders
    assert restored_names(stage.observe_healthy(after=3)) == ["web"]
    other = restore_stage()
    other.record_stop("web", depends_on=("shop/db",))
    other.pod("db", start_time=START + timedelta(days=1))
    assert restored_names(other.observe_healthy()) == ["web"]


@pytest.mark.parametrize("target", [None, "shop/web"])
def test_hold_cancels_and_blocks_restore(target: str | None) -> None:
    stage = restore_stage()
    stage.record_stop("web")
    only_order(stage.observe_healthy())
    end = stage.now.utc + timedelta(seconds=100)
    result = stage.command("Hold", target, until=end)
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert result.events == ["WishAnswered"]
    while stage.now.utc < end - timedelta(seconds=10):
        assert not stage.observe_healthy().orders
        assert stage.state.decision is not None
        assert stage.state.decision.absent[0].why.startswith("held until ")
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_hold_on_other_workload_does_not_block_restore() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.command("Hold", "shop/other")
    assert restored_names(stage.observe_healthy()) == ["web"]


def test_hold_with_include_hard_withdraws_hard_request() -> None:
    for include_hard in (False, True):
        stage = restore_stage()
        stage.pod("hog", uses="8Gi")
        assert stage.observe("512Mi").victims == ["hog"]
        stage.command("Hold", "shop/hog", include_hard=include_hard)
        assert stage.observe("512Mi").withdrawn == (["hog"] if include_hard else [])


def test_hold_expiry_is_reported_in_utc() -> None:
    stage = restore_stage()
    stage.command("Hold", until=START.astimezone(timezone(timedelta(hours=2))) + timedelta(hours=1))
    stage.observe_healthy()
    assert stage.state.decision is not None
    (reported,) = stage.state.decision.wishes
    assert reported.until is not None
    assert reported.until.isoformat() == "2026-01-01T01:00:00+00:00"


def test_hold_is_acknowledged_and_expires() -> None:
    stage = restore_stage()
    result = stage.command("Hold", until=START + timedelta(seconds=60))
    (reported,) = result.event_messages
    assert reported == (
        "Hold command acme.io/ann/mine: every workload is on hold until 2026-01-01T00:01:00Z, "
        "except for hard evictions"
    )
    assert stage.command("Hold", until=START + timedelta(seconds=60)).events == []
    stage.observe_healthy()
    state = answer(stage)
    assert state is not None
    assert state[0] == "InForce"
    assert stage.observe_healthy(after=60).events == ["WishAnswered"]
    assert answer(stage) == ("Expired", "the command has expired")
    stage.command(None)
    stage.observe_healthy()
    assert answer(stage) is None


@pytest.mark.parametrize("verb", ["Restore", "Forget"])
def test_expired_command_has_no_effect(verb: str) -> None:
    stage = restore_stage()
    stage.record_stop("web", restore="never")
    stage.command(verb, "shop/web", until=START)
    results = [stage.observe_healthy() for _ in range(5)]
    assert not any(result.orders for result in results)
    assert answer(stage) == ("Expired", "the command has expired")


@pytest.mark.parametrize("verb", ["Restore", "Forget"])
def test_command_for_unknown_target_is_refused_after_observation(verb: str) -> None:
    """The target's `Stopped` record may arrive after the command."""
    stage = restore_stage()
    assert stage.command(verb, "shop/web").events == []
    assert stage.observe_healthy().events == ["WishAnswered"]
    assert answer(stage) == ("Refused", "shop/web is not among the workloads stopped by evictd")


def test_forget_deletes_record_and_prevents_restore() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    result = stage.command("Forget", "shop/web")
    assert forgets(result) == ["web"]
    assert not any(stage.observe_healthy().orders for _ in range(5))
    gone = stage.clear_record("web")
    assert gone.retracted == [FORGET]
    assert gone.events == ["WishAnswered"]
    assert stage.observe_healthy().event_messages == [
        "shop/web will not be restored: an operator asked evictd to forget it"
    ]
    assert answer(stage) == ("Done", "shop/web is forgotten and will not be restored")


def test_forget_cancels_pending_restore() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    only_order(stage.observe_healthy())
    result = stage.command("Forget", "shop/web")
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert forgets(result) == ["web"]


def test_republished_forgotten_record_is_deleted_again() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.command("Forget", "shop/web")
    stage.clear_record("web")
    stage.command(None)
    stage.observe_healthy()
    stage.restart_with_records()
    stage.observe_healthy()
    assert forgets(stage.record_stop("web")) == ["web"]
    assert not any(restored_names(stage.observe_healthy()) for _ in range(20))


def test_forget_does_not_apply_to_next_instance() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.command("Forget", "shop/web")
    stage.clear_record("web")
    stage.pod("web", uid=uid_of("web 2"))
    stage.observe_healthy(after=60)
    stage.record_stop("web", instance=2)
    assert any(restored_names(stage.observe_healthy(after=60)) for _ in range(5))


def test_forget_orders_run_one_at_a_time() -> None:
    stage = restore_stage()
    for name in ("web", "batch"):
        stage.record_stop(name)
    for number, name in enumerate(("web", "batch")):
        stage.command("Forget", f"shop/{name}")
        assert stage.state.returns.forgetting == "shop/web"
        assert number in (0, 1)
    assert forgets(stage.clear_record("web")) == ["batch"]
    assert stage.clear_record("batch").retracted == [FORGET]


def test_stale_forget_order_is_cleared() -> None:
    stage = restore_stage()
    assert stage.status(Order(uid="old", kind="Forget"), "Finished", "forget").retracted == [FORGET]
    stage.record_stop("web")
    (order,) = stage.command("Forget", "shop/web").orders
    assert stage.status(order, "Finished", "forget").effects == ()


def test_removed_node_clears_forget_order() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.command("Forget", "shop/web")
    assert FORGET in stage.deliver(NodeRemoved()).retracted


def test_completed_command_stays_done_after_restart() -> None:
    stage = stopped_again()
    stage.restart_with_records()
    assert not any(stage.observe_healthy(after=400).orders for _ in range(5))
    assert answer(stage) == ("Done", "shop/web is no longer stopped")


def test_stop_count_and_backoff_survive_restart() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.status(only_order(stage.observe_healthy(after=0.1)), "Finished")
    stage.pod("web", uid=uid_of("web 2"))
    stage.observe_healthy(after=100)
    stage.record_stop("web", instance=2)
    stage.observe_healthy(after=20)
    decision = stage.state.decision
    assert decision is not None
    (absent,) = decision.absent
    assert absent.falls == 2
    assert absent.why == "backing off after repeated evictions or failed starts; 40 s left"
    assert absent.next_try_time is not None
    stage.restart_with_records()
    assert not stage.observe_healthy(after=39).orders
    again = stage.observe_healthy(after=1)
    assert restored_names(again) == ["web"]
    assert stage.now.utc - absent.next_try_time < timedelta(seconds=1)
    stage.status(only_order(again), "Finished")
    stage.pod("web", uid=uid_of("web 3"))
    stage.observe_healthy(after=100)
    assert "EvictionLoop" in stage.record_stop("web", instance=3).events


def test_stop_during_evictor_downtime_is_counted() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.status(only_order(stage.observe_healthy(after=0.1)), "Finished")
    stage.pod("web", uid=uid_of("web 2"))
    stage.observe_healthy(after=100)
    before = stage.state
    stage.record_stop("web", instance=2)
    fallen = stage.state.returns
    stage.state = before
    stage.state = type(before)(returns=type(fallen)(absent=fallen.absent), decision=before.decision)
    stage.restart_with_records()
    stage.observe_healthy()
    decision = stage.state.decision
    assert decision is not None
    assert decision.absent[0].falls == 2


def test_next_try_time_is_honoured_up_to_one_hour() -> None:
    stage = restore_stage()
    stage.record_stop("web", next_try_time=stage.now.utc + timedelta(seconds=95))
    assert not stage.observe_healthy(after=94).orders
    assert restored_names(stage.observe_healthy(after=1)) == ["web"]
    other = restore_stage()
    other.record_stop("web", next_try_time=other.now.utc + timedelta(days=9))
    assert not other.observe_healthy(after=3599).orders
    assert restored_names(other.observe_healthy(after=1)) == ["web"]


def test_refused_restore_causes_no_backoff() -> None:
    stage = restore_stage()
    stage.record_stop("web")
    stage.status(only_order(stage.observe_healthy()), "Refused")
    assert restored_names(stage.observe_healthy(after=30)) == ["web"]


def test_stale_restore_order_is_cleared_on_first_pass() -> None:
    stage = RestoreStage(restore_stage().rules)
    assert "evictd/v1/edge/orders/restore" in stage.observe("8Gi").retracted
    assert "evictd/v1/edge/orders/restore" not in stage.observe("8Gi").retracted


def test_hold_with_include_hard_blocks_storage_limit_eviction() -> None:
    for include_hard in (False, True):
        stage = restore_stage(HARD, local_storage_capacity_isolation=True)
        stage.command("Hold", "shop/web", include_hard=include_hard)
        stage.pods = [limited("web", "2Gi", "1Gi")]
        assert stage.observe("8Gi").victims == ([] if include_hard else ["web"])

"""Tests of the Hold, Restore and Forget commands, and of restore state across restarts."""

from datetime import timedelta, timezone

import pytest
from tests.unit.workers.evictor.harnesses.disk_samples import limited
from tests.unit.workers.evictor.harnesses.evictor import START, StepResult, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    HARD,
    RestoreHarness,
    only_order,
    restore_harness,
    restored_names,
)

from evictd.rules.host.operator_commands import describe_hold
from evictd.workers.evictor.inputs import NodeRemoved, ReportedUpdate
from evictd_schemas import OperatorCommand, OperatorCommandStatus, Order

FORGET = "evictd/v1/edge/orders/forget"


def answer(harness: RestoreHarness) -> tuple[str, str] | None:
    """Return the state and message of the only command in the last Decision."""
    decision = harness.state.decision
    answers: tuple[OperatorCommandStatus, ...] = () if decision is None else decision.commands
    return (answers[0].state, answers[0].message) if answers else None


def forgets(result: StepResult) -> list[str]:
    """Return the names of the workloads for which the step published forget orders."""
    return [
        order.target.name
        for order in result.orders
        if order.kind == "Forget" and order.target is not None
    ]


def stopped_again() -> RestoreHarness:
    """Restore a workload by a command that stays retained, then stop the workload again."""
    harness = restore_harness()
    harness.record_stop("web", restore="never")
    harness.status(only_order(harness.command("Restore", "shop/web")), "Finished")
    harness.pod("web", uid=uid_of("web 2"))
    harness.observe_healthy()
    harness.record_stop("web", instance=2, restore="never")
    return harness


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
    harness = restore_harness()
    harness.record_stop("web", **fields)
    assert not harness.observe_healthy().orders
    reported = harness.command("Restore", "shop/web")
    assert reported.event_messages[0].endswith("restore of shop/web queued")
    assert restored_names(reported) == ["web"]
    end = harness.status(only_order(reported), "Finished")
    assert end.events == ["Restored", "WishAnswered"]
    harness.observe_healthy()
    assert answer(harness) == ("Done", "shop/web is no longer stopped")


def test_restore_command_applies_once() -> None:
    harness = stopped_again()
    assert not any(harness.observe_healthy(after=4000).orders for _ in range(5))


def test_restore_command_ignores_headroom_and_soft_pressure() -> None:
    harness = restore_harness("memory.available<1Gi", "memory.available<2Gi/60")
    harness.record_stop("web", used="9Gi")
    harness.observe("1100Mi")
    assert restored_names(harness.command("Restore", "shop/web")) == ["web"]
    assert not harness.observe("1100Mi").retracted


@pytest.mark.parametrize("signal", ["memory.available", "pid.available", "nodefs.available"])
@pytest.mark.parametrize("force", [False, True])
def test_hard_threshold_blocks_restore_command_unless_forced(signal: str, force: bool) -> None:
    harness = restore_harness(f"{signal}<1000", reclaim_steps=())
    harness.record_stop("web", signal=signal)
    harness.observe(signals={signal: "500"})
    assert not harness.command("Restore", "shop/web").orders
    assert not harness.observe(signals={signal: "500"}).orders
    why = f"{signal} is below its hard threshold (override with --force)"
    assert answer(harness) == ("Waiting", f"restore of shop/web is waiting: {why}")
    if force:
        assert restored_names(harness.command("Restore", "shop/web", force=True)) == ["web"]
        assert not harness.observe(signals={signal: "500"}).retracted
    else:
        assert restored_names(harness.observe(signals={signal: "1001"})) == ["web"]


def test_disk_pressure_does_not_block_requested_restore_of_memory_victim() -> None:
    harness = restore_harness("memory.available<1Gi", "nodefs.available<1Gi", reclaim_steps=())
    harness.observe("8Gi", signals={"nodefs.available": "512Mi"})
    harness.record_stop("web")
    assert restored_names(harness.command("Restore", "shop/web")) == ["web"]


@pytest.mark.parametrize("result", ["Failed", "Refused"])
def test_unsuccessful_requested_restore_pauses(result: str) -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.status(only_order(harness.command("Restore", "shop/web", force=True)), result)
    assert not harness.observe_healthy(after=29).orders
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]


def test_requested_workload_is_restored_first_once_a_sample_is_recent() -> None:
    harness = restore_harness()
    for name in ("web", "batch", "late"):
        harness.seconds += 20
        harness.record_stop(name)
    assert not harness.command("Restore", "shop/web").orders
    assert restored_names(harness.observe_healthy()) == ["web"]
    assert answer(harness) == ("Waiting", "restoring shop/web")
    assert not any(harness.observe_healthy().orders for _ in range(3))


def test_restore_without_target_restores_all_in_dependency_order() -> None:
    harness = restore_harness()
    harness.record_stop("db", restore="never")
    harness.record_stop("web", restore="never", depends_on=("shop/db",))
    result = harness.command("Restore")
    for name in ("db", "web"):
        assert restored_names(result) == [name]
        harness.status(only_order(result), "Finished")
        harness.clear_record(name)
        result = harness.observe_healthy(after=1)
    assert answer(harness) == ("Done", "no workloads remain stopped")


def test_restore_command_does_not_wait_for_unrequested_dependency() -> None:
    harness = restore_harness()
    harness.record_stop("db", restore="manual")
    harness.record_stop("web", restore="manual", depends_on=("shop/db",))
    assert restored_names(harness.command("Restore", "shop/web")) == ["web"]


def test_dependency_needs_minimum_uptime() -> None:
    """A start time in the future means that the clock was changed, and is ignored."""
    harness = restore_harness()
    harness.record_stop("web", depends_on=("shop/db",))
    harness.pod("db", start_time=harness.now.utc + timedelta(seconds=8))
    assert not harness.observe_healthy(after=10).orders
    assert restored_names(harness.observe_healthy(after=3)) == ["web"]
    other = restore_harness()
    other.record_stop("web", depends_on=("shop/db",))
    other.pod("db", start_time=START + timedelta(days=1))
    assert restored_names(other.observe_healthy()) == ["web"]


@pytest.mark.parametrize("target", [None, "shop/web"])
def test_hold_cancels_and_blocks_restore(target: str | None) -> None:
    harness = restore_harness()
    harness.record_stop("web")
    only_order(harness.observe_healthy())
    end = harness.now.utc + timedelta(seconds=100)
    result = harness.command("Hold", target, until=end)
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert result.events == ["WishAnswered"]
    while harness.now.utc < end - timedelta(seconds=10):
        assert not harness.observe_healthy().orders
        assert harness.state.decision is not None
        assert harness.state.decision.pending_restores[0].why.startswith("held until ")
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_hold_on_other_workload_does_not_block_restore() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.command("Hold", "shop/other")
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_hold_with_include_hard_withdraws_hard_request() -> None:
    for include_hard in (False, True):
        harness = restore_harness()
        harness.pod("hog", uses="8Gi")
        assert harness.observe("512Mi").victims == ["hog"]
        harness.command("Hold", "shop/hog", include_hard=include_hard)
        assert harness.observe("512Mi").withdrawn == (["hog"] if include_hard else [])


def test_hold_expiry_is_reported_in_utc() -> None:
    harness = restore_harness()
    harness.command(
        "Hold", until=START.astimezone(timezone(timedelta(hours=2))) + timedelta(hours=1)
    )
    harness.observe_healthy()
    assert harness.state.decision is not None
    (reported,) = harness.state.decision.commands
    assert reported.until is not None
    assert reported.until.isoformat() == "2026-01-01T01:00:00+00:00"


def test_hold_is_acknowledged_and_expires() -> None:
    harness = restore_harness()
    result = harness.command("Hold", until=START + timedelta(seconds=60))
    (reported,) = result.event_messages
    assert reported == (
        "every workload is on hold until 2026-01-01T00:01:00Z, except for hard evictions"
        " of those that have opted in"
    )
    assert harness.command("Hold", until=START + timedelta(seconds=60)).events == []
    harness.observe_healthy()
    state = answer(harness)
    assert state is not None
    assert state[0] == "InForce"
    assert harness.observe_healthy(after=60).events == ["WishAnswered"]
    assert answer(harness) == ("Expired", "the hold command for every workload has expired")
    harness.command(None)
    harness.observe_healthy()
    assert answer(harness) is None


@pytest.mark.parametrize("verb", ["Restore", "Forget"])
def test_expired_command_has_no_effect(verb: str) -> None:
    harness = restore_harness()
    harness.record_stop("web", restore="never")
    harness.command(verb, "shop/web", until=START)
    results = [harness.observe_healthy() for _ in range(5)]
    assert not any(result.orders for result in results)
    assert answer(harness) == ("Expired", f"the {verb.lower()} command for shop/web has expired")


@pytest.mark.parametrize("verb", ["Restore", "Forget"])
def test_command_for_unknown_target_is_refused_after_observation(verb: str) -> None:
    """The target's `Stopped` record may arrive after the command."""
    harness = restore_harness()
    assert harness.command(verb, "shop/web").events == []
    assert harness.observe_healthy().events == ["WishAnswered"]
    assert answer(harness) == ("Refused", "shop/web is not among the workloads stopped by evictd")


def test_forget_deletes_record_and_prevents_restore() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    result = harness.command("Forget", "shop/web")
    assert forgets(result) == ["web"]
    assert not any(harness.observe_healthy().orders for _ in range(5))
    gone = harness.clear_record("web")
    assert gone.retracted == [FORGET]
    assert gone.events == ["WishAnswered"]
    assert harness.observe_healthy().event_messages == [
        "shop/web will not be restored: an operator asked evictd to forget it"
    ]
    assert answer(harness) == ("Done", "shop/web is forgotten and will not be restored")


def test_forget_waits_until_the_responder_has_dropped_an_outage() -> None:
    harness = restore_harness()
    reported = ReportedUpdate(uids={"shop/web": uid_of("web")})
    assert not harness.deliver(reported).orders
    assert forgets(harness.command("Forget", "shop/web")) == ["web"]
    harness.observe_healthy()
    assert answer(harness) == ("Waiting", "shop/web is about to be forgotten")
    gone = harness.deliver(ReportedUpdate(uids={}))
    assert (gone.retracted, gone.events) == ([FORGET], ["WishAnswered"])
    assert not harness.deliver(reported).orders  # A later outage is not forgotten.


def test_forget_cancels_pending_restore() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    only_order(harness.observe_healthy())
    result = harness.command("Forget", "shop/web")
    assert "evictd/v1/edge/orders/restore" in result.retracted
    assert forgets(result) == ["web"]


def test_republished_forgotten_record_is_deleted_again() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.command("Forget", "shop/web")
    harness.clear_record("web")
    harness.command(None)
    harness.observe_healthy()
    harness.restart_with_records()
    harness.observe_healthy()
    assert forgets(harness.record_stop("web")) == ["web"]
    assert not any(restored_names(harness.observe_healthy()) for _ in range(20))


def test_forget_does_not_apply_to_next_instance() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.command("Forget", "shop/web")
    harness.clear_record("web")
    harness.pod("web", uid=uid_of("web 2"))
    harness.observe_healthy(after=60)
    harness.record_stop("web", instance=2)
    assert any(restored_names(harness.observe_healthy(after=60)) for _ in range(5))


def test_forget_orders_run_one_at_a_time() -> None:
    harness = restore_harness()
    for name in ("web", "batch"):
        harness.record_stop(name)
    for number, name in enumerate(("web", "batch")):
        harness.command("Forget", f"shop/{name}")
        assert harness.state.restores.forgetting == "shop/web"
        assert number in (0, 1)
    assert forgets(harness.clear_record("web")) == ["batch"]
    assert harness.clear_record("batch").retracted == [FORGET]


def test_stale_forget_order_is_cleared() -> None:
    harness = restore_harness()
    assert harness.status(Order(uid="old", kind="Forget"), "Finished", "forget").retracted == [
        FORGET
    ]
    harness.record_stop("web")
    (order,) = harness.command("Forget", "shop/web").orders
    assert harness.status(order, "Finished", "forget").effects == ()


def test_removed_node_clears_forget_order() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.command("Forget", "shop/web")
    assert FORGET in harness.deliver(NodeRemoved()).retracted


def test_completed_command_stays_done_after_restart() -> None:
    harness = stopped_again()
    harness.restart_with_records()
    assert not any(harness.observe_healthy(after=400).orders for _ in range(5))
    assert answer(harness) == ("Done", "shop/web is no longer stopped")


def test_stop_count_and_backoff_survive_restart() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.status(only_order(harness.observe_healthy(after=0.1)), "Finished")
    harness.pod("web", uid=uid_of("web 2"))
    harness.observe_healthy(after=100)
    harness.record_stop("web", instance=2)
    harness.observe_healthy(after=20)
    decision = harness.state.decision
    assert decision is not None
    (absent,) = decision.pending_restores
    assert absent.stop_count == 2
    assert absent.why == "backing off because it was evicted again; 40 s left"
    assert absent.next_try_time is not None
    harness.restart_with_records()
    assert not harness.observe_healthy(after=39).orders
    again = harness.observe_healthy(after=1)
    assert restored_names(again) == ["web"]
    assert harness.now.utc - absent.next_try_time < timedelta(seconds=1)
    harness.status(only_order(again), "Finished")
    harness.pod("web", uid=uid_of("web 3"))
    harness.observe_healthy(after=100)
    assert "EvictionLoop" in harness.record_stop("web", instance=3).events


def test_stop_during_evictor_downtime_is_counted() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.status(only_order(harness.observe_healthy(after=0.1)), "Finished")
    harness.pod("web", uid=uid_of("web 2"))
    harness.observe_healthy(after=100)
    before = harness.state
    harness.record_stop("web", instance=2)
    fallen = harness.state.restores
    harness.state = before
    harness.state = type(before)(
        restores=type(fallen)(stopped=fallen.stopped), decision=before.decision
    )
    harness.restart_with_records()
    harness.observe_healthy()
    decision = harness.state.decision
    assert decision is not None
    assert decision.pending_restores[0].stop_count == 2


def test_next_try_time_is_honoured_up_to_one_hour() -> None:
    harness = restore_harness()
    harness.record_stop("web", next_try_time=harness.now.utc + timedelta(seconds=95))
    assert not harness.observe_healthy(after=94).orders
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]
    other = restore_harness()
    other.record_stop("web", next_try_time=other.now.utc + timedelta(days=9))
    assert not other.observe_healthy(after=3599).orders
    assert restored_names(other.observe_healthy(after=1)) == ["web"]


def test_refused_restore_causes_no_backoff() -> None:
    harness = restore_harness()
    harness.record_stop("web")
    harness.status(only_order(harness.observe_healthy()), "Refused")
    assert restored_names(harness.observe_healthy(after=30)) == ["web"]


def test_stale_restore_order_is_cleared_on_first_pass() -> None:
    harness = RestoreHarness(restore_harness().rules)
    assert "evictd/v1/edge/orders/restore" in harness.observe("8Gi").retracted
    assert "evictd/v1/edge/orders/restore" not in harness.observe("8Gi").retracted


def test_hold_with_include_hard_blocks_storage_limit_eviction() -> None:
    for include_hard in (False, True):
        harness = restore_harness(HARD, local_storage_capacity_isolation=True)
        harness.command("Hold", "shop/web", include_hard=include_hard)
        harness.pods = [limited("web", "2Gi", "1Gi")]
        assert harness.observe("8Gi").victims == ([] if include_hard else ["web"])


def test_hold_that_the_built_in_evictor_has_not_accepted_promises_nothing_about_opting_in():
    assert describe_hold(OperatorCommand(verb="Hold")).endswith(", except for hard evictions")

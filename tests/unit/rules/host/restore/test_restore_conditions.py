"""Tests that a restore waits for group headroom and for the previous workload's readiness."""

from typing import Any

import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    HARD,
    RestoreHarness,
    only_order,
    restore_harness,
    restored_names,
)

from evictd.config import load_text, rules_of
from evictd.rules.host.restore.dependencies import READY_SECONDS
from evictd.workers.evictor.inputs import StoppedUpdate
from evictd_schemas import SignalReading


def started(*, ready: bool) -> RestoreHarness:
    """Create a node with two independent stopped workloads, and restore the first."""
    harness = restore_harness()
    for name in ("batch", "web"):
        harness.seconds += 10
        harness.record_stop(name)
    result = harness.observe_healthy()
    assert restored_names(result) == ["web"]
    harness.status(only_order(result), "Finished")
    harness.pod("web", uid=uid_of("web 2"), ready=ready)
    return harness


def why(harness: RestoreHarness) -> str:
    """Return why the remaining workload has not been restored."""
    assert harness.state.decision is not None
    (absent,) = harness.state.decision.pending_restores
    return absent.why


def test_next_restore_waits_for_previous_to_be_ready() -> None:
    harness = started(ready=False)
    assert not any(harness.observe_healthy(after=30).orders for _ in range(5))
    assert why(harness) == "the previously restored shop/web is not ready yet"
    harness.gone("web")
    harness.pod("web", uid=uid_of("web 2"))
    assert restored_names(harness.observe_healthy()) == ["batch"]


def test_wait_for_readiness_times_out() -> None:
    harness = started(ready=False)
    assert not harness.observe_healthy(after=READY_SECONDS - 1).orders
    assert restored_names(harness.observe_healthy(after=1)) == ["batch"]


def test_restored_workload_that_exited_does_not_block_next() -> None:
    harness = started(ready=False)
    harness.gone("web")
    assert restored_names(harness.observe_healthy(after=30)) == ["batch"]


def test_manually_started_workload_does_not_block_next() -> None:
    harness = restore_harness()
    for name in ("batch", "web"):
        harness.record_stop(name)
    harness.pod("web", uid=uid_of("web 2"), ready=False)
    assert restored_names(harness.observe_healthy()) == ["batch"]


def stopped_group(**fields: Any) -> RestoreHarness:
    """Create a stopped group in which `web` and `db` used 1 GiB each and `cache` 2 GiB."""
    harness = restore_harness()
    for name, used in (("web", "1Gi"), ("db", "1Gi"), ("cache", "2Gi")):
        harness.seconds += 10
        own = fields if name == "cache" else {}
        harness.record_stop(name, **{"used": used, "group": "blog", **own})
    return harness


def reasons(harness: RestoreHarness) -> dict[str, str]:
    """Return why each stopped workload has not been restored."""
    assert harness.state.decision is not None
    return {one.pod.name: one.why for one in harness.state.decision.pending_restores}


def test_group_restore_requires_headroom_for_all_members() -> None:
    """The group needs its 4 GiB plus the 1 GiB threshold and a 10% margin."""
    harness = stopped_group()
    assert not harness.observe_healthy("5222Mi").orders
    reported = (
        "not enough headroom for the 4Gi that its group of 3 is expected to use, "
        "since 1.1Gi must remain available"
    )
    assert reasons(harness) == dict.fromkeys(("web", "db", "cache"), reported)
    assert restored_names(harness.observe_healthy("5223Mi")) == ["cache"]


def test_restored_members_need_no_further_headroom() -> None:
    harness = stopped_group()
    back = []
    for memory in ("5223Mi", "3175Mi", "2151Mi"):
        result = harness.observe_healthy(memory, after=60)
        back += restored_names(result)
        harness.status(only_order(result), "Finished")
        harness.pod(back[-1], uid=uid_of(f"{back[-1]} 2"))
        assert not harness.observe_healthy(memory, after=1).orders
    assert back == ["cache", "db", "web"]


@pytest.mark.parametrize(
    "fields",
    [{"restore": "never"}, {"restore": "manual"}, {"signal": "nodefs.available"}],
    ids=str,
)
def test_manually_restored_member_needs_no_headroom(fields: dict[str, Any]) -> None:
    assert restored_names(stopped_group(**fields).observe_healthy("3180Mi")) == ["db"]


def test_held_or_forgotten_member_needs_no_headroom() -> None:
    for verb in ("Hold", "Forget"):
        harness = stopped_group()
        harness.command(verb, "shop/cache")
        assert restored_names(harness.observe_healthy("3180Mi")) == ["db"]


def test_restore_command_starts_single_group_member() -> None:
    harness = stopped_group()
    harness.observe_healthy("2200Mi")
    assert restored_names(harness.command("Restore", "shop/db")) == ["db"]


def test_restore_groups_are_scoped_to_namespace() -> None:
    harness = restore_harness()
    harness.record_stop("web", group="blog")
    stopped = harness.state.restores.stopped["shop/web"].stopped
    harness.deliver(StoppedUpdate(namespace="shed", name="web", stopped=stopped))
    assert restored_names(harness.observe_healthy("2200Mi")) == ["web"]


def test_failed_start_does_not_block_other_members() -> None:
    harness = stopped_group()
    harness.status(only_order(harness.observe_healthy()), "Failed")
    assert restored_names(harness.observe_healthy(after=30)) == ["db"]


@pytest.mark.parametrize("signal", ["nodefs.available", "pid.available"])
@pytest.mark.parametrize("memory", ["900Mi", "3Gi"])
def test_workload_stopped_for_another_resource_must_fit_in_memory(signal, memory) -> None:
    harness = restore_harness(HARD, "nodefs.available<1Gi", "pid.available<1000")
    signals = {"nodefs.available": "9Gi", "pid.available": "9000"}
    harness.record_stop("recorder", signal=signal, last_usage=2 << 30, last_processes=4)
    assert not any(harness.observe(memory, after=100, signals=signals).orders for _ in range(6))
    assert harness.state.decision.pending_restores[0].code == "Memory"
    assert restored_names(harness.observe("3300Mi", signals=signals)) == ["recorder"]


@pytest.mark.parametrize(("attached", "restored"), [((), ["web"]), (("shop/api-2",), [])])
def test_one_ready_replica_satisfies_a_dependency_unless_a_namespace_is_shared(attached, restored):
    harness = restore_harness()
    harness.pod("api-1", service="api")
    harness.record_stop("api-2", service="api", restore="manual")
    harness.record_stop("web", depends_on=("shop/api-1", "shop/api-2"), attached_to=attached)
    assert restored_names(harness.observe_healthy()) == restored


def test_restoring_everything_starts_the_lowest_address_first() -> None:
    harness = restore_harness()
    for name, number in (("a", 10), ("b", 9), ("c", 11)):
        harness.record_stop(name, signal=None, addresses={"shop": f"172.18.0.{number}"})
    harness.observe_healthy()
    result, names = harness.command("Restore"), []
    while result.orders:
        names += restored_names(result)
        harness.status(only_order(result), "Finished")
        result = harness.observe_healthy(after=1)
    assert names == ["b", "a", "c"]


@pytest.mark.parametrize("memory", ["1500Mi", "1700Mi"])
@pytest.mark.parametrize(("stalled", "restored"), [(0, ["web"]), (0.15, [])])
def test_only_present_stalls_delay_a_restore(memory, stalled, restored) -> None:
    """The first amount meets `memory-stalling`. With the second, `web` would not fit above it."""
    text = "{mode: act, candidates: all}"
    harness = RestoreHarness(rules_of(load_text(text, "test").configuration, NODE))
    harness.record_stop("web", used="200Mi")
    names = []
    for number in range(20):
        reading = SignalReading(
            available=82 + number / 10, capacity=100, stall_seconds=2 * number * stalled
        )
        result = harness.observe(memory, after=2, readings={"psi.memory.full.avg10": reading})
        names += restored_names(result)
    assert names == restored


def test_restore_waits_for_the_address_of_a_victim_that_has_just_exited() -> None:
    harness = restore_harness(transition_seconds=0.5)
    harness.pod("web", uses="2Gi", uid=uid_of("web 1"))
    harness.record_stop("api", addresses={"shop": "172.18.0.3"})
    assert harness.observe("900Mi").victims == ["web"]
    harness.gone("web")
    harness.answer("web")
    assert not harness.observe_healthy(after=1).orders
    harness.record_stop("web", addresses={"shop": "172.18.0.2"})
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]


@pytest.mark.parametrize(("memory", "is_short"), [("1500Mi", True), ("8Gi", False)])
def test_back_off_does_not_hide_a_shortage(memory: str, *, is_short: bool) -> None:
    harness = restore_harness()
    harness.record_stop("web", attempts=5)
    harness.observe(memory)
    (row,) = harness.state.decision.pending_restores
    assert (row.code, "not enough headroom" in row.resource_obstacle) == ("Wait", is_short)


def test_requested_restore_shows_the_error_of_its_last_start() -> None:
    harness = restore_harness()
    harness.record_stop("web", restore="manual")
    orders = [*harness.command("Restore", "shop/web").orders, *harness.observe_healthy().orders]
    harness.record_stop("web", restore="manual", attempts=1, start_error="the port is in use")
    harness.status(orders[0], "Failed")
    harness.observe_healthy(after=1)
    assert harness.state.decision.pending_restores[0].why.endswith(
        "a failed start: the port is in use"
    )

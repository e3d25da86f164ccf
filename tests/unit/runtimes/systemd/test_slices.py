"""Slice members and dependent units are stopped, protected and restored together."""

from pathlib import Path

import pytest
from tests.unit.runtimes.runtime_contract import killed_after
from tests.unit.runtimes.systemd.systemd_double import (
    EVERYTHING,
    SystemdDouble,
    make_runtime,
    select_units,
)

from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.runtimes.systemd import SystemdRuntime, units


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path)


async def add_nested_slice(host: SystemdDouble) -> SystemdRuntime:
    """Add a slice with a direct service, a service in a child slice and a transient service."""
    await host.unit("batch.slice", SliceOf="in-a.service batch-low.slice in-t.service")
    await host.unit("batch-low.slice", SliceOf="in-b.service", MemoryMax="1048576")
    await host.unit("in-a.service", TimeoutStopUSec="5s")
    await host.unit("in-b.service", TimeoutStopUSec="7s")
    await host.unit("in-t.service", Transient="yes")
    return make_runtime(host, select_units(units=("in-a", "web"), slices=("batch*",)))


async def test_slice_and_members_form_one_workload(host: SystemdDouble) -> None:
    systemd = await add_nested_slice(host)
    await host.unit("web.service")
    found = (await systemd.list()).workloads
    assert [item.pod.name for item in found] == ["batch.slice", "web.service"]
    assert found[0].pod.termination_grace_period_seconds == 90
    assert found[0].paths.memory_cgroup == str(host.cgroup_path / "batch.slice")


async def test_slice_is_restored_with_its_members(host: SystemdDouble) -> None:
    systemd = await add_nested_slice(host)
    (found,) = (await systemd.list()).workloads
    assert (await systemd.stop(found.reference, 5)).result is StopResult.GONE
    names = ("in-a.service", "in-b.service", "in-t.service")
    assert {await host.state(name) for name in names} == {"inactive"}
    assert (await systemd.list()).workloads == ()
    outcome = await systemd.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.STARTED
    assert [await host.state(name) for name in names] == ["active", "active", "inactive"]
    outcome = await systemd.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.RUNNING


async def test_slice_member_is_killed_after_grace_period(host: SystemdDouble) -> None:
    systemd = await add_nested_slice(host)
    await host.unit("in-b.service", DEAF="yes")
    (found,) = (await systemd.list()).workloads
    outcome = await systemd.stop(found.reference, 1)
    assert outcome.result is StopResult.GONE
    assert killed_after(outcome, 1)
    assert await host.state("in-b.service") == "failed"


async def test_slice_is_not_restored_after_restart_without_state_file(
    host: SystemdDouble,
) -> None:
    await add_nested_slice(host)
    systemd = await add_nested_slice(host)
    (found,) = (await systemd.list()).workloads
    await systemd.stop(found.reference, 5)
    restarted = make_runtime(host, select_units(slices=("batch",)))
    outcome = await restarted.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.REFUSED
    assert "no record" in outcome.why


async def test_slice_with_essential_member_is_protected(host: SystemdDouble) -> None:
    systemd = await add_nested_slice(host)
    await host.unit("batch-low.slice", SliceOf="in-b.service ssh.service")
    await host.unit("ssh.service")
    (found,) = (await systemd.list()).workloads
    assert found.pod.protected
    outcome = await systemd.stop(found.reference, 0)
    assert outcome.result is StopResult.REFUSED
    assert (
        outcome.why
        == "the unit is protected: ssh.service is in this slice, and it provides login access"
    )
    assert await host.state("in-a.service") == "active"


async def test_slice_containing_evictd_is_protected(host: SystemdDouble) -> None:
    await host.unit("tools.slice", SliceOf="guard.service", ControlGroup="/system.slice")
    await host.unit("guard.service")
    (found,) = (await make_runtime(host, select_units(slices=("tools",))).list()).workloads
    assert (found.pod.protected, found.pod.managed_by) == (True, "evictd")


async def test_slice_without_processes_is_not_listed(host: SystemdDouble) -> None:
    systemd = make_runtime(host, select_units(slices=("batch",)))
    await host.unit("batch.slice", SliceOf="in.socket once.service batch-a.slice")
    await host.unit("batch-a.slice")
    await host.unit("in.socket", SubState="listening")
    await host.unit("once.service", SubState="exited")
    assert (await systemd.list()).workloads == ()


async def test_cyclic_slice_membership_terminates(host: SystemdDouble) -> None:
    await host.unit("a.slice", SliceOf="b.slice in-a.service")
    await host.unit("b.slice", SliceOf="a.slice")
    await host.unit("in-a.service")
    listing = await make_runtime(host, select_units(slices=("a",))).list()
    assert listing.complete
    assert [item.pod.name for item in listing.workloads] == ["a.slice"]


async def test_slice_with_protected_member_is_protected(host: SystemdDouble) -> None:
    await add_nested_slice(host)
    systemd = make_runtime(host, select_units(slices=("batch",)), protected=["in-b.service"])
    (found,) = (await systemd.list()).workloads
    outcome = await systemd.stop(found.reference, 0)
    assert (
        outcome.why == "the unit is protected: in-b.service is in this slice, and it is protected"
    )


async def add_db_with_dependent(
    host: SystemdDouble, dependent: str = "web.service", **properties: str
) -> None:
    """Add `db.service` and a unit that requires it."""
    await host.unit("db.service", RequiredBy=f"{dependent} some.target")
    await host.unit("some.target", ActiveState="inactive")
    await host.unit(dependent, **properties)


async def test_dependent_is_stopped_and_restored_with_unit(host: SystemdDouble) -> None:
    await add_db_with_dependent(host, TimeoutStopUSec="3min")
    systemd = make_runtime(host)
    db, web = (await systemd.list()).workloads
    assert db.pod.termination_grace_period_seconds == 180
    assert not db.pod.protected
    outcome = await systemd.stop(db.reference, 5)
    assert outcome == StopOutcome(
        result=StopResult.GONE, why="stopped by systemd; also stopped web.service"
    )
    assert await host.state("web.service") == "inactive"
    outcome = await systemd.start("systemd", "db.service", "db.service")
    assert outcome == StartOutcome(result=StartResult.STARTED)
    assert await host.state("web.service") == "active"
    assert web.pod.name == "web.service"


async def test_dependent_ignoring_sigterm_is_killed(host: SystemdDouble) -> None:
    await add_db_with_dependent(host, DEAF="yes")
    systemd = make_runtime(host)
    db, _ = (await systemd.list()).workloads
    outcome = await systemd.stop(db.reference, 0)
    assert outcome.result is StopResult.GONE
    assert await host.state("web.service") == "failed"


async def test_unit_with_unselected_dependent_is_protected(
    host: SystemdDouble,
) -> None:
    await add_db_with_dependent(host)
    few = make_runtime(host, select_units(units=("db",)))
    (db,) = (await few.list()).workloads
    assert db.pod.protected
    outcome = await few.stop(db.reference, 0)
    assert outcome.why == (
        "the unit is protected: web.service would also stop, and it is not listed in "
        "sources.runtimes.systemd"
    )
    assert await host.state("web.service") == "active"


async def test_unit_with_essential_dependent_is_protected(host: SystemdDouble) -> None:
    await add_db_with_dependent(host, "ssh.socket", SubState="listening")
    systemd = make_runtime(host, EVERYTHING)
    (db,) = (await systemd.list()).workloads
    assert db.pod.protected
    outcome = await host.manager.stop("db.service", 0)
    assert (
        outcome.why
        == "the unit is protected: ssh.socket would also stop, and it provides login access"
    )
    assert await host.state("db.service") == "active"


async def test_too_deep_dependency_chain_prevents_stop(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(units, "DEPTH_MAX", 3)
    for number in range(8):
        await host.unit(f"w{number}.service", RequiredBy=f"w{number + 1}.service")
    one = make_runtime(host, select_units(units=("w0",)))
    listing = await one.list()
    assert not listing.complete
    outcome = await one.stop(listing.workloads[0].reference, 0)
    assert outcome.result is StopResult.REFUSED
    assert "would stop with it" in outcome.why


async def test_member_with_eviction_disabled_protects_its_slice(host: SystemdDouble) -> None:
    await add_nested_slice(host)
    systemd = make_runtime(host, select_units(slices=("batch*",)), disabled=("in-b.service",))
    (workload,) = (await systemd.list()).workloads
    assert (await systemd.stop(workload.reference, 0)).result is StopResult.REFUSED
    assert await host.state("in-b.service") == "active"

"""The systemd runtime against a fake `systemctl`: the runtime contract, listing and caching."""

from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.runtime_contract import RuntimeContract, listed
from tests.unit.runtimes.systemd.systemd_double import (
    EVERYTHING,
    Services,
    SystemdDouble,
    make_runtime,
    select_units,
)

from evictd.core.effects import StartResult, StopOutcome, StopResult
from evictd.core.errors import PeerError
from evictd.runtimes.systemd import runtime as systemd_runtime
from evictd.runtimes.systemd import units
from evictd.runtimes.systemd.units import Unit
from evictd_schemas import PodReference


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path)


class SystemdBench:
    """Runs workloads as services of the fake systemd."""

    def __init__(self, host: SystemdDouble) -> None:
        self.host = host
        self.protected: set[str] = set()
        self.runtime = Services(make_runtime(host, protected=self.protected))

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        if protected:
            self.protected.add(f"{name}.service")
        await self.host.unit(f"{name}.service", **({"DEAF": "yes"} if deaf else {}))

    async def end(self, name: str) -> None:
        await self.host.remove(f"{name}.service")


class TestSystemdRuntime(RuntimeContract):
    @pytest.fixture
    def bench(self, host: SystemdDouble) -> SystemdBench:
        return SystemdBench(host)


async def test_unit_properties_map_to_pod_fields(host: SystemdDouble) -> None:
    await host.unit("db.service", MemoryLow="67108864", MemoryMin="33554432", MemoryMax="134217728")
    await host.unit(
        "web.service", MainPID="4711", Requires="db.service system.slice", TimeoutStopUSec="1.5s"
    )
    db, web = (await make_runtime(host).list()).workloads
    assert (db.pod.requests, db.pod.limits) == ({"memory": 64 << 20}, {"memory": 128 << 20})
    assert (web.pod.requests, web.pod.limits) == ({}, {})
    assert (web.pod.namespace, web.pod.name, web.pod.runtime_id) == (
        "systemd",
        "web.service",
        "web.service",
    )
    assert web.pod.termination_grace_period_seconds == 2
    assert web.pod.depends_on == ("systemd/db.service",)
    assert str(web.pod.start_time) == "2026-11-30 06:00:00+00:00"
    directory = str(host.cgroup_path / "system.slice" / "web.service")
    assert web.paths.memory_cgroup == directory
    assert web.paths.unified_cgroup == directory
    assert web.paths.main_process_id == 4711


async def test_only_configuration_makes_a_unit_a_candidate(host: SystemdDouble) -> None:
    await host.unit("db.service")
    await host.unit("web.service")
    found = await make_runtime(host, protected=["db.service"]).list()
    assert [item.pod.labelled for item in found.workloads] == [True, False]


@pytest.mark.parametrize(
    ("name", "result"), [("db.service", StopResult.GONE), ("ssh.service", StopResult.REFUSED)]
)
async def test_restart_above_lifts_only_the_owners_protection(
    host: SystemdDouble, name: str, result: StopResult
) -> None:
    await host.unit(name, MemoryMax=str(400 << 20))
    runtime = make_runtime(host, protected=[name], restart_above="80%")
    (found,) = (await runtime.list()).workloads
    assert (found.pod.restart_above, found.pod.limits) == ("80%", {"memory": 400 << 20})
    assert (await runtime.stop(found.reference, 5)).result is result


async def test_escaped_unit_names_are_preserved(host: SystemdDouble) -> None:
    name = r"foo@bar\x2dbaz.service"
    await host.unit(name)
    (found,) = (await make_runtime(host).list()).workloads
    assert found.pod.name == name
    outcome = await make_runtime(host).stop(found.reference, 5)
    assert outcome.result is StopResult.GONE


def test_unit_name_too_long_for_topic_is_reported() -> None:
    """systemd allows names two characters longer than evictd's topics do."""
    assert systemd_runtime.check_topic_name(Unit(id=f"{'n' * 245}.service")) is None
    problem = systemd_runtime.check_topic_name(Unit(id=f"{'n' * 246}.service"))
    assert problem is not None
    assert "cannot be used in an MQTT topic" in problem


async def test_unselected_unit_is_not_listed_stopped_or_started(host: SystemdDouble) -> None:
    await host.unit("web.service")
    await host.unit("other.service")
    few = make_runtime(host, select_units(units=("web",)))
    assert [item.pod.name for item in (await few.list()).workloads] == ["web.service"]
    (other,) = (
        item for item in (await make_runtime(host).list()).workloads if "other" in item.pod.name
    )
    assert (await few.stop(other.reference, 0)).result is StopResult.NOT_FOUND
    outcome = await few.start("systemd", "other.service", "other.service")
    assert outcome.result is StartResult.NOT_FOUND
    assert await host.state("other.service") == "active"


async def test_units_without_processes_are_not_listed(host: SystemdDouble) -> None:
    await host.unit("down.service", ActiveState="inactive", SubState="dead")
    await host.unit("failed.service", ActiveState="failed", SubState="failed")
    await host.unit("masked.service", LoadState="masked", ActiveState="inactive")
    await host.unit("once.service", SubState="exited")
    await host.unit("waits.service", ActiveState="activating", SubState="auto-restart")
    await host.unit("job.service", ActiveState="activating", SubState="start")
    await host.unit("ends.service", ActiveState="deactivating", SubState="stop-sigterm")
    found = {item.pod.name: item.pod.ready for item in (await make_runtime(host).list()).workloads}
    assert found == {"ends.service": False, "job.service": False}


async def test_scopes_and_transient_units_are_never_restored(host: SystemdDouble) -> None:
    await host.unit("run-u7.service", Transient="yes")
    await host.unit("jobs.scope")
    await host.unit("web.service")
    found = {
        item.pod.name: item.pod.restore for item in (await make_runtime(host).list()).workloads
    }
    assert found == {"jobs.scope": "never", "run-u7.service": "never", "web.service": "auto"}


@pytest.mark.parametrize("policy", ["no", "on-failure", "always"])
async def test_missing_restart_policy_is_reported(host: SystemdDouble, policy: str) -> None:
    await host.unit("web.service", Restart=policy)
    (workload,) = (await make_runtime(host).list()).workloads
    assert workload.pod.lacks_restart_policy == (policy == "no")


@pytest.mark.parametrize("count", ["0", "3"])
async def test_automatic_restart_is_reported(host: SystemdDouble, count: str) -> None:
    await host.unit("web.service", NRestarts=count)
    (workload,) = (await make_runtime(host).list()).workloads
    assert workload.pod.follows_crash == (count != "0")


async def test_too_many_units_make_listing_incomplete(
    host: SystemdDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(units, "UNITS_MAX", 2)
    for name in ("a.service", "b.service", "c.service"):
        await host.unit(name)
    listing = await make_runtime(host).list()
    assert not listing.complete
    assert len(listing.workloads) == 2
    assert "but sources.runtimes.systemd covers more" in listing.problems[0]


async def test_listing_is_cached_until_a_unit_starts_or_stops(
    host: SystemdDouble,
) -> None:
    await host.unit("web.service")
    systemd = make_runtime(host)
    for _ in range(5):
        await systemd.list()
    assert len(await host.calls()) == 1
    await host.unit("db.service")
    assert len((await systemd.list()).workloads) == 2
    await host.unit("web.service")
    await systemd.list()
    assert len(await host.calls()) == 3


async def test_only_a_new_unit_is_queried(host: SystemdDouble) -> None:
    await host.unit("web.service")
    systemd = make_runtime(host)
    await systemd.list()
    await host.unit("db.service")
    listing = await systemd.list()
    assert (await host.calls())[-1].endswith(" -- db.service")
    assert listing == await make_runtime(host).list()


async def test_cached_listing_expires(host: SystemdDouble, monkeypatch: pytest.MonkeyPatch) -> None:
    """A unit's limits can change while it runs."""
    monkeypatch.setattr("evictd.runtimes.systemd.runtime.LISTING_CACHE_SECONDS", 0.0)
    systemd = make_runtime(host)
    await systemd.list()
    await systemd.list()
    assert len(await host.calls()) == 2


async def test_listing_is_not_cached_without_invocation_links(
    host: SystemdDouble,
) -> None:
    await host.unit("web.service")
    await anyio.Path(host.run_path / "systemd" / "units").rename(host.root / "elsewhere")
    systemd = make_runtime(host)
    await systemd.list()
    await systemd.list()
    assert len(await host.calls()) == 2


async def test_stop_of_removed_unit_is_not_found(host: SystemdDouble) -> None:
    await host.unit("web.service")
    systemd = make_runtime(host)
    (found,) = (await systemd.list()).workloads
    await host.remove("web.service")
    assert await systemd.stop(found.reference, 0) == StopOutcome(result=StopResult.NOT_FOUND)
    assert await listed(systemd, "web.service") is None


async def test_start_of_removed_template_is_not_found(host: SystemdDouble) -> None:
    outcome = await make_runtime(host).start("systemd", "job@7.service", "job@7.service")
    assert outcome.result is StartResult.NOT_FOUND
    assert outcome.why == "the unit file of job@7.service no longer exists"


async def test_calls_fail_on_host_without_systemd(host: SystemdDouble) -> None:
    await host.set_fault("refuse", "System has not been booted with systemd as init system\n")
    with pytest.raises(PeerError, match="has not been booted with systemd"):
        await make_runtime(host).list()
    pod = PodReference(namespace="systemd", name="web.service", uid="any")
    assert (await make_runtime(host).stop(pod, 0)).result is StopResult.FAILED
    for selected, name in ((EVERYTHING, "web.service"), (select_units(slices=("b",)), "b.slice")):
        outcome = await make_runtime(host, selected).start("systemd", name, name)
        assert outcome.result is StartResult.FAILED


async def test_watch_ends_on_close(host: SystemdDouble) -> None:
    systemd = make_runtime(host)

    async def watch() -> None:
        async for _ in systemd.watch():
            pytest.fail("nothing has changed")

    with anyio.fail_after(10):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch)
            await systemd.close()


def test_only_invocation_symlinks_are_read(host: SystemdDouble) -> None:
    directory = host.run_path / "systemd" / "units"
    (directory / "invocation:web.service").symlink_to("0123")
    (directory / "log-level-max:web.service").symlink_to("6")
    (directory / "invocation:torn.service").write_text("")
    assert systemd_runtime.read_invocation_ids(host.run_path) == {"web.service": "0123"}
    assert systemd_runtime.read_invocation_ids(host.root / "nowhere") is None


async def test_stopped_unit_exists_until_it_is_removed(host: SystemdDouble) -> None:
    await host.unit("web.service")
    systemd = make_runtime(host)
    (found,) = (await systemd.list()).workloads
    assert (await systemd.stop(found.reference, 0)).ended
    assert await systemd.exists("systemd", "web.service", "web.service") is True
    await host.remove("web.service")
    assert await systemd.exists("systemd", "web.service", "web.service") is False
    assert await systemd.exists("shop", "web", "web.service") is None
    await host.set_fault("refuse", "Failed to connect to bus\n")
    assert await systemd.exists("systemd", "web.service", "web.service") is None


async def test_reloaded_protection_overrides_the_cached_listing(host: SystemdDouble) -> None:
    protected: set[str] = set()
    runtime = make_runtime(host, protected=protected)
    await host.unit("web.service")
    assert not (await runtime.list()).workloads[0].pod.protected
    protected.add("web.service")
    runtime.drop_cached_settings()
    assert (await runtime.list()).workloads[0].pod.protected

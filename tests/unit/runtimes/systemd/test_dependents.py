"""Units that stopped together are restored together, even after evictd restarts."""

from collections.abc import Callable
from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.systemd.systemd_double import (
    EVERYTHING,
    SystemdDouble,
    make_runtime,
    select_units,
)

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes.systemd import Manager, Systemctl, SystemdRuntime, dependents
from evictd.runtimes.systemd.dependents import DependentsStore, DependentsTracker
from evictd.runtimes.systemd.systemctl_client import SYSTEMCTL_TIMEOUT_SECONDS, SystemctlResult
from evictd.runtimes.systemd.units import StopSet, Unit
from evictd.system.concurrency import in_thread

SLICES = select_units(slices=("batch",))
JOBS = ("in-a.service", "in-b.service")


@pytest.fixture
def host(tmp_path: Path) -> SystemdDouble:
    return SystemdDouble(tmp_path)


@pytest.fixture
def state_path(tmp_path: Path) -> Path:
    return tmp_path / "companions"


async def add_slice(host: SystemdDouble) -> None:
    """Add a slice that contains two services."""
    await host.unit("batch.slice", SliceOf=" ".join(JOBS))
    for name in JOBS:
        await host.unit(name, TimeoutStopUSec="5s")


async def stop_only_workload(systemd: SystemdRuntime) -> None:
    (found,) = (await systemd.list()).workloads
    assert (await systemd.stop(found.reference, 5)).result is StopResult.GONE


async def states(host: SystemdDouble) -> set[str]:
    return {await host.state(name) for name in JOBS}


async def test_slice_members_are_restored_once_after_restart(
    host: SystemdDouble, state_path: Path
) -> None:
    await add_slice(host)
    await stop_only_workload(make_runtime(host, SLICES, memory=state_path))
    assert await states(host) == {"inactive"}
    restarted = make_runtime(host, SLICES, memory=state_path)
    outcome = await restarted.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.STARTED
    assert await states(host) == {"active"}
    for name in JOBS:
        await host.unit(name, ActiveState="inactive")
    third = make_runtime(host, SLICES, memory=state_path)
    outcome = await third.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.REFUSED


async def test_dependents_are_restored_after_restart(host: SystemdDouble, state_path: Path) -> None:
    await host.unit("db.service", RequiredBy="web.service")
    await host.unit("web.service")
    first = make_runtime(host, EVERYTHING, memory=state_path)
    found = {one.pod.name: one.reference for one in (await first.list()).workloads}
    assert (await first.stop(found["db.service"], 5)).result is StopResult.GONE
    assert await host.state("web.service") == "inactive"
    restarted = make_runtime(host, EVERYTHING, memory=state_path)
    assert (await restarted.start("systemd", "db.service", "db.service")).runs
    assert await host.state("web.service") == "active"


class SpySystemctl(Systemctl):
    """Captures the state file's content whenever `systemctl stop` runs."""

    def __init__(self, program: Path, state_path: Path) -> None:
        super().__init__(str(program))
        self.state_path = anyio.Path(state_path)
        self.seen: list[bytes] = []

    async def run(
        self, verb: str, *arguments: str, seconds: float | None = SYSTEMCTL_TIMEOUT_SECONDS
    ) -> SystemctlResult:
        if verb == "stop":
            self.seen.append(await self.state_path.read_bytes())
        return await super().run(verb, *arguments, seconds=seconds)


async def test_dependents_are_saved_before_the_stop(host: SystemdDouble, state_path: Path) -> None:
    """The record must survive if evictd is killed during the stop."""
    await add_slice(host)
    spy = SpySystemctl(host.program, state_path)
    host.manager = Manager(spy, host.run_path)
    await stop_only_workload(make_runtime(host, SLICES, memory=state_path))
    (seen,) = spy.seen
    assert all(name.encode() in seen for name in JOBS)


@pytest.mark.parametrize("content", [b"", b"[1]", b'{"batch.slice": {"names": 3}}', b"\xff"])
async def test_corrupt_state_file_is_ignored(
    content: bytes, host: SystemdDouble, state_path: Path
) -> None:
    await add_slice(host)
    await anyio.Path(state_path).write_bytes(content)
    systemd = make_runtime(host, SLICES, memory=state_path)
    for name in JOBS:
        await host.unit(name, ActiveState="inactive")
    outcome = await systemd.start("systemd", "batch.slice", "batch.slice")
    assert outcome.result is StartResult.REFUSED
    assert "no record" in outcome.why


async def test_stop_and_restore_work_with_unwritable_state_file(
    host: SystemdDouble, tmp_path: Path
) -> None:
    await add_slice(host)
    systemd = make_runtime(host, SLICES, memory=tmp_path / "nowhere" / "file")
    await stop_only_workload(systemd)
    assert (await systemd.start("systemd", "batch.slice", "batch.slice")).runs


class SlowDisk:
    """Delays file operations and records their peak concurrency."""

    def __init__(self) -> None:
        self.in_flight = 0
        self.peak = 0

    async def __call__[T](self, function: Callable[[], T]) -> T:
        self.in_flight += 1
        self.peak = max(self.peak, self.in_flight)
        await anyio.sleep(0.05)
        result = await anyio.to_thread.run_sync(function)
        self.in_flight -= 1
        return result


async def test_concurrent_stops_are_both_recorded(host: SystemdDouble, state_path: Path) -> None:
    disk = SlowDisk()
    tracker = DependentsTracker(host.manager, DependentsStore(state_path, disk))

    def stop_set(name: str, dependent_name: str) -> StopSet:
        dependent = Unit(id=dependent_name, active_state="active")
        return StopSet(unit=Unit(id=name, active_state="active"), dependants=(dependent,))

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(tracker.record, stop_set("db.service", "web.service"))
        tasks.start_soon(tracker.record, stop_set("cache.service", "api.service"))
    found = await DependentsStore(state_path, disk).load()
    assert {name: stopped.names for name, stopped in found.items()} == {
        "db.service": ("web.service",),
        "cache.service": ("api.service",),
    }
    assert disk.peak == 1


async def test_oldest_records_are_dropped_beyond_limit(
    host: SystemdDouble, state_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dependents, "STOPPED_MAX", 2)
    for name in ("a", "b", "c"):
        await host.unit(f"{name}.socket")
        await host.unit(f"{name}.service", RequiredBy=f"{name}.socket")
    systemd = make_runtime(host, select_units(units=("a", "b", "c")), memory=state_path)
    for one in (await systemd.list()).workloads:
        await systemd.stop(one.reference, 5)
    store = DependentsStore(state_path, in_thread)
    assert set(await store.load()) == {"b.service", "c.service"}

"""Contract tests that every `Runtime` implementation must pass.

Subclasses provide the `bench` fixture. The suite runs against fakes, real cgroups and real engines.
"""

import re
from typing import Protocol

import anyio

from evictd.core.effects import StartResult, StopOutcome, StopResult
from evictd.runtimes import Change, ChangeKind, Runtime, Workload
from evictd_schemas import PodReference
from evictd_schemas.values.observation import EvictionAction, RestorePolicy
from lab.timeouts import TIMEOUT_FACTOR

POLL_SECONDS = 0.05
STARTS = tuple(f"first-{number}" for number in range(15))
"""Names of workloads started until the watch reports one. The first usually suffices."""
FIRST_CHANGE_SECONDS = 2
"""Time to wait for the watch to report each workload in `STARTS`."""
HINT_SECONDS = 15 * TIMEOUT_FACTOR
DEFAULT_GRACE_SECONDS = 10 * TIMEOUT_FACTOR
"""A stop that finishes sooner than this did not use the default grace period."""


class Bench(Protocol):
    """A runtime under test, with methods to start and end workloads on it."""

    @property
    def runtime(self) -> Runtime: ...

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        """Start a workload that exits on its stop signal, unless configured to ignore it."""

    async def end(self, name: str) -> None:
        """End a workload without going through the runtime."""


async def listed(runtime: Runtime, name: str) -> Workload | None:
    """Return the running workload with this name, or None."""
    listing = await runtime.list()
    return next((workload for workload in listing.workloads if workload.pod.name == name), None)


async def running(
    bench: Bench, name: str, *, deaf: bool = False, protected: bool = False
) -> Workload:
    """Start a workload and wait until it is listed."""
    await bench.start(name, deaf=deaf, protected=protected)
    with anyio.fail_after(20):
        while True:
            if (workload := await listed(bench.runtime, name)) is not None:
                return workload
            await anyio.sleep(POLL_SECONDS)


def killed_after(outcome: StopOutcome, grace_seconds: int) -> bool:
    """Return whether the outcome reports a SIGKILL no earlier than the grace period.

    There is no upper bound, because a busy host is slow to confirm that the stop has begun.
    """
    match = re.search(r"SIGKILL after (\d+) s", outcome.why)
    return match is not None and int(match[1]) >= grace_seconds


class ChangeRecorder:
    """Records the changes that a runtime's watch yields."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._changes: list[Change] = []

    async def record(self) -> None:
        """Record changes until cancelled."""
        async for change in self._runtime.watch():
            self._changes.append(change)

    async def wait_until_active(self, bench: Bench) -> None:
        """Start workloads until one is reported, the only evidence that the watch is active."""
        for name in STARTS:
            first = await running(bench, name)
            with anyio.move_on_after(FIRST_CHANGE_SECONDS):
                await self.wait_for(ChangeKind.STARTED, first)
                return
        raise AssertionError("the watch reported no start")

    async def wait_for(self, kind: ChangeKind, workload: Workload) -> None:
        """Wait until the watch reports this change."""
        wanted = Change(kind=kind, runtime_id=workload.pod.runtime_id)
        while wanted not in self._changes:  # noqa: ASYNC110 - no event to wait on
            await anyio.sleep(POLL_SECONDS)


class RuntimeContract:
    """The shared tests. Set `starts` to False if the runtime cannot start stopped workloads."""

    starts = True

    async def test_running_workload_is_listed_with_its_identity(self, bench: Bench) -> None:
        web = await running(bench, "web")
        listing = await bench.runtime.list()
        assert listing.complete
        assert web.pod.runtime == bench.runtime.name
        assert web.pod.runtime_id
        assert web.pod.namespace
        assert web.pod.phase == "Running"
        assert len(web.pod.uid) == 36

    async def test_listings_are_ordered_by_namespace_and_name(self, bench: Bench) -> None:
        for name in ("web", "api", "db"):
            await running(bench, name)
        workloads = (await bench.runtime.list()).workloads
        names = [(workload.pod.namespace, workload.pod.name) for workload in workloads]
        assert names == sorted(names)
        assert {"web", "api", "db"} <= {name for _, name in names}

    async def test_uid_is_stable_until_restart(self, bench: Bench) -> None:
        web = await running(bench, "web")
        again = await listed(bench.runtime, "web")
        assert again is not None
        assert again.pod.uid == web.pod.uid
        await bench.end("web")
        assert (await running(bench, "web")).pod.uid != web.pod.uid

    async def test_stopped_workload_is_no_longer_listed(self, bench: Bench) -> None:
        web = await running(bench, "web")
        outcome = await bench.runtime.stop(web.reference, 10)
        assert outcome.result is StopResult.GONE
        assert await listed(bench.runtime, "web") is None

    async def test_workload_ignoring_sigterm_is_killed_after_grace_period(
        self, bench: Bench
    ) -> None:
        web = await running(bench, "web", deaf=True)
        began_seconds = anyio.current_time()
        outcome = await bench.runtime.stop(web.reference, 1)
        assert outcome.result is StopResult.GONE
        assert 1 <= anyio.current_time() - began_seconds < DEFAULT_GRACE_SECONDS
        assert await listed(bench.runtime, "web") is None

    async def test_zero_grace_period_kills_immediately(self, bench: Bench) -> None:
        web = await running(bench, "web", deaf=True)
        began_seconds = anyio.current_time()
        assert (await bench.runtime.stop(web.reference, 0)).result is StopResult.GONE
        assert anyio.current_time() - began_seconds < DEFAULT_GRACE_SECONDS

    async def test_stop_of_unknown_workload_is_not_found(self, bench: Bench) -> None:
        web = await running(bench, "web")
        other = PodReference(namespace=web.pod.namespace, name="other", uid=web.pod.uid)
        assert (await bench.runtime.stop(other, 1)).result is StopResult.NOT_FOUND
        elsewhere = PodReference(namespace="elsewhere", name="web", uid=web.pod.uid)
        assert (await bench.runtime.stop(elsewhere, 1)).result is StopResult.NOT_FOUND
        assert await listed(bench.runtime, "web") is not None

    async def test_stop_does_not_touch_another_instance(self, bench: Bench) -> None:
        first = await running(bench, "web")
        await bench.end("web")
        second = await running(bench, "web")
        assert (await bench.runtime.stop(first.reference, 0)).result is StopResult.OTHER_UID
        still = await listed(bench.runtime, "web")
        assert still is not None
        assert still.pod.uid == second.pod.uid

    async def test_stop_is_idempotent(self, bench: Bench) -> None:
        """A stop may be repeated after a crash."""
        web = await running(bench, "web")
        await bench.runtime.stop(web.reference, 5)
        assert (await bench.runtime.stop(web.reference, 5)).ended

    async def test_shorter_grace_period_shortens_running_stop(self, bench: Bench) -> None:
        """A hard eviction must not wait for a soft one."""
        web = await running(bench, "web", deaf=True)
        results: list[StopResult] = []

        async def stop(grace_seconds: int) -> None:
            results.append((await bench.runtime.stop(web.reference, grace_seconds)).result)

        with anyio.fail_after(30):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(stop, 600)
                await anyio.sleep(0.5)
                tasks.start_soon(stop, 1)
        assert results == [StopResult.GONE, StopResult.GONE]

    async def test_a_long_stop_does_not_delay_another(self, bench: Bench) -> None:
        slow = await running(bench, "slow", deaf=True)
        quick = await running(bench, "quick")
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(bench.runtime.stop, slow.reference, 600)
            await anyio.sleep(0.2)
            with anyio.fail_after(10):
                outcome = await bench.runtime.stop(quick.reference, 5)
            assert outcome.result is StopResult.GONE
            await bench.runtime.stop(slow.reference, 0)

    async def test_stop_of_protected_workload_is_refused(self, bench: Bench) -> None:
        web = await running(bench, "web", protected=True)
        assert web.pod.protected
        outcome = await bench.runtime.stop(web.reference, 0)
        assert outcome.result is StopResult.REFUSED
        assert "protected" in outcome.why
        assert await listed(bench.runtime, "web") is not None

    async def test_start_creates_new_instance_or_is_refused(self, bench: Bench) -> None:
        web = await running(bench, "web")
        await bench.runtime.stop(web.reference, 10)
        namespace, runtime_id = web.pod.namespace, web.pod.runtime_id
        outcome = await bench.runtime.start(namespace, "web", runtime_id)
        again = await listed(bench.runtime, "web")
        if self.starts:
            assert outcome.result is StartResult.STARTED
            assert again is not None
            assert again.pod.runtime_id == runtime_id
            assert again.pod.uid != web.pod.uid
        else:
            assert outcome.result is StartResult.REFUSED
            assert outcome.why
            assert again is None

    async def test_restored_instance_is_reported_and_survives_stale_stop(
        self, bench: Bench
    ) -> None:
        if not self.starts:
            return  # external restarts are tested separately
        first = await running(bench, "web")
        assert (await bench.runtime.stop(first.reference, 10)).result is StopResult.GONE
        watch = ChangeRecorder(bench.runtime)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch.record)
            await watch.wait_until_active(bench)
            where = (first.pod.namespace, "web", first.pod.runtime_id)
            assert (await bench.runtime.start(*where)).result is StartResult.STARTED
            with anyio.fail_after(HINT_SECONDS):
                await watch.wait_for(ChangeKind.STARTED, first)
            tasks.cancel_scope.cancel()
        assert (await bench.runtime.stop(first.reference, 0)).result is StopResult.OTHER_UID
        assert await listed(bench.runtime, "web") is not None

    async def test_unconfigured_workload_has_default_settings(self, bench: Bench) -> None:
        web = await running(bench, "web")
        assert web.pod.action == EvictionAction.STOP
        assert web.pod.group is None
        assert web.pod.restore in set(RestorePolicy)
        assert not web.pod.protected

    async def test_start_leaves_running_workload_alone(self, bench: Bench) -> None:
        web = await running(bench, "web")
        outcome = await bench.runtime.start(web.pod.namespace, "web", web.pod.runtime_id)
        assert outcome.result is StartResult.RUNNING
        again = await listed(bench.runtime, "web")
        assert again is not None
        assert again.pod.uid == web.pod.uid

    async def test_start_of_unknown_workload_is_not_found(self, bench: Bench) -> None:
        outcome = await bench.runtime.start("elsewhere", "other", "no-such-id")
        assert outcome.result is StartResult.NOT_FOUND
        assert await listed(bench.runtime, "other") is None

    async def test_watch_reports_start_and_exit(self, bench: Bench) -> None:
        watch = ChangeRecorder(bench.runtime)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch.record)
            await watch.wait_until_active(bench)
            web = await running(bench, "web")
            with anyio.fail_after(HINT_SECONDS):
                await watch.wait_for(ChangeKind.STARTED, web)
                await bench.end("web")
                await watch.wait_for(ChangeKind.ENDED, web)
            tasks.cancel_scope.cancel()

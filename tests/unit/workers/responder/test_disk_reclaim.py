"""Tests for when a reclaim stops and how much space it reports, on a fake filesystem."""

import asyncio

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_disk import Disk, ReclaimingRuntime

from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.disk_reclaim import ReclaimExecutor
from evictd_schemas import Kept, Order, StepOutcome

pytestmark = pytest.mark.looptime

ORDER = Order(
    uid="one",
    kind="Reclaim",
    signal="nodefs.available",
    steps=("images", "logs"),
    until_available=100,
)


def make_executor(
    runtime: ReclaimingRuntime, stopped: frozenset[str] | None = frozenset()
) -> ReclaimExecutor:
    return ReclaimExecutor([FakeRuntime(), runtime], runtime.disk, lambda: stopped)


async def test_reclaim_stops_mid_step_once_target_is_met() -> None:
    runtime = ReclaimingRuntime(Disk(70), images=[20, 20, 20], logs=[5])
    (images,) = await make_executor(runtime).execute(ORDER)
    assert (images.step, images.freed_bytes, images.taken_total) == ("images", 40, 2)
    assert images.freed_inodes == 4
    assert images.listed_bytes == 14, "the runtime's estimate is reported too"


async def test_no_step_runs_if_target_is_already_met() -> None:
    runtime = ReclaimingRuntime(Disk(100), images=[20], logs=[5])
    assert await make_executor(runtime).execute(ORDER) == ()


async def test_inode_signal_measures_inodes() -> None:
    order = structs.replace(ORDER, signal="nodefs.inodesFree", until_available=6)
    runtime = ReclaimingRuntime(Disk(1000, 4), images=[10, 10, 10], logs=[5])
    (images,) = await make_executor(runtime).execute(order)
    assert (images.freed_inodes, images.taken_total) == (2, 2)


async def test_everything_is_reclaimed_without_a_target() -> None:
    runtime = ReclaimingRuntime(Disk(500), images=[20, 20], logs=[5])
    outcomes = await make_executor(runtime).execute(structs.replace(ORDER, until_available=None))
    assert [outcome.freed_bytes for outcome in outcomes] == [40, 5]


async def test_reclaim_waits_for_lazily_freed_space() -> None:
    runtime = ReclaimingRuntime(Disk(0), 0.5, images=[20], logs=[])
    images, logs = await make_executor(runtime).execute(ORDER)
    assert (images.freed_bytes, logs.freed_bytes) == (20, 0)


async def test_step_ends_when_deletions_free_nothing() -> None:
    runtime = ReclaimingRuntime(Disk(0), images=[0] * 30, logs=[1])
    images, logs = await make_executor(runtime).execute(ORDER)
    assert (images.freed_bytes, images.taken_total) == (0, 10)
    assert logs.freed_bytes == 1


async def test_runtime_estimate_is_used_if_filesystem_cannot_be_measured() -> None:
    runtime = ReclaimingRuntime(Disk(0), images=[20, 20], logs=[])
    runtime.disk.hidden = True
    images, _ = await make_executor(runtime).execute(ORDER)
    assert (images.freed_bytes, images.freed_inodes) == (14, 0)


async def test_deadline_cancels_running_step_and_skips_the_rest() -> None:
    runtime = ReclaimingRuntime(Disk(0), images=[1, 1, 1, 1, 1], logs=[5])
    (images,) = await make_executor(runtime).execute(structs.replace(ORDER, deadline_seconds=2.5))
    assert (images.error, images.freed_bytes) == ("reclaim step timed out", 2)


async def test_estimate_reports_timeout() -> None:
    outcomes = await make_executor(ReclaimingRuntime(Disk(0), images=[1], logs=[])).estimate(ORDER)
    assert [outcome.error for outcome in outcomes] == [
        "reclaim estimate timed out",
        "reclaim estimate timed out",
    ]


@pytest.mark.parametrize("stopped", [None, frozenset({"3fa9"})])
async def test_runtime_receives_ids_of_stopped_workloads(stopped: frozenset[str] | None) -> None:
    runtime = ReclaimingRuntime(Disk(0), images=[1], logs=[])
    await make_executor(runtime, stopped).execute(ORDER)
    assert runtime.stopped == stopped


@pytest.mark.parametrize(("bytes_per_second", "is_truncated"), [(10, True), (1, False)])
async def test_truncation_overtakes_slow_steps_only_if_the_disk_is_about_to_fill(
    bytes_per_second: int, is_truncated: bool
) -> None:
    disk = Disk(90)
    runtime = ReclaimingRuntime(disk, images=[0] * 8 + [500], truncateLogs=[1000])
    order = structs.replace(ORDER, steps=("images", "truncateLogs"))
    for number in range(3):
        asyncio.get_running_loop().call_later(number + 0.5, disk.free, -bytes_per_second)
    outcomes = {item.step: item for item in await make_executor(runtime).execute(order)}
    assert ("truncateLogs" in outcomes) is is_truncated
    assert (outcomes["images"].taken_total < 9) is is_truncated
    assert (outcomes["images"].freed_bytes == 0) is is_truncated


@pytest.mark.parametrize(("signal", "count"), [("nodefs.available", 1), ("nodefs.inodesFree", 0)])
async def test_truncation_is_not_advised_for_inodes(signal: str, count: int) -> None:
    class Advising(ReclaimingRuntime):
        async def reclaim(self, step: str, **_: object) -> StepOutcome:
            logs = Kept(reason="Disabled", setting="reclaim.truncateLogs.enabled")
            return StepOutcome(step=step, kept=(logs,))

        preview_reclaim = reclaim

    executor = make_executor(Advising(Disk(0), images=[]))
    for run in (executor.execute, executor.estimate):
        images, _ = await run(structs.replace(ORDER, signal=signal))
        assert len(images.kept) == count

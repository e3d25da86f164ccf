"""Image garbage collection between the high and the low threshold, on a fake file system."""

import asyncio
from collections.abc import Collection
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_disk import Disk, ReclaimingRuntime
from tests.unit.workers.responder.fake_node import NODE, START, FakeNode

from evictd.core.disk.image_gc import ImageGCPolicy
from evictd.messages.validation.operator_commands import parse_hold_file
from evictd.runtimes import ShouldContinue
from evictd.workers.responder.disk_reclaim import FreeSpace
from evictd.workers.responder.hold_file import Holds
from evictd_schemas import Kept, Layout, Observation, StepOutcome, topics
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime

CAPACITY = 1000
KEPT = Kept(reason="Newest", listed_bytes=2048, message="2 images (lower a.b)", setting="a.b")


class SmallDisk(Disk):
    signal = "imagefs.available"

    async def free_space(self, signal: str | None) -> FreeSpace:
        assert signal == self.signal
        return structs.replace(self.left, capacity=CAPACITY)


class ImageStore(ReclaimingRuntime):
    runs = 0

    async def reclaim(
        self, step: str, *, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        outcome = await super().reclaim(step, stopped=stopped, should_continue=should_continue)
        del self.steps[step][: outcome.taken_total]
        if step != "unusedImages":
            return outcome
        self.runs += 1
        return structs.replace(outcome, kept=(KEPT,))

    async def preview_reclaim(self, step: str, *, stopped: Collection[str] | None) -> StepOutcome:
        del stopped
        sizes = self.steps[step]
        return StepOutcome(step=step, listed_bytes=sum(sizes), taken_total=len(sizes))


def build_node(available: int, *sizes: int, mode: Mode = Mode.ACT) -> tuple[FakeNode, ImageStore]:
    store = ImageStore(
        SmallDisk(available), danglingImages=[], buildCache=[], unusedImages=[*sizes]
    )
    node = FakeNode(store, mode=mode)
    node.disks = store.disk
    node.rules = structs.replace(node.rules, image_gc=ImageGCPolicy())
    return node, store


async def run_for_an_hour(node: FakeNode) -> list[dict[str, Any]]:
    async with node.run_responder():
        await asyncio.sleep(3600)
    payloads = (item.payload for item in node.received if item.topic.endswith("/ImageGCFinished"))
    return [msgspec.json.decode(payload)["data"] for payload in payloads]


@pytest.mark.parametrize(("available", "after"), [(160, 160), (159, 219), (140, 200)])
async def test_collects_from_the_high_to_the_low_threshold(available: int, after: int) -> None:
    node, store = build_node(available, *[30] * 9)
    events = await run_for_an_hour(node)
    assert store.disk.left.bytes == after
    assert [event["enough"] for event in events] == [True] * (after > available)


async def test_insufficient_collection_names_what_it_kept_and_backs_off() -> None:
    node, store = build_node(100, 20)
    (event,) = await run_for_an_hour(node)
    assert event["message"] == (
        "imagefs usage was 90%, and the high threshold is 85%: reclaimed 20 bytes (unusedImages 20 "
        "bytes; nothing from danglingImages and buildCache); usage is now 88%, above the low "
        "threshold of 80%; reclaim kept up to 2Ki in 2 images (lower a.b)"
    )
    assert 12 <= store.runs <= 17


@pytest.mark.parametrize(("disk", "after"), [("nodefs", 300), ("disk:mnt:data", 100)])
async def test_collection_follows_the_images_to_a_disk_with_thresholds(disk, after) -> None:
    node, store = build_node(100, 200)
    store.disk.signal = f"{disk}.available"
    layout = Layout(dedicated_image_fs=True, layers_on=disk)
    observation = Observation(node=NODE, time=START, signals={}, pods=(), layout=layout)
    async with node.run_responder():
        node.publish(observation, topics.OBSERVATION.at(NODE))
        await asyncio.sleep(60)
    assert store.disk.left.bytes == after


async def test_rising_usage_ends_the_back_off() -> None:
    node, store = build_node(100)
    async with node.run_responder():
        await asyncio.sleep(700)
        store.steps["unusedImages"].append(200)
        store.disk.free(-10)
        await asyncio.sleep(5)
    assert store.disk.left.bytes == 290


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_passive_modes_only_report(mode: Mode) -> None:
    node, store = build_node(100, 200, mode=mode)
    (event,) = await run_for_an_hour(node)
    assert (event["dryRun"], store.runs) == (True, 0)
    assert "would remove unusedImages 1 (200 bytes)" in event["message"]


async def test_nothing_is_collected_without_a_policy() -> None:
    node, store = build_node(10, 200)
    node.rules = structs.replace(node.rules, image_gc=None)
    assert (await run_for_an_hour(node), store.runs) == ([], 0)


async def test_hold_file_pauses_collection(monkeypatch: pytest.MonkeyPatch) -> None:
    holds = parse_hold_file('{"verb": "Hold", "includeHard": true}', START)
    monkeypatch.setattr(Holds, "_read", lambda _: holds)
    node, store = build_node(10, 200)
    node.hold_file = Path("hold")
    assert (await run_for_an_hour(node), store.runs) == ([], 0)


@pytest.mark.parametrize(
    "change",
    [{"mode": Mode.OBSERVE}, {"image_gc": None}, {"image_gc": ImageGCPolicy(high_percent=95)}],
)
async def test_reload_stops_collection(change: dict[str, Any]) -> None:
    node, store = build_node(100)
    async with node.run_responder():
        await asyncio.sleep(701)
        node.rules = structs.replace(node.rules, **change)
        store.steps["unusedImages"].append(200)
        await asyncio.sleep(3600)
    assert store.steps["unusedImages"] == [200]


@pytest.mark.parametrize("before", [{"mode": Mode.OBSERVE}, {"image_gc": None}])
async def test_reload_starts_collection_without_a_back_off(before: dict[str, Any]) -> None:
    node, store = build_node(100, 200)
    acting, node.rules = node.rules, structs.replace(node.rules, **before)
    async with node.run_responder():
        await asyncio.sleep(700)
        assert store.steps["unusedImages"] == [200]
        node.rules = acting
        await asyncio.sleep(5)
    assert store.steps["unusedImages"] == []


async def test_reload_that_enables_the_step_starts_collection() -> None:
    node, store = build_node(100, 200)
    images = store.steps.pop("unusedImages")
    async with node.run_responder() as responder:
        await asyncio.sleep(700)
        store.steps["unusedImages"] = images
        responder.on_reload()
        await asyncio.sleep(5)
    assert images == []

"""When an image becomes eligible for the `unusedImages` reclaim step."""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import anyio
import pytest
from msgspec import structs
from tests.unit.runtimes.docker.image_engine import CONTAINERD, ImageEngine
from tests.waiting import until

from evictd.runtimes.docker import Engine
from evictd.runtimes.docker.reclaim.dangling_images import DanglingImagesStep
from evictd.runtimes.docker.reclaim.deliberate_images import DeliberateImages
from evictd.runtimes.docker.reclaim.image_activity import ImageActivity
from evictd.runtimes.docker.reclaim.image_usage import ImageUsageTracker
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.reclaim.image_uses import IMAGES_MAX, ImageUses
from evictd.runtimes.docker.reclaim.unused_images import UnusedImagesStep
from evictd.runtimes.settings import KeepList, UnusedImages
from evictd.system.concurrency import in_thread, inline

WEEK_SECONDS = 7 * 24 * 3600.0


class Harness:
    """The `unusedImages` step with a controllable clock."""

    def __init__(
        self, store: ImageEngine, file: ImageUsageStore | None = None, **settings: Any
    ) -> None:
        self.seconds = 0.0
        self.engine = Engine(store.address)
        defaults = UnusedImages(unused_seconds=WEEK_SECONDS, minimum_age_seconds=0)
        no_store = ImageUsageStore(None, Path("/proc"), in_thread)
        uses = ImageUses(lambda: self.seconds)
        self.watch = ImageUsageTracker(self.engine, uses, file or no_store, in_thread)
        self.step = UnusedImagesStep(self.engine, structs.replace(defaults, **settings), self.watch)

    async def list_candidates(self) -> list[str]:
        return [item.name for item in await self.step.list_candidates(None)]


@pytest.fixture
async def harness(store: ImageEngine) -> AsyncIterator[Harness]:
    harness = Harness(store)
    yield harness
    await harness.engine.close()


async def test_image_without_known_use_ages_from_first_sighting(
    store: ImageEngine, harness: Harness
) -> None:
    store.image("old")
    assert await harness.list_candidates() == []
    harness.seconds = WEEK_SECONDS - 1
    store.image("new")
    assert await harness.list_candidates() == []
    harness.seconds += 1
    assert await harness.list_candidates() == ["old:1"]


async def test_removed_containers_count_as_uses(store: ImageEngine, harness: Harness) -> None:
    store.image("short")
    kept = store.image("kept")
    store.container("1", "web", kept)
    await harness.list_candidates()
    harness.seconds = 1000
    store.emit("die", "2", "short:1", 7)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(harness.watch.track_usage)
        await until(lambda: harness.watch.uses.unused_seconds("sha256:short") == 0)
        tasks.cancel_scope.cancel()
    store.listing.clear()
    harness.seconds = WEEK_SECONDS
    assert await harness.list_candidates() == []
    harness.seconds = WEEK_SECONDS + 1000
    assert sorted(await harness.list_candidates()) == ["kept:1", "short:1"]


@pytest.mark.parametrize("pattern", ["old:1", "old", "o*", "old@sha256:*"])
async def test_keep_pattern_matches_with_or_without_tag(store: ImageEngine, pattern: str) -> None:
    store.image("old")
    harness = Harness(store, unused_seconds=0, kept=KeepList(patterns=(pattern,)))
    assert await harness.list_candidates() == []
    await harness.engine.close()


PODMAN = {"BuildahVersion": "1.28.2"}


@asynccontextmanager
async def tracking(store: ImageEngine, **settings: Any) -> AsyncIterator[Harness]:
    harness = Harness(store, **{"unused_seconds": 0, **settings})
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(harness.watch.track_usage)
        await store.replayed.wait()
        yield harness
        tasks.cancel_scope.cancel()
    await harness.engine.close()


async def arrive(store: ImageEngine, harness: Harness, action: str, name: str) -> None:
    """Send an image event, and wait until the tracker has handled it."""
    nanoseconds = time.time_ns()
    store.emit(action, name, "", nanoseconds, kind="image")
    await until(lambda: (last := harness.watch.last_event) and last.time_nano == nanoseconds)


def add_tagged(store: ImageEngine, name: str, *, in_seconds: float = -1, **details: Any) -> str:
    image_id = store.image(name)
    tagged = (datetime.now(UTC) + timedelta(seconds=in_seconds)).isoformat()
    inspection = {"Id": image_id, "Metadata": {"LastTagTime": tagged}, **details}
    store.images[image_id] = store.images[f"{name}:1"] = inspection
    return image_id


async def test_containerd_store_needs_evidence_of_a_pull(store: ImageEngine) -> None:
    store.information |= CONTAINERD
    for name in ("built", "pulled"):
        add_tagged(store, name)
    add_tagged(store, "rebuilt", in_seconds=3600)
    add_tagged(store, "reported", Identity={"Pull": [{"Repository": "docker.io/a/reported"}]})
    async with tracking(store) as harness:
        for action, name in (("tag", "built:1"), ("pull", "pulled:1"), ("pull", "rebuilt:1")):
            await arrive(store, harness, action, name)
        assert sorted(await harness.list_candidates()) == ["pulled:1", "reported:1"]
        (kept,) = await harness.step.list_kept(())
        assert (kept.reason, kept.count) == ("NotPulled", 2)


async def test_podman_pull_counts_only_for_a_new_image(store: ImageEngine) -> None:
    store.information |= PODMAN
    present = add_tagged(store, "present")
    async with tracking(store) as harness:
        loaded = add_tagged(store, "loaded")
        await arrive(store, harness, "loadfromarchive", "")
        built = add_tagged(store, "built", Config={"Labels": {"io.buildah.version": "1"}})
        for image_id in (present, loaded, built, add_tagged(store, "pulled")):
            await arrive(store, harness, "pull", image_id)
        assert await harness.list_candidates() == ["pulled:1"]
        listed_first = add_tagged(store, "listed-first")
        assert await harness.list_candidates() == ["pulled:1"]
        await arrive(store, harness, "pull", listed_first)
        assert sorted(await harness.list_candidates()) == ["listed-first:1", "pulled:1"]


async def test_pulling_a_present_image_again_restarts_its_grace(store: ImageEngine) -> None:
    add_tagged(store, "rollback")
    async with tracking(store, grace_seconds=120) as harness:
        harness.seconds = 120
        assert await harness.list_candidates() == ["rollback:1"]
        await arrive(store, harness, "pull", "rollback:1")
        harness.seconds = 230
        assert await harness.list_candidates() == []
        harness.seconds = 240
        assert await harness.list_candidates() == ["rollback:1"]


async def test_image_from_before_the_start_gets_a_whole_grace_period(store: ImageEngine) -> None:
    add_tagged(store, "release")
    async with tracking(store, grace_seconds=120) as harness:
        harness.seconds = 119
        assert await harness.list_candidates() == []
        harness.seconds = 120
        assert await harness.list_candidates() == ["release:1"]


async def test_tag_without_an_event_starts_a_grace_period(store: ImageEngine) -> None:
    add_tagged(store, "release")
    async with tracking(store, grace_seconds=120) as harness:
        harness.seconds = 500
        store.image_listing[0]["RepoTags"].append("release:2")
        assert await harness.list_candidates() == []
        harness.seconds = 620
        assert await harness.list_candidates() == ["release:1"]


@pytest.mark.parametrize("change", ["pull", "tag", "container"])
async def test_image_that_is_wanted_after_its_selection_stays(
    store: ImageEngine, change: str
) -> None:
    image_id = add_tagged(store, "old")
    async with tracking(store) as harness:
        (item,) = await harness.step.plan(())
        harness.seconds = 1
        if change == "pull":
            await arrive(store, harness, "pull", "old:1")
        elif change == "tag":
            store.image_listing[0]["RepoTags"].append("old:stable")
        else:
            store.container("1", "web", image_id.removeprefix("sha256:"))
        assert await harness.step.reclaim(item) == ()
    assert store.deleted == []


async def test_dangling_image_that_has_just_arrived_is_spared(store: ImageEngine) -> None:
    store.image("superseded", tagged=False, digest=False)
    async with tracking(store, grace_seconds=120) as harness:
        activity = ImageActivity(harness.engine, 0, DeliberateImages(harness.engine, None, inline))
        step = DanglingImagesStep(harness.engine, activity, harness.step)
        store.image("by-digest", tagged=False)
        for item in await step.plan(()):
            await step.reclaim(item)
        assert store.deleted == ["sha256:superseded"]
        assert [kept.reason for kept in await step.list_kept(())] == ["GracePeriod"]
        store.image("another", tagged=False, digest=False)
        assert await step.plan(()) == []
        harness.seconds = 120
        assert len(await step.list_candidates(())) == 2


async def test_history_and_reservations_survive_a_restart(
    store: ImageEngine, tmp_path: Path
) -> None:
    store.information |= CONTAINERD
    pulled, evicted = add_tagged(store, "pulled"), add_tagged(store, "evicted")
    file = ImageUsageStore(tmp_path / "image-uses", tmp_path, in_thread)
    async with tracking(store, file=file) as harness:
        await arrive(store, harness, "pull", "pulled:1")
        harness.watch.reserve("web.service", ("evicted:1",))
    store.close_streams()
    async with tracking(store, file=file) as harness:
        assert harness.watch.uses.list_pulled() == (pulled,)
        assert list(harness.watch.uses.arrivals()) == [pulled]
        assert await harness.watch.find_reserved({"web.service"}) == {evicted}


async def test_minimum_age_counts_from_last_tag_time(store: ImageEngine) -> None:
    now = datetime.now(UTC)
    for name, days in (("young", 1), ("old", 8)):
        tagged = (now - timedelta(days=days)).isoformat()
        store.images[store.image(name)] = {"Metadata": {"LastTagTime": tagged}}
    store.image("unknown")
    harness = Harness(store, unused_seconds=0, minimum_age_seconds=WEEK_SECONDS)
    assert await harness.list_candidates() == ["old:1"]
    await harness.engine.close()


def test_least_recently_used_images_are_forgotten_beyond_limit() -> None:
    now = [0.0]
    uses = ImageUses(lambda: now[0])
    uses.set_images({}, ["first"])
    now[0] = 10.0
    many = ["first", *(str(number) for number in range(IMAGES_MAX))]
    uses.set_images({}, many)
    assert uses.unused_seconds("first") == 0, "it was forgotten, and counts as used"
    assert uses.unused_seconds("7") == 0
    now[0] = 20.0
    assert uses.unused_seconds("7") == 10

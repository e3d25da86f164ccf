"""The engine calls with which both image steps remove images, and how they handle failures."""

from collections.abc import AsyncIterator
from urllib.parse import unquote

import anyio
import pytest
from tests.unit.runtimes.docker.image_engine import CONTAINERD, ImageEngine
from tests.unit.runtimes.docker.reclaim.steps import run_step

from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker.reclaim import dangling_images
from evictd.runtimes.settings import KeepList, ReclaimOptions, UnusedImages

BOTH_STEPS = pytest.mark.parametrize("step", ["danglingImages", "unusedImages"])


@pytest.fixture
async def docker(
    store: ImageEngine, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[DockerRuntime]:
    monkeypatch.setattr(dangling_images, "TAGGING_SECONDS", 0)
    images = UnusedImages(
        unused_seconds=0, minimum_age_seconds=0, kept=KeepList(patterns=("kept",))
    )
    docker = DockerRuntime(Engine(store.address), reclaims=ReclaimOptions(unused_images=images))
    yield docker
    await docker.close()


@BOTH_STEPS
async def test_calls_grow_linearly_and_listings_do_not_grow(
    store: ImageEngine, docker: DockerRuntime, step: str
) -> None:
    listings, others = [], []
    for count in (10, 100):
        for number in range(count):
            store.image(f"old{number}", tagged=step == "unusedImages")
        store.calls.clear()
        assert (await run_step(docker, step)).taken_total == count
        others.append(sum("old" in call for call in store.calls))
        listings.append(len(store.calls) - others[-1])
    assert listings[1] <= listings[0] < 15
    assert others[1] == 10 * others[0] <= 500


@BOTH_STEPS
@pytest.mark.parametrize("fails_late", [False, True])
async def test_image_that_cannot_be_inspected_is_skipped_and_reported(
    store: ImageEngine, docker: DockerRuntime, step: str, fails_late: bool
) -> None:
    for name in ("first", "broken", "last"):
        store.image(name, tagged=step == "unusedImages")

    async def corrupt() -> bool:
        store.images["sha256:broken"] = {"Config": 1}
        return True

    if not fails_late:
        await corrupt()
    outcome = await docker.reclaim(step, stopped=(), should_continue=corrupt)
    assert [image["Id"] for image in store.image_listing] == ["sha256:broken"]
    assert "image sha256:broken: invalid response" in (outcome.error or "")


@pytest.mark.parametrize("names", [{"RepoTags": ["new:1"]}, {"RepoDigests": ["new@sha256:1"]}])
async def test_dangling_image_that_gets_a_name_after_its_selection_stays(
    store: ImageEngine, docker: DockerRuntime, names: dict[str, list[str]]
) -> None:
    store.image("new", tagged=False, digest=False)

    async def add_name() -> bool:
        store.image_listing[0] |= names
        return True

    outcome = await docker.reclaim("danglingImages", stopped=(), should_continue=add_name)
    assert (store.deleted, outcome.error) == ([], None)


async def test_shared_parent_stays_on_the_containerd_store(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.information |= CONTAINERD
    parent = ""
    for name in ("shared", "own", "replaced"):
        parent = store.image(name, parent=parent, tagged=False, digest=False)
    store.image("current", parent="sha256:shared")
    assert (await run_step(docker, "danglingImages")).taken == ("sha256:replaced",)
    assert store.deleted == ["sha256:replaced", "sha256:own"]
    assert all("noprune=1" in call for call in store.calls if call.startswith("DELETE"))


@pytest.mark.parametrize(("created", "prunes"), [(100, 1), (300, 0)])
async def test_refused_deletion_prunes_what_is_older_than_the_kept_images(
    store: ImageEngine, docker: DockerRuntime, created: int, prunes: int
) -> None:
    store.refused.add("DELETE")
    for name in ("kept", "one", "two"):
        store.image(name, tagged=False)
        store.image_listing[-1]["Created"] = 200 if name == "kept" else created
    assert (await run_step(docker, "danglingImages")).error is None
    expected = 'POST images/prune?filters={"dangling": ["true"], "until": ["199"]}'
    assert [unquote(call) for call in store.calls if "POST" in call] == [expected] * prunes


async def test_removals_before_the_deadline_are_reported(
    store: ImageEngine, docker: DockerRuntime
) -> None:
    store.image("one")
    store.image("two")

    async def hang_after_first() -> bool:
        if store.deleted:
            await anyio.sleep_forever()
        return True

    with anyio.fail_after(2):
        outcome = await docker.reclaim("unusedImages", stopped=(), should_continue=hang_after_first)
    assert (outcome.taken, outcome.error) == (("one:1",), "reclaim step timed out")

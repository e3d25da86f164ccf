"""`keep` lists and reloads, from the configuration's text to what the engine is asked to delete."""

from contextlib import asynccontextmanager

import anyio
import pytest
from msgspec import structs
from tests.unit.runtimes.docker.image_engine import ImageEngine

from evictd.app.keep_checks import find_keep_warnings
from evictd.app.live_configuration import LiveConfiguration
from evictd.app.runtimes import runtimes
from evictd.config import load_text
from evictd.runtimes.docker.reclaim import image_usage_file
from evictd.system.concurrency import in_thread

IMAGE, DANGLING, DIGEST = "0123" * 16, "4e56" * 16, "abcd" * 16
EVERYTHING = {"shop/report:1", "sha256:4e564e564e56", "sha256:other", "_/job-a", "_/job-b"}


@pytest.fixture
async def store(tmp_path):
    async with ImageEngine(tmp_path / "docker.sock") as store:
        store.image("shop/report")
        store.image_listing[0] |= {
            "Id": f"sha256:{IMAGE}",
            "RepoDigests": [f"shop/report@sha256:{DIGEST}"],
        }
        for name in (DANGLING, "other"):
            store.image(name, tagged=False, digest=False)
        for letter in "ab":
            store.container(letter, f"job-{letter}", "i", FinishedAt="2020-01-01T00:00:00Z")
        yield store


@pytest.fixture
def load(store, tmp_path):
    socket = store.address.removeprefix("unix://")
    return lambda images="", containers="": load_text(
        f"stateFolder: {tmp_path}\n"
        f"sources: {{runtimes: {{docker: {{socket: {socket}}}}}}}\n"
        "reclaim:\n"
        f"  unusedImages: {{enabled: true, unusedFor: 0s, minimumAge: 0s, keep: [{images}]}}\n"
        f"  deadContainers: {{enabled: true, keep: [{containers}]}}\n",
        "f",
    )


@asynccontextmanager
async def open_runtime(loaded):
    live = LiveConfiguration(loaded.configuration, "edge")
    docker = await in_thread(lambda: next(runtimes(live.current, live.settings_for)))
    live.subscribe_runtime(docker)
    try:
        yield docker, live
    finally:
        await docker.close()


async def reclaim(docker):
    """Return what is left, and the steps that failed."""

    async def should_continue():
        return True

    outcomes = [
        await docker.reclaim(step, stopped=(), should_continue=should_continue)
        for step in ("danglingImages", "unusedImages", "deadContainers")
    ]
    taken = {name for outcome in outcomes for name in outcome.taken}
    return EVERYTHING - taken, [outcome.step for outcome in outcomes if outcome.error]


@pytest.mark.parametrize(
    "image",
    [
        IMAGE,
        IMAGE[:12],
        f"sha256:{IMAGE[:12]}",
        f"sha256:{DIGEST}",
        f"shop/report:2@sha256:{DIGEST}",
    ],
)
async def test_ids_and_digests_are_honored(load, image):
    loaded = load(f"{image}, {DANGLING[:4]}", "a" * 12)
    assert await in_thread(lambda: find_keep_warnings(loaded)) == ()
    async with open_runtime(loaded) as (docker, _):
        assert await reclaim(docker) == (EVERYTHING - {"sha256:other", "_/job-b"}, [])


@pytest.mark.parametrize("entry", ["'shop/x, {}'", "“{}”"])
async def test_malformed_entry_suspends_its_step_and_spares_a_dangling_image_in_it(load, entry):
    async with open_runtime(load(entry.format(DANGLING[:12]))) as (docker, _):
        assert await reclaim(docker) == ({"shop/report:1", "sha256:4e564e564e56"}, ["unusedImages"])


async def test_reload_suspends_a_step_and_resumes_it_with_the_corrected_list(load):
    async with open_runtime(load()) as (docker, live):
        live.replace(load("'*'", "'job-a, job-c'").configuration)
        assert await reclaim(docker) == (EVERYTHING, ["deadContainers"])
        live.replace(load("'*'", "job-a, job-c").configuration)
        assert await reclaim(docker) == (EVERYTHING - {"_/job-b"}, [])


async def test_reload_ends_a_step_that_was_planned_with_the_old_list(load, store):
    async with open_runtime(load()) as (docker, live):

        async def reload():
            live.replace(load(containers="'job-a, job-b'").configuration)
            return True

        await docker.reclaim("deadContainers", stopped=(), should_continue=reload)
    assert store.deleted == []


def replace_steps(live, steps):
    reclaim = load_text(f"reclaim: {{{steps}}}", "f").configuration.reclaim
    live.replace(structs.replace(live.current, reclaim=reclaim))


async def test_reload_turns_steps_off_and_on(load):
    async with open_runtime(load()) as (docker, live):
        replace_steps(live, "danglingImages: {enabled: false}, truncateLogs: {enabled: true}")
        assert docker.reclaim_steps == {"buildCache", "truncateLogs"}
        assert (await docker.list_storage()).cleanup.enabled == docker.reclaim_steps
        assert (await reclaim(docker))[0] == EVERYTHING
        live.replace(load().configuration)
        assert await reclaim(docker) == (set(), [])


@pytest.mark.parametrize("step", ["danglingImages", "unusedImages", "deadContainers"])
async def test_step_that_is_turned_off_after_its_plan_deletes_nothing(load, store, step):
    async with open_runtime(load()) as (docker, live):

        async def reload():
            replace_steps(live, "danglingImages: {enabled: false}")
            return True

        outcome = await docker.reclaim(step, stopped=(), should_continue=reload)
        assert step not in docker.reclaim_steps
    assert (store.deleted, outcome.error) == ([], None)


async def test_running_step_continues_with_the_new_settings(load):
    async with open_runtime(load()) as (docker, live):

        async def reload():
            live.replace(load(containers="job-a").configuration)
            return True

        outcome = await docker.reclaim("deadContainers", stopped=(), should_continue=reload)
    assert outcome.taken == ("_/job-b",)


async def test_image_usage_is_tracked_only_while_its_step_is_enabled(load, store, tmp_path):
    saved = anyio.Path(tmp_path / image_usage_file.FILE_NAME)
    async with open_runtime(load()) as (docker, live), anyio.create_task_group() as tasks:
        replace_steps(live, "danglingImages: {enabled: false}")
        tasks.start_soon(docker.track_usage)
        await anyio.wait_all_tasks_blocked()
        assert store.calls == []
        with anyio.fail_after(10):
            replace_steps(live, "danglingImages: {enabled: false}, unusedImages: {enabled: true}")
            await store.replayed.wait()
            replace_steps(live, "")
            while not await saved.exists():  # noqa: ASYNC110 - the tracker saves when it ends
                await anyio.sleep(0.01)
        tasks.cancel_scope.cancel()
    assert IMAGE in await saved.read_text()


async def test_entry_that_matches_nothing_gets_a_warning(load, store):
    loaded = load("shop/*, shop/reprot", "job-b, jobb-a")
    assert [item.text for item in await in_thread(lambda: find_keep_warnings(loaded))] == [
        "'shop/reprot' matches no image, so it keeps nothing; did you mean shop/report?",
        "'jobb-a' matches no container, so it keeps nothing; did you mean job-a?",
    ]
    store.refused.add("GET images")
    images, _ = await in_thread(lambda: find_keep_warnings(loaded))
    assert images.text.startswith("was not checked: ")

"""Default cleanup removes the leftovers of builds and pulls, and keeps what was made on purpose."""

import time

import anyio
import pytest
from tests.unit.runtimes.docker.reclaim.steps import run_step
from tests.waiting import until

from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.docker.reclaim import dangling_images
from evictd.runtimes.settings import ReclaimOptions, UnusedImages
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd_schemas import DiskItem

LAYERS = {"RootFS": {"Layers": ["sha256:1"]}}
SHELL_COMMAND = {"Config": {"Cmd": ["/bin/sh", "-c", "npm start"]}}
TAGGED = {"Metadata": {"LastTagTime": "2026-01-01T00:00:00Z"}}


@pytest.fixture
def connect(store, tmp_path, monkeypatch):
    monkeypatch.setattr(dangling_images, "TAGGING_SECONDS", 0)

    def connect(**options):
        reclaims = ReclaimOptions(dangling_grace_seconds=0, **options)
        return DockerRuntime(Engine(store.address), reclaims=reclaims, image_memory=tmp_path / "x")

    return connect


async def clean_up(docker):
    """Run the step, and return what `get disk` says about images."""
    try:
        assert (await run_step(docker, "danglingImages")).error is None
        images = DiskItem(kind="Images", used_bytes=1)
        item = add_remedy(images, "docker", storage=await docker.list_storage())
        assert not ("on purpose" in item.remedy and "prune" in item.command)
        return item.remedy
    finally:
        await docker.close()


@pytest.mark.parametrize(
    ("has_parent", "history", "details", "origin"),
    [
        (True, {"CreatedBy": "postgres", "Comment": "before the upgrade"}, {}, "commit"),
        (True, {"CreatedBy": "sh -c make"}, {}, "commit"),
        (True, {"CreatedBy": "/bin/sh -c npm start"}, SHELL_COMMAND, "commit"),
        (False, {"Comment": "Imported from -"}, LAYERS, "import"),
        (False, {"Comment": "the old server"}, LAYERS, "import"),
        (True, {"CreatedBy": "/bin/sh -c npm install"}, SHELL_COMMAND, None),
        (True, {"CreatedBy": "|1 RELEASE=2 /bin/sh -c make"}, {}, None),
        (True, {"CreatedBy": '/bin/sh -c #(nop)  CMD ["app"]'}, {}, None),
        (False, {"CreatedBy": "RUN make", "Comment": "buildkit.dockerfile.v0"}, LAYERS, None),
        (False, {"CreatedBy": "ko build", "Comment": "go build output"}, LAYERS, None),
        (False, {"Comment": "Imported from -"}, LAYERS | TAGGED, None),
    ],
)
async def test_origin_decides(store, connect, *, has_parent, history, details, origin):
    parent = store.image("base") if has_parent else ""
    image = store.image("old", parent=parent, tagged=False, digest=False)
    store.histories[image], store.images[image] = history, details

    note = await clean_up(connect())

    assert store.deleted == ([] if origin else [image])
    assert (f"{image} ({origin}, " in note) if origin else ("on purpose" not in note)


async def test_possible_commit_stays_if_a_proxy_hides_its_history(store, connect):
    store.image("old", parent=store.image("base"), tagged=False, digest=False)
    store.histories["sha256:old"] = "no history"
    assert "sha256:old (commit" in await clean_up(connect())
    assert store.deleted == []


def add_pulled(store, *, tagged_release_age=None):
    """Add an untagged image of the repository `app`, and perhaps a tagged one."""
    store.image("app", tagged=False)
    store.image_listing[-1]["Created"] = 100
    if tagged_release_age is not None:
        store.image("other", digest=False)
        store.image_listing[-1] |= {"RepoTags": ["app:1"], "Created": 100 - tagged_release_age}


@pytest.mark.parametrize(("age", "is_kept"), [(None, True), (50, True), (-50, False)])
async def test_pulled_image_is_a_leftover_only_beside_a_newer_tag(store, connect, age, is_kept):
    add_pulled(store, tagged_release_age=age)
    note = await clean_up(connect())
    assert ("pinned by digest" in note, store.deleted == []) == (is_kept, is_kept)


async def test_pull_by_digest_is_remembered_across_a_restart(store, connect, tmp_path):
    add_pulled(store, tagged_release_age=-50)
    store.emit("pull", "app@sha256:d", "app", time.time_ns(), kind="image")
    docker = connect()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(docker.track_usage)
        await until(anyio.Path(tmp_path, "pinned-images.json").exists)
        tasks.cancel_scope.cancel()
    await docker.close()

    assert "sha256:app (pinned by digest" in await clean_up(connect())
    assert store.deleted == []


async def test_unused_images_still_decides_about_pins(store, connect):
    add_pulled(store)
    await clean_up(connect(unused_images=UnusedImages(unused_seconds=0, minimum_age_seconds=0)))
    assert store.deleted == ["sha256:app"]

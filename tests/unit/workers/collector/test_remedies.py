"""The advice of `get disk` follows the reclaim settings and the engine's containers."""

import pytest
from tests.unit.runtimes.docker.image_engine import ImageEngine

from evictd.app.live_configuration import LiveConfiguration
from evictd.config import load_text
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.settings import compile_reclaim_settings
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd_schemas import DiskItem

SETTINGS = """
reclaim:
  unusedImages: {enabled: true}
  deadContainers: {enabled: true, keep: [listed]}
  truncateLogs: {enabled: true, keep: [audit]}
"""
LOG = "/logs/a-json.log"


@pytest.fixture
def live():
    return LiveConfiguration(load_text(SETTINGS, "f").configuration, "edge")


@pytest.fixture
async def docker(tmp_path, live):
    async with ImageEngine(tmp_path / "docker.sock") as store:
        found = {}
        for number, name in enumerate(("web", "audit", "rotated", "job", "listed", "data", "db")):
            state = {"FinishedAt": "2020-01-01T00:00:00Z"} if number > 2 else {}
            found[name] = store.inspections[store.container(str(number), name, "i", **state)]
        found["rotated"]["HostConfig"] = {"LogConfig": {"Config": {"max-size": "500m"}}}
        found["data"]["Mounts"] = [{"Type": "volume", "Name": "ab" * 32}]
        found["db"]["Config"]["Labels"]["evictd.protect"] = "true"
        docker = DockerRuntime(
            Engine(store.address),
            settings_for=live.settings_for,
            reclaims=compile_reclaim_settings(live.current),
        )
        live.subscribe_runtime(docker)
        yield docker
        await docker.close()


async def advise(docker, name, state="", kind="Logs"):
    item = DiskItem(kind=kind, used_bytes=1, name=f"_/{name}", state=state, path=LOG)
    return add_remedy(item, "docker", name, await docker.list_storage())


@pytest.mark.parametrize(
    ("name", "state", "reason"),
    [
        ("audit", "Running", "reclaim.truncateLogs.keep lists it"),
        ("audit", "Stopped", "reclaim.truncateLogs.keep lists it"),
        ("rotated", "Running", "it rotates"),
        ("unknown", "Running", "the container has not been inspected"),
        ("listed", "Exited", "reclaim.deadContainers.keep lists it"),
        ("data", "Exited", "the container has an anonymous volume"),
        ("db", "Exited", "the container is protected"),
    ],
)
async def test_kept_item_has_its_reason_and_is_only_inspected(docker, name, state, reason):
    item = await advise(docker, name, state)
    assert item.remedy.startswith(f"kept because {reason}; ")
    assert item.command == f"sudo tail {LOG}"
    assert (await advise(docker, name, state, "Layer")).command == f"docker diff {name}"


async def test_rotation_comes_first_and_no_enabled_step_is_advised(docker):
    log, job = await advise(docker, "web", "Running"), await advise(docker, "job", "Exited")
    images = await advise(docker, "", kind="Images")
    assert log.remedy.startswith(f"to rotate it, {ROTATION_ADVICE}")
    assert log.remedy.endswith(f"{TRUNCATION_EFFECTS}; to truncate it")
    assert (job.command, images.command) == ("docker rm job", "docker image ls")
    assert not any("enable " in item.remedy for item in (log, job, images))


@pytest.mark.parametrize(
    "text", [SETTINGS + "workloads: {job: {protect: true}}", SETTINGS.replace("listed", "'a, b'")]
)
async def test_reload_withdraws_the_advice_to_remove(docker, live, text):
    assert (await advise(docker, "job", "Exited")).command == "docker rm job"
    live.replace(load_text(text, "f").configuration)
    assert docker.is_storage_outdated
    assert (await advise(docker, "job", "Exited")).command == f"sudo tail {LOG}"
    assert not docker.is_storage_outdated


async def test_exited_containers_that_hold_images_come_before_any_prune(tmp_path):
    async with ImageEngine(tmp_path / "docker.sock") as store:
        store.container("9", "web", "v3")
        for number, image in enumerate(("v1", "v2", "v2", "v3")):
            store.container(str(number), f"web-{number}", image, ExitCode=0)
        docker = DockerRuntime(Engine(store.address))
        item = await advise(docker, "", kind="Images")
        await docker.close()
    assert item.remedy.startswith("exited containers hold 2 of them")
    assert item.command == "docker ps --all --filter status=exited"

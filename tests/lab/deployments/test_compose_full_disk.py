"""The shipped Compose file on a real engine whose disk fails while the stack is down."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.lab.compose_checkout import (
    CANDIDATE,
    default_settings,
    evicted_names,
    leak_script,
    run_cli,
    run_stack,
    start_workload,
    subscribe,
    wait_until_observed,
    wait_until_running,
)
from tests.lab.small_disk import FAULTS, SmallDisk, create_image
from tests.rigs.images.registry import build_layer

from lab.compose_stack import WORKERS, ComposeStack
from lab.docker_engine import (
    AS_BUILT,
    ENGINE_SCRIPT,
    PREPARATION_SECONDS,
    DockerEngine,
    make_engine,
)

pytestmark = pytest.mark.timeout(600)

DISK_MIB = 1500
IMAGE_BYTES = 200 << 20
STEP_BYTES = 64 << 10


@pytest.fixture(scope="module")
def engine() -> Iterator[DockerEngine]:
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB)) as small:
        small.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        yield small


def find_disk(engine: DockerEngine, name: str = "") -> SmallDisk:
    """Return the engine's data root, or a directory in it."""
    directory = engine.socket.parent
    holder = int((directory / "dockerd.pid").read_text())
    return SmallDisk(path=directory / "small" / name, holder=holder)


@contextmanager
def run_with_workloads(
    engine: DockerEngine, factory: pytest.TempPathFactory
) -> Iterator[ComposeStack]:
    with run_stack(engine, factory, **default_settings(engine)) as stack:
        try:
            for name in ("leak", "bystander"):
                start_workload(stack, name, CANDIDATE, "--label=evictd.restore=manual")
            yield stack
        finally:
            engine.docker("rm", "--force", "leak", "bystander")


def check_protection(stack: ComposeStack, directory: Path) -> None:
    with subscribe(stack, directory) as events:
        wait_until_observed(stack, "leak")
        stack.engine.docker("exec", "--detach", "leak", "sh", "-c", leak_script(stack))
        stack.until("the leak is evicted", lambda: events("Evicted"), seconds=120)
        assert evicted_names(events) == ["leak"]
    wait_until_running(stack, {"bystander"})
    assert not any(stack.inspect(service)["RestartCount"] for service in ("bus", *WORKERS))


def test_stack_starts_as_soon_as_the_engine_can_and_reclaims_images(
    engine: DockerEngine, tmp_path_factory: pytest.TempPathFactory, tmp_path: Path
) -> None:
    disk = find_disk(engine)
    with run_with_workloads(engine, tmp_path_factory) as stack:
        stack.compose("stop")
        (tmp_path / "layer.tar").write_bytes(build_layer(IMAGE_BYTES))
        dangling = engine.docker("import", AS_BUILT, str(tmp_path / "layer.tar")).strip()
        disk.break_with("space")
        filler = disk.files / "filler/large"
        try:
            while (started := stack.attempt(*stack.command, "start")).returncode:
                assert "no space left on device" in started.stderr, started.stderr
                os.truncate(filler, filler.stat().st_size - STEP_BYTES)
            stack.until(
                "the dangling image is reclaimed",
                lambda: dangling not in engine.docker("images", "--quiet", "--no-trunc"),
            )
            check_protection(stack, tmp_path)
        finally:
            filler.unlink()


@pytest.fixture
def volumes(engine: DockerEngine, tmp_path: Path) -> Iterator[SmallDisk]:
    """Give the volumes their own disk, so that the engine can start containers while it fails."""
    disk, image = find_disk(engine, "volumes"), tmp_path / "volumes.ext4"
    create_image(image, 32, 256)
    engine.run(*disk.beside, "mount", "-o", "loop", str(image), str(disk.path))
    yield disk
    engine.run(*disk.beside, "umount", "--lazy", str(disk.path))


@pytest.mark.parametrize("fault", FAULTS)
def test_stack_protects_while_its_volumes_refuse_writes(
    engine: DockerEngine,
    volumes: SmallDisk,
    tmp_path_factory: pytest.TempPathFactory,
    tmp_path: Path,
    fault: str,
) -> None:
    with run_with_workloads(engine, tmp_path_factory) as stack:
        stack.compose("stop")
        volumes.break_with(fault)
        try:
            stack.compose("start")
            check_protection(stack, tmp_path)
            status = stack.compose("exec", "-T", "responder", "evictd", "status")
            assert f"cannot store the controller's journal: {FAULTS[fault]}" in status
        finally:
            volumes.repair()
        stack.until("the state is stored", lambda: "cannot store" not in run_cli(stack, "status"))
        assert "leak" in run_cli(stack, "history")

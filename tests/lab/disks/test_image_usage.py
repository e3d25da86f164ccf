"""Image usage tracking across restarts of evictd and of a real engine."""

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import anyio
import pytest
from tests.waiting import until

from evictd.runtimes.docker import Engine
from evictd.runtimes.docker.reclaim import image_usage, image_usage_file
from evictd.runtimes.docker.reclaim.image_usage import ImageUsageTracker
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.reclaim.image_uses import ImageUses
from evictd.system.concurrency import in_thread

DAY_SECONDS = 86_400.0


class ImageHarness:
    """Runs the image watcher against an engine with a manually advanced clock."""

    def __init__(self, engine: Any, directory: Path) -> None:
        self.engine = engine
        self.file = directory / "image-uses"
        self.archive = directory / "image.tar"
        self.seconds = 1000.0

    def image(self, name: str) -> str:
        """Import a small image and return its ID."""
        with tarfile.open(self.archive, "w") as archive:
            entry = tarfile.TarInfo(name)
            entry.size = len(name)
            archive.addfile(entry, io.BytesIO(name.encode()))
        return str(self.engine.docker("import", str(self.archive), f"{name}:latest")).strip()

    def use(self, name: str) -> None:
        """Create and remove a container, naming its image without a tag."""
        self.engine.docker("rm", self.engine.docker("create", name, "/nothing").strip())

    @asynccontextmanager
    async def run_watcher(self) -> AsyncIterator[ImageUsageTracker]:
        """Run the watcher, yielding once it has caught up on earlier image usage."""
        engine = Engine(self.engine.host)
        memory = ImageUsageStore(self.file, Path("/proc"), in_thread, lambda: self.seconds)
        uses = ImageUses(lambda: self.seconds)
        watch = ImageUsageTracker(engine, uses, memory, in_thread)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch.track_usage)
            await until(lambda: uses.ages() and not watch.has_unresolved_gap and watch.last_event)
            yield watch
            tasks.cancel_scope.cancel()
        await engine.close()


@pytest.fixture
def harness(docker_engine: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ImageHarness:
    # On a busy host, the short shutdown timeouts would discard the state that the test reloads.
    monkeypatch.setattr(image_usage, "FINAL_INVENTORY_SECONDS", 30.0)
    monkeypatch.setattr(image_usage_file, "WRITE_SECONDS", 30.0)
    return ImageHarness(docker_engine, tmp_path)


def test_image_usage_survives_evictd_and_engine_restarts(harness: ImageHarness) -> None:
    """Gaps are covered by the engine's event history or an unchanged containers directory.

    With neither, every image counts as just used.
    """
    used, unused = harness.image("used"), harness.image("rests")
    stays = harness.engine.docker("create", "--name=stays", harness.engine.image, "true").strip()

    async def scenario() -> None:
        async with harness.run_watcher() as watch:
            # The replayed imports count as uses, so the clock must not advance before them.
            await until(lambda: watch.last_event and watch.last_event.container_id == stays)
            harness.seconds += DAY_SECONDS
            await in_thread(lambda: harness.use("used"))
            await until(lambda: watch.uses.unused_seconds(used) == 0)
            await asyncio.sleep(1.5)  # a very recent directory mtime is not trusted
        harness.seconds += DAY_SECONDS
        await in_thread(lambda: harness.use("used"))
        async with harness.run_watcher() as watch:
            await until(lambda: watch.uses.unused_seconds(used) == 0)
            assert watch.uses.unused_seconds(unused) == 2 * DAY_SECONDS
            await asyncio.sleep(1.5)
        harness.seconds += DAY_SECONDS
        await in_thread(harness.engine.reboot)
        async with harness.run_watcher() as watch:
            assert watch.uses.unused_seconds(unused) == 3 * DAY_SECONDS
            assert watch.uses.unused_seconds(used) == DAY_SECONDS
        await in_thread(lambda: harness.use("used"))
        await in_thread(harness.engine.reboot)
        async with harness.run_watcher() as watch:
            assert set(watch.uses.ages().values()) == {0.0}

    try:
        asyncio.run(scenario())
    finally:
        harness.engine.docker("rm", stays)
        harness.engine.docker("rmi", "used", "rests")

"""No use of an image is missed across restarts of evictd, the engine or the host."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import anyio
import pytest
from tests.unit.runtimes.docker.image_engine import ImageEngine
from tests.waiting import until

from evictd.core.errors import PeerError
from evictd.runtimes.docker import Engine
from evictd.runtimes.docker.reclaim import image_usage, unused_images
from evictd.runtimes.docker.reclaim.image_usage import ImageUsageTracker
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.reclaim.image_uses import ImageUses
from evictd.runtimes.docker.reclaim.unused_images import UnusedImagesStep
from evictd.runtimes.settings import UnusedImages
from evictd.system.concurrency import in_thread

DAY_SECONDS = 86_400.0
WEEK_SECONDS = 7 * DAY_SECONDS
SECOND = 10**9
TIMEOUT_SECONDS = 20
REPLAY_SECONDS = 1.0
"""Long enough for the fake engine to replay events on a busy host."""
SETTINGS = UnusedImages(unused_seconds=WEEK_SECONDS, minimum_age_seconds=0)


class FakeHost:
    """A fake engine, state file and clock that persist across simulated evictd runs."""

    def __init__(self, directory: Path) -> None:
        self.store = ImageEngine(directory / "docker.sock")
        self.seconds = 1000.0
        self.proc = directory / "proc"
        self.file = directory / "image-uses"
        self.data = directory / "data"
        (self.data / "containers").mkdir(parents=True)
        self.boot("first")

    def boot(self, boot_id: str) -> None:
        """Simulate a reboot: set the boot ID and clear the engine's event history."""
        file = self.proc / "sys/kernel/random/boot_id"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{boot_id}\n")
        self.store.events = []

    def expose_data_root(self) -> None:
        """Make the engine's container directory visible to evictd."""
        self.store.information["DockerRootDir"] = str(self.data)

    async def container(self, number: str, image: str) -> None:
        """Add a running container and its directory."""
        container = self.store.container(number, f"c{number}", image)
        await in_thread((self.data / "containers" / container).mkdir)

    @asynccontextmanager
    async def run_evictd(self, *, killed: bool = False) -> AsyncIterator[TrackerProcess]:
        """Run the image tracker. With `killed`, discard what it saves on shutdown."""
        self.store.replayed = anyio.Event()
        process = TrackerProcess(self)
        before = await in_thread(self.file.read_bytes) if killed else b""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(process.watch.track_usage)
            yield process
            tasks.cancel_scope.cancel()
        await process.engine.close()
        if killed:
            await in_thread(lambda: self.file.write_bytes(before))


class TrackerProcess:
    """The image tracking components of one evictd process."""

    def __init__(self, host: FakeHost) -> None:
        self.host = host
        self.engine = Engine(host.store.address)
        usage_store = ImageUsageStore(host.file, host.proc, in_thread, lambda: host.seconds)
        self.uses = ImageUses(lambda: host.seconds)
        self.watch = ImageUsageTracker(self.engine, self.uses, usage_store, in_thread)
        self.step = UnusedImagesStep(self.engine, SETTINGS, self.watch)

    async def list_candidates(self) -> list[str]:
        return sorted(item.name for item in await self.step.list_candidates(None))

    async def wait_until_synced(self) -> None:
        """Wait until the tracker is subscribed and has resolved any event gap."""
        with anyio.fail_after(TIMEOUT_SECONDS):
            await self.host.store.replayed.wait()
        assert await self.watch.wait_for_gap_resolution(TIMEOUT_SECONDS)

    async def emit_and_wait(self, *event: Any) -> None:
        """Emit an engine event and wait until the tracker has processed it."""
        self.host.store.emit(*event)
        await until(
            lambda: (
                self.watch.last_event is not None and self.watch.last_event.time_nano == event[-1]
            )
        )


@pytest.fixture
def unstarted_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    monkeypatch.setattr(image_usage, "REPLAY_TIMEOUT_SECONDS", REPLAY_SECONDS)
    monkeypatch.setattr(image_usage, "RECONNECT_SECONDS", 0.05)
    monkeypatch.setattr(image_usage, "SETTLED_NANOSECONDS", 0)
    return FakeHost(tmp_path)


@pytest.fixture
async def host(unstarted_host: FakeHost) -> AsyncIterator[FakeHost]:
    async with unstarted_host.store:
        yield unstarted_host


async def run_for_six_days(host: FakeHost) -> None:
    """Simulate a first run that leaves `old` unused for six days and `late` for one.

    The last event received belongs to `web`.
    """
    host.store.image("old")
    host.store.image("late")
    await host.container("1", host.store.image("web"))
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        host.seconds += 5 * DAY_SECONDS
        await process.emit_and_wait("die", "2", "late:1", 10 * SECOND)
        await process.emit_and_wait("exec_die", "1", "web:1", 20 * SECOND)
        host.seconds += DAY_SECONDS


async def test_ages_survive_restart_if_engine_replays_last_event(host: FakeHost) -> None:
    await run_for_six_days(host)
    host.seconds += DAY_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert await process.list_candidates() == ["old:1"]
        host.seconds += 5 * DAY_SECONDS
        assert await process.list_candidates() == ["late:1", "old:1"]


async def test_replayed_last_event_is_not_counted_again(host: FakeHost) -> None:
    """Otherwise weekly restarts would keep that image forever."""
    host.store.image("job")
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        await process.emit_and_wait("start", "2", "job:1", 20 * SECOND - 1)
        await process.emit_and_wait("die", "2", "job:1", 20 * SECOND)
    host.seconds += WEEK_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert await process.list_candidates() == ["job:1"]


async def test_container_run_while_evictd_was_stopped_counts_as_use(host: FakeHost) -> None:
    await run_for_six_days(host)
    host.seconds += DAY_SECONDS
    host.store.emit("start", "3", "old:1", 30 * SECOND)
    host.store.emit("die", "3", "old:1", 31 * SECOND)
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        await until(lambda: process.uses.unused_seconds("sha256:old") == 0)
        assert await process.list_candidates() == []
        assert process.uses.unused_seconds("sha256:late") == 2 * DAY_SECONDS


@pytest.mark.parametrize("since", [[], [("start", "4", "web:1", 99 * SECOND)]])
async def test_ages_reset_if_engine_cannot_replay_last_event(
    host: FakeHost, since: list[Any]
) -> None:
    await run_for_six_days(host)
    host.store.events = []
    for event in since:
        host.store.emit(*event)
    host.seconds += DAY_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert set(process.uses.ages().values()) == {0.0}


async def test_ages_survive_reboot_if_container_directory_is_unchanged(host: FakeHost) -> None:
    host.expose_data_root()
    await run_for_six_days(host)
    await in_thread(lambda: host.boot("second"))
    host.seconds = DAY_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert await process.list_candidates() == ["old:1"]
        await process.emit_and_wait("start", "5", "old:1", 5 * SECOND)
        assert await process.list_candidates() == []


@pytest.mark.parametrize(
    "change", ["created", "created and removed", "another engine's", "nothing"]
)
async def test_ages_reset_if_container_directory_changed_or_is_unverifiable(
    host: FakeHost, change: str
) -> None:
    host.expose_data_root()
    await run_for_six_days(host)
    await in_thread(lambda: host.boot("second"))
    containers = host.data / "containers"
    if change == "created":
        await host.container("6", "sha256:web")
    elif change == "created and removed":
        await in_thread((containers / "6").mkdir)
        await in_thread((containers / "6").rmdir)
    elif change == "another engine's":
        host.store.container("7", "elsewhere", "sha256:web")
    else:
        host.store.information["DockerRootDir"] = "/nowhere"
    host.seconds = DAY_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert set(process.uses.ages().values()) == {0.0}


async def test_empty_container_directory_is_not_trusted(host: FakeHost) -> None:
    host.expose_data_root()
    host.store.image("old")
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        host.seconds += WEEK_SECONDS
    await in_thread(lambda: host.boot("second"))
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        assert await process.list_candidates() == []


async def test_unsaved_events_are_replayed_after_kill(host: FakeHost) -> None:
    await run_for_six_days(host)
    async with host.run_evictd(killed=True) as process:
        await process.wait_until_synced()
        await process.emit_and_wait("die", "8", "old:1", 50 * SECOND)
    host.seconds += DAY_SECONDS
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        await until(lambda: process.uses.unused_seconds("sha256:old") == 0)


async def test_unresolved_gap_blocks_reclaim_and_saving(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unused_images, "GAP_RESOLUTION_SECONDS", 0.05)
    await run_for_six_days(host)
    written = await in_thread(host.file.read_bytes)
    host.store.refused.add("GET containers/json")
    async with host.run_evictd() as process:
        await until(lambda: "GET containers/json?all=1" in "".join(host.store.calls))
        await until(lambda: process.watch.has_unresolved_gap)
        with pytest.raises(PeerError, match="not yet known"):
            await process.list_candidates()
    assert await in_thread(host.file.read_bytes) == written


async def test_engine_restart_resets_ages_but_reconnect_does_not(
    host: FakeHost,
) -> None:
    await run_for_six_days(host)
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        host.store.close_streams()
        await process.wait_until_synced()
        host.seconds += DAY_SECONDS
        assert await process.list_candidates() == ["old:1"]
        host.store.events = []
        host.store.close_streams()
        await until(lambda: set(process.uses.ages().values()) == {0.0})


async def test_gap_stays_unresolved_while_disconnected(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    await run_for_six_days(host)
    host.store.events = []
    monkeypatch.setattr(image_usage, "RECONNECT_SECONDS", 60)
    async with host.run_evictd() as process:
        with anyio.fail_after(TIMEOUT_SECONDS):
            await host.store.replayed.wait()
        host.store.close_streams()
        assert not await process.watch.wait_for_gap_resolution(1.5 * REPLAY_SECONDS)
        assert process.uses.unused_seconds("sha256:old") == 6 * DAY_SECONDS


async def test_podman_is_not_asked_for_its_whole_history(host: FakeHost) -> None:
    host.store.information["BuildahVersion"] = "1.28.2"
    host.store.image("old")
    async with host.run_evictd() as process:
        await process.wait_until_synced()
    assert not [call for call in host.store.calls if "since=0." in call]


async def test_abbreviated_image_name_is_resolved_by_engine(host: FakeHost) -> None:
    host.store.image("old")
    host.store.images["old"] = {"Id": "sha256:old"}
    async with host.run_evictd() as process:
        await process.wait_until_synced()
        host.seconds += WEEK_SECONDS
        assert await process.list_candidates() == ["old:1"]
        await process.emit_and_wait("start", "9", "old", 60 * SECOND)
        assert await process.list_candidates() == []

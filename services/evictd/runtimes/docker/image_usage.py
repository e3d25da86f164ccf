"""Track when each image was last used, which container engines do not report.

Usage is derived from container events and periodic container lists. An image with no known use
counts as used when it was first seen.

During a gap in the event stream, a short-lived container could have used any image. All images
therefore count as just used after a gap, unless one of two checks rules that out:

- The engine still has the last event that was received, so it can replay everything since.
- The mtime of the engine's `containers` directory is unchanged, so no container was created or
  removed. This also holds across reboots and clock changes.

The state file stores ages rather than timestamps, and elapsed time is measured on the boot clock.
Neither a wrong wall clock nor time spent powered off makes an image older. A corrupt, oversized or
incompatible file is treated as missing.
"""

import os
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from zlib import crc32

import anyio
import msgspec
from anyio.abc import TaskGroup
from msgspec import Raw, Struct

from evictd.core.errors import EvictdError, PeerError
from evictd.infra.clock import SystemClock
from evictd.infra.concurrency import RunBlocking
from evictd.infra.kernel_values import read_boot_id
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models import EngineEvent, ImageSummary
from evictd.runtimes.state_file import StateFile

CONTAINERS_DIRECTORY = "containers"
"""The engine's container directory, relative to its data root."""
SETTLED_NANOSECONDS = 10**9
"""Minimum age of a trustworthy directory mtime. Two changes in one kernel tick share an mtime, and
their events may still be in flight.
"""

IMAGES_MAX = 10_000
"""Maximum images tracked. The least recently used are dropped and later count as new."""

FILE_NAME = "image-uses"
"""Name of the image usage file in the state directory. It grows to about 1 MB."""
FORMAT_VERSION = 1
READ_SECONDS = 10.0
"""Generous read timeout: disks are busy at startup, and a failed read resets all image ages."""
WRITE_SECONDS = 0.5
"""Short write timeout, so that a hung disk cannot delay shutdown."""

INVENTORY_INTERVAL_SECONDS = 300.0
"""Interval between listings of images and containers, which take two short engine calls."""
SAVE_INTERVAL_SECONDS = 900.0
"""Interval between writes of the state file, long enough to limit SD card wear."""
FINAL_INVENTORY_SECONDS = 0.5
"""Timeout for listing images and containers just before saving."""
RECONNECT_SECONDS = 10.0
"""Delay before reopening the event stream. Skipped if the stream lasted longer than this."""
REPLAY_TIMEOUT_SECONDS = 5.0
"""Time to wait for the engine to replay a past event before assuming that it was discarded."""
OVERLAP_NANOSECONDS = 10**9
"""Resume this long before the last event, because simultaneous events arrive in any order."""
BUFFERED_EVENTS_MAX = 1_000
"""Maximum events buffered while searching for the resume point. Engines retain about 250."""
SINCE_BEGINNING = 1
"""A `since` value that replays all retained events, so the latest can serve as a resume point."""
START_ACTIONS = frozenset({"create", "start"})
"""Events whose image name is resolved by the engine, since it may be abbreviated or retagged."""


class DirectoryStamp(Struct, frozen=True, kw_only=True):
    """A directory's inode and mtime, used to detect added or removed entries."""

    inode: int
    changed_nanoseconds: int


def read_directory_stamp(data_root: str, container_ids: Collection[str]) -> DirectoryStamp | None:
    """Read the inode and mtime of the engine's `containers` directory (blocking).

    Returns None if the directory is inaccessible or has just changed. Also returns None if it is
    empty or does not match `container_ids`, because it could belong to another engine.
    """
    directory = Path(data_root) / CONTAINERS_DIRECTORY
    if not directory.is_absolute():
        return None
    try:
        status, names = directory.stat(), os.listdir(directory)  # noqa: PTH208 - names only
    except OSError:
        return None
    if not names or set(names) != set(container_ids):
        return None
    if time.time_ns() - status.st_mtime_ns < SETTLED_NANOSECONDS:
        return None
    return DirectoryStamp(inode=status.st_ino, changed_nanoseconds=status.st_mtime_ns)


def boot_seconds() -> float:
    """Return the seconds since the host booted."""
    return SystemClock().now().boot_seconds


class ImageUses:
    """The last use of each image, measured on a monotonic clock."""

    def __init__(self, seconds: Callable[[], float] = boot_seconds) -> None:
        self._clock = seconds
        self._last_used: dict[str, float] = {}
        self._ids: Mapping[str, str] = {}

    def load_ages(self, unused_seconds: Mapping[str, float]) -> None:
        """Load the saved number of seconds for which each image has been unused."""
        now = self._clock()
        self._last_used = {
            image_id: now - max(0.0, age) for image_id, age in unused_seconds.items()
        }

    def set_images(self, names: Mapping[str, str], image_ids: Iterable[str]) -> None:
        """Replace the set of images whose last use is tracked. New images count as just used.

        `names` maps tags and digests to image IDs.
        """
        existing = dict.fromkeys(image_ids)
        now = self._clock()
        last_used = {image_id: self._last_used.get(image_id, now) for image_id in existing}
        self._last_used = dict(sorted(last_used.items(), key=lambda item: item[1])[-IMAGES_MAX:])
        self._ids = names

    def mark_used(self, image: str) -> bool:
        """Record a use of an image, by ID or name. Return False if the image is unknown."""
        image_id = self._ids.get(image, image)
        if image_id not in self._last_used:
            return False
        self._last_used[image_id] = self._clock()
        return True

    def mark_all_used(self) -> None:
        """Treat every image as just used, because events may have been missed."""
        self._last_used = dict.fromkeys(self._last_used, self._clock())

    def last_seconds(self, image_id: str) -> float:
        """Return the clock time of the image's last use, or the current time if it is unknown."""
        return self._last_used.get(image_id, self._clock())

    def unused_seconds(self, image_id: str) -> float:
        """Return the seconds since the image was last used."""
        return self._clock() - self.last_seconds(image_id)

    def ages(self) -> dict[str, float]:
        """Map each image ID to the seconds since its last use."""
        now = self._clock()
        return {image_id: now - last for image_id, last in self._last_used.items()}


def iter_ancestors(image_id: str, images: Iterable[ImageSummary]) -> Iterable[str]:
    """Yield the IDs of the local images that an image was built on, nearest first."""
    parent_ids = {image.id: image.parent_id for image in images}
    while (image_id := parent_ids.pop(image_id, "")) in parent_ids:
        yield image_id


def digests_of(image: ImageSummary) -> tuple[str, ...]:
    """Return the image's repository digests."""
    return tuple(name for name in image.repo_digests or () if not name.startswith("<none>"))


def tags_of(image: ImageSummary) -> tuple[str, ...]:
    """Return the image's tags."""
    return tuple(name for name in image.repo_tags or () if not name.startswith("<none>"))


def names_of(image: ImageSummary) -> tuple[str, ...]:
    """Return the image's tags, digests and ID, in that order (most readable first)."""
    return tags_of(image) + digests_of(image) + (image.id,)


def references_of(image: ImageSummary) -> tuple[str, ...]:
    """Return the references to delete to remove an image. Digests are removed with the last tag."""
    return tags_of(image) or digests_of(image)


def repository_of(name: str) -> str:
    """Strip the tag or digest from an image reference such as `registry:5000/app:1`."""
    plain = name.partition("@")[0]
    head, slash, last = plain.rpartition("/")
    return head + slash + last.partition(":")[0]


class LastEvent(Struct, frozen=True, kw_only=True):
    """Identifies the last engine event that was processed."""

    time_nano: int
    action: str
    container_id: str


class UsageSnapshot(Struct, frozen=True, kw_only=True):
    """The saved number of seconds for which each image has been unused.

    `last_event` and `folder` (the stamp of the engine's container directory) show after a restart
    whether events could have been missed.
    """

    unused_seconds: dict[str, float]
    last_event: LastEvent | None = None
    folder: DirectoryStamp | None = None


class _Content(Struct, frozen=True, kw_only=True):
    boot_id: str
    boot_seconds: float
    remembered: UsageSnapshot


class _File(Struct, frozen=True, kw_only=True):
    """The format version, CRC-32 and content of the image usage file.

    Without the checksum, one corrupt digit could make an image look long unused and get it deleted.
    """

    format: int
    check: int
    content: Raw


class ImageUsageStore:
    """Persists image usage, unless the path is None. `seconds` returns the time since boot."""

    def __init__(
        self,
        path: Path | None,
        proc: Path,
        run_blocking: RunBlocking,
        seconds: Callable[[], float] = boot_seconds,
    ) -> None:
        self._file = StateFile(path, run_blocking, "failed to save image usage")
        self._proc = proc
        self._clock = seconds

    async def load(self) -> UsageSnapshot | None:
        """Load how long each image has been unused, adding the time since the file was saved.

        Returns None if the file is missing or invalid.
        """
        return await self._file.read(self._decode, READ_SECONDS)

    async def save(self, snapshot: UsageSnapshot) -> None:
        """Write the usage snapshot atomically."""
        await self._file.write(lambda: self._encode(snapshot), WRITE_SECONDS)

    def _decode(self, file: bytes) -> UsageSnapshot | None:
        """Decode the state file. Blocks to read the boot ID; raises `ValueError` if corrupt."""
        envelope = msgspec.json.decode(file, type=_File)
        if envelope.format != FORMAT_VERSION:
            return None
        if crc32(envelope.content) != envelope.check:
            raise ValueError("checksum mismatch")
        return self._add_elapsed_time(msgspec.json.decode(envelope.content, type=_Content))

    def _add_elapsed_time(self, content: _Content) -> UsageSnapshot:
        elapsed = self._elapsed_seconds(content)
        ages = content.remembered.unused_seconds
        older = {image_id: age + elapsed for image_id, age in ages.items()}
        return msgspec.structs.replace(content.remembered, unused_seconds=older)

    def _elapsed_seconds(self, content: _Content) -> float:
        """Return a lower bound on the time since the file was saved; 0 without boot IDs."""
        boot_id = read_boot_id(self._proc)
        if not boot_id or not content.boot_id:
            return 0.0
        since = content.boot_seconds if content.boot_id == boot_id else 0.0
        return max(0.0, self._clock() - since)

    def _encode(self, snapshot: UsageSnapshot) -> bytes:
        """Encode the state file. Blocks to read the boot ID."""
        content = msgspec.json.encode(
            _Content(
                boot_id=read_boot_id(self._proc), boot_seconds=self._clock(), remembered=snapshot
            )
        )
        file = _File(format=FORMAT_VERSION, check=crc32(content), content=Raw(content))
        return msgspec.json.encode(file)


class ImageInventory(Struct, frozen=True, kw_only=True):
    """The engine's current images and containers.

    `used` holds the images of all running and stopped containers, and their ancestors.
    """

    images: Sequence[ImageSummary]
    used: frozenset[str]
    container_ids: frozenset[str]


class ImageUsageTracker:
    """Updates image usage from an engine's events and saves it periodically."""

    def __init__(
        self,
        engine: Engine,
        uses: ImageUses,
        store: ImageUsageStore,
        run_blocking: RunBlocking,
    ) -> None:
        self.uses = uses
        self._engine = engine
        self._store = store
        self._run_blocking = run_blocking
        self.last_event: LastEvent | None = None
        """The last event processed, from which the stream resumes."""
        self.has_unresolved_gap = False
        """True after an interruption, until it is known whether events were missed."""
        self._stamp: DirectoryStamp | None = None
        self._changed = anyio.Event()
        self._resume_event: LastEvent | None = None
        self._directory_unchanged = False
        self._buffered: list[EngineEvent] = []
        self._connections = 0

    async def attend(self) -> None:
        """Track image usage until cancelled, then save it."""
        await self._load()
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._take_inventory_periodically)
                tasks.start_soon(self._save_periodically)
                await self._follow_events(tasks)
        finally:
            with anyio.CancelScope(shield=True):
                await self.save()

    async def take_inventory(self) -> ImageInventory:
        """List images and containers and record the images in use. Raises `PeerError`."""
        images = await self._engine.images()
        containers = await self._engine.containers()
        self.uses.set_images(
            {name: image.id for image in images for name in names_of(image)},
            (image.id for image in images),
        )
        direct = frozenset(summary.image_id for summary in containers)
        used = direct.union(*(iter_ancestors(image_id, images) for image_id in direct if image_id))
        for image_id in used:
            self.uses.mark_used(image_id)
        return ImageInventory(
            images=images,
            used=used,
            container_ids=frozenset(container.id for container in containers),
        )

    async def wait_for_gap_resolution(self, seconds: float) -> bool:
        """Wait until image usage is up to date after an interruption of Docker's event stream.

        Returns False if that takes longer than `seconds`.
        """
        with anyio.move_on_after(seconds):
            while self.has_unresolved_gap:
                await self._changed.wait()
        return not self.has_unresolved_gap

    async def save(self) -> None:
        """Save how long each image has been unused, unless Docker events may have been missed."""
        if self.has_unresolved_gap:
            return
        with suppress(EvictdError), anyio.move_on_after(FINAL_INVENTORY_SECONDS):
            self._stamp = await self._read_stamp(await self.take_inventory())
        if not self.has_unresolved_gap:
            await self._store.save(
                UsageSnapshot(
                    unused_seconds=self.uses.ages(),
                    last_event=self.last_event,
                    folder=self._stamp,
                )
            )

    async def _load(self) -> None:
        snapshot = await self._store.load()
        if snapshot is not None:
            self.uses.load_ages(snapshot.unused_seconds)
            self.last_event, self._stamp = snapshot.last_event, snapshot.folder
            self.has_unresolved_gap = True

    async def _take_inventory_periodically(self) -> None:
        while True:
            with suppress(PeerError):  # retried after the next interval
                await self.take_inventory()
            await anyio.sleep(INVENTORY_INTERVAL_SECONDS)

    async def _save_periodically(self) -> None:
        while True:
            await anyio.sleep(SAVE_INTERVAL_SECONDS)
            await self.save()

    async def _follow_events(self, tasks: TaskGroup) -> None:
        while True:
            start_seconds = anyio.current_time()
            with suppress(EvictdError):
                await self._consume_stream(tasks)
            self._connections += 1  # invalidates the old connection's replay timer
            self.has_unresolved_gap = True
            if anyio.current_time() - start_seconds < RECONNECT_SECONDS:
                await anyio.sleep(RECONNECT_SECONDS)

    async def _consume_stream(self, tasks: TaskGroup) -> None:
        """Process events from the resume point until the stream ends.

        Images are listed first so that names in events can be resolved. Engines whose images are
        never reclaimed are skipped, because they may replay weeks of events.
        """
        if (await self._engine.information()).has_digests_for_all:
            await anyio.sleep(INVENTORY_INTERVAL_SECONDS)
            return
        stamp = await self._read_stamp(await self.take_inventory())
        self._directory_unchanged = stamp is not None and stamp == self._stamp
        self._resume_event, self._buffered = self.last_event, []
        since = SINCE_BEGINNING
        if self._resume_event is not None:
            since = max(SINCE_BEGINNING, self._resume_event.time_nano - OVERLAP_NANOSECONDS)
            tasks.start_soon(self._expire_replay, self._connections)
        elif self.has_unresolved_gap:
            self._resolve_gap_without_replay()
        async for event in self._engine.events(since):
            await self._handle_event(event)

    async def _expire_replay(self, connection: int) -> None:
        await anyio.sleep(REPLAY_TIMEOUT_SECONDS)
        if connection == self._connections and self._resume_event is not None:
            self._resolve_gap_without_replay()

    async def _handle_event(self, event: EngineEvent) -> None:
        """Record a container event as a use of its image.

        After a reconnect, events are buffered until the last one already processed is replayed,
        which shows whether they are new.
        """
        resume_event = self._resume_event
        if resume_event is None:
            await self._record_use(event)
        elif _is_same_event(event, resume_event):
            self._resume_event, self._buffered = None, []
            self._mark_gap_resolved()
        else:
            self._buffered.append(event)
            is_later = event.time_nano > resume_event.time_nano + OVERLAP_NANOSECONDS
            if is_later or len(self._buffered) > BUFFERED_EVENTS_MAX:
                self._resolve_gap_without_replay()

    def _resolve_gap_without_replay(self) -> None:
        """Mark all images as just used when Docker cannot replay the events missed while
        disconnected.

        This is skipped if the container directory's mtime shows that no container was created or
        removed, and every buffered event names an image that was listed on reconnecting.
        """
        buffered, self._buffered, self._resume_event = self._buffered, [], None
        known = [self.uses.mark_used(event.actor.image) for event in buffered if event.actor.image]
        if not (self._directory_unchanged and all(known)):
            self.uses.mark_all_used()
        if buffered:
            self.last_event = _identify_event(buffered[-1])
        self._mark_gap_resolved()

    async def _record_use(self, event: EngineEvent) -> None:
        """Record a container event as a use of its image. On `PeerError` nothing is recorded."""
        if name := event.actor.image:
            image = await self._engine.image(name) if event.action in START_ACTIONS else None
            self.uses.mark_used(image.id if image is not None and image.id else name)
        self.last_event = _identify_event(event)

    def _mark_gap_resolved(self) -> None:
        self.has_unresolved_gap = False
        self._changed.set()
        self._changed = anyio.Event()

    async def _read_stamp(self, inventory: ImageInventory) -> DirectoryStamp | None:
        root = (await self._engine.information()).docker_root_dir
        return await self._run_blocking(lambda: read_directory_stamp(root, inventory.container_ids))


def _identify_event(event: EngineEvent) -> LastEvent:
    return LastEvent(time_nano=event.time_nano, action=event.action, container_id=event.actor.id)


def _is_same_event(event: EngineEvent, resume_event: LastEvent) -> bool:
    return _identify_event(event) == resume_event

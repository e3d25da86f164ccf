"""Track when each image was last used, which container engines do not report.

Usage is derived from container and image events and from periodic lists. An image with no known
use counts as used when it was first seen.

During a gap in the event stream, a short-lived container could have used any image. All images
therefore count as just used after a gap, unless one of two checks rules that out:

- The engine still has the last event that was received, so it can replay everything since.
- The mtime of the engine's `containers` directory is unchanged, so no container was created or
  removed. This also holds across reboots and clock changes.

Neither check helps after a reboot in which Compose recreates containers, or on a `tcp://` engine
that has sent no event. Building on an image does not count as a use.
"""

import os
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import anyio
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core.bounded import keep_newest
from evictd.core.errors import EvictdError, PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.event_filters import CONTAINER_CHANGES
from evictd.runtimes.docker.models.engine import EngineEvent
from evictd.runtimes.docker.models.images import ImageSummary
from evictd.runtimes.docker.reclaim.image_names import (
    iter_ancestors,
    map_parents,
    names_of,
    normalize_id,
)
from evictd.runtimes.docker.reclaim.image_usage_file import (
    DirectoryStamp,
    ImageUsageStore,
    LastEvent,
    UsageSnapshot,
)
from evictd.runtimes.docker.reclaim.image_uses import ImageUses
from evictd.system.concurrency import RunBlocking

CONTAINERS_DIRECTORY = "containers"
"""The engine's container directory, relative to its data root."""
SETTLED_NANOSECONDS = 10**9
"""Minimum age of a trustworthy directory mtime. Two changes in one kernel tick share an mtime, and
their events may still be in flight.
"""

RESERVATIONS_MAX = 1_000
"""Maximum stopped workloads whose images are remembered. The earliest stop is forgotten first."""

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
ARRIVAL_ACTIONS = frozenset({"pull", "tag", "import", "load", "loadfromarchive", "build", "create"})
"""Image events that add an image or a name."""
DOCKER_ACTIONS = (*CONTAINER_CHANGES, *sorted(ARRIVAL_ACTIONS), "commit", "export", "exec_die")
"""Includes one of each health check's three events. They displace all others from the engine's
history, so without them a stream could never resume, and every gap would reset the images' ages.
"""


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
        self._is_podman = False
        self._reserved: dict[str, tuple[str, ...]] = {}
        self._needs_save = anyio.Event()

    async def track_usage(self) -> None:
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
        listed_seconds = self.uses.clock()
        images = await self._engine.images()
        containers = await self._engine.containers()
        self.uses.set_images(
            {name: image.id for image in images for name in names_of(image)},
            (image.id for image in images),
            listed_seconds,
        )
        parent_ids = map_parents(images)
        direct = frozenset(normalize_id(summary.image_id) for summary in containers)
        used = direct.union(*(iter_ancestors(image_id, parent_ids) for image_id in direct))
        for image_id in used:
            self.uses.mark_used(image_id)
        return ImageInventory(
            images=images,
            used=used,
            container_ids=frozenset(container.id for container in containers),
        )

    def reserve(self, runtime_id: str, images: Iterable[str]) -> None:
        """Remember the images, by ID or name, that a workload needs in order to be restored."""
        self._reserved.pop(runtime_id, None)
        self._reserved[runtime_id] = tuple(filter(None, images))
        self._reserved = keep_newest(self._reserved, RESERVATIONS_MAX)
        self._needs_save.set()

    async def find_reserved(self, stopped: Collection[str] | None) -> frozenset[str]:
        """Return the IDs of the images that stopped workloads need. None stands for all of them.

        Raises `PeerError`.
        """
        names = {
            *images
            for runtime_id, images in self._reserved.items()
            if stopped is None or runtime_id in stopped
        }
        return frozenset([image.id for name in names if (image := await self._engine.image(name))])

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
                    directory=self._stamp,
                    arrived_seconds=self.uses.arrivals(),
                    pulled=self.uses.list_pulled(),
                    reserved=self._reserved,
                )
            )

    async def _load(self) -> None:
        snapshot = await self._store.load()
        if snapshot is not None:
            self.uses.load_ages(snapshot.unused_seconds, snapshot.arrived_seconds, snapshot.pulled)
            self._reserved = snapshot.reserved | self._reserved
            self.last_event, self._stamp = snapshot.last_event, snapshot.directory
            self.has_unresolved_gap = True

    async def _take_inventory_periodically(self) -> None:
        while True:
            with suppress(PeerError):  # retried after the next interval
                await self.take_inventory()
            await anyio.sleep(INVENTORY_INTERVAL_SECONDS)

    async def _save_periodically(self) -> None:
        while True:
            with anyio.move_on_after(SAVE_INTERVAL_SECONDS):
                await self._needs_save.wait()
            self._needs_save = anyio.Event()
            await self.wait_for_gap_resolution(SAVE_INTERVAL_SECONDS)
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

        Images are listed first so that names in events can be resolved. Podman is not asked for
        its whole history, which can hold weeks of events.
        """
        self._is_podman = (await self._engine.information()).is_podman
        since = time.time_ns() if self._is_podman else SINCE_BEGINNING
        stamp = await self._read_stamp(await self._note_present_images())
        self._directory_unchanged = stamp is not None and stamp == self._stamp
        self._resume_event, self._buffered = self.last_event, []
        if self._resume_event is not None:
            since = max(SINCE_BEGINNING, self._resume_event.time_nano - OVERLAP_NANOSECONDS)
            tasks.start_soon(self._expire_replay, self._connections)
        elif self.has_unresolved_gap:
            self._resolve_gap_without_replay()
        actions = () if self._is_podman else DOCKER_ACTIONS
        async for event in self._engine.events(since, images=True, actions=actions):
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
        elif _identify_event(event) == resume_event:
            self._resume_event, self._buffered = None, []
            self._mark_gap_resolved()
        else:
            self._buffered.append(event)
            is_later = event.time_nano > resume_event.time_nano + OVERLAP_NANOSECONDS
            if is_later or len(self._buffered) > BUFFERED_EVENTS_MAX:
                self._resolve_gap_without_replay()

    def _resolve_gap_without_replay(self) -> None:
        """Mark all images as just used, because Docker cannot replay the missed events.

        This is skipped if the container directory's mtime shows that no container was created or
        removed, and every buffered event names an image that was listed on reconnecting.
        """
        buffered, self._buffered, self._resume_event = self._buffered, [], None
        names = (event.actor.image for event in buffered if event.type != "image")
        known = [self.uses.mark_used(name) for name in names if name]
        for event in filter(_is_arrival, buffered):
            self.uses.mark_used(normalize_id(event.actor.id), _seconds_since(event))
        if not (self._directory_unchanged and all(known)):
            self.uses.mark_all_used()
        if buffered:
            self.last_event = _identify_event(buffered[-1])
        self._mark_gap_resolved()

    async def _record_use(self, event: EngineEvent) -> None:
        """Record an event as a use or arrival of its image. On `PeerError` nothing is recorded."""
        if _is_arrival(event):
            await self._record_arrival(event)
        elif event.type != "image" and (name := event.actor.image):
            image = await self._engine.image(name) if event.action in START_ACTIONS else None
            used = image.id if image and image.id else name
            if not self.uses.mark_used(used, _seconds_since(event)) and image is not None:
                await self.take_inventory()  # it was built without an event, so date it now
            if event.action == "commit":
                await self._note_present_images()
        self.last_event = _identify_event(event)

    async def _record_arrival(self, event: EngineEvent) -> None:
        """Record that an image was added, and whether that proves that a registry has it.

        Podman also reports a pull when it finds the image locally, so only the pull of a new image
        counts. Docker names the tag, which may have been moved to a local build since.
        """
        is_pull, seconds_ago = event.action == "pull", _seconds_since(event)
        name = event.actor.id or (event.actor.name if is_pull else "")
        image = await self._engine.image(name) if name else None
        if image is None or not image.id:
            if self._is_podman and not is_pull:  # it does not name what it has loaded or built
                await self._note_present_images()
        elif self._is_podman:  # it may date a pull by its start, so the arrival can be later
            is_pulled = is_pull and self.uses.is_new(image.id, _seconds_since(event))
            self.uses.mark_arrived(image.id, 0.0, is_pulled=is_pulled)
        else:
            tagged = image.last_tagged
            is_current = tagged is not None and tagged.timestamp() <= event.time_nano / 10**9
            self.uses.mark_arrived(image.id, seconds_ago, is_pulled=is_pull and is_current)

    async def _note_present_images(self) -> ImageInventory:
        inventory = await self.take_inventory()
        self.uses.mark_all_present()
        return inventory

    def _mark_gap_resolved(self) -> None:
        self.has_unresolved_gap = False
        self._changed.set()
        self._changed = anyio.Event()

    async def _read_stamp(self, inventory: ImageInventory) -> DirectoryStamp | None:
        root = (await self._engine.information()).docker_root_dir
        return await self._run_blocking(lambda: read_directory_stamp(root, inventory.container_ids))


def _is_arrival(event: EngineEvent) -> bool:
    return event.type == "image" and event.action in ARRIVAL_ACTIONS


def _seconds_since(event: EngineEvent) -> float:
    """Return the age of an event, which matters if the engine is replaying it."""
    return max(0.0, (time.time_ns() - event.time_nano) / 10**9)


def _identify_event(event: EngineEvent) -> LastEvent:
    return LastEvent(time_nano=event.time_nano, action=event.action, container_id=event.actor.id)

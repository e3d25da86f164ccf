"""Observe Docker's pulls, loads and build steps for `image_holds`.

Disk cleanup removes dangling (untagged) images, but a running build or deployment may still need
some. `image_holds` decides which of them to *hold*, that is, to keep for now. A *stage* is the
intermediate image that a step of Docker's legacy builder produces.

Podman needs none of this: its builder holds each stage with a container, and an image that it
pulled by digest is not dangling.
"""

import time
from contextlib import suppress
from math import inf

import anyio

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import EngineEvent, EngineInfo, parse_timestamp
from evictd.runtimes.docker.models.images import Image, ImageSummary
from evictd.runtimes.docker.reclaim.deliberate_images import DeliberateImages
from evictd.runtimes.docker.reclaim.image_holds import BuildStep, DanglingImage, ImageHolds
from evictd.runtimes.docker.reclaim.image_names import digests_of, normalize_id, tags_of
from evictd.runtimes.docker.reclaim.image_origins import Origin
from evictd.runtimes.docker.reclaim.image_removal import ImageRemover
from evictd.runtimes.docker.reclaim.image_usage import RECONNECT_SECONDS, SINCE_BEGINNING

ACTIONS = ("pull", "load", "tag", "create")
"""The engine filters its events by these, so that health checks cost nothing."""
RECORD_ATTEMPTS = 5
"""An engine that is pulling can be slow to answer, but one bad image must not block the stream."""
STORING_SECONDS = 60.0
"""The containerd store reports the time at which it stored a new stage as a tag time. Only one that
is this much later than the image's creation shows that the image had a tag.
"""


class ImageActivity:
    """Knows which dangling images belong to work in progress, and which were made on purpose."""

    def __init__(self, engine: Engine, grace_seconds: float, deliberate: DeliberateImages) -> None:
        self._engine = engine
        self._deliberate = deliberate
        self._holds = ImageHolds(grace_seconds)
        self._information = EngineInfo()

    def set_grace_period(self, seconds: float) -> None:
        self._holds.grace_seconds = seconds

    async def watch(self) -> None:
        """Follow events until cancelled. The engine retains too few to ask for them later."""
        since, started = SINCE_BEGINNING, time.time_ns()
        while True:
            connected_seconds = anyio.current_time()
            with suppress(PeerError):
                self._information = await self._engine.information()
                if self._information.is_podman:
                    return
                async for event in self._engine.events(since, images=True, actions=ACTIONS):
                    for _ in range(RECORD_ATTEMPTS):
                        with suppress(PeerError):
                            await self._record(event, is_replayed=event.time_nano < started)
                            break
                    since = event.time_nano + 1
            await anyio.sleep_until(connected_seconds + RECONNECT_SECONDS)

    async def survey(self) -> tuple[ImageRemover, list[tuple[ImageSummary, Origin | None]]]:
        """Inspect the build steps and untagged images, and list those without a container.

        Each comes with its origin, if it was made on purpose.
        A step's container is removed after its image is stored, so containers are read first.
        Raises `PeerError`.
        """
        if not self._information.is_podman:  # it has one kind of store, and is slow to answer
            self._information = await self._engine.information()
        now = time.time()
        containers = await self._engine.containers()
        steps = [await self._find_step(item.id, item.image) for item in containers]
        images = await self._engine.images()
        remover = ImageRemover(self._engine, self._information, images)
        untagged = [item for item in images if not (tags_of(item) or remover.has_children(item.id))]
        await remover.inspect(image.id for image in untagged)
        self._holds.survey(map(self._describe, remover.details.values()), filter(None, steps), now)
        unused = remover.details.keys() - {normalize_id(item.image_id) for item in containers}

        await self._deliberate.load()
        found = []
        for summary in (item for item in untagged if item.id in unused):
            image = remover.details[summary.id]
            was_tagged = self._holds.is_replaced(self._describe(image))
            origin = await self._deliberate.find_origin(
                image, summary, images, self._information, was_tagged=was_tagged
            )
            found.append((summary, origin))
        return remover, found

    def is_held(self, image: Image) -> bool:
        """Return whether an image may be needed, by the last survey and the events since."""
        return self._holds.is_held(self._describe(image), time.time())

    async def _record(self, event: EngineEvent, *, is_replayed: bool) -> None:
        actor, seconds = event.actor, event.time_nano / 10**9
        if event.action == "tag":
            self._holds.note_tag(actor.id)
        elif event.type == "image" and (image := await self._engine.image(actor.id)):
            if "@" in actor.id:
                self._holds.note_untagged_arrival(image.id, seconds)
                await self._deliberate.note_pin(image.id)
            elif tags_of(image):
                self._holds.note_tag(image.id)
            elif not is_replayed:  # After an old event, the image may merely have lost its tag.
                self._holds.note_untagged_arrival(image.id, seconds)
        elif event.type == "container" and "sha256:" in actor.image:
            if await self._find_step(actor.id, actor.image):
                self._holds.note_step_start(seconds)
            elif image := await self._engine.image(actor.image):
                self._holds.note_container(image.id)

    async def _find_step(self, container_id: str, image_name: str) -> BuildStep | None:
        """Return the step that a container runs or ran. A failed build leaves its last one."""
        if not image_name.startswith("sha256:"):
            return None
        try:
            container = await self._engine.inspect(container_id)
        except PeerError:  # it may be a step, but must not block all cleanup
            return BuildStep(started=time.time(), ended=inf)
        if container is None or not container.is_build_step:
            return None
        started, state = _to_seconds(container.created), container.state
        ended = inf if state.running else max(started, _to_seconds(state.finished_at))
        return BuildStep(started=started, ended=ended)

    def _describe(self, image: Image) -> DanglingImage:
        """Work out whether the legacy builder made an image, and whether it once had a tag.

        Unlike BuildKit and imports, the legacy builder writes no comment. It records a parent for
        every step except the first after `FROM scratch`.
        """
        created, tagged = _to_seconds(image.created), image.last_tagged
        stored = created + STORING_SECONDS if self._information.has_containerd_images else -inf
        was_tagged = tagged is not None and tagged.timestamp() > stored
        is_first_step = image.layer_count <= 1 and not (was_tagged or digests_of(image))
        is_step = bool(image.parent) or is_first_step
        return DanglingImage(
            id=image.id,
            created=created,
            is_legacy_built=is_step and not image.comment and not self._information.is_podman,
            was_tagged=was_tagged,
        )


def _to_seconds(timestamp: str | None) -> float:
    parsed = parse_timestamp(timestamp or "")
    return parsed.timestamp() if parsed else 0.0

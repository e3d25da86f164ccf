"""The `unusedImages` reclaim step, which frees disk space by removing named images.

It gathers facts from the engine and the usage tracker, and removes what `image_selection` allows.

After a *gap* in the engine's events, it waits until the tracker knows whether any use was missed.
"""

from collections.abc import Collection, Sequence
from datetime import UTC, datetime

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import EngineInfo, parse_timestamp
from evictd.runtimes.docker.models.images import Image, ImageSummary
from evictd.runtimes.docker.reclaim.image_names import (
    PODMAN_LOCAL,
    digests_of,
    normalize_id,
    references_of,
    tags_of,
)
from evictd.runtimes.docker.reclaim.image_removal import ImageRemover
from evictd.runtimes.docker.reclaim.image_selection import (
    ImageFacts,
    ImageSelection,
    select_images,
    summarize_kept,
)
from evictd.runtimes.docker.reclaim.image_usage import ImageUsageTracker
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep
from evictd.runtimes.settings import UnusedImages
from evictd_schemas import Kept

GAP_RESOLUTION_SECONDS = 15.0
"""Time allowed to reconnect to the event stream and replay missed events."""
UNRESOLVED_GAP = "image usage is not yet known after an interruption of the engine's event stream"
BUILDAH_LABEL = "io.buildah.version"


class SelectedImage(ReclaimItem, frozen=True, kw_only=True):
    """A removable image, with its time of last use when it was selected."""

    last_seconds: float


class UnusedImagesStep(ReclaimStep):
    """Removes the named images that the settings allow, least recently used first."""

    def __init__(self, engine: Engine, settings: UnusedImages, tracker: ImageUsageTracker) -> None:
        self._engine = engine
        self._settings = settings
        self._tracker = tracker
        self._remover = ImageRemover(engine, EngineInfo(), ())
        self._selection: ImageSelection | None = None
        """The last selection. Making one inspects every image."""

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List removable images. Raises `PeerError` while a gap in the events is unresolved."""
        if not await self._tracker.wait_for_gap_resolution(GAP_RESOLUTION_SECONDS):
            raise PeerError(UNRESOLVED_GAP)
        return [
            SelectedImage(
                name=image.references[0],
                key=image.id,
                listed_bytes=image.size,
                last_seconds=self._tracker.uses.last_seconds(image.id),
            )
            for image in (await self.select(stopped)).removable
            if image.references and not image.is_dangling
        ]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Remove the image, unless it has been used or tagged since it was selected."""
        assert isinstance(item, SelectedImage)  # noqa: S101 - as `plan` returns it
        if self._tracker.uses.last_seconds(item.key) != item.last_seconds:
            return ()
        return (item,) if await self._remover.remove(item.key) else ()

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the images that the settings kept at the last listing."""
        kept = (self._selection or await self.select(stopped)).kept
        return summarize_kept((image, reason) for image, reason in kept if not image.is_dangling)

    async def select(self, stopped: Collection[str] | None) -> ImageSelection:
        """Apply the settings to all images, including dangling ones."""
        information = await self._engine.information()
        inventory = await self._tracker.take_inventory()
        dangling = {image.id for image in await self._engine.dangling_images()}
        needed = inventory.used | await self._tracker.find_reserved(stopped)
        self._remover = remover = ImageRemover(self._engine, information, inventory.images)
        await remover.inspect(image.id for image in inventory.images if references_of(image))
        self.problems = tuple(remover.problems.values())
        now = datetime.now(UTC)
        ages = self._tracker.uses.measure(image.id for image in inventory.images)
        facts = []
        for image, age in zip(inventory.images, ages, strict=True):
            inspected = remover.details.get(image.id, Image())
            tagged = inspected.last_tagged
            created = parse_timestamp(inspected.created or "")  # the list has only whole seconds
            facts.append(
                ImageFacts(
                    id=image.id,
                    parent_id=normalize_id(image.parent_id),
                    references=references_of(image),
                    digests=digests_of(image),
                    size=image.size,
                    is_dangling=image.id in dangling and not tags_of(image),
                    is_needed=image.id in needed,
                    is_unreadable=image.id in remover.problems,
                    is_pulled=self._is_pulled(information, image, inspected),
                    unused_seconds=age.unused_seconds,
                    idle_seconds=age.idle_seconds,
                    arrived_seconds=age.arrived_seconds,
                    watched_seconds=self._tracker.uses.watched_seconds,
                    tagged_seconds=max(0.0, (now - tagged).total_seconds()) if tagged else None,
                    created_seconds=now.timestamp()
                    - (created.timestamp() if created else image.created),
                )
            )
        self._selection = select_images(facts, self._settings)
        return self._selection

    def _is_pulled(self, information: EngineInfo, image: ImageSummary, details: Image) -> bool:
        """Return whether the image is known to come from a registry.

        Only Docker's classic store reserves digests for such images. Buildah builds into Podman's
        store without an event, after which a container's start looks like a pull.
        """
        if not information.has_digests_for_all:
            return bool(digests_of(image))
        if information.is_podman and (
            BUILDAH_LABEL in details.labels
            or all(name.startswith(PODMAN_LOCAL) for name in references_of(image))
        ):
            return False
        return details.is_from_registry or self._tracker.uses.was_pulled(image.id)

"""The `danglingImages` and `unusedImages` reclaim steps.

They gather facts from the engine and the usage tracker, and remove what `image_selection` allows.
No removal is forced, so the engine also refuses to delete an image that a container uses.
"""

from collections.abc import Collection, Sequence
from datetime import UTC, datetime

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.image_names import (
    PODMAN_LOCAL,
    digests_of,
    map_parents,
    normalize_id,
    references_of,
    tags_of,
)
from evictd.runtimes.docker.image_selection import (
    ImageFacts,
    ImageSelection,
    KeepReason,
    select_images,
    summarize_kept,
)
from evictd.runtimes.docker.image_usage import ImageUsageTracker
from evictd.runtimes.docker.models import EngineInfo, Image, ImageSummary, parse_timestamp
from evictd.runtimes.docker.reclaim_step import PRUNE, ReclaimItem, ReclaimStep, list_pruned
from evictd.runtimes.settings import UnusedImages
from evictd_schemas import Kept

ID_LENGTH = 19
"""Displayed length of an image ID: `sha256:` and twelve hex digits."""
GAP_RESOLUTION_SECONDS = 15.0
"""Time allowed to reconnect to the event stream and replay missed events."""
UNRESOLVED_GAP = "image usage is not yet known after an interruption of the engine's event stream"
BUILDAH_LABEL = "io.buildah.version"


class SelectedImage(ReclaimItem, frozen=True, kw_only=True):
    """A removable image, with its references and time of last use when it was selected."""

    references: tuple[str, ...]
    last_seconds: float


class DanglingImagesStep(ReclaimStep):
    """Prunes untagged images that no container uses, while `unusedImages` is disabled."""

    is_summary_slow = True  # the containerd store adds up each image's size to list it

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List unused dangling images by their short IDs."""
        del stopped
        used = await self._list_used()
        return tuple(
            ReclaimItem(name=image.id[:ID_LENGTH], key=image.id, listed_bytes=image.size)
            for image in await self._engine.dangling_images()
            if image.id not in used
        )

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """Leave the selection to the engine."""
        del stopped
        return (PRUNE,)

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Prune all dangling images in one engine call."""
        del item
        return await _prune_dangling(self._engine)

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the unused tagged images, which only `unusedImages` removes."""
        del stopped
        used = await self._list_used()
        return summarize_kept(
            (ImageFacts(id=image.id, size=image.size), KeepReason.DISABLED)
            for image in await self._engine.images()
            if tags_of(image) and image.id not in used
        )

    async def _list_used(self) -> set[str]:
        return {normalize_id(summary.image_id) for summary in await self._engine.containers()}


class UnusedImagesStep(ReclaimStep):
    """Removes the named images that the settings allow, least recently used first."""

    handles_dangling = False

    def __init__(self, engine: Engine, settings: UnusedImages, tracker: ImageUsageTracker) -> None:
        self._engine = engine
        self._settings = settings
        self._tracker = tracker
        self._selection: ImageSelection | None = None
        """The last selection. Making one inspects every image."""

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List removable images. Raises `PeerError` while a gap in the events is unresolved."""
        if not await self._tracker.wait_for_gap_resolution(GAP_RESOLUTION_SECONDS):
            raise PeerError(UNRESOLVED_GAP)
        return self._list_items(await self._select(stopped))

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Remove the image, unless it has been used, tagged or built on since it was selected."""
        assert isinstance(item, SelectedImage)  # noqa: S101 - as `plan` returns it
        inventory = await self._tracker.take_inventory()
        image = next((entry for entry in inventory.images if entry.id == item.key), None)
        parents = map_parents(inventory.images).values()
        if image is None or image.id in inventory.used or image.id in parents:
            return ()
        last_seconds = self._tracker.uses.last_seconds(image.id)
        if (references_of(image), last_seconds) != (item.references, item.last_seconds):
            return ()
        results = [await self._engine.remove_image(name) for name in item.references]
        if tags_of(image):
            return (item,) if all(results) else ()
        return (item,) if any(results) or await self._engine.remove_image(image.id) else ()

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the images that the settings kept at the last listing."""
        kept = (self._selection or await self._select(stopped)).kept
        return summarize_kept(
            (image, reason) for image, reason in kept if image.is_dangling == self.handles_dangling
        )

    def _list_items(self, selection: ImageSelection) -> Sequence[ReclaimItem]:
        images = [item for item in selection.removable if item.is_dangling == self.handles_dangling]
        return [
            SelectedImage(
                name=next(iter(image.references), image.id[:ID_LENGTH]),
                key=image.id,
                listed_bytes=image.size,
                references=image.references,
                last_seconds=self._tracker.uses.last_seconds(image.id),
            )
            for image in images
        ]

    async def _select(self, stopped: Collection[str] | None) -> ImageSelection:
        information = await self._engine.information()
        inventory = await self._tracker.take_inventory()
        dangling = {image.id for image in await self._engine.dangling_images()}
        needed = inventory.used | await self._tracker.find_reserved(stopped)
        details = [
            (await self._engine.image(image.id) if references_of(image) else None) or Image()
            for image in inventory.images
        ]
        now = datetime.now(UTC)
        ages = self._tracker.uses.measure(image.id for image in inventory.images)
        facts = []
        for image, inspected, age in zip(inventory.images, details, ages, strict=True):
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


class TrackedDanglingImagesStep(UnusedImagesStep):
    """Removes dangling images while `unusedImages` is enabled, sparing those that it keeps.

    An image that a deployment has just built without a tag, or pulled by digest, is dangling too.
    """

    handles_dangling = True

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List removable dangling images, which does not depend on complete usage records."""
        return self._list_items(await self._select(stopped))

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """Prune if that spares everything that must be kept, because it is much faster."""
        if not await self._engine.dangling_images():
            self._selection = ImageSelection(removable=(), kept=())
            return ()
        selection = await self._select(stopped)
        items = self._list_items(selection)
        kept = {image.id for image, _ in selection.kept if image.is_dangling}
        can_prune = len(items) > 1 and kept <= (await self._tracker.take_inventory()).used
        return (PRUNE,) if can_prune else items

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Remove one dangling image, or all of them."""
        if item is PRUNE:
            return await _prune_dangling(self._engine)
        return await super().reclaim(item)


async def _prune_dangling(engine: Engine) -> Sequence[ReclaimItem]:
    """Prune dangling images. The engine's response also lists their layers, which are left out."""
    images = {normalize_id(image.id)[:ID_LENGTH] for image in await engine.dangling_images()}
    pruned = await engine.prune_dangling_images()
    return list_pruned(pruned, [name for name in pruned.names if name in images])

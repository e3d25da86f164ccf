"""The `danglingImages` reclaim step, which frees disk space by removing untagged images.

Two kinds are kept. A *deliberate* image was made without a tag on purpose, as by a commit or a pull
by digest (a *pin*). A *held* image may still be needed by a running build or deployment.

Images are deleted by ID. A prune cannot spare individual images, and on the containerd store it
also cancels running pulls (https://github.com/moby/moby/issues/53321).
"""

import time
from collections.abc import Collection, Iterable, Sequence

import anyio

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine, is_refused
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.images import ImageSummary
from evictd.runtimes.docker.reclaim.image_activity import ImageActivity
from evictd.runtimes.docker.reclaim.image_names import normalize_id, tags_of
from evictd.runtimes.docker.reclaim.image_origins import Origin
from evictd.runtimes.docker.reclaim.image_removal import ID_LENGTH, ImageRemover
from evictd.runtimes.docker.reclaim.image_selection import ImageFacts, summarize_kept
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep, SlowSummary, list_pruned
from evictd.runtimes.docker.reclaim.unused_images import UnusedImagesStep
from evictd.runtimes.storage import DeliberateImage
from evictd_schemas import Kept
from evictd_schemas.values.orders import KeepReason

TAGGING_SECONDS = 1.0
"""The pause before the first removal. A pull, load or build stores an image, and then tags it."""


class DanglingImagesStep(ReclaimStep):
    """Removes the leftovers of builds and pulls that no container, build or deployment needs.

    If `unusedImages` is enabled, the images that it keeps stay too. Its settings then also decide
    about images that are pinned by digest, which can be pulled again.
    """

    runs_to_completion = True

    def __init__(
        self, engine: Engine, activity: ImageActivity, unused: UnusedImagesStep | None
    ) -> None:
        self._engine = engine
        self._activity = activity
        self._unused = unused
        self._tagged = SlowSummary(self._summarize_tagged)
        self._remover = ImageRemover(engine, EngineInfo(), ())
        self._removable: list[ImageSummary] = []
        self._kept: list[tuple[ImageSummary, KeepReason]] = []
        self._stopped: Collection[str] | None = None
        self._has_pruned = False

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List removable dangling images by their short IDs, largest first."""
        await self._select(stopped)
        return [
            ReclaimItem(name=image.id[:ID_LENGTH], key=image.id, listed_bytes=image.size)
            for image in sorted(self._removable, key=lambda image: -image.size)
        ]

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the candidates, and give any that is just arriving the time to get its tag."""
        self._stopped, self._has_pruned = stopped, False
        if candidates := await self.list_candidates(stopped):
            await anyio.sleep(TAGGING_SECONDS)
        return candidates

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Remove an image unless it is needed by now. If a socket proxy refuses that, prune."""
        if self._has_pruned or self._activity.is_held(self._remover.details[item.key]):
            return ()
        try:
            return (item,) if await self._remover.remove(item.key) else ()
        except PeerError as error:
            if not is_refused(error):
                raise
        self._has_pruned = True
        return await self._prune()

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the images that stayed, and the tagged ones if `unusedImages` is disabled."""
        del stopped
        tagged = await self._tagged.get() if self._unused is None else ()
        return (*_summarize(self._kept), *tagged)

    async def list_deliberate(self) -> tuple[DeliberateImage, ...]:
        """List the dangling images that stay because they were made on purpose, largest first."""
        dangling = {image.id for image in await self._engine.dangling_images()}
        _, unused = await self._activity.survey() if dangling else (None, [])
        return tuple(
            DeliberateImage(id=image.id[:ID_LENGTH], origin=str(origin), size=image.size)
            for image, origin in sorted(unused, key=lambda item: -item[0].size)
            if image.id in dangling and self._is_kept_on_purpose(origin)
        )

    def _is_kept_on_purpose(self, origin: Origin | None) -> bool:
        return origin is not None and (origin is not Origin.PIN or self._unused is None)

    async def _select(self, stopped: Collection[str] | None) -> None:
        """Divide the dangling images that have no container into removable and kept ones."""
        self._removable, self._kept, self.problems = [], [], ()
        dangling = {image.id for image in await self._engine.dangling_images()}
        if not dangling:
            return
        reasons = {}
        if self._unused is not None:
            reasons = {image.id: why for image, why in (await self._unused.select(stopped)).kept}
        self._remover, unused = await self._activity.survey()
        self.problems = tuple(self._remover.problems.values())
        for image, origin in unused:
            if image.id not in dangling:
                continue
            if self._is_kept_on_purpose(origin):
                self._kept.append((image, KeepReason.DELIBERATE))
            elif image.id in reasons or self._activity.is_held(self._remover.details[image.id]):
                self._kept.append((image, reasons.get(image.id, KeepReason.IN_PROGRESS)))
            else:
                self._removable.append(image)

    async def _prune(self) -> Sequence[ReclaimItem]:
        """Prune the images that were built before all of those that must stay."""
        now = int(time.time())
        await self._select(self._stopped)
        before = min([now, *(image.created - 1 for image, _ in self._kept)])
        names = {image.id[:ID_LENGTH] for image in self._removable if image.created < before}
        if not names:
            return ()
        pruned = await self._engine.prune_dangling_images(before)
        return list_pruned(pruned, [name for name in pruned.names if name in names])  # no layers

    async def _summarize_tagged(self) -> Sequence[Kept]:
        used = {normalize_id(container.image_id) for container in await self._engine.containers()}
        return _summarize(
            (image, KeepReason.DISABLED)
            for image in await self._engine.images()
            if tags_of(image) and image.id not in used
        )


def _summarize(kept: Iterable[tuple[ImageSummary, KeepReason]]) -> Sequence[Kept]:
    return summarize_kept((ImageFacts(id=image.id, size=image.size), why) for image, why in kept)

"""Remove selected images one at a time, with a constant number of engine calls for each.

No removal is forced, so the engine refuses to delete an image that a container uses. However, it
does not refuse to delete by ID an image that has gained a tag since the listing. Each image is
therefore inspected again immediately before its removal.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.images import Image, ImageSummary
from evictd.runtimes.docker.reclaim.image_names import (
    iter_ancestors,
    map_parents,
    references_of,
    tags_of,
)

ID_LENGTH = 19
"""Displayed length of an image ID: `sha256:` and twelve hex digits."""


class ImageRemover:
    """Inspects and removes images from one listing, which must include intermediate images."""

    def __init__(
        self, engine: Engine, information: EngineInfo, images: Sequence[ImageSummary]
    ) -> None:
        self._engine = engine
        self._keeps_parents = information.has_containerd_images
        """The containerd store would otherwise delete untagged parents that others still share."""
        self._images = {image.id: image for image in images}
        self._parent_ids = map_parents(images)
        self._children: dict[str, set[str]] = defaultdict(set)
        for image_id, parent_id in self._parent_ids.items():
            self._children[parent_id].add(image_id)
        self.details: dict[str, Image] = {}
        self.problems: dict[str, str] = {}
        """Why an image could not be inspected, by ID."""

    async def inspect(self, image_ids: Iterable[str]) -> None:
        """Add each image to `details` or `problems`, unless it is gone."""
        for image_id in image_ids:
            try:
                if (image := await self._engine.image(image_id)) is not None:
                    self.details[image_id] = image
            except PeerError as error:
                self.problems[image_id] = f"skipped {error}"

    def has_children(self, image_id: str) -> bool:
        """Return whether an image that is built on this one remains."""
        return bool(self._children[image_id])

    async def remove(self, image_id: str) -> bool:
        """Remove an image and the unnamed parents that only it needs. Raises `PeerError`."""
        if self.has_children(image_id) or not await self._remove_unchanged(image_id):
            return False
        for parent_id in iter_ancestors(image_id, self._parent_ids):
            self._children[parent_id].discard(image_id)
            if self.has_children(parent_id) or references_of(self._images[parent_id]):
                break
            if self._keeps_parents and not await self._remove_unchanged(parent_id):
                break
            image_id = parent_id
        return True

    async def _remove_unchanged(self, image_id: str) -> bool:
        """Remove an image unless it is in use or its names have changed. Return whether it was."""
        listed = self._images[image_id]
        names = references_of(listed)
        # The engine protects only the last name of an image that is in use.
        if names and await self._engine.has_container(image_id):
            return False
        current = await self._engine.image(image_id)
        if current is None or set(tags_of(current)) != set(tags_of(listed)):
            return False
        if set(references_of(current)) != set(references_of(self.details.get(image_id, listed))):
            return False
        if tags_of(listed):
            results = [await self._delete(name) for name in names]
            return all(results)
        # An ID is refused while the image has digests in several repositories.
        results = [await self._delete(name) for name in (*names[1:], image_id)]
        return any(results)

    async def _delete(self, name: str) -> bool:
        return await self._engine.remove_image(name, keep_parents=self._keeps_parents)

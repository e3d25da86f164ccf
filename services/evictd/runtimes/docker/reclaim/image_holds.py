"""Decide which dangling images to *hold*, that is, to keep because they may still be needed.

Docker neither lists running builds and pulls nor protects their images. Two kinds of image have no
tag and no container while they are needed:

- An image that *arrived* without a tag, as by a pull by digest, and awaits its container.
- A *stage*: the intermediate image that a step of the legacy builder produces. A build can take a
  stage of any age from its cache without a trace, so each build step holds all stages that existed
  when it began.

A *replaced* image is one that has lost its tag to a newer image. A *survey* is a listing of the
engine's images and containers.

Nothing here calls the engine or reads a clock. Times are in seconds since the Unix epoch.
"""

from collections.abc import Iterable
from math import inf

from msgspec import Struct

from evictd.core.bounded import store_recent
from evictd.runtimes.docker.reclaim.image_uses import IMAGES_MAX

HOLD_SECONDS = 3600.0
"""New steps do not extend a hold beyond this, or constant builds would prevent all cleanup."""


class DanglingImage(Struct, frozen=True, kw_only=True):
    """An image without a tag."""

    id: str
    created: float
    is_legacy_built: bool = False
    was_tagged: bool = False
    """Whether the engine remembers that it had a tag."""


class BuildStep(Struct, frozen=True, kw_only=True):
    """A step of the legacy builder. `ended` is infinite while its container runs."""

    started: float
    ended: float


class ImageHolds:
    """Remembers recent arrivals and build steps, and holds images for `grace_seconds` after one."""

    def __init__(self, grace_seconds: float) -> None:
        self.grace_seconds = grace_seconds
        self._tagged: dict[str, None] = {}
        self._arrivals: dict[str, float] = {}
        self._held_since: dict[str, float] = {}
        self._steps: list[BuildStep] = []
        self._last_start = -inf
        self._surveyed = -inf

    def note_tag(self, image_id: str) -> None:
        """Record that an image has a tag. If it is dangling later, it has been replaced."""
        self._arrivals.pop(image_id, None)
        store_recent(self._tagged, image_id, None, IMAGES_MAX)

    def note_untagged_arrival(self, image_id: str, time: float) -> None:
        """Record that an image was pulled, loaded or built without a tag."""
        store_recent(self._arrivals, image_id, time, IMAGES_MAX)

    def note_container(self, image_id: str) -> None:
        """Record that an image has got the container that it was waiting for."""
        self._arrivals.pop(image_id, None)

    def note_step_start(self, time: float) -> None:
        """Record that a step has begun. It counts as running until the next survey."""
        self._last_start = time

    def survey(
        self, images: Iterable[DanglingImage], steps: Iterable[BuildStep], now: float
    ) -> None:
        """Record all dangling images, and the steps that have a container, as listed from `now` on.

        Other steps, such as `COPY`, are known only by the stage that they have produced. A stage
        that is dated far in the future comes from a wrong clock.
        """
        built = [image for image in images if image.is_legacy_built]
        times = (item.created for item in built if not self.is_replaced(item))
        newest = max((time for time in times if time < now + HOLD_SECONDS), default=-inf)
        # The newest stage stands for a step without a container.
        known = (*steps, BuildStep(started=newest, ended=newest))
        self._steps = [step for step in known if self._is_recent(step.ended, now)]

        # A hold keeps its start time while builds continue. After a pause, it starts again now.
        earlier = self._held_since if self._steps and now - self._surveyed < HOLD_SECONDS else {}
        self._held_since = {image.id: earlier.get(image.id, now) for image in built}
        self._surveyed = now

    def is_held(self, image: DanglingImage, now: float) -> bool:
        """Return whether an image must stay.

        It must if it has just arrived, or if it is a stage that existed when a recent step began. A
        replaced image is held only by a step that is still running.
        """
        if self._is_recent(self._arrivals.get(image.id, -inf), now):
            return True
        limit = self._held_since.get(image.id, now) + max(HOLD_SECONDS, self.grace_seconds)
        # A step that has started since the last survey counts as still running.
        latest = BuildStep(started=self._last_start, ended=inf)
        steps = (*self._steps, latest) if latest.started >= self._surveyed else self._steps
        return image.is_legacy_built and any(
            image.created <= step.started < limit
            for step in steps
            if step.ended == inf or not self.is_replaced(image)
        )

    def is_replaced(self, image: DanglingImage) -> bool:
        """Return whether an image is known to have lost a tag."""
        return image.was_tagged or image.id in self._tagged

    def _is_recent(self, time: float, now: float) -> bool:
        return now - time < self.grace_seconds

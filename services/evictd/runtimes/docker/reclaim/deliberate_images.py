"""Find the untagged images that were made on purpose, by the rules of `image_origins`.

Disk cleanup must keep these, unlike the untagged leftovers of builds and pulls. A *pin* is an image
that was pulled by its digest.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from evictd.core.bounded import store_recent
from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.images import HistoryEntry, Image, ImageSummary
from evictd.runtimes.docker.reclaim.image_names import digests_of
from evictd.runtimes.docker.reclaim.image_origins import Origin, find_local_origin, has_successor
from evictd.runtimes.docker.reclaim.image_uses import IMAGES_MAX
from evictd.system.concurrency import RunBlocking
from evictd.system.storage.state_file import StateFile

FILE_NAME = "pinned-images.json"
FILE_SECONDS = 2.0
PINS_MAX = 1_000


class DeliberateImages:
    """Classifies untagged images, and stores the pins that it has seen.

    Once a newer image has a tag in the same repository, a pin looks like a replaced image.
    """

    def __init__(self, engine: Engine, file: Path | None, run_blocking: RunBlocking) -> None:
        self._engine = engine
        self._file = StateFile(file, run_blocking)
        self._pins: dict[str, None] = {}
        self._last_steps: dict[str, HistoryEntry] = {}

    async def load(self) -> None:
        """Add the pins that an earlier or another process has seen."""
        decode = partial(msgspec.json.decode, type=list[str])
        stored = await self._file.read(decode, FILE_SECONDS) or ()
        self._pins = dict.fromkeys([*stored, *self._pins][-PINS_MAX:])

    async def note_pin(self, image_id: str) -> None:
        """Record that an image was pulled by its digest."""
        await self.load()
        if image_id not in self._pins:
            store_recent(self._pins, image_id, None, PINS_MAX)
            content = msgspec.json.encode(list(self._pins))
            await self._file.write(lambda: content, FILE_SECONDS)

    async def find_origin(
        self,
        image: Image,
        summary: ImageSummary,
        listed: Sequence[ImageSummary],
        information: EngineInfo,
        *,
        was_tagged: bool,
    ) -> Origin | None:
        """Return how a dangling image was made on purpose, or None for a leftover."""
        if image.id in self._pins:
            return Origin.PIN
        if was_tagged:
            return None

        # This concerns only Docker's classic store. Podman and the containerd store do not count an
        # image that was pulled by digest as dangling.
        if digests_of(image) and not information.has_digests_for_all:
            return None if has_successor(summary, listed) else Origin.PIN
        return find_local_origin(image, await self._read_last_step(image))

    async def _read_last_step(self, image: Image) -> HistoryEntry:
        """Return an image's last step, or only its comment if the engine hides its history."""
        if image.id not in self._last_steps:
            with suppress(PeerError):
                if history := await self._engine.image_history(image.id):
                    store_recent(self._last_steps, image.id, history[0], IMAGES_MAX)
        return self._last_steps.get(image.id, HistoryEntry(comment=image.comment))

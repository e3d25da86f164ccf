"""Record when each image arrived on this host and when it was last used, on a monotonic clock.

An image *arrives* when it is pulled, built, loaded or tagged. Disk cleanup removes images that have
long been unused, so in case of doubt an image counts as just used.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from math import inf

from msgspec import Struct

from evictd.system.clock import SystemClock

IMAGES_MAX = 10_000
"""Maximum images tracked. The least recently used are dropped and later count as new."""


def boot_seconds() -> float:
    """Return the seconds since the host booted."""
    return SystemClock().now().boot_seconds


class ImageAges(Struct, frozen=True, kw_only=True):
    """The seconds since an image's last possible use, last seen activity and last seen arrival.

    The last two are infinite if nothing was seen.
    """

    unused_seconds: float
    idle_seconds: float
    arrived_seconds: float


class _Record(Struct, kw_only=True):
    used: float
    """The last use, including one that is only assumed because events were missed."""
    active: float = -inf
    """The last use or arrival that was seen."""
    arrived: float = -inf
    appeared: float = -inf
    """When a listing first showed the image, until an event explains where it came from."""
    is_pulled: bool = False


class ImageUses:
    """The history of each image, by ID."""

    def __init__(self, seconds: Callable[[], float] = boot_seconds) -> None:
        self.clock = seconds
        self._records: dict[str, _Record] = {}
        self._ids: Mapping[str, str] = {}
        self._has_baseline = False
        self._listed = self._watched_since = seconds()

    @property
    def watched_seconds(self) -> float:
        """The time since tracking began, or since events were last missed."""
        return self.clock() - self._watched_since

    def load_ages(
        self,
        unused_seconds: Mapping[str, float],
        arrived_seconds: Mapping[str, float] | None = None,
        pulled: Collection[str] = (),
    ) -> None:
        """Load what `ages`, `arrivals` and `list_pulled` returned in an earlier run."""
        now, pulled = self.clock(), frozenset(pulled)
        self._records, self._has_baseline = {}, True
        for image_id, age in unused_seconds.items():
            arrived = now - max(0.0, (arrived_seconds or {}).get(image_id, inf))
            self._records[image_id] = _Record(
                used=now - max(0.0, age),
                active=arrived,
                arrived=arrived,
                is_pulled=image_id in pulled,
            )

    def set_images(
        self, names: Mapping[str, str], image_ids: Iterable[str], listed_seconds: float = inf
    ) -> None:
        """Replace the set of images that are tracked. New images count as just used.

        `names` maps tags and digests to image IDs. Images that were used or added after the clock
        time `listed_seconds` stay, because the list may predate them.
        """
        now = self.clock()
        # The images of the very first listing arrived at an unknown time. Later ones are new.
        arrived = now if self._has_baseline else -inf
        records = {key: item for key, item in self._records.items() if item.used > listed_seconds}
        for image_id in image_ids:
            new = _Record(used=now, active=arrived, arrived=arrived, appeared=arrived)
            records[image_id] = self._records.get(image_id, new)
        self._records = dict(sorted(records.items(), key=lambda item: item[1].used)[-IMAGES_MAX:])

        # A new name counts as a use, because BuildKit in Docker 20.10 tags without an event.
        for name, image_id in names.items():
            record = records.get(image_id)
            is_new_name = bool(self._ids) and self._ids.get(name) != image_id
            if record is not None and is_new_name and record.arrived < self._listed:
                record.used = record.active = now
        self._ids, self._has_baseline, self._listed = names, True, now

    def mark_used(self, image: str, seconds_ago: float = 0.0) -> bool:
        """Record a use of an image, by ID or name. Return False if the image is unknown."""
        if (record := self._records.get(self._ids.get(image, image))) is None:
            return False
        record.used = self.clock()
        record.active = max(record.active, record.used - seconds_ago)
        return True

    def mark_arrived(self, image_id: str, seconds_ago: float, *, is_pulled: bool) -> None:
        """Record an arrival, which also counts as a use."""
        if image_id not in self._records and len(self._records) >= IMAGES_MAX:
            return  # the next listing makes room for it
        now = self.clock()
        record = self._records.setdefault(image_id, _Record(used=now))
        record.arrived, record.appeared = now - seconds_ago, -inf
        record.is_pulled |= is_pulled
        self.mark_used(image_id, seconds_ago)

    def mark_all_used(self) -> None:
        """Treat every image as just used, because events may have been missed."""
        now = self._watched_since = self.clock()
        for record in self._records.values():
            record.used = now

    def mark_all_present(self) -> None:
        """Record that no listed image is new, so that a later pull event cannot have added it."""
        for record in self._records.values():
            record.appeared = -inf

    def is_new(self, image_id: str, seconds: float) -> bool:
        """Return whether an image is unknown, or has appeared unexplained within `seconds`."""
        record = self._records.get(image_id)
        return record is None or record.appeared >= self.clock() - seconds

    def was_pulled(self, image_id: str) -> bool:
        """Return whether the image was seen being pulled."""
        return self._find(image_id).is_pulled

    def last_seconds(self, image_id: str) -> float:
        """Return the clock time of the image's last use, or the current time if it is unknown."""
        return self._find(image_id).used

    def unused_seconds(self, image_id: str) -> float:
        """Return the seconds since the image was last used."""
        return self.measure((image_id,))[0].unused_seconds

    def measure(self, image_ids: Iterable[str]) -> list[ImageAges]:
        """Return the ages of images at one instant, so that equal times give equal ages."""
        records = [self._find(image_id) for image_id in image_ids]
        now = self.clock()
        return [
            ImageAges(
                unused_seconds=now - record.used,
                idle_seconds=now - record.active,
                arrived_seconds=now - record.arrived,
            )
            for record in records
        ]

    def ages(self) -> dict[str, float]:
        """Map each image ID to the seconds since its last use."""
        now = self.clock()
        return {image_id: now - record.used for image_id, record in self._records.items()}

    def arrivals(self) -> dict[str, float]:
        """Map each image ID to the seconds since its last arrival, if one was seen."""
        now = self.clock()
        return {
            key: now - item.arrived for key, item in self._records.items() if item.arrived > -inf
        }

    def list_pulled(self) -> tuple[str, ...]:
        """Return the IDs of the images that were seen being pulled."""
        return tuple(image_id for image_id, record in self._records.items() if record.is_pulled)

    def _find(self, image_id: str) -> _Record:
        """Return an image's record. An unknown image has just arrived."""
        now = self.clock()
        return self._records.get(image_id) or _Record(used=now, active=now, arrived=now)

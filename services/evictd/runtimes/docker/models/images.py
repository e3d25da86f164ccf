"""Images, the engine's disk usage, and the results of pruning."""

from datetime import datetime
from typing import Any

from msgspec import Struct, field

from evictd.runtimes.docker.models.engine import parse_timestamp


class ImageConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The labels with which an image was built, and its default command."""

    labels: dict[str, str] | None = None
    cmd: tuple[str, ...] | None = None


class HistoryEntry(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /images/{id}/history`."""

    created_by: str = ""
    comment: str = ""


class ImageMetadata(Struct, frozen=True, kw_only=True, rename="pascal"):
    """Local image metadata: when the image was last tagged on this host."""

    last_tag_time: str = ""


class ImageIdentity(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An image's origin, as recent Docker releases report it for the containerd image store.

    `pull` has an entry for each repository that the image was pulled from or pushed to.
    """

    pull: tuple[dict[str, Any], ...] | None = None


class ImageLayers(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `RootFS` section of an inspected image."""

    layers: tuple[str, ...] | None = None


class Image(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /images/{id}/json`."""

    id: str = ""
    created: str | None = None
    config: ImageConfig | None = None
    metadata: ImageMetadata | None = None
    identity: ImageIdentity | None = None
    repo_tags: tuple[str, ...] | None = None
    repo_digests: tuple[str, ...] | None = None
    parent: str = ""
    comment: str = ""
    root_fs: ImageLayers | None = field(default=None, name="RootFS")

    @property
    def layer_count(self) -> int:
        return len((self.root_fs and self.root_fs.layers) or ())

    @property
    def labels(self) -> dict[str, str]:
        """The labels with which the image was built."""
        return (self.config and self.config.labels) or {}

    @property
    def last_tagged(self) -> datetime | None:
        """When the image was last tagged on this host, or None if the engine does not know."""
        return None if self.metadata is None else parse_timestamp(self.metadata.last_tag_time)

    @property
    def is_from_registry(self) -> bool:
        """Whether the engine reports a registry that has the image."""
        return bool(self.identity and self.identity.pull)


class ImageSummary(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /images/json`. `size` includes layers shared with other images."""

    id: str
    parent_id: str = ""
    repo_tags: tuple[str, ...] | None = None
    repo_digests: tuple[str, ...] | None = None
    size: int = 0
    created: int = 0
    """The build time in seconds since the Unix epoch."""


class CacheRecord(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A build cache record."""

    id: str = field(default="", name="ID")
    size: int = 0
    in_use: bool = False
    shared: bool = False
    """Whether an image has the same layer."""
    last_used_at: str | None = None


class ImageSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An image's size, of which other images have `shared_size` too; -1 if that is unknown."""

    size: int = 0
    shared_size: int = 0


class ContainerSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The size of a container's writable layer."""

    id: str
    size_rw: int = 0


class VolumeUsage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A volume's size; -1 unless its driver is `local`."""

    size: int = -1


class VolumeSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A volume with its usage."""

    name: str
    usage_data: VolumeUsage | None = None


class UsageSummary[T](Struct, frozen=True, kw_only=True, rename="pascal"):
    """One type of object. The engine lists `items` only if `verbose` was requested."""

    total_size: int = 0
    items: tuple[T, ...] | None = None


class DiskUsage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /system/df`. API version 1.52 replaced the lists with summaries."""

    build_cache_usage: UsageSummary[CacheRecord] | None = None
    build_cache: tuple[CacheRecord, ...] | None = None
    image_usage: UsageSummary[ImageSize] | None = None
    images: tuple[ImageSize, ...] | None = None
    layers_size: int = 0
    container_usage: UsageSummary[ContainerSize] | None = None
    containers: tuple[ContainerSize, ...] | None = None
    volume_usage: UsageSummary[VolumeSize] | None = None
    volumes: tuple[VolumeSize, ...] | None = None

    @property
    def cache_records(self) -> tuple[CacheRecord, ...]:
        return _get_items(self.build_cache_usage, self.build_cache)

    @property
    def image_sizes(self) -> tuple[ImageSize, ...]:
        return _get_items(self.image_usage, self.images)

    @property
    def container_sizes(self) -> tuple[ContainerSize, ...]:
        return _get_items(self.container_usage, self.containers)

    @property
    def volume_sizes(self) -> tuple[VolumeSize, ...]:
        return _get_items(self.volume_usage, self.volumes)


def _get_items[T](summary: UsageSummary[T] | None, legacy: tuple[T, ...] | None) -> tuple[T, ...]:
    return (summary and summary.items) or legacy or ()


class PrunedImage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of an image prune result. `deleted` is empty if an image was only untagged."""

    deleted: str = ""


class PruneResult(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `POST /images/prune` or `POST /build/prune`."""

    space_reclaimed: int = 0
    images_deleted: tuple[PrunedImage, ...] | None = None
    caches_deleted: tuple[str, ...] | None = None

    @property
    def names(self) -> tuple[str, ...]:
        """The IDs of the deleted images and cache records, where the engine reports them."""
        images = tuple(image.deleted[:19] for image in self.images_deleted or () if image.deleted)
        return images + (self.caches_deleted or ())

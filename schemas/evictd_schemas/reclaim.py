"""The `reclaim` configuration section: disk cleanup that runs before a workload is evicted.

The steps run in a fixed order. A disabled step never runs, even if an Order lists it.
"""

from evictd_schemas.section import Section


class DanglingImages(Section, frozen=True, kw_only=True):
    """Remove untagged images that no container, build or deployment needs."""

    enabled: bool = True
    grace_period: str | None = None
    """How long an image that never had a tag is kept after its arrival or the last build step.
    Default: `unusedImages.gracePeriod` if that is set, or else `5m`.
    """


class BuildCache(Section, frozen=True, kw_only=True):
    """Prune build cache that no build is using, oldest first."""

    enabled: bool = True
    unused_for: str | None = None
    """Keep cache that was used within this time. Default: none, or `24h` in profile `kubelet`."""


class UnusedImages(Section, frozen=True, kw_only=True):
    """Remove images that match a pattern, or have long been unused and can be pulled again."""

    enabled: bool = False
    unused_for: str = "168h"
    minimum_age: str = "168h"
    keep: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()
    """Patterns of images to remove regardless of their origin, `unusedFor` and `minimumAge`."""
    keep_newest: int = 3
    """How many images that match a pattern are kept in each repository."""
    grace_period: str | None = None
    """How long an image is kept after it was pulled, built, tagged or used. Default `2m`, or
    `unusedFor` if that is shorter.
    """


class DeadContainers(Section, frozen=True, kw_only=True):
    """Remove containers that exited long ago, including the data that they wrote."""

    enabled: bool = False
    exited_for: str = "168h"
    keep: tuple[str, ...] = ()


class TruncateLogs(Section, frozen=True, kw_only=True):
    """Truncate container logs without a `max-size` in place. Their contents are lost."""

    enabled: bool = False
    above: str = "100Mi"
    keep: tuple[str, ...] = ()


class Reclaim(Section, frozen=True, kw_only=True):
    """The cleanup steps. Dangling images and build cache are removed by default, and first."""

    unused_images: UnusedImages = UnusedImages()
    dead_containers: DeadContainers = DeadContainers()
    truncate_logs: TruncateLogs = TruncateLogs()
    build_cache: BuildCache = BuildCache()
    dangling_images: DanglingImages = DanglingImages()

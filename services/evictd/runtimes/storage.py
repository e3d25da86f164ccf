"""What a container engine stores on disk, for the collector's disk inventory.

The inventory is what `evictd get disk` shows. Its advice must agree with *reclaim*, evictd's own
disk cleanup, so these types also say what that keeps.
"""

from collections.abc import Mapping, Set
from datetime import datetime
from enum import StrEnum
from typing import Protocol, runtime_checkable

from msgspec import Struct


class StoredMount(Struct, frozen=True, kw_only=True):
    """The host path of a writable bind mount, or of the named `volume`."""

    source: str
    volume: str = ""


class StoredContainer(Struct, frozen=True, kw_only=True):
    """A container in any state, with its host paths; None if a path is absent or unknown.

    `workload` is its `namespace/name`, and `name` the engine's name for it.
    """

    id: str
    workload: str
    name: str
    is_running: bool = True
    layer: str | None = None
    log_file: str | None = None
    mounts: tuple[StoredMount, ...] = ()


class Retention(Struct, frozen=True, kw_only=True):
    """Why reclaim keeps a container that has exited, and why it keeps its log; empty if not."""

    container: str = ""
    log: str = ""
    has_log_rotation: bool = False


class DeliberateImage(Struct, frozen=True, kw_only=True):
    """An untagged image that reclaim keeps because of its `origin`, such as `commit`."""

    id: str
    origin: str
    size: int


class CleanupPolicy(Struct, frozen=True, kw_only=True):
    """The `enabled` reclaim steps, and each container's `retention` by its name in the engine."""

    enabled: frozenset[str] = frozenset()
    has_kept_images: bool = False
    retention: Mapping[str, Retention] = {}
    held_images: int = 0
    """The number of images that only exited containers use, which keeps them from any cleanup."""
    deliberate_images: tuple[DeliberateImage, ...] | None = ()
    """None if the engine did not list its images."""


class EngineStorage(Struct, frozen=True, kw_only=True):
    """An engine's containers and directories. Unless it `is_complete`, containers are missing.

    The first of the `image_directories` has the layers of images, build cache and containers. There
    are none if their size says nothing, as with snapshots that share blocks.
    """

    product: str
    data_root: str = ""
    image_directories: tuple[str, ...] = ()
    containers: tuple[StoredContainer, ...] = ()
    is_complete: bool = True
    cleanup: CleanupPolicy = CleanupPolicy()


class UsagePart(StrEnum):
    """What an engine can measure. The values are those of Docker's API."""

    IMAGES = "image"
    LAYERS = "container"
    VOLUMES = "volume"
    BUILD_CACHE = "build-cache"


class EngineUsage(Struct, frozen=True, kw_only=True):
    """Sizes in bytes: of layers by container ID, of volumes by name, and otherwise under `""`.

    The build cache excludes what it shares with images.
    """

    time: datetime
    sizes: Mapping[UsagePart, Mapping[str, int]]


@runtime_checkable
class StorageLister(Protocol):
    """A runtime that stores more than its running workloads. Both methods raise `PeerError`."""

    @property
    def is_storage_outdated(self) -> bool:
        """Whether the configuration has been reloaded since the last listing."""
        ...

    async def list_storage(self) -> EngineStorage:
        """List all containers without measuring anything."""
        ...

    async def measure_storage(self, parts: Set[UsagePart]) -> EngineUsage:
        """Have the engine measure at least these parts, which can take minutes."""
        ...

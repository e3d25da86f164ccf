"""List where an engine stores its containers and images, and read its own measurements."""

from collections.abc import Iterable, Set
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import anyio

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.listing import EngineCache
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.images import DiskUsage
from evictd.runtimes.docker.paths import find_writable_layer, list_writable_mounts
from evictd.runtimes.docker.reclaim.retention import RetentionReader
from evictd.runtimes.storage import (
    EngineStorage,
    EngineUsage,
    StoredContainer,
    StoredMount,
    UsagePart,
)
from evictd.system.concurrency import RunBlocking

CONTAINERS_MAX = 1_000
"""Of more containers than this, only the newest are listed."""
INSPECT_SECONDS = 5.0
"""Time limit for inspecting new containers. The next listing continues with the others."""
ENDED_STATES = frozenset({"created", "configured", "exited", "stopped", "dead"})
OVERLAY_DRIVERS = frozenset({"overlay", "overlay2", "fuse-overlayfs"})
SNAPSHOTTER = "io.containerd.snapshotter.v1.overlayfs"
CONTENT_STORE = "io.containerd.content.v1.content"
CONTAINERD_ROOT = "/var/lib/containerd"


class StorageReader:
    """Implements `StorageLister`. A container is inspected once in each state."""

    def __init__(
        self,
        engine: Engine,
        cache: EngineCache,
        retention: RetentionReader,
        proc: Path,
        run_blocking: RunBlocking,
    ) -> None:
        self._engine = engine
        self._cache = cache
        self._retention = retention
        self._proc = proc
        self._run_blocking = run_blocking
        self._known: dict[str, tuple[str, StoredContainer]] = {}
        """By ID, each container with the state in which it was inspected."""
        self._containerd_root = CONTAINERD_ROOT
        self.is_outdated = False
        """Set after a reload, which may have protected an exited container."""

    async def list_storage(self) -> EngineStorage:
        information = await self._cache.information()
        summaries = await self._engine.containers()
        names, newest = naming.assign_names(summaries), summaries[:CONTAINERS_MAX]
        self._known = {one.id: self._known[one.id] for one in newest if one.id in self._known}
        if self.is_outdated:  # No container has the state "", so all are inspected again.
            self._known = {key: ("", container) for key, (_, container) in self._known.items()}
            self.is_outdated = False
        with anyio.move_on_after(INSPECT_SECONDS):
            for summary in newest:
                if summary.id not in self._known or self._known[summary.id][0] != summary.state:
                    with suppress(PeerError):
                        await self._inspect(summary, names[summary.id], information)
        containers = tuple(
            structs.replace(
                self._known[summary.id][1],
                workload="/".join(names[summary.id].key),
                name=naming.container_name(summary),
                is_running=summary.state not in ENDED_STATES,
            )
            for summary in newest
            if summary.id in self._known
        )
        return EngineStorage(
            product=await self._cache.product(),
            data_root=information.docker_root_dir,
            image_directories=self._list_image_directories(information, containers),
            containers=containers,
            is_complete=len(containers) == len(summaries),
            cleanup=await self._retention.build_policy(summaries),
        )

    async def measure_storage(self, parts: Set[UsagePart]) -> EngineUsage:
        information = await self._cache.information()
        has_no_cache = information.is_podman and parts == {UsagePart.BUILD_CACHE}
        usage = DiskUsage() if has_no_cache else await self._engine.measure_disk_usage(parts)
        cache = sum(record.size for record in usage.cache_records if not record.shared)
        sizes = {
            UsagePart.BUILD_CACHE: {"": cache},
            UsagePart.IMAGES: {"": _add_up_images(usage, information)},
            UsagePart.LAYERS: {one.id: max(0, one.size_rw) for one in usage.container_sizes},
            UsagePart.VOLUMES: {
                one.name: one.usage_data.size
                for one in usage.volume_sizes
                if one.usage_data is not None and one.usage_data.size >= 0
            },
        }
        return EngineUsage(time=datetime.now(UTC), sizes={part: sizes[part] for part in parts})

    async def _inspect(
        self, summary: ContainerSummary, name: naming.WorkloadName, information: EngineInfo
    ) -> None:
        container = await self._engine.inspect(summary.id)
        if container is None:
            return
        await self._retention.record(name, container)
        layer = await self._run_blocking(partial(find_writable_layer, container, self._proc))
        if layer is None and summary.id in self._known:
            # With the containerd image store, only a running container reveals its layer.
            layer = self._known[summary.id][1].layer
        binds = (mount for mount in list_writable_mounts(container) if mount.is_bind)
        mounts = (
            *(StoredMount(source=mount.source) for mount in binds),
            *(
                StoredMount(source=mount.source, volume=mount.name)
                for mount in container.volumes
                if mount.source.startswith("/")
            ),
        )
        self._known[summary.id] = (
            summary.state,
            StoredContainer(
                id=summary.id,
                workload="",
                name="",
                layer=layer,
                log_file=_find_log_file(container, information),
                mounts=mounts,
            ),
        )

    def _list_image_directories(
        self, information: EngineInfo, containers: Iterable[StoredContainer]
    ) -> tuple[str, ...]:
        root, driver = information.docker_root_dir, information.driver
        if root and driver in OVERLAY_DRIVERS:
            return tuple(f"{root}/{name}" for name in (driver, "image", "buildkit"))
        if not (root and driver == "overlayfs"):
            return ()
        for container in containers:  # The engine does not say where containerd keeps its data.
            parent, found, _ = (container.layer or "").partition(f"/{SNAPSHOTTER}/")
            self._containerd_root = parent if found else self._containerd_root
        stores = (f"{self._containerd_root}/{name}" for name in (SNAPSHOTTER, CONTENT_STORE))
        return (*stores, f"{root}/buildkit")


def _find_log_file(container: ContainerDetails, information: EngineInfo) -> str | None:
    logs = container.host_config.log_config
    if not container.log_path and logs is not None and logs.type == "local":
        return f"{information.docker_root_dir}/containers/{container.id}/local-logs/container.log"
    return container.log_path or None


def _add_up_images(usage: DiskUsage, information: EngineInfo) -> int:
    """Return the size of all images, with shared layers counted once.

    With the containerd image store, the engine's total includes containers and build cache, and
    Podman's is missing or repeats shared layers. The result is then a lower bound.
    """
    if not information.has_digests_for_all:
        return usage.image_usage.total_size if usage.image_usage else usage.layers_size
    shared = [max(0, image.shared_size) for image in usage.image_sizes]
    return sum(image.size for image in usage.image_sizes) - sum(shared) + max(shared, default=0)

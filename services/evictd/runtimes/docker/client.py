"""Docker Engine API client built on aiodocker.

Calls have timeouts, and every failure raises a `PeerError` that names the operation.
"""

import json
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, closing, suppress
from datetime import datetime
from functools import partial
from typing import Any

import aiodocker
import aiohttp
import anyio
import msgspec

from evictd.core.errors import PeerError
from evictd.core.workloads.pods import UNKNOWN_GRACE_SECONDS_MAX
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import EngineEvent, EngineInfo
from evictd.runtimes.docker.models.images import (
    CacheRecord,
    DiskUsage,
    HistoryEntry,
    Image,
    ImageSummary,
    PruneResult,
)
from evictd.runtimes.docker.models.statistics import ContainerStats
from evictd.runtimes.docker.models.swarm import SwarmService, SwarmTask
from evictd.runtimes.docker.socket_client import SCHEME, SocketClient
from evictd.runtimes.settings import BUILD_CACHE_SECONDS
from evictd.system.scheduling import URGENCY, Urgency
from evictd.system.slow_read import SlowRead

CONNECT_SECONDS = 2.0
"""Connection timeout. A local socket connects immediately or not at all."""
LIST_SECONDS = 5.0
"""Timeout for list calls, which a healthy engine answers in milliseconds."""
INFORMATION_SECONDS = 30.0
"""Timeout for `GET /info`. Podman asks the package manager about its helper programs for this."""
INSPECT_SECONDS = 2.0
"""Timeout for one inspect call, kept short so a hung container does not delay the others."""
HARD_INSPECT_SECONDS = 8.0
"""Timeout for inspecting the target of a hard eviction. Pressure makes an engine slow."""
SWARM_SECONDS = 1.0
"""Timeout for reading a Swarm object. A stop waits for it, and a manager without quorum hangs."""
STATISTICS_SECONDS = 4.0
"""Timeout for a stats call. The engine samples once a second and waits for two samples."""
STOP_MARGIN_SECONDS = 15.0
"""Time allowed after the grace period for the engine's SIGKILL and cleanup."""
POOLED_STOPS_MAX = 32
"""Further stops get their own connection. Each holds one for its whole grace period, and other
calls would wait once the pool's 100 are taken.
"""
START_SECONDS = 30.0
"""Timeout for starting a container. Covers network and mount setup; no image is pulled."""
PRUNE_SECONDS = 120.0
"""Prune timeout, enough for thousands of layers on an SD card. Callers also set a deadline."""
EVENTS_IDLE_SECONDS = 300.0
"""Reopen a TCP event stream after this much silence, since the peer may have vanished. Reconnecting
costs three calls, and the inspections that are due at this interval anyway.
"""
IMAGES_SECONDS = 20.0
"""Timeout for listing images. The containerd image store adds up each one's size for this."""
REMOVE_SECONDS = 60.0
"""Timeout for removing one image or container on slow storage."""
CACHE_SECONDS = 20.0
"""Timeout for listing the build cache. Old engines scan all storage for this."""
DISK_USAGE_SECONDS = 600.0
"""Timeout for measuring the engine's storage, for which it may walk every layer and volume."""
SUMMARY_KEYS = (
    "Id",
    "Names",
    "Labels",
    "State",
    "Status",
    "Image",
    "ImageID",
    "HostConfig",
    "NetworkSettings",
)
REFUSED_STATUSES = (401, 403, 405)
REQUEST_ERRORS = (aiodocker.DockerError, aiohttp.ClientError, OSError)
"""Raised when the engine rejects a request or is unreachable."""
MALFORMED_RESPONSE_ERRORS = (
    ValueError,
    LookupError,
    TypeError,
    AttributeError,
    ArithmeticError,
    RecursionError,
)
"""Raised by aiodocker on truncated, empty or invalid responses, as from a proxy shutting down."""


class Engine:
    """A client for the engine at an address such as `unix:///var/run/docker.sock`."""

    def __init__(self, address: str) -> None:
        self.address = address
        self._client: aiodocker.Docker | None = None
        self._stops = 0
        self._disk_usage_lock = anyio.Lock()
        self._information = SlowRead(self._read_information)

    @property
    def is_local(self) -> bool:
        """Whether the address is a Unix socket, whose connections cannot vanish unnoticed."""
        return self.address.startswith(SCHEME)

    async def information(self) -> EngineInfo:
        """Return the engine's system information. After a timeout, the request continues."""
        return await self._call("info", LIST_SECONDS, self._information)

    async def _read_information(self) -> EngineInfo:
        request = self._get_client().system.info
        return await self._fetch("info", INFORMATION_SECONDS, EngineInfo, request)

    async def containers(self, limit: int | None = None) -> tuple[ContainerSummary, ...]:
        """List all containers, including stopped ones, or only the newest `limit` of them."""
        parameters = {"all": "1"} if limit is None else {"all": "1", "limit": str(limit)}
        return await self._list_containers(parameters)

    async def has_container(self, image_id: str) -> bool:
        """Return whether a running or stopped container uses an image."""
        digits = image_id.removeprefix("sha256:")
        filters = json.dumps({"ancestor": [digits]})
        found = await self._list_containers({"all": "1", "filters": filters})
        return any(container.image_id.endswith(digits) for container in found)

    async def _list_containers(self, parameters: dict[str, str]) -> tuple[ContainerSummary, ...]:
        async def request() -> list[Any]:
            result = await self._query_json("containers/json", params=parameters)
            return [{key: item[key] for key in SUMMARY_KEYS if key in item} for item in result]

        return await self._fetch("containers", LIST_SECONDS, tuple[ContainerSummary, ...], request)

    async def inspect(self, container_id: str) -> ContainerDetails | None:
        """Inspect a container, or return None if it does not exist."""
        return await self._inspect(container_id, INSPECT_SECONDS)

    async def inspect_for_stop(self, container_id: str) -> ContainerDetails | None:
        """Inspect a container that is being evicted. A hard eviction waits longer for the reply."""
        is_hard = URGENCY.get() >= Urgency.HARD
        return await self._inspect(
            container_id, HARD_INSPECT_SECONDS if is_hard else INSPECT_SECONDS
        )

    async def _inspect(self, container_id: str, seconds: float) -> ContainerDetails | None:
        request = partial(self._query_json, f"containers/{container_id}/json")
        operation = f"container {container_id[:12]}"
        return await self._fetch_optional(operation, seconds, ContainerDetails, request)

    async def image(self, image_id: str) -> Image | None:
        """Inspect an image, or return None if it does not exist."""

        async def request() -> Any:
            return await self._get_client().images.inspect(image_id)

        return await self._fetch_optional(f"image {image_id[:19]}", INSPECT_SECONDS, Image, request)

    async def image_history(self, image_id: str) -> tuple[HistoryEntry, ...]:
        """List the steps that made an image, newest first."""
        request = partial(self._query_json, f"images/{image_id}/history")
        operation = f"history of image {image_id[:19]}"
        return await self._fetch(operation, IMAGES_SECONDS, tuple[HistoryEntry, ...], request)

    async def task(self, task_id: str) -> SwarmTask | None:
        """Inspect a Swarm task, or return None if it does not exist. Fails on a worker node."""
        request = partial(self._query_json, f"tasks/{task_id}")
        return await self._fetch_optional("Swarm task", SWARM_SECONDS, SwarmTask, request)

    async def service(self, service_id: str) -> SwarmService | None:
        """Inspect a Swarm service, or return None if it does not exist. Fails on a worker node."""
        request = partial(self._query_json, f"services/{service_id}")
        return await self._fetch_optional("Swarm service", SWARM_SECONDS, SwarmService, request)

    async def statistics(self, container_id: str) -> ContainerStats | None:
        """Return a container's usage, or None if it is gone. Takes one to two seconds."""
        container = self._get_client().containers.container(container_id)

        async def request() -> Any:
            return await container.stats(stream=False)

        operation = f"statistics of container {container_id[:12]}"
        samples = await self._fetch_optional(
            operation, STATISTICS_SECONDS, tuple[ContainerStats, ...], request
        )
        return samples[0] if samples else None  # empty if the container exits during sampling

    async def stop(
        self,
        container_id: str,
        grace_seconds: int | None,
        own_grace_seconds: int = UNKNOWN_GRACE_SECONDS_MAX,
    ) -> None:
        """Send the container's stop signal, then SIGKILL after the grace period, and wait for exit.

        If `grace_seconds` is None, the engine chooses it, and may take `own_grace_seconds`.
        """
        is_pooled = self._stops < POOLED_STOPS_MAX
        client = self._get_client() if is_pooled else self._create_client()
        container = client.containers.container(container_id)
        wait_seconds = own_grace_seconds if grace_seconds is None else grace_seconds

        async def request() -> None:
            await container.stop(t=grace_seconds, timeout=None)

        self._stops += 1
        try:
            operation = f"stop of container {container_id[:12]}"
            await self._call(operation, wait_seconds + STOP_MARGIN_SECONDS, request)
        finally:
            self._stops -= 1
            if not is_pooled:
                with anyio.CancelScope(shield=True):
                    await client.close()

    async def start(self, container_id: str) -> None:
        """Start an existing container and wait until its main process is running."""
        container = self._get_client().containers.container(container_id)
        await self._call(f"start of container {container_id[:12]}", START_SECONDS, container.start)

    async def images(self) -> tuple[ImageSummary, ...]:
        """List all images, including intermediate ones."""

        async def request() -> Any:
            return await self._get_client().images.list(all="1")  # Podman rejects `digests`

        return await self._fetch("images", IMAGES_SECONDS, tuple[ImageSummary, ...], request)

    async def dangling_images(self) -> tuple[ImageSummary, ...]:
        """List untagged images."""

        async def request() -> Any:
            return await self._get_client().images.list(filters={"dangling": ["true"]})

        return await self._fetch(
            "dangling images", IMAGES_SECONDS, tuple[ImageSummary, ...], request
        )

    async def build_cache(self) -> tuple[CacheRecord, ...]:
        """List the build cache records that are not in use."""
        usage = await self._read_disk_usage("build cache", CACHE_SECONDS, ("build-cache",))
        return tuple(record for record in usage.cache_records if not record.in_use)

    async def measure_disk_usage(self, types: Iterable[str]) -> DiskUsage:
        """Measure these types of objects. Docker before 23 and Podman measure all types."""
        return await self._read_disk_usage("disk usage", DISK_USAGE_SECONDS, types)

    async def _read_disk_usage(
        self, operation: str, seconds: float, types: Iterable[str]
    ) -> DiskUsage:
        query = "".join(f"type={name}&" for name in sorted(types))

        async def request() -> Any:
            async with self._disk_usage_lock:  # Docker 20.10 refuses a second call meanwhile.
                return await self._query_json(f"system/df?{query}verbose=1")

        return await self._fetch(operation, seconds, DiskUsage, request)

    async def remove_image(self, name: str, *, keep_parents: bool = False) -> bool:
        """Remove an image reference. The image is deleted with its last reference.

        Returns False if the image is in use or does not exist.
        """

        async def request() -> None:
            await self._get_client().images.delete(name, noprune=keep_parents)

        return await self._try_remove(f"removal of image {name}", request)

    async def remove_container(self, container_id: str) -> bool:
        """Remove a stopped container but keep its volumes. False if it is running or gone."""
        container = self._get_client().containers.container(container_id)

        async def request() -> None:
            await container.delete(timeout=None)

        return await self._try_remove(f"removal of container {container_id[:12]}", request)

    async def layer_bytes(self, container_id: str) -> int:
        """Return the size of a container's writable layer, or 0 if it is not reported."""
        try:
            return await self.measure_layer(container_id) or 0
        except PeerError:
            return 0

    async def measure_layer(self, container_id: str) -> int | None:
        """Return the size of the writable layer in bytes, or None if the container is gone."""
        request = partial(self._query_json, f"containers/{container_id}/json", params={"size": "1"})
        operation = f"size of container {container_id[:12]}"
        result = await self._fetch_optional(operation, LIST_SECONDS, ContainerDetails, request)
        if result is None:
            return None
        if result.size_rw is None or result.size_rw < 0:
            raise PeerError(f"{operation}: not reported by the engine")
        return result.size_rw

    async def prune_dangling_images(self, before: int | None = None) -> PruneResult:
        """Delete all unused untagged images, or those that were built before a Unix time."""
        filters = {"dangling": ["true"]}
        if before is not None:
            filters["until"] = [str(before)]

        async def request() -> Any:
            return await self._get_client().images.prune(filters=filters)

        return await self._fetch("image prune", PRUNE_SECONDS, PruneResult, request)

    async def prune_build_cache(self, unused_seconds: float = BUILD_CACHE_SECONDS) -> PruneResult:
        """Delete build cache that has been unused for this long. Does nothing on Podman."""

        async def request() -> Any:
            return await self._get_client().images.prune_builds(
                all_builds=True, filters={"until": [f"{math.ceil(unused_seconds)}s"]}
            )

        return (
            await self._fetch_optional("build prune", PRUNE_SECONDS, PruneResult, request)
            or PruneResult()
        )

    async def events(
        self, since_nanoseconds: int | None, *, images: bool = False, actions: Sequence[str] = ()
    ) -> AsyncIterator[EngineEvent]:
        """Yield container events from the given time (None for now) until the stream ends.

        Network events are included, or with `images`, image events. A TCP stream also ends after
        `EVENTS_IDLE_SECONDS` of silence; resubscribe to receive missed events. Raises `PeerError`
        on a malformed event. `actions`, if given, limits the events to these.
        """
        types = ["container", "image" if images else "network"]
        filters = {"type": types, "event": actions} if actions else {"type": types}
        parameters = {"filters": json.dumps(filters)}
        if since_nanoseconds is not None:
            whole_seconds, rest = divmod(since_nanoseconds, 10**9)
            parameters["since"] = f"{whole_seconds}.{rest:09d}"
        client = self._create_client()
        events: Any = client.events  # aiodocker has no types for its events
        try:
            stream = events.subscribe(**parameters)
            while (data := await self._next_event(stream)) is not None:
                yield _decode("events", data, EngineEvent)
        finally:
            with anyio.CancelScope(shield=True):
                with suppress(*REQUEST_ERRORS, *MALFORMED_RESPONSE_ERRORS):
                    await events.stop()  # re-raises the stream's error; callers reconnect
                await client.close()

    async def past_exits(
        self, container_id: str, since: datetime, actions: Sequence[str] = ("oom", "die")
    ) -> tuple[EngineEvent, ...]:
        """Return the container's events with these actions that the engine still has."""
        parameters = {
            "filters": json.dumps({"container": [container_id], "event": actions}),
            "since": f"{since.timestamp():.9f}",
            "until": f"{time.time():.9f}",
        }

        async def request() -> Any:
            async with self._query("events", params=parameters) as response:
                with closing(response):  # aiodocker leaves it open after a cancellation
                    return [json.loads(line) async for line in response.content]

        return await self._fetch("events", INSPECT_SECONDS, tuple[EngineEvent, ...], request)

    async def count_events(self, since: datetime, limit: int) -> int:
        """Count the events of any kind that the engine still has, up to `limit`."""
        parameters = {"since": f"{since.timestamp():.9f}", "until": f"{time.time():.9f}"}

        async def request() -> int:
            count = 0
            async with self._query("events", params=parameters) as response:
                with closing(response):
                    while count < limit and await response.content.readline():
                        count += 1
            return count

        return await self._fetch("events", INSPECT_SECONDS, int, request)

    async def _next_event(self, stream: Any) -> Any:
        """Return the next event, or None at the end. Only TCP streams need an idle timeout."""
        with anyio.move_on_after(None if self.is_local else EVENTS_IDLE_SECONDS):
            return await stream.get()
        return None

    async def close(self) -> None:
        """Close the connections to the engine."""
        await self._information.close()
        if self._client is not None:
            await self._client.close()
            self._client = None

    def _query(
        self, path: str, method: str = "GET", **options: Any
    ) -> AbstractAsyncContextManager[aiohttp.ClientResponse]:
        """Call an endpoint that aiodocker's public API lacks, or allows only once per client."""
        return self._get_client()._query(path, method, **options)  # noqa: SLF001

    async def _query_json(self, path: str, method: str = "GET", **options: Any) -> Any:
        """Like `_query`, with a JSON body and response.

        Listings and inspections use this too: aiodocker's container objects are reference cycles,
        which would keep each response in memory until the next garbage collection.
        """
        return await self._get_client()._query_json(path, method, **options)  # noqa: SLF001

    def _get_client(self) -> aiodocker.Docker:
        """Create the client on first use, so that it belongs to the running event loop."""
        if self._client is None:
            self._client = self._create_client()
        return self._client

    def _create_client(self) -> aiodocker.Docker:
        return create_client(self.address, aiohttp.ClientTimeout(sock_connect=CONNECT_SECONDS))

    async def _try_remove(self, operation: str, request: Callable[[], Awaitable[None]]) -> bool:
        """Run a removal request. Return False on 404 (not found) or 409 (in use)."""
        try:
            await self._call(operation, REMOVE_SECONDS, request)
        except PeerError as error:
            if _status_of(error) in (404, 409):
                return False
            raise
        return True

    async def _fetch_optional[M](
        self,
        operation: str,
        timeout_seconds: float,
        model: type[M],
        request: Callable[[], Awaitable[Any]],
    ) -> M | None:
        """Run a request and decode the response, or return None on 404."""
        try:
            return await self._fetch(operation, timeout_seconds, model, request)
        except PeerError as error:
            if _status_of(error) == 404:
                return None
            raise

    async def _fetch[M](
        self,
        operation: str,
        timeout_seconds: float,
        model: type[M],
        request: Callable[[], Awaitable[Any]],
    ) -> M:
        return _decode(operation, await self._call(operation, timeout_seconds, request), model)

    async def _call[T](
        self, operation: str, timeout_seconds: float, request: Callable[[], Awaitable[T]]
    ) -> T:
        try:
            with anyio.fail_after(timeout_seconds):
                return await request()
        except TimeoutError as error:
            raise PeerError(
                f"{operation}: the engine did not respond within {timeout_seconds:g} s"
            ) from error
        except REQUEST_ERRORS as error:
            raise PeerError(f"{operation}: {error}") from error
        except MALFORMED_RESPONSE_ERRORS as error:
            raise _invalid_response_error(operation, error) from error


def is_refused(error: PeerError) -> bool:
    """Return whether a call failed because a socket proxy does not allow it."""
    return _status_of(error) in REFUSED_STATUSES


def _status_of(error: PeerError) -> int | None:
    cause = error.__cause__
    return cause.status if isinstance(cause, aiodocker.DockerError) else None


def _decode[M](operation: str, response: Any, model: type[M]) -> M:
    try:
        return msgspec.convert(response, model)
    except msgspec.ValidationError as error:
        raise _invalid_response_error(operation, error) from error


def _invalid_response_error(operation: str, error: Exception) -> PeerError:
    return PeerError(f"{operation}: invalid response from the engine: {error}")


def create_client(address: str, timeout: aiohttp.ClientTimeout) -> aiodocker.Docker:
    """Create an aiodocker client without connecting. An invalid address raises `PeerError`."""
    try:
        if address.startswith(SCHEME):
            return SocketClient(address, timeout)
        return aiodocker.Docker(url=address, timeout=timeout)
    except (aiodocker.DockerError, ValueError, OSError) as error:
        raise PeerError(f"cannot use container engine address {address!r}: {error}") from error

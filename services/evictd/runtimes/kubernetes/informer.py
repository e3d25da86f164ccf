"""Keep a local copy of a Kubernetes collection by listing it once and then watching it.

A watch that ends or fails resumes from the last resource version. The collection is listed again
only if the server no longer has that version. A failure never removes objects from the copy.
"""

import random
from collections.abc import Callable, Mapping

import anyio
import msgspec
from msgspec import Raw, Struct, field

from evictd.core.backoff import BackOff
from evictd.runtimes.kubernetes.client import (
    REQUEST_SECONDS,
    ApiError,
    Client,
    Status,
    api_path,
    read_lines,
)
from evictd.system.concurrency import DECODE_ERRORS

PAGE_SIZE = 250
WATCH_SECONDS = 60
"""The server ends each watch after this time, so a dead connection is noticed soon afterwards."""
RETRY_SECONDS_MIN = 0.25
RETRY_SECONDS_MAX = 10.0


class ObjectMetadata(Struct, frozen=True, rename="camel"):
    """The metadata of an object or of a page of a list."""

    resource_version: str
    namespace: str = ""
    name: str = ""
    uid: str = ""
    next_page: str = field(default="", name="continue")


class _Object(Struct, frozen=True):
    metadata: ObjectMetadata


class _Page(_Object, frozen=True):
    items: tuple[Raw, ...] | None


class _Event(Struct, frozen=True):
    type: str
    object: Raw


class Informer[T]:
    """A cache of one resource in all namespaces, kept current while `run` runs.

    `parse` converts an object's JSON. `query` holds a `fieldSelector` or `labelSelector`.
    """

    def __init__(
        self,
        client: Client,
        resource: str,
        parse: Callable[[bytes], T],
        *,
        api: str = "v1",
        query: Mapping[str, str] | None = None,
    ) -> None:
        self.objects: dict[tuple[str, str], T] = {}
        """The last known objects, by namespace and name."""
        self.has_synced = False
        """False until the first list has been received."""
        self.error: ApiError | None = None
        """Why `objects` may be outdated, or None while the watch works."""
        self.changed = anyio.Event()
        """Set and replaced when an attribute above changes. Take it before reading them."""
        self._client = client
        self._resource = resource
        self._parse = parse
        self._path = api_path(resource, api=api)
        self._query = query or {}
        self._version: str | None = None

    async def run(self) -> None:
        """List and watch until cancelled."""
        back_off = BackOff(RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
        while True:
            started = anyio.current_time()
            try:
                await self._watch(self._version or await self.load())
            except ApiError as error:
                if error.status.code == 410 or error.status.has_cause("ResourceVersionTooLarge"):
                    self._version = None
                self._set_error(error)
            delay = back_off.pause_seconds(anyio.current_time() - started)
            # Jitter keeps a cluster's nodes from reconnecting at the same moment.
            await anyio.sleep(random.uniform(delay / 2, delay))  # noqa: S311

    def reset(self) -> None:
        """Make the next `run` list and parse every object again. `run` must have been cancelled."""
        self._version, self.has_synced = None, False

    async def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait until a condition on this cache is true."""
        while not condition():
            await self.changed.wait()

    async def load(self) -> str:
        """List the collection once, and return its resource version. Raises `ApiError`."""
        objects = {}
        query = {**self._query, "limit": str(PAGE_SIZE)}
        while True:
            page = await self._client.request(
                "list", self._resource, self._path, _Page, query=query
            )
            try:
                for item in page.items or ():
                    metadata = msgspec.json.decode(item, type=_Object).metadata
                    objects[metadata.namespace, metadata.name] = self._parse(bytes(item))
            except (ValueError, *DECODE_ERRORS) as error:
                raise ApiError("list", self._resource, Status(message=str(error))) from error
            if not page.metadata.next_page:
                break
            query["continue"] = page.metadata.next_page
        self.objects, self.has_synced, self.error = objects, True, None
        self._version = page.metadata.resource_version
        self._notify()
        return self._version

    async def _watch(self, version: str) -> None:
        query = {
            **self._query,
            "watch": "true",
            "resourceVersion": version,
            "allowWatchBookmarks": "true",
            "timeoutSeconds": str(WATCH_SECONDS),
        }
        seconds = WATCH_SECONDS + REQUEST_SECONDS
        async with self._client.stream(
            "watch", self._resource, self._path, query=query, seconds=seconds
        ) as response:
            self._set_error(None)
            async for line in read_lines(response):
                self._apply(msgspec.json.decode(line, type=_Event))

    def _apply(self, event: _Event) -> None:
        if event.type == "ERROR":
            raise ApiError("watch", self._resource, msgspec.json.decode(event.object, type=Status))
        # Resuming at an event that cannot be parsed would fail forever, so that causes a new list.
        self._version = None
        metadata = msgspec.json.decode(event.object, type=_Object).metadata
        key = (metadata.namespace, metadata.name)
        previous = self.objects.get(key)
        if event.type == "DELETED":
            self.objects.pop(key, None)
        elif event.type != "BOOKMARK":
            self.objects[key] = self._parse(bytes(event.object))
        self._version = metadata.resource_version
        if self.objects.get(key) != previous:
            self._notify()

    def _set_error(self, error: ApiError | None) -> None:
        previous, self.error = self.error, error
        if str(error) != str(previous):
            self._notify()

    def _notify(self) -> None:
        self.changed.set()
        self.changed = anyio.Event()

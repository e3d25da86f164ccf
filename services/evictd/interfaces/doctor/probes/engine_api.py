"""Probe which API endpoints an engine or socket proxy allows, for `evictd doctor`.

The probe changes nothing. Mutating calls target a nonexistent ID, so a 404 shows that they are
allowed. Prune endpoints cannot be tested harmlessly and are skipped.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

import aiodocker
import aiohttp
import anyio
import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import (
    CONNECT_SECONDS,
    INFORMATION_SECONDS,
    LIST_SECONDS,
    create_client,
)
from evictd.runtimes.docker.models.containers import (
    ContainerConfig,
    ContainerDetails,
    ContainerSummary,
    HostConfig,
)

CALL_SECONDS = LIST_SECONDS
"""Timeout per endpoint. An engine that is fast enough for the collector must not count as hung."""
SLOW_PATHS = ("/version", "/info")
"""Podman can need seconds for these, so the collector allows them `INFORMATION_SECONDS`."""
CONTAINERS_MAX = 500
"""Maximum containers inspected, to keep the interactive probe fast."""
CONCURRENT_INSPECTIONS = 8
RESPONSE_BYTES_MAX = 16 << 20
"""Response size limit. A container list takes about 2 KiB per container."""
ERROR_CHARACTERS_MAX = 200
NONEXISTENT_ID = "0" * 64
"""An ID that no container has, well-formed so that it matches a proxy's allow rules."""
NONEXISTENT_DIGEST = f"sha256:{NONEXISTENT_ID}"
"""Podman 5 answers an unknown image ID without this prefix with HTTP 500."""
NONEXISTENT_IMAGE = f"localhost/evictd-doctor:{NONEXISTENT_ID}"
"""Unused images are removed by name, which a rule for digests does not allow."""

PAST_EVENTS = "/events?since=1&until=2"
"""Requests events from 1970, so that the stream is empty and ends immediately."""


class EndpointResult(Struct, frozen=True, kw_only=True):
    """The HTTP status and duration of one probe. Without a response, `status` is None.

    `why` holds the error message, if any.
    """

    endpoint: str
    status: int | None = None
    why: str = ""
    seconds: float = 0.0


class EngineCapabilities(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The host capabilities in `GET /info`.

    None means that the engine does not report the field, where the runtime's `EngineInfo` guesses.
    """

    docker_root_dir: str | None = None
    cgroup_version: str | None = None
    memory_limit: bool | None = None
    swap_limit: bool | None = None
    pids_limit: bool | None = None
    containers: int = 0
    images: int = 0


class Component(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An engine component listed by `GET /version`."""

    name: str = ""


class EngineVersion(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /version`."""

    version: str = ""
    components: tuple[Component, ...] | None = None


class ProbedConfig(ContainerConfig, frozen=True, kw_only=True):
    """Adds what the runtime must not keep in memory. `env` entries have the form `NAME=value`."""

    env: tuple[str, ...] | None = None
    entrypoint: tuple[str, ...] | None = None


class ProbedHostConfig(HostConfig, frozen=True, kw_only=True):
    """Adds the CPU settings, which the runtime does not need."""

    cpu_shares: int | None = None
    cpu_quota: int | None = None


class Container(ContainerDetails, frozen=True, kw_only=True):
    """An inspected container, with the further fields that `evictd doctor` checks for mistakes."""

    config: ProbedConfig = ProbedConfig()
    host_config: ProbedHostConfig = ProbedHostConfig()


class EngineProbe(Struct, frozen=True, kw_only=True):
    """The results of probing an engine. `containers_left_out` counts containers not inspected."""

    answers: tuple[EndpointResult, ...] = ()
    version: EngineVersion | None = None
    information: EngineCapabilities | None = None
    containers: tuple[Container, ...] = ()
    containers_left_out: int = 0


async def probe_engine(
    address: str, *, dangling: bool = False, images: bool = False, containers: bool = False
) -> EngineProbe:
    """Probe the engine at a `unix://` or `tcp://` address. Errors are returned, not raised.

    Set `dangling`, `images` or `containers` to also probe the corresponding DELETE endpoint.
    """
    timeout = aiohttp.ClientTimeout(total=CALL_SECONDS, sock_connect=CONNECT_SECONDS)
    try:
        client = create_client(address, timeout)
    except PeerError as error:
        return EngineProbe(answers=(EndpointResult(endpoint="GET /version", why=str(error)),))
    try:
        return await _Prober(client).probe_all(
            dangling=dangling, images=images, containers=containers
        )
    finally:
        await client.close()


class _Prober:
    """Calls each engine endpoint once and collects the results."""

    def __init__(self, client: aiodocker.Docker) -> None:
        self._client = client
        self._prefix = ""
        self._results: list[EndpointResult] = []

    async def probe_all(self, *, dangling: bool, images: bool, containers: bool) -> EngineProbe:
        # A call that every engine answers at once tells a hung engine from a slow one.
        contact, _ = await self._call("GET", f"/containers/{NONEXISTENT_ID}/json")
        if contact.status is None:
            return EngineProbe(answers=(structs.replace(contact, endpoint="GET /version"),))
        version = await self._get("/version", "/version")
        if self._results[0].status is None:
            return EngineProbe(answers=tuple(self._results))
        self._prefix = _version_prefix(version)
        information = await self._get("/info", "/info")
        listed = await self._get("/containers/json", "/containers/json?all=1")
        ids = [item.id for item in _try_convert(listed, tuple[ContainerSummary, ...]) or ()]
        inspected = await self._inspect_containers(ids)
        await self._get(
            "/containers/{id}/stats", f"/containers/{NONEXISTENT_ID}/stats?stream=false"
        )
        await self._get("/images/{id}/json", f"/images/{NONEXISTENT_DIGEST}/json")
        await self._get("/images/{id}/history", f"/images/{NONEXISTENT_DIGEST}/history")
        await self._get("/images/json", "/images/json")
        await self._get("/events", PAST_EVENTS)
        for action in ("stop", "start"):
            await self._probe(
                "POST", f"/containers/{{id}}/{action}", f"/containers/{NONEXISTENT_ID}/{action}"
            )
        if dangling:
            await self._probe("DELETE", "/images/sha256:{id}", f"/images/{NONEXISTENT_DIGEST}")
        if images:
            await self._probe("DELETE", "/images/{id}", f"/images/{NONEXISTENT_IMAGE}")
        if containers:
            await self._probe("DELETE", "/containers/{id}", f"/containers/{NONEXISTENT_ID}")
        return EngineProbe(
            answers=tuple(self._results),
            version=_try_convert(version, EngineVersion),
            information=_try_convert(information, EngineCapabilities),
            containers=inspected,
            containers_left_out=max(0, len(ids) - CONTAINERS_MAX),
        )

    async def _inspect_containers(self, ids: list[str]) -> tuple[Container, ...]:
        """Inspect the containers, using the first call to test whether the endpoint is allowed.

        If there are no containers, that call uses a nonexistent ID.
        """
        endpoint = "/containers/{id}/json"
        first = await self._get(endpoint, f"/containers/{ids[0] if ids else NONEXISTENT_ID}/json")
        responses = [first]
        if first is not None:
            limit = anyio.CapacityLimiter(CONCURRENT_INSPECTIONS)

            async def inspect(container_id: str) -> None:
                async with limit:
                    responses.append(
                        (await self._call("GET", f"/containers/{container_id}/json"))[1]
                    )

            async with anyio.create_task_group() as tasks:
                for container_id in ids[1:CONTAINERS_MAX]:
                    tasks.start_soon(inspect, container_id)
        containers = (_try_convert(item, Container) for item in responses)
        return tuple(
            sorted((item for item in containers if item is not None), key=lambda item: item.name)
        )

    async def _get(self, endpoint: str, path: str) -> Any:
        return await self._probe("GET", endpoint, path)

    async def _probe(self, method: str, endpoint: str, path: str) -> Any:
        start_seconds = anyio.current_time()
        result, content = await self._call(method, path)
        elapsed = anyio.current_time() - start_seconds
        self._results.append(
            structs.replace(result, endpoint=f"{method} {endpoint}", seconds=round(elapsed, 3))
        )
        return content

    async def _call(self, method: str, path: str) -> tuple[EndpointResult, Any]:
        url = f"{_base_url(self._client.docker_host)}{self._prefix}{path}"
        seconds = INFORMATION_SECONDS if path in SLOW_PATHS else CALL_SECONDS
        timeout = aiohttp.ClientTimeout(total=seconds, sock_connect=CONNECT_SECONDS)
        try:
            async with self._client.session.request(method, url, timeout=timeout) as response:
                text = await _read_body(response)
                content = _try_parse_json(text)
                message = content.get("message", "") if isinstance(content, Mapping) else text
                why = "" if response.status < 300 else str(message).strip()[:ERROR_CHARACTERS_MAX]
                payload = content if response.status < 300 else None
                return EndpointResult(endpoint=path, status=response.status, why=why), payload
        except TimeoutError:
            return EndpointResult(endpoint=path, why=f"no response within {seconds:g} s"), None
        except (aiohttp.ClientError, OSError) as error:
            why = " ".join(str(error).split()) or type(error).__name__
            return EndpointResult(endpoint=path, why=why[:ERROR_CHARACTERS_MAX]), None


async def _read_body(response: aiohttp.ClientResponse) -> str:
    """Read the response body. Raises `ClientPayloadError` if it exceeds the size limit."""
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > RESPONSE_BYTES_MAX:
            raise aiohttp.ClientPayloadError(f"response exceeds {RESPONSE_BYTES_MAX >> 20} MiB")
    return body.decode(errors="replace")


def _base_url(host: str) -> str:
    """Build the base URL as aiodocker does. The connector holds the actual socket path."""
    return host.replace("unix://", "http://", 1).replace("tcp://", "http://", 1)


def _version_prefix(version: Any) -> str:
    """Return the `/vN` path prefix that the runtime's client also uses."""
    number = version.get("ApiVersion") if isinstance(version, Mapping) else None
    return f"/v{number}" if isinstance(number, str) else ""


def _try_parse_json(text: str) -> Any:
    """Parse a response body, or return None if it is not JSON (such as an event stream)."""
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def _try_convert(content: Any, model: type[Any]) -> Any:
    """Convert parsed JSON to the model, or return None if it is missing or does not match."""
    try:
        return None if content is None else msgspec.convert(content, model)
    except msgspec.ValidationError:
        return None


def environment(container: Container) -> Iterator[tuple[str, str]]:
    """Yield the name and value of each of the container's environment variables."""
    for entry in container.config.env or ():
        name, _, value = entry.partition("=")
        yield name, value

"""Call the API server and the kubelet, with errors that name the verb and the resource.

lightkube supplies the kubeconfig, TLS and credentials. Requests use its HTTP client directly,
because its typed calls support neither watch bookmarks nor the kubelet's endpoints.
"""

import logging
import os
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote

import anyio
import msgspec
from msgspec import Struct, structs

from evictd.core.errors import InputError, PeerError
from evictd.core.redaction import redact
from evictd.infra.concurrency import DECODE_ERRORS
from evictd_schemas.sources import KubernetesSource

try:
    import httpx2
    from lightkube import ConfigError, KubeConfig, SingleConfig
    from lightkube.config import client_adapter
    from lightkube.config.kubeconfig import DEFAULT_KUBECONFIG, SERVICE_ACCOUNT
    from lightkube.config.models import Cluster, NameValue, User
except ModuleNotFoundError as missing:
    raise InputError(
        "Kubernetes support is not installed; install evictd with its extra `kubernetes`"
    ) from missing

T = TypeVar("T")

REQUEST_SECONDS = 15.0
RESPONSE_BYTES_MAX = 32 << 20
"""The limit for one response or watch event. The Summary of 110 pods is below 1 MiB."""
MESSAGE_CHARACTERS_MAX = 1000
METHODS = {"create": "POST", "update": "PUT", "patch": "PATCH", "delete": "DELETE"}
"""The HTTP method of each RBAC verb that writes."""

logging.getLogger("httpx2").setLevel(logging.WARNING)  # it logs every request


class StatusCause(Struct, frozen=True):
    reason: str = ""
    message: str = ""


class StatusDetails(Struct, frozen=True, rename="camel"):
    kind: str = ""
    causes: tuple[StatusCause, ...] = ()
    retry_after_seconds: int = 0


class Status(Struct, frozen=True, kw_only=True):
    """The API server's description of a failure. `code` is 0 if there was no usable response."""

    code: int = 0
    message: str = ""
    details: StatusDetails = StatusDetails()

    def has_cause(self, reason: str) -> bool:
        return any(cause.reason == reason for cause in self.details.causes)


class ApiError(PeerError):
    """A request was denied, failed or did not reach the server."""

    def __init__(self, verb: str, resource: str, status: Status) -> None:
        texts = (status.message, *(cause.message for cause in status.details.causes))
        detail = redact(" ".join(" ".join(texts).split()))[:MESSAGE_CHARACTERS_MAX]
        code = f"HTTP {status.code}: " if status.code else ""
        super().__init__(f"cannot {verb} {resource}: {code}{detail}")
        self.status = status

    @property
    def is_not_found(self) -> bool:
        """Whether the object does not exist. A 404 from a proxy or a wrong URL does not count."""
        return self.status.code == 404 and bool(self.status.details.kind)


def api_path(
    resource: str, namespace: str | None = None, name: str | None = None, api: str = "v1"
) -> str:
    """Return the URL path for an RBAC resource such as `pods/eviction`. `api` is its apiVersion."""
    plural, _, subresource = resource.partition("/")
    scope = () if namespace is None else ("namespaces", namespace)
    levels = (quote(level, safe="") for level in (*scope, plural, name, subresource) if level)
    return "/".join(("/apis" if "/" in api else "/api", api, *levels))


class Client:
    """A connection pool for one server. Creating it reads files and may raise `InputError`."""

    def __init__(self, config: SingleConfig) -> None:
        self.config = config
        try:
            self._http = client_adapter.AsyncClient(config, client_adapter.ConnectionParams())
        except (ConfigError, OSError, TypeError, ValueError, httpx2.InvalidURL) as error:
            raise InputError(
                f"cannot load the certificates or credentials for {redact(config.cluster.server)}: "
                f"{error}; check the files that the kubeconfig and kubeletCaFile name"
            ) from error

    async def request(
        self,
        verb: str,
        resource: str,
        path: str,
        result: type[T],
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
    ) -> T:
        """Send a request and decode its response. `patch` is a merge patch. Raises `ApiError`."""
        async with self.stream(verb, resource, path, query=query, body=body) as response:
            return msgspec.json.decode(await _read_body(response), type=result)

    @asynccontextmanager
    async def stream(
        self,
        verb: str,
        resource: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        seconds: float = REQUEST_SECONDS,
    ) -> AsyncIterator[httpx2.Response]:
        """Open a successful response. Any failure to read or decode it raises `ApiError`."""
        media_type = "application/merge-patch+json" if verb == "patch" else "application/json"
        try:
            with anyio.fail_after(seconds):
                async with self._http.stream(
                    METHODS.get(verb, "GET"),
                    path,
                    params=query,
                    content=None if body is None else msgspec.json.encode(body),
                    headers={"Content-Type": media_type, "User-Agent": "evictd"},
                    timeout=httpx2.Timeout(REQUEST_SECONDS, read=None),
                ) as response:
                    if not response.is_success:
                        raise ApiError(verb, resource, await _read_status(response))
                    yield response
        # A credential plugin that prints no token raises KeyError.
        except (
            httpx2.HTTPError,
            ConfigError,
            OSError,
            KeyError,
            ValueError,
            *DECODE_ERRORS,
        ) as error:
            reason = str(error) or f"no response ({type(error).__name__})"
            status = Status(message=f"{self.config.cluster.server}: {reason}")
            raise ApiError(verb, resource, status) from error

    async def close(self) -> None:
        await self._http.aclose()


class KubeletClient:
    """Reads one kubelet's endpoints, directly if `kubeletUrl` is set, else through `api`."""

    def __init__(self, api: Client, node: str, settings: KubernetesSource) -> None:
        self._api = api
        self._node = node
        self._direct: Client | None = None
        if settings.kubelet_url is not None:
            if settings.kubelet_insecure_skip_tls_verify:
                trust = Cluster(insecure=True)
            elif settings.kubelet_ca_file is not None:
                trust = Cluster(certificate_auth=settings.kubelet_ca_file)
            else:
                trust = api.config.cluster
            cluster = structs.replace(trust, server=settings.kubelet_url)
            self._direct = Client(api.config._replace(cluster=cluster))

    async def get(self, endpoint: str, result: type[T]) -> T:
        """Read `stats/summary`, `pods` or `configz`. Raises `ApiError`."""
        if self._direct is not None:
            resource = f"nodes/{endpoint.partition('/')[0]}"
            return await self._direct.request("get", resource, f"/{endpoint}", result)
        path = f"{api_path('nodes/proxy', name=self._node)}/{endpoint}"
        return await self._api.request("get", "nodes/proxy", path, result)

    async def close(self) -> None:
        if self._direct is not None:
            await self._direct.close()


def connect(settings: KubernetesSource) -> Client:
    """Create an API server client from a kubeconfig or the pod's service account. Blocking."""
    paths = settings.kubeconfig or os.environ.get("KUBECONFIG")
    in_cluster = not paths and "KUBERNETES_SERVICE_HOST" in os.environ
    source = SERVICE_ACCOUNT if in_cluster else paths or DEFAULT_KUBECONFIG
    try:
        config = (
            KubeConfig.from_service_account(source).get()
            if in_cluster
            else _select_context(source, settings.context)
        )
    except Exception as error:  # lightkube does not validate the file's structure
        # Other errors, such as YAML's, may quote a credential.
        reason = error if isinstance(error, ConfigError | OSError) else "not a valid kubeconfig"
        raise InputError(
            f"cannot load Kubernetes credentials from {source}: {reason}; "
            "name a kubeconfig and context that work with kubectl"
        ) from error
    assert config is not None  # noqa: S101 - a missing context raises
    return Client(config._replace(user=_adapt_user(config)))


def _select_context(paths: str, context: str | None) -> SingleConfig | None:
    """Take a context from the first of several kubeconfig files that defines it."""
    listed = [Path(path).expanduser() for path in paths.split(os.pathsep) if path]
    files = [KubeConfig.from_file(path) for path in [*filter(Path.exists, listed)] or listed]
    name = context or next(filter(None, (file.current_context for file in files)), None)
    return next((file for file in files if name in file.contexts), files[0]).get(name)


def _adapt_user(config: SingleConfig) -> User:
    """Support relative token files and v1 credential plugins, which lightkube does not."""
    user = config.user or User()
    if user.token_file is not None:
        user.token_file = str(config.abs_file(user.token_file))
    if (plugin := user.exec) is not None:
        request = {
            "apiVersion": plugin.apiVersion,
            "kind": "ExecCredential",
            "spec": {"interactive": False},
        }
        variable = NameValue("KUBERNETES_EXEC_INFO", msgspec.json.encode(request).decode())
        plugin.env = [*(plugin.env or ()), variable]
        plugin.apiVersion = "client.authentication.k8s.io/v1beta1"  # same response format
    return user


async def read_lines(response: httpx2.Response) -> AsyncIterator[bytes]:
    """Yield complete lines. Unlike `aiter_lines`, this is bounded and splits only at a newline."""
    pending = b""
    async for chunk in response.aiter_bytes():
        *lines, pending = (pending + chunk).split(b"\n")
        _check_size(len(pending))
        for line in lines:
            yield line


async def _read_body(response: httpx2.Response) -> bytearray:
    content = bytearray()
    async for chunk in response.aiter_bytes():
        content += chunk
        _check_size(len(content))
    return content


def _check_size(size: int) -> None:
    if size > RESPONSE_BYTES_MAX:
        raise ValueError(f"the response exceeds {RESPONSE_BYTES_MAX >> 20} MiB")


async def _read_status(response: httpx2.Response) -> Status:
    content = await _read_body(response)
    try:
        status = msgspec.json.decode(content, type=Status)
    except DECODE_ERRORS:  # kubelets, proxies and rate limiters respond with text
        status = Status(message=content[:MESSAGE_CHARACTERS_MAX].decode(errors="replace"))
    details = status.details
    if (delay := response.headers.get("Retry-After", "")).isdecimal():
        details = structs.replace(details, retry_after_seconds=int(delay))
    return structs.replace(status, code=response.status_code, details=details)

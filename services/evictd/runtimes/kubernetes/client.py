"""Call the API server and the kubelet, with errors that name the verb and the resource.

lightkube supplies TLS settings and static credentials. Requests use its HTTP library directly,
because its typed calls support neither watch bookmarks nor the kubelet's endpoints.
"""

import logging
import os
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Any
from urllib.parse import quote

import anyio
import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import InputError, PeerError
from evictd.core.text.redaction import redact
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas.sources import KubernetesSource

try:
    import httpx2
    from lightkube import ConfigError, KubeConfig
    from lightkube.config import client_adapter
    from lightkube.config.kubeconfig import DEFAULT_KUBECONFIG, SERVICE_ACCOUNT

    from evictd.runtimes.kubernetes.credential_plugin import (
        CredentialPlugin,
        PluginAuth,
        PluginError,
    )
    from evictd.runtimes.kubernetes.kubeconfig import Cluster, Login, User, load_kubeconfig
except ModuleNotFoundError as missing:
    raise InputError(
        "Kubernetes support is not installed; install evictd with its extra `kubernetes`"
    ) from missing


REQUEST_SECONDS = 15.0
RESPONSE_BYTES_MAX = 32 << 20
"""The limit for one response or watch event. The Summary of 110 pods is below 1 MiB."""
MESSAGE_CHARACTERS_MAX = 1000
METHODS = {"create": "POST", "update": "PUT", "patch": "PATCH", "delete": "DELETE"}
"""The HTTP method of each RBAC verb that writes."""
UNTRUSTED_KUBELET_REMEDY = (
    "if the kubelet's certificate is self-signed, have the cluster issue one (the kubelet's "
    "serverTLSBootstrap), skip verification (kubeletInsecureSkipTlsVerify, or "
    "kubelet.insecureSkipTlsVerify in the chart) or go through the API server (no kubeletUrl, or "
    "an empty kubelet.url in the chart)"
)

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

    def __init__(self, login: Login, plugin: CredentialPlugin | None = None) -> None:
        self.login, self.plugin = login, plugin
        self._last_date = ("", 0.0)
        """The last response's `Date` header, and when it arrived."""
        cluster, user = login
        impersonation = [
            *(("Impersonate-User", name) for name in [user.impersonated_user] if name),
            *(("Impersonate-Group", name) for name in user.impersonated_groups or ()),
        ]
        try:
            self._tls = client_adapter.verify_cluster(cluster, user, Path)
            # Unlike kubectl, Python rejects CAs without key identifiers, as older ones are.
            self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
            self._http = httpx2.AsyncClient(
                base_url=cluster.server,
                verify=self._tls,
                auth=client_adapter.user_auth(user) if plugin is None else None,
                proxy=cluster.proxy_url or None,
                headers=[("User-Agent", "evictd"), *impersonation],
                timeout=httpx2.Timeout(REQUEST_SECONDS, read=None),
            )
        except ImportError as error:
            raise InputError("a SOCKS proxy needs the Python package socksio") from error
        except (ConfigError, OSError, TypeError, ValueError, httpx2.InvalidURL) as error:
            raise InputError(
                f"cannot load the certificates or credentials for {redact(cluster.server)}: "
                f"{redact(str(error))}; check the files that the kubeconfig and kubeletCaFile name"
            ) from error

    async def request[T](
        self,
        verb: str,
        resource: str,
        path: str,
        result: type[T],
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> T:
        """Send a request and decode its response. `patch` is a merge patch. Raises `ApiError`."""
        async with self.stream(
            verb, resource, path, query=query, body=body, headers=headers
        ) as response:
            return msgspec.json.decode(await _read_body(response), type=result)

    @asynccontextmanager
    async def stream(
        self,
        verb: str,
        resource: str,
        path: str,
        *,
        query: Mapping[str, str | Sequence[str]] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        seconds: float = REQUEST_SECONDS,
    ) -> AsyncIterator[httpx2.Response]:
        """Open a successful response. Any failure to read or decode it raises `ApiError`."""
        media_type = "application/merge-patch+json" if verb == "patch" else "application/json"
        cluster, plugin = self.login.cluster, self.plugin
        try:
            with anyio.fail_after(seconds) as timeout:
                async with self._http.stream(
                    METHODS.get(verb, "GET"),
                    path,
                    params=query,
                    content=None if body is None else msgspec.json.encode(body),
                    headers={"Content-Type": media_type, **(headers or {})},
                    auth=PluginAuth(plugin, self._tls, timeout) if plugin else self._http.auth,
                    extensions={"sni_hostname": cluster.tls_server_name},
                ) as response:
                    self._last_date = (response.headers.get("Date", ""), anyio.current_time())
                    if not (response.is_success or response.is_informational):
                        raise ApiError(verb, resource, await _read_status(response))
                    yield response
        except PluginError as error:
            raise ApiError(verb, resource, Status(message=str(error))) from error
        except (httpx2.HTTPError, ConfigError, OSError, ValueError, *DECODE_ERRORS) as error:
            reason = str(error) or f"no response ({type(error).__name__})"
            status = Status(message=f"{cluster.server}: {reason}")
            raise ApiError(verb, resource, status) from error

    def server_time(self) -> datetime:
        """Return the time on the server's clock, to a second or so, or else on the local one."""
        date, received_seconds = self._last_date
        try:
            sent = parsedate_to_datetime(date).astimezone(UTC)
        except ValueError:
            return datetime.now(UTC)
        return sent + timedelta(seconds=anyio.current_time() - received_seconds)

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
                trust = structs.replace(api.login.cluster, tls_server_name=None, proxy_url=None)
            cluster = structs.replace(trust, server=settings.kubelet_url)
            self._direct = Client(api.login._replace(cluster=cluster), api.plugin)

    async def get[T](self, endpoint: str, result: type[T]) -> T:
        """Read `stats/summary`, `pods` or `configz`. Raises `ApiError`."""
        if self._direct is not None:
            resource = f"nodes/{endpoint.partition('/')[0]}"
            try:
                return await self._direct.request("get", resource, f"/{endpoint}", result)
            except ApiError as error:
                if "CERTIFICATE_VERIFY_FAILED" not in error.status.message:
                    raise
                untrusted = ApiError("get", resource, error.status)
                raise untrusted.with_remedy(UNTRUSTED_KUBELET_REMEDY) from error
        path = f"{api_path('nodes/proxy', name=self._node)}/{endpoint}"
        return await self._api.request("get", "nodes/proxy", path, result)

    async def close(self) -> None:
        if self._direct is not None:
            await self._direct.close()


def connect(settings: KubernetesSource, *, is_attended: bool = False) -> Client:
    """Create an API server client from a kubeconfig or the pod's service account. Blocking.

    If `is_attended`, a credential plugin may prompt the user.
    """
    paths = settings.kubeconfig or os.environ.get("KUBECONFIG")
    in_cluster = not paths and "KUBERNETES_SERVICE_HOST" in os.environ
    source = SERVICE_ACCOUNT if in_cluster else paths or DEFAULT_KUBECONFIG
    try:
        login = _load_service_account() if in_cluster else load_kubeconfig(source, settings.context)
    except (InputError, ConfigError, OSError, KeyError) as error:
        raise InputError(f"cannot load Kubernetes credentials from {source}: {error}") from error
    if login.user.exec is None:
        return Client(login)
    return Client(login, CredentialPlugin(login.user.exec, login.cluster, is_attended=is_attended))


def _load_service_account() -> Login:
    config = KubeConfig.from_service_account(SERVICE_ACCOUNT)
    (cluster,), (user,) = config.clusters.values(), config.users.values()
    return Login(Cluster(**structs.asdict(cluster)), User(token_file=user.token_file))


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

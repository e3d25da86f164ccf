"""Authenticate with a kubeconfig's `exec` plugin, which prints a token or a client certificate.

The protocol is described at
https://kubernetes.io/docs/reference/config-api/client-authentication.v1/.
"""

import base64
import math
import os
import ssl
import tempfile
from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Annotated, Any

import anyio
import httpx2
import msgspec
from anyio.abc import ByteReceiveStream
from msgspec import Meta, Struct

from evictd.runtimes.kubernetes.kubeconfig import Cluster, Plugin
from evictd.system.concurrency import DECODE_ERRORS, in_thread

UNATTENDED_SECONDS = 20.0
"""The limit for a login that no user is watching. A worker counts as stuck after 30 s."""
OUTPUT_BYTES_MAX = 1 << 20
ERROR_BYTES_MAX = 500
CLUSTER_EXTENSION = "client.authentication.k8s.io/exec"


class PluginError(Exception):
    """The plugin supplied no usable credential."""

    def __init__(self, command: str, problem: str) -> None:
        super().__init__(f"the credential plugin {command} {problem}")


class Credential(Struct, frozen=True, rename="camel"):
    token: str | None = None
    client_certificate_data: str | None = None
    client_key_data: str | None = None
    expiration_timestamp: Annotated[datetime, Meta(tz=True)] | None = None

    def has_expired(self) -> bool:
        expiry = self.expiration_timestamp
        return expiry is not None and expiry <= datetime.now(UTC)


class _Output(Struct, frozen=True):
    status: Credential


class CredentialPlugin:
    """Runs a plugin on demand and caches its credential.

    If `is_attended`, the plugin can prompt the user and has no time limit, as with kubectl.
    """

    def __init__(self, plugin: Plugin, cluster: Cluster, *, is_attended: bool) -> None:
        self.command = plugin.command
        self._plugin = plugin
        self._cluster = cluster
        self._is_attended = is_attended
        self._lock = anyio.Lock()
        self._credential: Credential | None = None

    async def log_in(self, rejected: Credential | None) -> Credential:
        """Return a credential that has neither expired nor been rejected. Raises `PluginError`."""
        with anyio.move_on_after(math.inf if self._is_attended else UNATTENDED_SECONDS):
            async with self._lock:
                cached = self._credential
                if cached is None or cached is rejected or cached.has_expired():
                    cached = self._credential = self._parse(await self._run())
                return cached
        raise PluginError(
            self.command,
            f"did not finish within {UNATTENDED_SECONDS:g} s; log in with kubectl first",
        )

    async def _run(self) -> bytes:
        plugin, output, errors = self._plugin, bytearray(), bytearray()
        is_interactive = self._is_attended and plugin.interactive_mode != "Never" and os.isatty(0)
        if plugin.interactive_mode == "Always" and not is_interactive:
            raise PluginError(self.command, "needs a terminal (interactiveMode: Always)")
        try:
            process = await anyio.open_process(
                [self.command, *(plugin.args or ())],
                env=await in_thread(partial(self._build_environment, is_interactive)),
                stdin=None if is_interactive else DEVNULL,
                stderr=None if self._is_attended else PIPE,
            )
        except OSError as error:
            problem = f"cannot be run: {error.strerror}. {plugin.installHint or ''}"
            raise PluginError(self.command, problem.strip(". ")) from error
        async with process, anyio.create_task_group() as tasks:
            tasks.start_soon(_keep_end, process.stderr, errors, ERROR_BYTES_MAX)
            await _keep_end(process.stdout, output, OUTPUT_BYTES_MAX)
            code = await process.wait()
            tasks.cancel_scope.deadline = anyio.current_time() + 1  # a child may hold the pipe
        if code != 0:
            problem = f"exited with {code}: {errors.decode(errors='replace').strip()}"
            raise PluginError(self.command, problem.removesuffix(": "))
        return bytes(output)

    def _build_environment(self, is_interactive: bool) -> dict[str, str]:
        spec: dict[str, Any] = {"interactive": is_interactive}
        if self._plugin.provide_cluster_info:
            spec["cluster"] = _describe_cluster(self._cluster)
        request = {"apiVersion": self._plugin.apiVersion, "kind": "ExecCredential", "spec": spec}
        return {
            **os.environ,
            **{item.name: item.value for item in self._plugin.env or ()},
            "KUBERNETES_EXEC_INFO": msgspec.json.encode(request).decode(),
        }

    def _parse(self, output: bytes) -> Credential:
        try:
            credential = msgspec.json.decode(output, type=_Output).status
        except DECODE_ERRORS as error:
            raise PluginError(self.command, f"printed no ExecCredential: {error}") from error
        if not (credential.token or credential.client_certificate_data):
            raise PluginError(self.command, "returned neither a token nor a client certificate")
        return credential


class PluginAuth(httpx2.Auth):
    """Authenticates one request. The time of a login does not count toward its `timeout`."""

    def __init__(
        self, plugin: CredentialPlugin, tls: ssl.SSLContext, timeout: anyio.CancelScope
    ) -> None:
        self._plugin = plugin
        self._tls = tls
        self._timeout = timeout

    async def async_auth_flow(
        self, request: httpx2.Request
    ) -> AsyncGenerator[httpx2.Request, httpx2.Response]:
        credential = await self._authenticate(request, None)
        if (yield request).status_code == 401:
            await self._authenticate(request, credential)
            yield request

    async def _authenticate(
        self, request: httpx2.Request, rejected: Credential | None
    ) -> Credential:
        remaining_seconds = self._timeout.deadline - anyio.current_time()
        self._timeout.deadline = math.inf
        credential = await self._plugin.log_in(rejected)
        self._timeout.deadline = anyio.current_time() + remaining_seconds
        if credential.token:
            request.headers["Authorization"] = f"Bearer {credential.token}"
        if credential.client_certificate_data:
            await in_thread(partial(self._load_certificate, credential))
            if "Upgrade" not in request.headers:  # a pooled connection would outlive a renewal
                request.headers["Connection"] = "close"
        return credential

    def _load_certificate(self, credential: Credential) -> None:
        with tempfile.NamedTemporaryFile("w") as file:  # `ssl` reads keys only from files
            file.write(f"{credential.client_certificate_data}\n{credential.client_key_data}\n")
            file.flush()
            try:
                self._tls.load_cert_chain(file.name, password="")
            except ssl.SSLError as error:
                problem = f"returned an invalid certificate or key: {error}"
                raise PluginError(self._plugin.command, problem) from error


def _describe_cluster(cluster: Cluster) -> dict[str, Any]:
    authority = cluster.certificate_auth_data
    if cluster.certificate_auth:
        authority = base64.b64encode(Path(cluster.certificate_auth).read_bytes()).decode()
    extensions = {item.name: item.extension for item in cluster.extensions or ()}
    fields = {
        "server": cluster.server,
        "tls-server-name": cluster.tls_server_name,
        "insecure-skip-tls-verify": cluster.insecure,
        "certificate-authority-data": authority,
        "proxy-url": cluster.proxy_url,
    }
    present = {name: value for name, value in fields.items() if value}
    return {**present, "config": extensions.get(CLUSTER_EXTENSION)}


async def _keep_end(pipe: ByteReceiveStream | None, kept: bytearray, bytes_max: int) -> None:
    if pipe is not None:
        async for chunk in pipe:
            kept += chunk
            del kept[:-bytes_max]

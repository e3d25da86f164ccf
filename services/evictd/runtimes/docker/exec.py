"""Run a command inside a container through the engine API."""

import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

import aiodocker
import aiohttp
import anyio
import msgspec

from evictd.core.errors import PeerError
from evictd.runtimes.docker import container_to_pod, naming
from evictd.runtimes.docker.client import LIST_SECONDS, Engine
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd_schemas import PodReference

ENDPOINTS = ("POST /containers/{id}/exec", "POST /exec/{id}/start", "GET /exec/{id}/json")
"""Endpoints that a socket proxy must allow for `exec` responders and `reloadCommand`."""
FRAME_HEADER = struct.Struct(">4xI")
"""Precedes each piece of output: the stream number, padding, and the length in bytes."""
READ_BYTES_MAX = 16_384
EXIT_POLL_SECONDS = 0.2


class _Created(msgspec.Struct, frozen=True, kw_only=True, rename="pascal"):
    id: str


class _Process(msgspec.Struct, frozen=True, kw_only=True):
    entrypoint: str = ""
    arguments: tuple[str, ...] | None = None


class _Status(msgspec.Struct, frozen=True, kw_only=True, rename="pascal"):
    running: bool = False
    exit_code: int | None = None
    process_config: _Process | None = None


class ExecEngine(Engine):
    """An engine client that can also run commands in containers. Failures raise `PeerError`."""

    async def find_instance(self, pod: PodReference) -> ContainerDetails | None:
        """Return the running container with the pod's UID, or None.

        The name only orders the search: it changes when a Compose service is scaled.
        """
        containers = await self.containers()
        running = {item.id for item in containers if item.state in ("running", "paused")}
        candidates = sorted(
            (name.name != pod.name, container_id)
            for container_id, name in naming.assign_names(containers).items()
            if name.namespace == pod.namespace and container_id in running
        )
        first_error: PeerError | None = None
        for _, container_id in candidates:
            try:
                if (container := await self._inspect_instance(container_id, pod.uid)) is not None:
                    return container
            except PeerError as error:  # one hung container must not hide the others
                first_error = first_error or error
        if first_error is not None:
            raise first_error
        return None

    async def execute(
        self,
        container: ContainerDetails,
        command: Sequence[str],
        variables: Mapping[str, str],
        on_output: Callable[[bytes], None],
    ) -> int:
        """Run the command in this instance of the container and return its exit code.

        The caller sets the timeout. Cancellation only detaches: the API cannot signal the command.
        """
        action = f"exec in container {container.name.removeprefix('/')}"
        request = {
            "Cmd": list(command),
            "Env": [f"{name}={value}" for name, value in variables.items()],
            "AttachStdout": True,
            "AttachStderr": True,
        }
        with _explain_proxy_refusal(action):
            create = partial(self._request, "POST", f"containers/{container.id}/exec", request)
            exec_id = (await self._fetch(action, LIST_SECONDS, _Created, create)).id
            # A restart keeps the container ID, so check the instance again just before starting.
            if (
                await self._inspect_instance(
                    container.id, container_to_pod.container_uid(container)
                )
                is None
            ):
                raise PeerError(f"{action}: the container has stopped or restarted")
            await self._call(action, float("inf"), partial(self._attach, exec_id, on_output))
            return await self._wait_for_exit(action, exec_id)

    async def is_executing(self, container: ContainerDetails, command: Sequence[str]) -> bool:
        """Return whether this command runs in the container, whichever client started it."""
        for exec_id in container.exec_ids or ():
            inspect = partial(self._request, "GET", f"exec/{exec_id}/json")
            status = await self._fetch("inspect an exec", LIST_SECONDS, _Status, inspect)
            process = status.process_config or _Process()
            if status.running and (process.entrypoint, *(process.arguments or ())) == (*command,):
                return True
        return False

    async def _inspect_instance(self, container_id: str, uid: str) -> ContainerDetails | None:
        container = await self.inspect(container_id)
        if (
            container is not None
            and container.state.running
            and container_to_pod.container_uid(container) == uid
        ):
            return container
        return None

    async def _request(self, method: str, path: str, body: object = None) -> Any:
        return await self._query_json(path, method, data=body)

    async def _attach(self, exec_id: str, on_output: Callable[[bytes], None]) -> None:
        """Start the command and stream its output.

        aiodocker's own exec client upgrades the connection, which a proxy need not support. The
        engine sends the same frames as a plain response.
        """
        start = self._query(
            f"exec/{exec_id}/start", "POST", data=b'{"Detach": false, "Tty": false}'
        )
        async with start as response:
            try:
                await _read_frames(response.content, on_output)
            finally:
                response.close()

    async def _wait_for_exit(self, action: str, exec_id: str) -> int:
        """Poll for the exit code, since a command can close its output and keep running."""
        inspect = partial(self._request, "GET", f"exec/{exec_id}/json")
        while True:
            status = await self._fetch(action, LIST_SECONDS, _Status, inspect)
            if not status.running and status.exit_code is not None:
                return status.exit_code
            await anyio.sleep(EXIT_POLL_SECONDS)


@contextmanager
def _explain_proxy_refusal(action: str) -> Iterator[None]:
    try:
        yield
    except PeerError as error:
        cause = error.__cause__
        if isinstance(cause, aiodocker.DockerError) and cause.status in (403, 405):
            remedy = f"the socket proxy must allow {', '.join(ENDPOINTS)}"
            raise PeerError(f"{action}: refused with {cause.status}; {remedy}") from error
        raise


async def _read_frames(stream: aiohttp.StreamReader, on_output: Callable[[bytes], None]) -> None:
    while True:
        try:
            (remaining,) = FRAME_HEADER.unpack(await stream.readexactly(FRAME_HEADER.size))
        except EOFError:
            return
        while remaining and (chunk := await stream.read(min(remaining, READ_BYTES_MAX))):
            remaining -= len(chunk)
            on_output(chunk)
            await anyio.lowlevel.checkpoint()  # buffered reads do not yield to other tasks

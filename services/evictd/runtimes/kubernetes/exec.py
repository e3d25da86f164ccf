"""Run a command inside a pod's container through `pods/exec`.

Each WebSocket message begins with a channel number. Version 4 of the protocol suffices, because
version 5 only adds a way to close standard input.
"""

import base64
import math
import secrets
from collections.abc import Callable, Sequence

import msgspec
from httpx2.websockets import AsyncWebSocketSession, HTTPXWSException
from msgspec import Struct

from evictd.core.errors import HostError, PeerError
from evictd.core.workloads.names import qualified_name
from evictd.runtimes.kubernetes.client import Client, StatusDetails, api_path
from evictd_schemas import PodReference

RESOURCE = "pods/exec"
PROTOCOL = "v4.channel.k8s.io"
STATUS_CHANNEL = b"\x03"
MESSAGE_BYTES_MAX = 1 << 20
"""Container runtimes send at most 32 KiB at a time."""
DEFAULT_CONTAINER_ANNOTATION = "kubectl.kubernetes.io/default-container"


class StartError(PeerError):
    """The container runtime could not run the command."""


class _Model(Struct, frozen=True, rename="camel"):
    pass


class _Result(_Model, frozen=True):
    status: str = ""
    message: str = ""
    details: StatusDetails = StatusDetails()


class PodContainer(_Model, frozen=True):
    """An entry of the pod's containers or container statuses."""

    name: str
    container_id: str = msgspec.field(name="containerID", default="")
    """The ID with the runtime's prefix, such as `containerd://`."""


class _Metadata(_Model, frozen=True):
    uid: str
    annotations: dict[str, str] = {}


class _Spec(_Model, frozen=True):
    containers: tuple[PodContainer, ...]
    init_containers: tuple[PodContainer, ...] = ()


class _Status(_Model, frozen=True):
    container_statuses: tuple[PodContainer, ...] = ()
    init_container_statuses: tuple[PodContainer, ...] = ()


class _Pod(_Model, frozen=True):
    metadata: _Metadata
    spec: _Spec
    status: _Status = _Status()


async def select_container(client: Client, pod: PodReference, name: str | None) -> PodContainer:
    """Return the named container, or by default the one that `kubectl exec` would use.

    Raises `HostError` if there is none or the pod was replaced: `pods/exec` itself ignores UIDs.
    """
    found = await client.request("get", "pods", api_path("pods", pod.namespace, pod.name), _Pod)
    if found.metadata.uid != pod.uid:
        raise HostError(f"{qualified_name(pod)} has no running container with UID {pod.uid}")
    declared = (*found.spec.containers, *found.spec.init_containers)
    started = (*found.status.container_statuses, *found.status.init_container_statuses)
    containers = {item.name: item for item in (*declared, *started)}
    if name is None:
        annotated = found.metadata.annotations.get(DEFAULT_CONTAINER_ANNOTATION, "")
        return containers.get(annotated) or containers[declared[0].name]
    if name not in containers:
        raise HostError(
            f"{qualified_name(pod)} has no container {name!r}; it has {', '.join(containers)}"
        )
    return containers[name]


async def execute(
    client: Client,
    pod: PodReference,
    container: str,
    command: Sequence[str],
    on_output: Callable[[bytes], None],
) -> int:
    """Run the command and return its exit code. Raises `PeerError`.

    The caller sets the timeout. Cancellation only detaches: the API cannot signal the command.
    """
    action = f"exec in container {container} of {qualified_name(pod)}"
    async with client.stream(
        "get",
        RESOURCE,
        api_path(RESOURCE, pod.namespace, pod.name),
        query={"container": container, "command": command, "stdout": "true", "stderr": "true"},
        headers={
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(secrets.token_bytes(16)).decode(),
            "Sec-WebSocket-Protocol": PROTOCOL,
        },
        seconds=math.inf,
    ) as response:
        if response.status_code != 101:
            raise PeerError(f"{action}: a proxy in front of the API server drops WebSockets")
        session = AsyncWebSocketSession(
            response.extensions["network_stream"],
            max_message_size_bytes=MESSAGE_BYTES_MAX,
            queue_size=1,
            keepalive_ping_timeout_seconds=None,  # a node under pressure can be slow to answer
        )
        if (status := await _read_until_status(session, on_output)) is None:
            raise PeerError(f"{action}: the connection ended before the command's exit status")
        result = msgspec.json.decode(status, type=_Result)
        if result.status == "Success":
            return 0
        for cause in result.details.causes:
            if cause.reason == "ExitCode":
                return int(cause.message)
    raise StartError(f"{action}: {result.message}")


async def _read_until_status(
    session: AsyncWebSocketSession, on_output: Callable[[bytes], None]
) -> bytes | None:
    """Forward the output and return the final status, or None if the connection ends first."""
    status = None
    try:
        async with session:
            while status is None:
                message = await session.receive_bytes()
                if message[:1] != STATUS_CHANNEL:
                    on_output(message[1:])
                else:
                    status = message[1:] or None  # a channel may open with an empty message
    except* HTTPXWSException:
        pass
    return status

"""Ask the container engine for its host's name, without the cost of a full engine client."""

import http.client
import socket
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from evictd.infra.concurrency import DECODE_ERRORS

ENGINE_TIMEOUT_SECONDS = 3.0
"""Timeout for requesting the host name from the container engine."""
RESPONSE_BYTES_MAX = 1 << 20
"""Size limit for the engine's `/info` response, which is normally a few kilobytes."""


class EngineInfo(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The host name field of the engine's `/info` response."""

    name: str = ""


class SocketConnection(http.client.HTTPConnection):
    """An HTTP connection over a Unix socket."""

    def __init__(self, path: str) -> None:
        super().__init__("engine", timeout=ENGINE_TIMEOUT_SECONDS)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def engine_name(address: str | None) -> str | None:
    """Query the container engine for its host name; None if it is absent or does not respond."""
    if address is None:
        return None
    parts = urlsplit(address)
    connection = (
        SocketConnection(parts.path)
        if parts.scheme == "unix"
        else http.client.HTTPConnection(parts.netloc, timeout=ENGINE_TIMEOUT_SECONDS)
    )
    try:
        connection.request("GET", "/info")
        body = connection.getresponse().read(RESPONSE_BYTES_MAX)
        return msgspec.json.decode(body, type=EngineInfo).name or None
    except (OSError, http.client.HTTPException, *DECODE_ERRORS):
        return None
    finally:
        connection.close()

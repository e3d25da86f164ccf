"""Ask the container engine for its host's name, without the cost of a full engine client."""

import http.client
from contextlib import closing
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from evictd.core.errors import PeerError
from evictd.runtimes.engine_socket import ENGINE_TIMEOUT_SECONDS, SocketConnection, find_successor
from evictd.system.concurrency import DECODE_ERRORS

RESPONSE_BYTES_MAX = 1 << 20
"""Size limit for the engine's `/info` response, which is normally a few kilobytes."""


class EngineInfo(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The host name field of the engine's `/info` response."""

    name: str = ""


def engine_name(address: str | None) -> str | None:
    """Query the container engine for its host name; None if it is absent or does not respond."""
    if address is None:
        return None
    try:
        with closing(_create_connection(address)) as connection:
            connection.request("GET", "/info")
            body = connection.getresponse().read(RESPONSE_BYTES_MAX)
        return msgspec.json.decode(body, type=EngineInfo).name or None
    except (OSError, PeerError, http.client.HTTPException, *DECODE_ERRORS):
        return None


def _create_connection(address: str) -> http.client.HTTPConnection:
    parts = urlsplit(address)
    if parts.scheme == "unix":
        return SocketConnection(find_successor(parts.path) or parts.path)
    return http.client.HTTPConnection(parts.netloc, timeout=ENGINE_TIMEOUT_SECONDS)

"""An aiodocker client that follows the engine's Unix socket when a restart replaces it.

A socket that is mounted into evictd's container goes stale when the engine creates a new one.
`engine_socket.find_successor` then finds a path to the new socket.
"""

from functools import partial
from typing import Any

import aiodocker
import aiohttp

from evictd.core.errors import EvictdError
from evictd.runtimes.engine_socket import find_successor, get_current_path
from evictd.system.concurrency import in_thread

SCHEME = "unix://"


class _FollowingConnector(aiohttp.UnixConnector):
    """Looks for the socket's successor when a connection is refused, before anything is sent."""

    def __init__(self, path: str) -> None:
        super().__init__(get_current_path(path))
        self._mounted_path = path

    async def connect(self, *arguments: Any, **options: Any) -> aiohttp.connector.Connection:
        try:
            return await super().connect(*arguments, **options)
        except aiohttp.ClientConnectorError as error:
            is_refused = isinstance(error.os_error, ConnectionRefusedError)
            if not is_refused or (successor := await self._find_successor()) is None:
                raise
        self._path = successor
        return await super().connect(*arguments, **options)

    async def _find_successor(self) -> str | None:
        try:
            return await in_thread(partial(find_successor, self._mounted_path))
        except EvictdError as error:
            raise aiohttp.ClientConnectionError(str(error)) from error


class SocketClient(aiodocker.Docker):
    """A client for a `unix://` address."""

    def __init__(self, address: str, timeout: aiohttp.ClientTimeout) -> None:
        connector = _FollowingConnector(address.removeprefix(SCHEME))
        super().__init__(url=address, connector=connector, timeout=timeout)
        self.docker_host = f"{SCHEME}localhost"  # as aiodocker sets it for its own connector

    async def close(self) -> None:
        try:
            await super().close()
        finally:
            await self.connector.close()

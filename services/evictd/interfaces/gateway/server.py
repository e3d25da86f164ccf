"""Accept a bounded number of HTTP connections.

aiohttp's own listener has no limit, so idle clients could use up the file descriptors that the
other workers of the process need to stop a workload.
"""

import asyncio
import logging
import os
import socket
from collections.abc import Callable

import anyio
from aiohttp import web

from evictd.config.listen_address import ListenAddress
from evictd.core.errors import HostError

CONNECTIONS_MAX = 128
"""At this limit, the oldest connection that is not a stream is closed."""
KEEPALIVE_SECONDS = 75.0
SHUTDOWN_SECONDS = 0.2
PROTOCOL_LOGGER = logging.getLogger("evictd.http")
"""Disabled, because aiohttp logs a traceback for every malformed request."""
PROTOCOL_LOGGER.disabled = True


def open_listener(address: ListenAddress) -> socket.socket:
    """Bind a listening socket. `[::]` accepts IPv4 too. Raises `HostError`."""
    is_ipv6 = address.ip.version == 6
    try:
        listener = socket.create_server(
            (str(address.ip), address.port),
            family=socket.AF_INET6 if is_ipv6 else socket.AF_INET,
            dualstack_ipv6=is_ipv6 and address.ip.is_unspecified and socket.has_dualstack_ipv6(),
        )
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        raise HostError(
            f"the gateway cannot listen on {address}: {reason}; change gateway.listen"
        ) from error
    listener.setblocking(False)
    return listener


async def serve(
    app: web.Application, listener: socket.socket, is_streaming: Callable[[asyncio.Transport], bool]
) -> None:
    """Serve `app` until cancelled."""
    runner = web.AppRunner(
        app,
        access_log=None,
        logger=PROTOCOL_LOGGER,
        auto_decompress=False,
        handler_cancellation=True,
        keepalive_timeout=KEEPALIVE_SECONDS,
        shutdown_timeout=SHUTDOWN_SECONDS,
    )
    await runner.setup()
    assert runner.server is not None  # noqa: S101 - created by `setup`
    loop = asyncio.get_running_loop()
    transports: list[asyncio.Transport] = []
    try:
        while True:
            connection, _ = await loop.sock_accept(listener)
            # A closing transport keeps its socket until the client has read everything.
            transports = [
                item for item in transports if item.get_extra_info("socket").fileno() >= 0
            ]
            if len(transports) >= CONNECTIONS_MAX:
                # `min` returns the oldest connection that is no stream, or else the oldest stream.
                min(transports, key=is_streaming).abort()
            transport, _ = await loop.connect_accepted_socket(runner.server, connection)
            transports.append(transport)
    finally:
        for handler in runner.server.connections:
            if handler.transport is not None:
                handler.transport.abort()
        with anyio.CancelScope(shield=True):
            await runner.cleanup()

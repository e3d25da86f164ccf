"""Briefly pause reading from a connection, so that it does not take CPU time from an eviction.

A dozen messages pass between the observation of a threshold breach and the signal to the victim.
Each would wake every subscriber, on a host where the workload that causes the pressure may already
occupy a core.
"""

import asyncio
import socket
from contextlib import suppress

PAUSE_SECONDS = 0.05
"""About as long as separate workers take from an observation to the signal."""
SPACING_SECONDS = 0.075
"""The shortest time between the starts of two pauses, so that a flood is still read."""
WAITING_BYTES_MAX = 128 << 10


class ReadPause:
    """Has the kernel collect a socket's data, and report it in one piece.

    The messages keep their order. A disconnect or `WAITING_BYTES_MAX` is still reported at once.
    Use it only if no eviction needs the messages: a shutdown loses those that wait, and before
    Linux 4.18 they wait until the next one arrives.
    """

    def __init__(self, connection: socket.socket | None) -> None:
        self._connection = connection
        self._earliest_seconds = 0.0

    def begin(self) -> None:
        """Pause for `PAUSE_SECONDS`, unless a pause began recently or there is no connection."""
        loop = asyncio.get_running_loop()
        if self._connection is not None and loop.time() >= self._earliest_seconds:
            self._earliest_seconds = loop.time() + SPACING_SECONDS
            _set_low_water_mark(self._connection, WAITING_BYTES_MAX)
            loop.call_later(PAUSE_SECONDS, _set_low_water_mark, self._connection, 1)


def _set_low_water_mark(connection: socket.socket, size: int) -> None:
    with suppress(OSError):  # The connection has been closed.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)

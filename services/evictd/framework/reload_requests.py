"""Receive the requests to reload the configuration: SIGHUP, and the node's `reload` topic."""

import asyncio
import signal
from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol
from uuid import uuid4

import anyio
import msgspec

from evictd.bus import Delivery, RetainedSnapshot
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import ConfigurationStatus, ReloadRequest, topics

REQUEST_BYTES_MAX = 1024
PAUSE_SECONDS = 0.2
"""The least time between two reloads, so that a flood of requests cannot delay evictions."""


class Reloader(Protocol):
    """Applies the configuration file to a running process."""

    @property
    def status(self) -> ConfigurationStatus:
        """The file in use, and the result of the last reload."""
        ...

    async def reload(self, request: ReloadRequest) -> None:
        """Reload the file and update `status`. An invalid file changes nothing else."""
        ...


class ReloadRequests:
    """A bus listener that keeps the latest request that has not been served yet."""

    def __init__(self, node: str) -> None:
        self._topic = topics.RELOAD.at(node)
        self._latest: ReloadRequest | None = None
        self._arrived = asyncio.Event()
        self._ready_seconds = 0.0

    @property
    def filters(self) -> Sequence[str]:
        return (self._topic,)

    def deliver(self, delivery: Delivery) -> None:
        # A retained request is from before this connection.
        if not delivery.is_retained and (request := decode_request(delivery.payload)) is not None:
            self._add(request)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing, because requests are not retained."""

    async def watch_signal(self) -> None:
        """Turn each SIGHUP into a request, until cancelled."""
        with anyio.open_signal_receiver(signal.SIGHUP) as signals:
            async for _ in signals:
                self._add(ReloadRequest(uid=str(uuid4())))

    async def take(self) -> ReloadRequest:
        """Wait for a request."""
        await self._arrived.wait()
        await anyio.sleep_until(self._ready_seconds)
        self._ready_seconds = anyio.current_time() + PAUSE_SECONDS
        self._arrived.clear()
        assert self._latest is not None  # noqa: S101 - set together with the event
        return self._latest

    def _add(self, request: ReloadRequest) -> None:
        if request != self._latest:  # Overlapping subscriptions can deliver it twice.
            self._latest = request
            self._arrived.set()


def decode_request(payload: bytes) -> ReloadRequest | None:
    """Return None for a payload that is invalid or too long."""
    if len(payload) <= REQUEST_BYTES_MAX:
        with suppress(*DECODE_ERRORS):
            return msgspec.json.decode(payload, type=ReloadRequest)
    return None


def describe_file_error(status: ConfigurationStatus | None) -> str:
    """Say why a part of the configuration is not in effect; empty if all of it is."""
    if status is None:
        return ""
    error = status.reference_error
    if status.file and status.error:
        error = "the configuration file is not in effect: " + status.error.partition("\n")[0]
    return "; ".join(filter(None, (error, status.suspended)))

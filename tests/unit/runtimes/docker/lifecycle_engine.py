"""A fake engine that simulates signals, grace periods, restarts and events."""

import asyncio
import json
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

from aiohttp import web
from tests.unit.runtimes.docker.engine_double import RUNNING, EngineDouble

DEFAULT_GRACE_SECONDS = 10
PROJECT = "bench"


class LifecycleEngine(EngineDouble):
    """Simulates the containers of one Compose project, addressed by service name."""

    def __init__(self, socket: Path) -> None:
        super().__init__(socket)
        self._numbers = count(1)
        self._deaf: set[str] = set()
        self._deadlines: dict[str, float] = {}
        self._changed = asyncio.Event()
        self._listeners: list[asyncio.Queue[dict[str, Any] | None]] = []

    def run(self, name: str, *, deaf: bool = False, **labels: str) -> str:
        """Start a container and return its ID."""
        number = next(self._numbers)
        container = self.add("0", f"{PROJECT}-{name}-1", **labels)
        inspection = self.inspections.pop(container)
        container_id = f"{number:064x}"
        compose_labels = {"com.docker.compose.project": PROJECT, "com.docker.compose.service": name}
        inspection["Id"] = self.listing[-1]["Id"] = container_id
        inspection["Config"]["Labels"] |= compose_labels
        self.inspections[container_id] = inspection
        self._start(container_id)
        if deaf:
            self._deaf.add(container_id)
        return container_id

    def remove(self, name: str) -> None:
        """Kill and remove the newest container of a service."""
        container_id = next(
            item["Id"]
            for item in reversed(self.listing)
            if item["Labels"]["com.docker.compose.service"] == name
        )
        self._end(container_id, 137)
        self.listing = [item for item in self.listing if item["Id"] != container_id]
        del self.inspections[container_id]

    async def close(self) -> None:
        """End all event streams and shut down."""
        for queue in self._listeners:
            queue.put_nowait(None)
        await super().close()

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        words = request.match_info["path"].split("/")
        container = words[-2] if len(words) > 1 else ""
        if container in self.inspections and words[-1] == "stop":
            self.calls.append(f"{request.method} {'/'.join(words)}")
            await self._stop(container, float(request.query.get("t", DEFAULT_GRACE_SECONDS)))
            return web.Response(status=204)
        if container in self.inspections and words[-1] == "start":
            self._start(container)
            return web.Response(status=204)
        return await super()._handle(request)

    async def _stop(self, container_id: str, grace_seconds: float) -> None:
        """Stop a container. Concurrent stops use the earliest deadline and finish together."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + (grace_seconds if container_id in self._deaf else 0)
        self._deadlines[container_id] = min(deadline, self._deadlines.get(container_id, deadline))
        self._notify()
        while (
            self._is_running(container_id)
            and (rest := self._deadlines[container_id] - loop.time()) > 0
        ):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), rest)
        if self._is_running(container_id):
            self._end(container_id, 137 if container_id in self._deaf else 143)
        self._deadlines.pop(container_id, None)

    def _is_running(self, container_id: str) -> bool:
        return container_id in self.inspections and bool(
            self.inspections[container_id]["State"]["Running"]
        )

    def _start(self, container_id: str) -> None:
        started = f"2026-11-30T08:00:00.{next(self._numbers):09d}Z"
        self.inspections[container_id]["State"] = {**RUNNING, "StartedAt": started}
        self._emit("start", container_id)

    def _end(self, container_id: str, code: int) -> None:
        self.inspections[container_id]["State"] |= {"Running": False, "ExitCode": code}
        self._emit("die", container_id)
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    def _emit(self, action: str, container_id: str) -> None:
        event = {
            "Type": "container",
            "Action": action,
            "Actor": {"ID": container_id},
            "timeNano": next(self._numbers),
        }
        for queue in self._listeners:
            queue.put_nowait(event)

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        """Stream new events until either side disconnects."""
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        queue: asyncio.Queue[dict[str, Any] | None] = asyncio.Queue()
        self._listeners.append(queue)
        try:
            while (event := await queue.get()) is not None:
                await response.write(json.dumps(event).encode() + b"\n")
        finally:
            self._listeners.remove(queue)
        return response

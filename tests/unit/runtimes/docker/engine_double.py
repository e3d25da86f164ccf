"""A fake Docker Engine API on a real socket, with fault injection."""

import asyncio
import json
import weakref
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

from aiohttp import web
from tests.sockets import short_path
from tests.unit.runtimes.docker.endpoints import endpoint

RUNNING = {"Running": True, "Pid": 0, "StartedAt": "2026-11-30T08:00:00.000000000Z"}


class EngineDouble:
    """Serves responses from plain attributes. Requests for paths in `hanging` never complete."""

    def __init__(self, socket: Path) -> None:
        cleanup = ExitStack()
        weakref.finalize(self, cleanup.close)
        self._socket = str(cleanup.enter_context(short_path(socket.parent)) / socket.name)
        self.address = f"unix://{self._socket}"
        self.version: dict[str, Any] | bytes = {"ApiVersion": "1.41"}
        self.information: dict[str, Any] = {"CgroupDriver": "cgroupfs"}
        self.listing: list[dict[str, Any]] = []
        self.inspections: dict[str, dict[str, Any]] = {}
        self.images: dict[str, dict[str, Any]] = {}
        self.swarm: dict[str, dict[str, Any]] = {}
        """Swarm objects by path, such as `tasks/ID`."""
        self.events: list[dict[str, Any]] = []
        self.hanging: set[str] = set()
        self.delays: dict[str, float] = {}
        """By path, the seconds before the response."""
        self.statistics: dict[str, dict[str, Any]] = {}
        self.refused: set[str] = set()
        """Prefixes of `METHOD path` that get a 403, as from a socket proxy."""
        self.calls: list[str] = []
        self.unlisted: list[str] = []
        """Calls missing from the endpoint list. Any entry fails the test."""
        self.garbage: bytes | None = None
        """If set, the response body for every call except the initial version request."""
        self.after_start: dict[str, Any] = {**RUNNING, "StartedAt": "2026-11-30T09:00:00Z"}
        """The state of a container that was started again."""
        self.vanishes = False
        """If True, event streams stay open but silent, as when a TCP peer vanishes."""
        self._runner: web.AppRunner | None = None

    def add(self, number: str, name: str, **labels: str) -> str:
        """Add a running container and return its ID. In label names, `_` means `.` and `__` `-`."""
        container_id = number * 64
        dotted = {key.replace("__", "-").replace("_", "."): value for key, value in labels.items()}
        self.listing.append(
            {"Id": container_id, "Names": [f"/{name}"], "Labels": dotted, "State": "running"}
        )
        self.inspections[container_id] = {
            "Id": container_id,
            "Name": f"/{name}",
            "Image": "sha256:1",
            "State": dict(RUNNING),
            "Config": {"Hostname": container_id[:12], "Image": "web:1", "Labels": dotted},
            "HostConfig": {},
        }
        return container_id

    async def open(self) -> None:
        """Listen on the socket."""
        application = web.Application()
        application.router.add_route("*", "/{path:.*}", self._handle)
        self._runner = web.AppRunner(application, shutdown_timeout=0.1)
        await self._runner.setup()
        await web.UnixSite(self._runner, self._socket).start()

    async def port(self) -> str:
        """Also listen on a TCP port, and return its address."""
        assert self._runner is not None
        await web.TCPSite(self._runner, "127.0.0.1", 0).start()
        host, number = self._runner.addresses[-1]
        return f"tcp://{host}:{number}"

    async def close(self) -> None:
        """Shut down and check that only listed endpoints were called."""
        if self._runner is not None:
            await self._runner.cleanup()
        assert self.unlisted == [], (
            f"not in tests/unit/runtimes/docker/endpoints.py: {self.unlisted}"
        )

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        path = request.match_info["path"].partition("v1.41/")[2] or request.match_info["path"]
        self.calls.append(f"{request.method} {path}?{request.query_string}".rstrip("?"))
        if endpoint(request.method, f"/{path}") is None:
            self.unlisted.append(f"{request.method} /{path}")
        await self._delay(path)
        if any(f"{request.method} {path}".startswith(refused) for refused in self.refused):
            return web.Response(status=403)
        if self.garbage is not None and path != "version":
            return web.Response(body=self.garbage, content_type="application/json")
        words = path.split("/")
        if path == "events":
            return await self._stream(request)
        if words[-1] == "stop" and words[1] in self.inspections:
            self.inspections[words[1]]["State"] = {**RUNNING, "Running": False, "ExitCode": 143}
            return web.Response(status=204)
        if words[-1] == "start" and words[1] in self.inspections:
            self.inspections[words[1]]["State"] = dict(self.after_start)
            return web.Response(status=204)
        found = self._lookup(path, words)
        if found is None:
            return web.json_response({"message": f"no such thing: {path}"}, status=404)
        if isinstance(found, bytes):
            return web.Response(body=found, content_type="application/json")
        return web.json_response(found)

    async def _delay(self, path: str) -> None:
        if any(path.startswith(hanging) for hanging in self.hanging):
            await asyncio.Event().wait()
        if path in self.delays:
            await asyncio.sleep(self.delays[path])

    def _lookup(self, path: str, words: list[str]) -> Any:
        if path == "version":
            return self.version
        if path == "info":
            return self.information
        if path == "containers/json":
            return self.listing
        if path == "images/json":
            return []
        if path == "system/df":
            return {}
        if path in ("images/prune", "build/prune"):
            return {"SpaceReclaimed": 4096}
        if words[-1] == "stats":
            return self.statistics.get(words[1])
        kind = self.inspections if words[0] == "containers" else self.images
        return self.swarm.get(path) or kind.get(words[1])

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        """Send the stored events and close the stream, like a proxy that drops idle connections."""
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        for event in self.events:
            await response.write(json.dumps(event).encode() + b"\n")
        if self.vanishes:
            await asyncio.Event().wait()
        await response.write_eof()
        return response

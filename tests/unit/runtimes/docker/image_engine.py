"""A fake engine with an image store and a replayable event history."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import anyio
from aiohttp import web
from tests.unit.runtimes.docker.engine_double import EngineDouble

CONTAINERD = {"DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}


class ImageEngine(EngineDouble):
    """A fake engine with images. It refuses to delete the names in `in_use`."""

    def __init__(self, socket: Path) -> None:
        super().__init__(socket)
        self.image_listing: list[dict[str, Any]] = []
        self.histories: dict[str, dict[str, str]] = {}
        """The last history entry by image ID. Any other image is BuildKit's."""
        self.in_use: set[str] = set()
        self.deleted: list[str] = []
        self.has_legacy_usage = True
        """Whether `system/df` responds as before API version 1.52."""
        self.replayed = anyio.Event()
        """Set once a subscriber has received all the past events it requested."""
        self._new_event = asyncio.Event()
        self._broken = asyncio.Event()

    def image(
        self,
        name: str,
        *,
        parent: str = "",
        digest: bool = True,
        tagged: bool = True,
        size: int = 10,
    ) -> str:
        """Add an image, normally tagged `name:1`, and return its ID."""
        number = f"sha256:{name}"
        digests = [f"{name}@sha256:d"] if digest else []
        self.image_listing.append(
            {
                "Id": number,
                "ParentId": parent,
                "RepoTags": [f"{name}:1"] if tagged else [],
                "RepoDigests": digests,
                "Size": size,
            }
        )
        return number

    def container(self, number: str, name: str, image: str, **state: Any) -> str:
        """Add a container of the image. It is running unless `state` is given."""
        container_id = self.add(number, name)
        self.listing[-1]["ImageID"] = image
        if state:
            self.listing[-1]["State"] = "exited"
            self.inspections[container_id]["State"] = {"Running": False, **state}
        return container_id

    def emit(
        self, action: str, number: str, image: str, nanoseconds: int, kind: str = "container"
    ) -> None:
        """Record an event and send it to subscribers."""
        self.events.append(
            {
                "Type": kind,
                "Action": action,
                "Actor": {"ID": number, "Attributes": {"image": image}},
                "timeNano": nanoseconds,
            }
        )
        self._new_event.set()

    def close_streams(self) -> None:
        """Close all event streams, as a proxy might."""
        self.replayed = anyio.Event()
        self._broken.set()
        self._broken = asyncio.Event()

    async def close(self) -> None:
        """Close all event streams and shut down."""
        self._broken.set()
        await super().close()

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        path = request.match_info["path"].partition("v1.41/")[2]
        if path == "images/json" and "dangling" in request.query.get("filters", ""):
            self.calls.append("GET images/json?dangling")
            return web.json_response([item for item in self.image_listing if not item["RepoTags"]])
        if path == "system/df" and not self.has_legacy_usage:
            records = self._lookup(path, [])["BuildCache"]
            items = {"Items": records} if request.query.get("verbose") == "1" else {}
            return web.json_response({"BuildCacheUsage": {"TotalCount": len(records), **items}})
        if request.method != "DELETE" or "DELETE" in self.refused:
            return await super()._handle(request)
        self.calls.append(f"DELETE {path}?{request.query_string}")
        name = path.partition("/")[2]
        if name in self.in_use:
            return web.json_response({"message": "conflict: it is in use"}, status=409)
        self.deleted.append(name)
        self.image_listing = [
            item for item in self.image_listing if name not in (item["Id"], *item["RepoTags"])
        ]
        return web.json_response([])

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        """Replay events from `since`, then stream new ones until either side disconnects."""
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        seconds, _, rest = request.query.get("since", "0").partition(".")
        since = int(seconds) * 10**9 + int(rest or 0)
        pending = [event for event in self.events if event["timeNano"] >= since]
        broken = self._broken
        while not broken.is_set():
            self._new_event.clear()
            sent_count = len(self.events)
            for event in pending:
                await response.write(json.dumps(event).encode() + b"\n")
            self.replayed.set()
            waits = [asyncio.create_task(one.wait()) for one in (self._new_event, broken)]
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            for wait in waits:
                wait.cancel()
            if request.transport is None or request.transport.is_closing():
                break
            pending = self.events[sent_count:]
        return response

    def _lookup(self, path: str, words: list[str]) -> Any:
        if path == "images/json":
            return self.image_listing
        if path == "system/df":
            lately = datetime.now(UTC).isoformat().replace("+00:00", "Z")
            cache = (
                {"ID": "old", "Size": 5, "LastUsedAt": "2020-01-01T08:00:00.123456789Z"},
                {"ID": "never", "Size": 1, "LastUsedAt": None},
                {"ID": "fresh", "Size": 9, "LastUsedAt": lately},
                {"ID": "busy", "Size": 7, "InUse": True},
            )
            return {"BuildCache": cache}
        if words[0] == "images" and words[-1] == "history":
            return [self.histories.get(words[1], {"Comment": "buildkit.dockerfile.v0"})]
        found = super()._lookup(path, words)
        if words[0] == "images":
            for item in self.image_listing:
                if words[1] in (item["Id"], *item["RepoTags"], *item["RepoDigests"]):
                    names = {key: item[key] for key in ("Id", "RepoTags", "RepoDigests")}
                    return {**names, "Parent": item["ParentId"], **(found or {})}
        return found

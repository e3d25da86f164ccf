"""Serve the dashboard's files from memory, so that no request waits for a disk or a thread."""

from functools import partial
from pathlib import Path

from aiohttp import web

from evictd.interfaces.gateway.routing import Access, Call, Route

DIRECTORY = Path(__file__).with_name("dashboard")
MEDIA_TYPES = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}


def load_static_routes() -> list[Route]:
    """Return a route for each file. They are public, as the page asks for the token. Blocking."""
    return [
        Route(
            "GET",
            "/" if file.name == "index.html" else f"/dashboard/{file.name}",
            partial(_send, file.read_bytes(), media_type),
            media_type,
            access=Access.STATIC,
        )
        for file in DIRECTORY.glob("*")
        if (media_type := MEDIA_TYPES.get(file.suffix))
    ]


async def _send(content: bytes, media_type: str, _call: Call) -> web.Response:
    return web.Response(body=content, content_type=media_type, charset="utf-8")

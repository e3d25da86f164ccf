"""Tests for the webhook responder, with a local HTTP server and real time."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
from aiohttp import web

from evictd.responder import Responder
from evictd.testing import ResponderHarness, responder_harness
from evictd.workers.responder.hooks import remote_hooks
from evictd.workers.responder.hooks.remote_hooks import Webhook

NAME = "acme.io/hook"
Answer = Callable[[int], web.Response]


class Server:
    """Records request bodies and chooses each response by request number."""

    def __init__(self, answer: Answer) -> None:
        self._answer = answer
        self.notices: list[Any] = []
        self.url = ""

    @property
    def origin(self) -> str:
        return self.url.removesuffix("/drain")

    async def handle(self, request: web.Request) -> web.Response:
        assert request.headers["Content-Type"] == "application/json"
        self.notices.append(msgspec.json.decode(await request.read()))
        return self._answer(len(self.notices))


@asynccontextmanager
async def serving(answer: Answer) -> AsyncIterator[Server]:
    server = Server(answer)
    application = web.Application()
    handle: Callable[[web.Request], Awaitable[web.StreamResponse]] = server.handle
    application.router.add_post("/drain", handle)
    runner = web.AppRunner(application)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    server.url = f"http://127.0.0.1:{runner.addresses[0][1]}/drain"
    try:
        yield server
    finally:
        await runner.cleanup()


def responder(url: str, seconds: float = 30.0) -> Responder:
    hook = Webhook(url, timeout_seconds=seconds)
    return Responder(name=NAME, respond=hook.respond, restore=hook.restore)


async def final_message(harness: ResponderHarness) -> str:
    await harness.until(lambda: harness.state("web") in ("Completed", "Interrupted"), 20)
    return harness.reports("web")[-1].message


async def test_success_completes_with_body_as_message() -> None:
    async with serving(lambda _: web.Response(text="moved to edge-8")) as server:
        async with responder_harness(responder(server.url)) as harness:
            await harness.evict("web")
            assert await final_message(harness) == "moved to edge-8"
        (notice,) = server.notices
        assert (notice["node"], notice["state"], notice["resumed"]) == ("stage-1", "Active", False)
        assert notice["eviction"]["spec"]["target"]["pod"]["name"] == "web"


async def test_status_202_is_polled_again() -> None:
    def answer(number: int) -> web.Response:
        if number < 3:
            return web.Response(status=202, text=f"part {number}", headers={"Retry-After": "0"})
        return web.Response()

    async with serving(answer) as server, responder_harness(responder(server.url)) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "done"
        assert len({notice["eviction"]["metadata"]["uid"] for notice in server.notices}) == 1
        assert len(server.notices) == 3


async def test_other_status_is_reported_as_failure() -> None:
    for status in (302, 404, 500):

        def answer(_: int, status: int = status) -> web.Response:
            return web.Response(status=status, text="no", headers={"Location": "/other"})

        async with serving(answer) as server, responder_harness(responder(server.url)) as harness:
            await harness.evict("web")
            message = await final_message(harness)
            assert message == f"PeerError: {server.origin} returned HTTP {status}: no"
            assert len(server.notices) == 1


async def test_connection_error_is_reported_as_failure() -> None:
    async with responder_harness(responder("http://127.0.0.1:9/drain")) as harness:
        await harness.evict("web")
        assert (await final_message(harness)).startswith("PeerError: http://127.0.0.1:9: ")


async def test_url_secrets_never_appear_in_reports() -> None:

    def broken(_: int) -> web.Response:
        return web.Response(headers={"Content-Encoding": "gzip"}, body=b"\x1f\x8bno gzip")

    async with serving(broken) as server:
        with_login = server.url.replace("//", "//me:secret@")
        for url in (
            f"{with_login}/secret?token=secret",
            f"{with_login}?token=secret",
            "http://x@:9/secret",
        ):
            async with responder_harness(responder(url)) as harness:
                await harness.evict("web")
                message = await final_message(harness)
                assert message.startswith("PeerError: http://")
                assert "secret" not in message


async def test_timeout_is_reported_as_failure() -> None:
    def answer(_: int) -> web.Response:
        return web.Response(status=202, text="copying", headers={"Retry-After": "1"})

    async with serving(answer) as server, responder_harness(responder(server.url, 0.5)) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "TimeoutError: timed out after 0.5 s: copying"


async def test_withdrawal_posts_canceled_notice() -> None:
    async with (
        serving(lambda _: web.Response(status=202)) as server,
        responder_harness(responder(server.url)) as harness,
    ):
        await harness.evict("web")
        await harness.until(lambda: server.notices, 10)
        await harness.withdraw("web")
        await harness.until(lambda: len(server.notices) == 2, 10)
        assert [notice["state"] for notice in server.notices] == ["Active", "Canceled"]


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("7", 7),
        ("0", remote_hooks.RETRY_AFTER_SECONDS_MIN),
        ("9" * 5_000, remote_hooks.RETRY_AFTER_SECONDS_MAX),
        ("", remote_hooks.WEBHOOK_POLL_SECONDS),
        ("-1", remote_hooks.WEBHOOK_POLL_SECONDS),
        ("Mon, 30 Nov 2026 12:00:00 GMT", remote_hooks.WEBHOOK_POLL_SECONDS),
        ("\u00b2", remote_hooks.WEBHOOK_POLL_SECONDS),
    ],
)
def test_retry_after_is_parsed_and_clamped(header: str, seconds: float) -> None:
    answer: Any = web.Response(headers={"Retry-After": header})
    assert remote_hooks._retry_after_seconds(answer) == seconds


@asynccontextmanager
async def raw_server(answer: bytes) -> AsyncIterator[str]:
    """Yield the URL of a server that responds to every request with the given bytes."""

    async def reply(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    server = await asyncio.start_server(reply, "127.0.0.1", 0)
    async with server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/drain"


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (b"", "PeerError: "),
        (b"\x00\xff no HTTP\r\n\r\n", "PeerError: "),
        (b"HTTP/1.1 99999 OK\r\n\r\n", "PeerError: "),
        (b"HTTP/1.1 600 OK\r\nContent-Length: 2\r\n\r\nhi", "PeerError: "),
        (b"HTTP/1.1 200 OK\r\nContent-Length: -2\r\n\r\nhi", "PeerError: "),
        (b"HTTP/1.1 200 OK\r\nX: " + b"y" * 100_000 + b"\r\n\r\n", "PeerError: "),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n\xff\xfe", "\ufffd\ufffd"),
        (b"HTTP/1.1 200 OK\r\nContent-Type: a; charset=b\r\n\r\nhi", "hi"),
    ],
)
async def test_malformed_response_still_produces_final_message(answer: bytes, message: str) -> None:
    async with raw_server(answer) as url, responder_harness(responder(url)) as harness:
        await harness.evict("web")
        assert (await final_message(harness)).startswith(message)


async def test_chunked_reply_is_read_to_its_end() -> None:
    async def chunks() -> AsyncIterator[bytes]:
        for chunk in (b"moved ", b"to ", b"edge-8"):
            yield chunk
            await asyncio.sleep(0.02)

    async with (
        serving(lambda _: web.Response(body=chunks())) as server,
        responder_harness(responder(server.url)) as harness,
    ):
        await harness.evict("web")
        assert await final_message(harness) == "moved to edge-8"

"""The lab's client that counts failed requests."""

import json

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from lab.programs.probe import probe


async def test_client_tells_errors_from_answers_of_the_wrong_service(capsys):
    async def respond(request):
        return web.Response(text="web", status=502 if request.path == "/search/" else 200)

    async with RawTestServer(respond) as server:
        await probe({name: f"{server.port}/{name}/" for name in ("web", "api", "search")}, None)
    _time, failed, misdirected = json.loads(capsys.readouterr().out)
    assert (failed, misdirected) == (["api", "search"], ["api"])

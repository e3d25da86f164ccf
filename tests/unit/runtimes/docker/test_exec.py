"""Exec behind a restrictive proxy, during a restart, and without an engine."""

from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from tests.unit.responder.factories import make_work

from evictd.core.errors import HostError, PeerError
from evictd.runtimes.docker.exec import ExecEngine
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerState
from evictd.workers.responder.hooks.command_hook import NO_CONTAINER
from evictd.workers.responder.hooks.container_exec import ContainerCommand, find_container


@pytest.mark.parametrize(
    ("status", "error"), [(403, "the socket proxy must allow POST"), (201, "stopped or restarted")]
)
async def test_command_is_not_started(status: int, error: str) -> None:
    posted = []

    async def handle(request: web.BaseRequest) -> web.Response:
        if request.path.endswith("/version"):
            return web.json_response({"ApiVersion": "1.43"})
        if request.method == "GET":
            return web.json_response({"Id": "c", "State": {"Running": True, "StartedAt": "2"}})
        posted.append(request.url.name)
        if status == 403:
            return web.Response(status=status, text="Forbidden")
        return web.json_response({"Id": "e"}, status=status)

    container = ContainerDetails(
        id="c", state=ContainerState(reported_running=True, started_at="1")
    )
    async with RawTestServer(handle) as server:
        engine = ExecEngine(f"tcp://127.0.0.1:{server.port}")
        with pytest.raises(PeerError, match=error):
            await engine.execute(container, ["true"], {}, lambda _: None)
        await engine.close()
    assert posted == ["exec"]


async def test_exec_without_an_engine_names_the_setting() -> None:
    with pytest.raises(HostError, match="DOCKER_HOST"):
        await ContainerCommand(["true"], None, timeout_seconds=5).respond(make_work("web"))


async def test_unreachable_engine_does_not_fail_a_host_command(tmp_path: Path) -> None:
    assert await find_container(f"unix://{tmp_path}/absent", make_work("web").pod) == NO_CONTAINER

"""Real sockets behind a written mount table. The lab's test_engine_restart.py has real mounts."""

import os
import socket
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import anyio
import pytest
from aiohttp import web

from evictd.app.engine_name import engine_name
from evictd.core.errors import PeerError
from evictd.runtimes import engine_socket
from evictd.runtimes.docker import Engine, connection_monitor
from evictd.system.concurrency import in_thread

OWN_ID = "a" * 64


@pytest.fixture
def root(monkeypatch):
    """Mount the removed /run/engine.sock at `mounted`, /run at `run`, and a disk at `disk`."""
    descriptors = {}
    with TemporaryDirectory() as name, socket.socket(socket.AF_UNIX) as dead:
        root = Path(name)
        dead.bind(f"{root}/mounted")
        (root / "run").mkdir()
        (root / "disk").mkdir()
        (root / "mountinfo").write_text(
            f"1 0 8:1 /containers/{OWN_ID}/hosts /etc/hosts rw - ext4 /dev/sda1 rw\n"
            f"2 0 8:1 / {root}/disk ro - ext4 /dev/sda1 rw\n"
            f"3 0 0:25 / {root}/run ro - tmpfs tmpfs rw\n"
            f"4 0 0:25 /engine.sock//deleted {root}/mounted rw - tmpfs tmpfs rw\n"
        )
        monkeypatch.setattr(engine_socket, "OWN_PROCESS", root)
        monkeypatch.setattr(engine_socket, "_descriptors", descriptors)
        yield root
    for descriptor in descriptors.values():
        os.close(descriptor)


@pytest.fixture
async def engine(root):
    client = Engine(f"unix://{root}/mounted")
    yield client
    await client.close()


@asynccontextmanager
async def serve(path, name, container_id=OWN_ID):
    """Answer as an engine with one container, and yield the requested paths."""
    paths = []

    async def answer(request):
        paths.append(request.path)
        is_unknown = "/containers/" in request.path and container_id not in request.path
        body = {"Name": name, "ApiVersion": "1.41"}
        return web.json_response(body, status=404 if is_unknown else 200)

    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    await web.SockSite(runner, listener).start()
    try:
        yield paths
    finally:
        await runner.cleanup()
        await anyio.Path(path).unlink(missing_ok=True)


async def test_client_follows_every_restart(root, engine):
    for name in ("first", "second"):
        async with serve(root / "run/engine.sock", name):
            assert (await engine.information()).name == name
            assert await in_thread(partial(engine_name, engine.address)) == name
        with pytest.raises(PeerError, match="restart evictd's containers"):
            await engine.information()


@pytest.mark.parametrize("path", ["run/docker.sock", "disk/engine.sock"])
async def test_no_other_socket_is_tried_even_if_it_leads_to_the_same_engine(root, engine, path):
    async with serve(root / path, "unproxied") as requests:
        with pytest.raises(PeerError, match="no new one is visible"):
            await engine.information()
        await anyio.Path(root / "run/engine.sock").symlink_to(root / path)
        with pytest.raises(PeerError, match="cannot replace it"):
            await engine.information()
    assert requests == []


async def test_another_engine_cannot_take_the_place_of_a_successor(root, engine):
    async with serve(root / "run/engine.sock", "own"):
        await engine.information()
    async with serve(root / "run/engine.sock", "other", "b" * 64) as requests:
        with pytest.raises(PeerError, match="does not know this container"):
            await engine.information()
    assert set(requests) == {f"/containers/{OWN_ID}/json"}


async def test_monitor_reports_a_proxy_that_is_gone(monkeypatch):
    monkeypatch.setattr(connection_monitor, "CHECK_SECONDS", 0.01)
    with socket.socket() as closed, anyio.fail_after(30):
        closed.bind(("127.0.0.1", 0))
        address = f"tcp://127.0.0.1:{closed.getsockname()[1]}"
        async with connection_monitor.monitor_connection(address) as find_fault:
            while not find_fault():  # noqa: ASYNC110 - the monitor has no event
                await anyio.sleep(0.01)
            assert "recreate its socket proxy" in find_fault().message

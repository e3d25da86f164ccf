"""The event filters on real engines, directly and through the socket proxy."""

import re
import socketserver
import threading
import time
from contextlib import aclosing, contextmanager

import anyio
import pytest

from evictd.runtimes.docker import Engine
from evictd.runtimes.docker.event_filters import CONTAINER_CHANGES
from evictd.runtimes.docker.reclaim.image_usage import DOCKER_ACTIONS
from lab.engine.socket_proxy import serve
from lab.paths import ROOT
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(900)  # the first run makes the base image


@contextmanager
def run_proxy(engine):
    """Serve the shipped rule for the collector, and yield the address."""
    rule = re.findall(r"-allowGET=(.*)", (ROOT / "deploy/compose.socket-proxy.yml").read_text())[0]

    def handle(client, *_):
        serve(client, {"GET": re.compile(rule)}, str(engine.socket))

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handle) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"tcp://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def run_lifecycle(engine):
    """Change a container in every way, and remove it last."""
    docker = engine.docker
    health = ("--health-cmd=true", "--health-interval=2s")
    docker("run", "--detach", "--name=old", *health, engine.image, "sleep", "600")
    docker("rename", "old", "web")
    until(
        "it is healthy",
        lambda: docker("ps", "--quiet", "--filter=health=healthy"),
        poll_seconds=0.5,
    )
    docker("update", "--memory=32m", "--memory-swap=32m", "web")
    docker("exec", "web", "sh", "-c", "python3 -c 'b\"x\" * (64 << 20)' || true")
    docker("pause", "web")
    docker("unpause", "web")
    docker("restart", "-t0", "web")
    docker("stop", "-t0", "web")
    docker("tag", engine.image, "copy")
    docker("rm", "web")


async def replay(address, since, **filters):
    """Return the actions up to the container's removal, without their details."""
    engine = Engine(address)
    actions = []
    try:
        async with aclosing(engine.events(since, **filters)) as events:
            while "destroy" not in actions:
                with anyio.fail_after(60):
                    actions.append((await anext(events)).action.partition(":")[0])
    finally:
        await engine.close()
    return actions


@pytest.fixture(params=["docker_engine", "recent_engine"])
def history(request):
    engine = request.getfixturevalue(request.param)
    since = time.time_ns()
    run_lifecycle(engine)
    with run_proxy(engine) as proxy:
        yield engine, proxy, since


async def test_filters_drop_only_the_events_of_executed_commands(history):
    engine, proxy, since = history
    changes = await replay(engine.host, since)
    uses = await replay(engine.host, since, images=True)
    assert {*CONTAINER_CHANGES, "exec_start"} <= set(changes)
    assert {"tag", "exec_die"} <= set(uses)
    for address in (engine.host, proxy):
        filtered = await replay(address, since, actions=CONTAINER_CHANGES)
        assert filtered == [name for name in changes if not name.startswith("exec_")]
        filtered = await replay(address, since, images=True, actions=DOCKER_ACTIONS)
        assert filtered == [name for name in uses if name not in ("exec_create", "exec_start")]

"""Command responders against a real Docker Engine."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from msgspec import structs
from tests.unit.responder.factories import make_work

from evictd.core.errors import EvictdError, HostError
from evictd.runtimes import instance_uid
from evictd.system.concurrency import in_thread
from evictd.workers.responder.hooks.command_hook import LINE_BYTES_MAX
from evictd.workers.responder.hooks.from_config import build_responders
from evictd_schemas import EvictionSpec, PodTarget, Target
from evictd_schemas.configuration import ConfiguredResponder
from lab.docker_engine import DockerEngine


@dataclass(frozen=True, kw_only=True)
class Service:
    engine: DockerEngine
    id: str
    uid: str

    async def respond(self, pod: str = "web", **settings: Any) -> str | None:
        entry = ConfiguredResponder(name="acme.io/drain", **settings)
        (responder,) = build_responders([entry], self.engine.host)
        work = make_work(pod)
        spec = EvictionSpec(target=Target(pod=PodTarget(name=pod, uid=self.uid)))
        work.eviction = structs.replace(work.eviction, spec=spec)
        return await responder.respond(work)


@pytest.fixture
def web(docker_engine: DockerEngine) -> Iterator[Service]:
    labels = ("project=shop", "service=web", "container-number=1")
    container_id = docker_engine.docker(
        *("run", "--detach", "--name=shop-web-1", "--hostname=inside", "--network=none"),
        *(f"--label=com.docker.compose.{label}" for label in labels),
        *(docker_engine.image, "sleep", "120"),
    ).strip()
    start = docker_engine.docker("inspect", "--format={{.State.StartedAt}}", container_id).strip()
    yield Service(engine=docker_engine, id=container_id, uid=instance_uid(container_id, start))
    docker_engine.docker("rm", "--force", container_id)


async def test_commands_reach_the_container(web: Service) -> None:
    script = ("sh", "-c", 'echo "$EVICTION_CONTAINER_NAME $EVICTION_CONTAINER_ID"')
    assert await web.respond(command=script) == f"shop-web-1 {web.id}"
    assert await web.respond(exec=script) == f"shop-web-1 {web.id}"
    assert await web.respond("name-before-scaling", exec=("cat", "/etc/hostname")) == "inside"
    assert await web.respond(exec=("echo", "$HOME; ü")) == "$HOME; ü"


async def test_output_is_bounded(web: Service) -> None:
    script = "seq 500000; head -c 5000000 /dev/zero | tr '\\0' x"
    assert await web.respond(exec=("sh", "-c", script)) == "x" * LINE_BYTES_MAX


async def test_failures_name_their_cause(web: Service) -> None:
    with pytest.raises(HostError, match="sh exited with 3: disk full"):
        await web.respond(exec=("sh", "-c", "echo disk full >&2; exec >&- 2>&-; sleep 1; exit 3"))
    with pytest.raises(EvictdError, match="not found"):
        await web.respond(exec=("no-such-program",))
    with pytest.raises(TimeoutError, match="timed out after 1 s"):
        await web.respond(exec=("sleep", "60"), timeout_seconds=1)


async def test_restarted_container_is_left_alone(web: Service) -> None:
    await in_thread(lambda: web.engine.docker("restart", "-t", "0", web.id))
    with pytest.raises(HostError, match="has no running container with UID"):
        await web.respond(exec=("true",))
    assert await web.respond(command=("sh", "-c", 'echo "[$EVICTION_CONTAINER_ID]"')) == "[]"

"""The shipped Compose files on engines that are configured differently from the default."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.compose_stack import COMPOSE, FULL, TOPICS, WITH_PROXY, ComposeStack, build_stack
from lab.docker_engine import PREPARATION_SECONDS, make_engine
from lab.observations import NODE, OTHERS, observation

pytestmark = pytest.mark.timeout(180, func_only=True)

IMAGES = ("evictd:local", "eclipse-mosquitto:2.1.4-alpine", "wollomatic/socket-proxy:1.14.0")


@pytest.fixture(scope="module")
def remapped(
    docker_engine: Any, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ComposeStack]:
    """The stack on an engine with userns-remap.

    Its images are copied from the ordinary engine, because a lab build needs the host's network,
    which a remapped engine refuses.
    """
    build_stack(docker_engine)
    archive = tmp_path_factory.mktemp("images") / "images.tar"
    with make_engine(ENGINE_REMAP="1") as engine:
        docker_engine.docker("save", f"--output={archive}", *IMAGES, seconds=PREPARATION_SECONDS)
        engine.docker("load", f"--input={archive}", seconds=PREPARATION_SECONDS)
        archive.unlink()
        assert "userns" in engine.docker("info", "--format={{.SecurityOptions}}")
        yield ComposeStack(engine=engine, variables={"DOCKER_SOCKET": str(engine.socket)})


@pytest.mark.parametrize(
    ("files", "tool"),
    [(FULL, "Compose v2"), (WITH_PROXY, "docker-compose 1.29")],
    ids=["full", "proxy"],
)
def test_stack_evicts_and_stores_its_state_with_userns_remap(
    remapped: ComposeStack, files: tuple[str, ...], tool: str, tmp_path: Path
) -> None:
    stack = replace(remapped, files=files, tool=COMPOSE[tool])
    with stack.up() as running, running.subscribe(tmp_path) as reasons:
        running.publish(f"{TOPICS}/{NODE}/observation", observation())
        running.until("the eviction starts", lambda: "ResponderActive" in reasons())
        running.publish(f"{TOPICS}/{NODE}/observation", observation(*OTHERS, mebibytes=912))
        running.until("the eviction completes", lambda: "Evicted" in reasons())
        assert "shop/web" in running.compose("run", "--rm", "-T", "cli", "history")
        states = dict.fromkeys(running.workers, "/var/lib/evictd") | {"bus": "/mosquitto/data"}
        for service, directory in states.items():
            described = running.inspect(service)
            running.engine.docker("exec", described["Id"], "touch", f"{directory}/written")
            assert described["RestartCount"] == 0, service
            assert has_no_new_privs(described), service


def has_no_new_privs(container: dict[str, Any]) -> bool:
    """Return whether the container's program, which may run under an init, has the flag."""
    pid = container["State"]["Pid"]
    if container["HostConfig"].get("Init") and container["HostConfig"]["PidMode"] != "host":
        pid = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0]
    return "NoNewPrivs:\t1" in Path(f"/proc/{pid}/status").read_text()


@pytest.mark.parametrize("tool", COMPOSE.values(), ids=COMPOSE)
def test_workers_behind_the_socket_proxy_keep_apparmor(
    docker_engine: Any, tool: tuple[str, ...]
) -> None:
    """The engine applies the last of several profiles."""
    stack = ComposeStack(engine=docker_engine, variables={}, tool=tool, files=WITH_PROXY)
    merged = yaml.safe_load(stack.compose("config"))["services"]
    for service in ("collector", "responder"):
        profiles = re.findall(r"apparmor[:=]([\w-]+)", str(merged[service]["security_opt"]))
        assert profiles[-1] == "docker-default"

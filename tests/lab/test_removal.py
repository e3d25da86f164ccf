"""Paste the manual's backup and removal commands into the directory of another Compose project."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import IDLE
from tests.lab.installer import BUILT_IMAGE, Operator, load_built_image, prepare_operator

from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

GUIDE = "docs/operating/protect-your-first-host.md"


def find_block(page: str, containing: str) -> str:
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    (block,) = (block for block in blocks if containing in block)
    return str(block)


def paste(operator: Operator, commands: str) -> str:
    """Run on after errors, and with another home directory than the installer's, as after sudo."""
    return operator.run(f"cd ~/user/blog; HOME=~/user; set +e\n{commands}")


def list_volumes(operator: Operator) -> list[str]:
    return list(operator.host.engine.docker("volume", "ls", "--quiet").split())


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    load_built_image(docker_engine)
    return docker_engine


@pytest.fixture
def operator(engine: Any, tmp_path: Path) -> Iterator[Operator]:
    """Run the project `blog`, and check afterwards that nothing of it has changed."""
    blog = tmp_path / "user/blog"
    blog.mkdir(parents=True)
    service = {"image": engine.image, "command": ["sh", "-c", IDLE], "network_mode": "none"}
    project = {
        "services": {"db": service | {"volumes": ["data:/data"]}},
        "volumes": {"data": {"name": "blog-data"}},
    }
    (blog / "docker-compose.yml").write_text(yaml.safe_dump(project))
    (blog / ".env").write_text("COMPOSE_PROJECT_NAME=blog\nCOMPOSE_FILE=docker-compose.yml\n")
    describe = (
        "ls -A; docker inspect --format '{{.Id}} {{.State.StartedAt}}' blog-db-1;"
        " docker exec blog-db-1 ls /data/rows"
    )
    with prepare_operator(engine, tmp_path) as operator:
        paste(operator, "docker compose up -d && docker exec blog-db-1 touch /data/rows")
        before = paste(operator, describe)
        yield operator
        assert paste(operator, describe) == before


def test_single_container_is_saved_restored_and_removed(operator: Operator) -> None:
    operator.run("./install && ./install --act")
    operator.stop_worker()
    state, archive = operator.describe_state(), operator.home / "user/evictd-state.tar.gz"
    paste(operator, find_block(GUIDE, ">~/evictd-state"))
    assert archive.stat().st_mode & 0o777 == 0o600
    saved, restore = archive.read_bytes(), find_block(GUIDE, "<~/evictd-state")
    operator.run("docker exec evictd touch /var/lib/evictd/newer")

    for content in (b"", saved[:-100], saved):
        archive.write_bytes(content)
        paste(operator, restore)
        is_kept = "newer" in operator.run("docker exec evictd ls /var/lib/evictd")
        assert (is_kept, operator.describe_state()) == (content != saved, state)

    paste(operator, find_block(GUIDE, "restore --all"))
    assert "evictd" not in operator.run("docker ps --all --format '{{.Names}}'")
    assert list_volumes(operator) == ["blog-data"]


def test_compose_stack_is_removed(operator: Operator) -> None:
    checkout = operator.home / "evictd"
    operator.run(f"cp -r . {checkout}")
    settings = f"DOCKER_SOCKET={operator.host.engine.socket}\nEVICTD_IMAGE={BUILT_IMAGE}\n"
    (checkout / ".env").write_text(settings)
    (short,) = re.findall(r"`(docker compose [^`]*down[^`]*)`", (ROOT / "README.md").read_text())
    block = find_block("docs/deployments/the-compose-stack.md", "restore --all")
    paste(operator, block)  # with the placeholder
    for commands in (short, block.replace("/path/to/evictd", str(checkout))):
        operator.run(f"cd {checkout}; docker compose up --detach --no-build")
        paste(operator, commands)
        assert "evictd" not in operator.run("docker ps --all --format '{{.Names}}'")
        assert list_volumes(operator) == ["blog-data"]

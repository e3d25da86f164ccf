"""Paste the manual's backup and removal commands into the directory of another Compose project."""

import re
from collections.abc import Iterator
from typing import Any

import pytest
from tests.lab.accounts import Account
from tests.lab.installer import BUILT_IMAGE, Operator, load_built_image, prepare_account
from tests.lab.other_project import adapt, run_blog, write_blog

from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

GUIDE = "docs/operating/protect-your-first-host.md"
BACKUP = "docs/reference/operations.md"


def find_block(page: str, containing: str) -> str:
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    (block,) = (block for block in blocks if containing in block)
    return str(block)


def paste(operator: Operator, commands: str) -> str:
    """Run on after errors, as a terminal does."""
    return operator.run(f"set +e; {adapt(commands, Account.SUDO)}")


def list_volumes(operator: Operator) -> list[str]:
    return sorted(operator.host.engine.docker("volume", "ls", "--quiet").split())


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    load_built_image(docker_engine)
    return docker_engine


@pytest.fixture
def operator(engine: Any) -> Iterator[Operator]:
    """Use sudo, so that the installation is out of reach. `test_first_host` has every account."""
    with prepare_account(engine, Account.SUDO) as operator:
        write_blog(operator)
        with run_blog(operator):
            yield operator


def test_single_container_is_saved_restored_and_removed(operator: Operator) -> None:
    paste(operator, "./install && ./install --act")
    operator.stop_worker()
    state, archive = operator.describe_state(), operator.home / "evictd-state.tar.gz"
    paste(operator, find_block(BACKUP, ">~/evictd-state"))
    assert archive.stat().st_mode & 0o777 == 0o600
    saved, restore = archive.read_bytes(), find_block(BACKUP, "<~/evictd-state")
    operator.run("sudo docker exec evictd touch /var/lib/evictd/newer")

    for content in (b"", saved[:-100], saved):
        archive.write_bytes(content)
        paste(operator, restore)
        is_kept = "newer" in operator.run("sudo docker exec evictd ls /var/lib/evictd")
        assert (is_kept, operator.describe_state()) == (content != saved, state)

    paste(operator, find_block(GUIDE, "--uninstall"))
    assert "evictd" not in operator.run("sudo docker ps --all --format '{{.Names}}'")
    assert list_volumes(operator) == ["blog-data", "evictd-state"]


def test_compose_stack_is_removed(operator: Operator) -> None:
    checkout = operator.home / "evictd"
    operator.run(f"cp -r . {checkout}")
    settings = f"DOCKER_SOCKET={operator.host.engine.socket}\nEVICTD_IMAGE={BUILT_IMAGE}\n"
    (checkout / ".env").write_text(settings)
    (short,) = re.findall(r"`(docker compose [^`]*down[^`]*)`", (ROOT / "README.md").read_text())
    block = find_block("docs/deployments/the-compose-stack.md", "restore --all")
    paste(operator, block)  # with the placeholder
    for commands in (short, block.replace("/path/to/evictd", str(checkout))):
        operator.run(f"cd {checkout}; sudo docker compose up --detach --no-build")
        paste(operator, commands)
        assert "evictd" not in operator.run("sudo docker ps --all --format '{{.Names}}'")
        assert list_volumes(operator) == ["blog-data"]

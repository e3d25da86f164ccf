"""The Compose project `blog`, in whose directory an operator pastes the manual's commands."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

import yaml
from tests.lab.accounts import Account
from tests.lab.compose_checkout import IDLE
from tests.lab.installer import Operator

COMMAND = re.compile(r"(^ *|&& )(?=(?:\./install|evictd|docker)\s)", re.MULTILINE)


def adapt(commands: str, account: Account) -> str:
    """Add sudo as the guide says, and name the checkout for the commands that belong there."""
    if account is Account.SUDO:
        commands = COMMAND.sub(r"\1sudo ", commands)
    commands = commands.replace("./install", "~/clone/install")
    return "cd ~/blog\n" + commands.replace("git pull", "git -C ~/clone pull")


def write_blog(operator: Operator) -> None:
    operator.run("mkdir ~/blog")
    blog = operator.home / "blog"
    service = {
        "image": operator.host.engine.image,
        "command": ["sh", "-c", IDLE],
        "network_mode": "none",
        "volumes": ["data:/data"],
    }
    project = {"services": {"db": service}, "volumes": {"data": {"name": "blog-data"}}}
    (blog / "docker-compose.yml").write_text(yaml.safe_dump(project))
    (blog / ".env").write_text("COMPOSE_PROJECT_NAME=blog\nCOMPOSE_FILE=docker-compose.yml\n")


@contextmanager
def run_blog(operator: Operator) -> Iterator[None]:
    """Start the project, and check afterwards that nothing of it has changed."""

    def run(script: str) -> str:
        return str(operator.host.engine.run("sh", "-ec", script, directory=operator.home / "blog"))

    describe = (
        "cksum $(ls -A); docker inspect --format '{{.Id}} {{.State.StartedAt}}' blog-db-1;"
        " docker exec blog-db-1 ls /data/rows"
    )
    assert run("ls -A").split() == [".env", "docker-compose.yml"]
    run("docker compose up -d && docker exec blog-db-1 touch /data/rows")
    before = run(describe)
    yield
    assert run(describe) == before

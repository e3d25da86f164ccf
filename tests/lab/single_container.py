"""Run deploy/compose.single.yml as an operator would, pasted into a project of their own."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from tests.lab.compose_checkout import OWNER, call_gateway, copy_clients, run_on_host

from lab.compose_stack import ComposeStack
from lab.paths import ROOT

SINGLE = ROOT / "deploy/compose.single.yml"
CONNECT = "docker exec evictd evictd client-config -o script | sh"


def find_example(text: str, containing: str) -> str:
    """Return the first code block in the Markdown `text` that has the string `containing`."""
    blocks = re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    return str(next(block for block in blocks if containing in block))


@dataclass(frozen=True, kw_only=True)
class SingleContainer(ComposeStack):
    """An operator's Compose project that includes the service `evictd`."""

    files: tuple[str, ...] = ("compose.yml",)
    project: str = "shop"

    @property
    def configuration(self) -> Path:
        return self.checkout / "evictd-config/evictd.yaml"

    def evictd(self, *arguments: str) -> str:
        return str(self.engine.docker("exec", "evictd", "evictd", *arguments, seconds=120))

    def call_gateway(self, path: str) -> str:
        return call_gateway(self, self.evictd("sign-in", "--token"), path)

    def wait_until_healthy(self) -> None:
        self.evictd("wait", "--timeout=110s")

    def restart(self) -> None:
        self.engine.docker("restart", "evictd")
        self.wait_until_healthy()

    def retained(self, topic_filter: str) -> dict[str, Any] | None:
        text = run_on_host(self, f"{ROOT}/sub -C 1 -W 2 -t '{topic_filter}' || true")
        return dict(yaml.safe_load(text)) if text.strip() else None

    def configure(self, **settings: Any) -> None:
        """Add settings to the file, as with an editor."""
        document = yaml.safe_load(self.configuration.read_text()) | settings
        self.configuration.write_text(yaml.safe_dump(document))

    @contextmanager
    def edit_service(self) -> Iterator[dict[str, Any]]:
        """Yield the service's definition, and then recreate the container with its changes."""
        file = self.checkout / self.files[0]
        document = yaml.safe_load(file.read_text())
        yield document["services"]["evictd"]
        file.write_text(yaml.safe_dump(document))
        self.compose("up", "-d")
        self.wait_until_healthy()

    def read_log(self) -> str:
        return self.attempt("docker", "logs", "evictd").stderr


@contextmanager
def run_single_container(
    built: ComposeStack, directory: Path, services: dict[str, Any], definition: Path = SINGLE
) -> Iterator[SingleContainer]:
    """Start evictd and `services` as one project."""
    document = yaml.safe_load(definition.read_text())
    document["services"] |= services
    (directory / "compose.yml").write_text(yaml.safe_dump(document))
    (directory / "evictd-config").mkdir(exist_ok=True)
    os.chown(directory / "evictd-config", OWNER, OWNER)
    data_root = built.engine.docker("info", "--format={{.DockerRootDir}}").strip()
    variables = {
        "XDG_CONFIG_HOME": str(directory / "clients"),
        "DOCKER_CONTAINERS": f"{data_root}/containers",
        **built.variables,
    }
    copy_clients(directory)
    project = SingleContainer(
        engine=built.engine, variables=variables, tool=built.tool, checkout=directory
    )
    with project.up():
        yield project

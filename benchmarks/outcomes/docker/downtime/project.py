"""Run the Compose project behind nginx, on the project's default bridge network."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.container_events import CONTAINER_LOG, WATCH_CONTAINERS
from benchmarks.outcomes.docker.downtime.logs import SERVICES_LOG
from benchmarks.outcomes.docker.downtime.policies import Policy
from benchmarks.outcomes.docker.downtime.services import NGINX, PROXY, Service
from benchmarks.outcomes.docker.names import FAULTS, PROJECT
from benchmarks.outcomes.runs import run_logged
from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine
from lab.paths import PROGRAMS
from lab.servers import IMAGE

NGINX_CONFIGURATION = """
error_log stderr;
events {}
http {
  access_log off;
  server {
    listen 80;
    %s
  }
}
"""


def name_container(service: str) -> str:
    return f"{PROJECT}-{service}-1"


@contextmanager
def run_project(
    engine: DockerEngine, services: Mapping[str, Service], policy: Policy, directory: Path
) -> Iterator[None]:
    """Start the containers, which end with the sandbox. Their logs go to `directory`."""
    (directory / FAULTS).mkdir()
    locations = (
        f"location /{name}/ {{ {service.location.format(name=name)} }}"
        for name, service in services.items()
        if service.location
    )
    (directory / "nginx.conf").write_text(NGINX_CONFIGURATION % "\n".join(locations))
    definitions = {
        name: {**_define(name, service), **policy.configure(service)}
        for name, service in {**services, PROXY: services.get(PROXY, NGINX)}.items()
    }
    file = directory / "compose.yml"
    file.write_text(json.dumps({"services": definitions}))
    stack = ComposeStack(engine=engine, variables={}, files=(str(file),), project=PROJECT)
    stack.compose("create")
    # One after another, so that every run has the same addresses, and nginx finds its upstreams.
    engine.docker("start", *map(name_container, definitions), seconds=120)
    try:
        with run_logged(WATCH_CONTAINERS, directory / CONTAINER_LOG, engine.environment):
            yield
    finally:
        (directory / SERVICES_LOG).write_text(stack.compose("logs", "--no-color", "--timestamps"))


def _define(name: str, service: Service) -> dict[str, object]:
    return {
        "image": IMAGE,
        "command": service.command,
        "restart": "unless-stopped",
        "environment": {"SERVICE": name},
        "working_dir": "/programs",
        "volumes": [
            f"{PROGRAMS}:/programs:ro",
            f"./{FAULTS}:/faults:ro",
            "./nginx.conf:/etc/nginx/nginx.conf:ro",
        ],
        **service.keys,
    }

"""Run a project with real nginx or a shared network, under the entries that `init` writes."""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from tests.lab.notification_receiver import receive_notifications
from tests.lab.projects import HOLD, Compose, Services, compose_project, wait_for_allocation
from tests.lab.single_container import run_single_container

from lab.compose_stack import ComposeStack
from lab.docker_engine import ENGINE_SCRIPT

PROJECT = "site"
IMAGES = ("nginx", "gluetun", "tailscale", "redis")
"""Names for the lab's Python image, by which evictd guesses a role."""
THRESHOLD_MIB = 300
LOWEST_MIB = 200
"""A leak ends here, so that the kernel kills nothing if evictd stops nothing."""
WORKER_MIB = 400
"""Enough for the worker to yield to a cause with `protect: true`."""
LEAK = """
import sys, time
held = []
for _ in range(int(sys.argv[1]) // 5):
    held.append(bytearray(5 << 20))
    time.sleep(5 / int(sys.argv[2]))
time.sleep(300)
"""
"""Allocates argv[1] MiB at argv[2] MiB per second."""
NGINX_CONFIGURATION = """
daemon off; events {}
http { access_log off; server { location / { proxy_pass http://web:8000; } } }
"""


def define_server(port: int, image: str = "python:3.15-slim", **keys: Any) -> dict[str, Any]:
    command = ["python3", "-m", "http.server", str(port)]
    return {"image": image, "command": command, "init": True, "restart": "unless-stopped", **keys}


def publish(*ports: int) -> list[str]:
    return [f"127.0.0.1:{port}:{port}" for port in ports]


WORKER = {"worker": define_server(0, command=["python3", "-c", HOLD, str(WORKER_MIB)], init=False)}
PROXIED = {
    "web": define_server(8000),
    "proxy": {
        "image": "nginx",
        "command": ["nginx"],
        "volumes": ["./nginx:/usr/sbin/nginx:ro", "./nginx.conf:/etc/nginx/nginx.conf:ro"],
        "tmpfs": ["/var/lib/nginx", "/var/log/nginx"],
        "ports": publish(80),
        "depends_on": ["web"],
    },
}
"""nginx has no restart policy, so only evictd can start it again."""


@dataclass(frozen=True, kw_only=True)
class Site:
    """`evictd` runs a command and returns its output."""

    host: ComposeStack
    compose: Compose
    evictd: Callable[..., str]
    read_notifications: Callable[[], str] = str

    def read_starts(self) -> dict[str, str]:
        """Return the start time of each running service."""
        containers = self.compose("ps", "--quiet").split()
        return {
            item["Config"]["Labels"]["com.docker.compose.service"]: item["State"]["StartedAt"]
            for item in json.loads(self.host.engine.docker("inspect", *containers))
            if item["State"]["Running"]
        }

    def list_interrupted(self, starts: dict[str, str]) -> set[str]:
        """Return the services that have stopped since `read_starts` returned `starts`."""
        return {name for name, _ in starts.items() - self.read_starts().items()}

    def wait_for_restart(self, starts: dict[str, str], *services: str) -> None:
        def have_restarted() -> bool:
            current = self.read_starts()
            return all(current.get(name, starts[name]) != starts[name] for name in services)

        self.host.until(f"{services} have restarted", have_restarted)

    def wait_for_answers(self, *ports: int) -> None:
        def has_answered(port: int) -> bool:
            request = ("curl", "--fail", "--max-time", "2", f"http://127.0.0.1:{port}/")
            return self.host.attempt(str(ENGINE_SCRIPT), "inside", *request).returncode == 0

        for port in ports:
            self.host.until(f"port {port} answers", partial(has_answered, port))

    def wait_for_notification(self, text: str) -> None:
        self.host.until(f"{text!r} is sent", lambda: text in self.read_notifications(), seconds=90)

    def measure_room(self) -> int:
        """Return how many MiB a leak may take."""
        signals = json.loads(self.evictd("get", "signals", "-o", "json"))
        (memory,) = [item for item in signals if item["signal"] == "memory.available"]
        return (int(memory["available"]) >> 20) - LOWEST_MIB

    def leak(self, service: str, mib: int = 0, mib_per_second: int = 60) -> None:
        """Start a leak in the service's container, by default of all the room."""
        arguments = (str(mib or self.measure_room()), str(mib_per_second))
        container = f"{PROJECT}-{service}-1"
        self.host.engine.docker("exec", "--detach", container, "python3", "-c", LEAK, *arguments)


@contextmanager
def run_project(engine: Any, directory: Path, services: Services) -> Iterator[Compose]:
    """Start the services that have no profile, and a worker that would be the first to yield."""
    for image in IMAGES:
        engine.docker("tag", engine.image, image)
    shutil.copy("/usr/sbin/nginx", directory)
    (directory / "nginx.conf").write_text(NGINX_CONFIGURATION)

    with compose_project(engine, PROJECT, directory, {**services, **WORKER}) as compose:
        try:
            compose("up", "--detach")
            wait_for_allocation(engine, f"{PROJECT}-worker-1", WORKER_MIB)
            yield compose
        finally:
            compose("--profile=later", "down", "--timeout=1")


def build_settings(engine: Any) -> dict[str, Any]:
    return {
        "mode": "act",
        "lastResort": "none",
        "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
        "sources": {"intervalSeconds": 1, "memory": {"cgroup": f"/{engine.cgroup}"}},
    }


@contextmanager
def run_site(built: ComposeStack, directory: Path, services: Services) -> Iterator[Site]:
    """Run the project beside the single container."""
    installation = directory / "installation"
    (installation / "evictd-config").mkdir(parents=True)

    with (
        run_project(built.engine, directory, services) as compose,
        receive_notifications(directory / "notifications", built) as (url, read_notifications),
    ):
        settings = build_settings(built.engine) | {"notifications": {"urls": [url]}}
        (installation / "evictd-config/evictd.yaml").write_text(json.dumps(settings))
        with run_single_container(built, installation, {}) as host:
            host.configure(**yaml.safe_load(host.evictd("init", "-")) | settings)
            host.evictd("reload")
            try:
                yield Site(
                    host=host,
                    compose=compose,
                    evictd=host.evictd,
                    read_notifications=read_notifications,
                )
            finally:
                (directory / "evictd.log").write_text(host.read_log())

"""The runtimes that a process loads for its worker roles."""

import subprocess
import sys
from socket import gethostname

import msgspec
import pytest

from evictd.app.bootstrap import ROLES, _uses_only_plain_http
from evictd.app.live_configuration import RULES_CACHE_MAX, LiveConfiguration
from evictd.app.runtimes import broker_units
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role

WEBHOOK = {"name": "acme.io/move", "webhook": "https://mover.acme.io/move"}
SCRIPT = """
import sys
from evictd.app.bootstrap import Application
from evictd.app.live_configuration import LiveConfiguration
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import (
    CgroupSource, DockerSource, RuntimeSources, Sources, SystemdSource
)
from evictd_schemas.topics import Role
runtimes = RuntimeSources(
    docker=DockerSource(enabled=True),
    cgroup=CgroupSource(parent="/pods"),
    systemd=SystemdSource(units=("batch-*",)),
)
configuration = Configuration(sources=Sources(runtimes=runtimes))
live = LiveConfiguration(configuration, "attic")
application = Application(live=live, roles=(Role(sys.argv[1]),))
found = application._create_runtimes()
print(*(runtime.name for runtime in found), "aiohttp" in sys.modules)
"""


@pytest.mark.parametrize(
    ("role", "printed"),
    [
        ("collector", "docker build cgroup systemd True"),
        ("evaluator", "False"),
        ("evictor", "False"),
        ("controller", "False"),
        ("responder", "docker build cgroup systemd True"),
    ],
)
def test_only_collector_and_responder_load_the_engine_client(role: str, printed: str) -> None:
    command = [sys.executable, "-c", SCRIPT, role]
    finished = subprocess.run(command, capture_output=True, text=True, check=True)
    assert finished.stdout.strip() == printed


@pytest.mark.parametrize(
    ("broker", "spared"),
    [
        ("mqtt://127.0.0.1:1883", True),
        ("mqtt://localhost:1883", True),
        (f"mqtt://{gethostname()}.example:1883", True),
        ("mqtt://bus.example:1883", False),
        ("owned:1883", False),
        (None, False),
    ],
)
def test_local_broker_unit_is_protected(broker: str | None, spared: bool) -> None:
    """A broker started by evictd runs in evictd's unit and needs no separate entry."""
    assert ("mosquitto*" in broker_units(Configuration(broker=broker))) is spared


def test_rules_of_invented_node_names_are_not_kept() -> None:
    configuration = Configuration(serve=("node-*",))
    rules = LiveConfiguration(configuration, "attic").rules_for
    first = rules("node-first")
    assert first is not None
    assert rules("node-first") is first
    for number in range(RULES_CACHE_MAX):
        rules(f"node-{number}")
    assert rules("node-first") is not first


@pytest.mark.parametrize(
    ("roles", "engine", "settings", "is_plain"),
    [
        (ROLES, "unix:///run/docker.sock", {}, True),
        (ROLES, "https://engine:2376", {}, False),
        (ROLES, "unix:///run/docker.sock", {"responders": [WEBHOOK]}, False),
        ((Role.GATEWAY,), "https://engine:2376", {"responders": [WEBHOOK]}, True),
        ((Role.EVALUATOR,), "unix:///run/docker.sock", {}, False),
    ],
)
def test_certificates_are_loaded_wherever_https_is_possible(
    monkeypatch: pytest.MonkeyPatch,
    roles: tuple[Role, ...],
    engine: str,
    settings: dict[str, object],
    is_plain: bool,
) -> None:
    monkeypatch.setenv("DOCKER_HOST", engine)
    assert _uses_only_plain_http(msgspec.convert(settings, Configuration), roles) is is_plain

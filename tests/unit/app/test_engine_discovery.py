"""Discovery of Docker, Podman and rootless engine sockets."""

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.sockets import bind

from evictd.app import host_discovery
from evictd.config import load_text
from evictd.runtimes import engine_mount
from evictd.runtimes.docker.connection_monitor import monitor_connection

Listen = Callable[[str], str]


@pytest.fixture
def listen(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Listen]:
    """Create engine sockets in a temporary directory and hide the host's real ones."""
    for variable in (*host_discovery.ADDRESS_VARIABLES, "XDG_RUNTIME_DIR"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setattr(host_discovery, "DOCKER_SOCKET", f"{tmp_path}/docker.sock")
    monkeypatch.setattr(host_discovery, "PODMAN_SOCKET", f"{tmp_path}/podman.sock")
    monkeypatch.setattr(host_discovery, "USER_RUNTIME_ROOT", tmp_path / "user")
    with ExitStack() as stack:

        def create(name: str) -> str:
            path = tmp_path / name
            bind(stack.enter_context(socket.socket(socket.AF_UNIX)), path)
            return str(path)

        yield create


def discover(text: str = "") -> str | None:
    """Return the engine address for the default socket or the given one."""
    path = text or host_discovery.DOCKER_SOCKET
    loaded = load_text(f"sources: {{runtimes: {{docker: {{socket: {path}}}}}}}", "f")
    return host_discovery.engine_address(loaded.configuration)


def test_docker_socket_is_preferred(listen: Listen) -> None:
    docker = listen("docker.sock")
    listen("podman.sock")
    assert discover() == f"unix://{docker}"


def test_podman_socket_is_the_fallback(
    listen: Listen, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The order is root's socket, the current user's, then other users'."""
    assert discover() is None
    other = listen("user/1001/podman/podman.sock")
    assert discover() == f"unix://{other}"
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "user" / "1002"))
    own = listen("user/1002/podman/podman.sock")
    assert discover() == f"unix://{own}"
    root = listen("podman.sock")
    assert discover() == f"unix://{root}"


def test_rootless_docker_is_found(
    listen: Listen, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "own"))
    assert discover() is None
    docker = listen("own/docker.sock")
    assert discover() == f"unix://{docker}"


def test_configured_socket_has_no_fallback(listen: Listen, tmp_path: Path) -> None:
    listen("podman.sock")
    assert discover(f"{tmp_path}/mine.sock") == f"unix://{tmp_path}/mine.sock"


def test_path_that_is_not_a_socket_is_ignored(listen: Listen, tmp_path: Path) -> None:
    (tmp_path / "docker.sock").mkdir()
    assert discover() is None
    podman = listen("podman.sock")
    assert discover() == f"unix://{podman}"


@pytest.mark.parametrize(
    ("docker", "container", "address"),
    [
        ("tcp://proxy:2375", "unix:///p.sock", "tcp://proxy:2375"),
        ("", "unix:///run/user/7/podman/podman.sock", "unix:///run/user/7/podman/podman.sock"),
        ("", "ssh://root@far/run/podman/podman.sock", None),
    ],
)
def test_docker_host_and_container_host_take_precedence(
    docker: str,
    container: str,
    address: str | None,
    listen: Listen,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An SSH address is ignored because it points to another host's workloads."""
    path = listen("docker.sock")
    monkeypatch.setenv("DOCKER_HOST", docker)
    monkeypatch.setenv("CONTAINER_HOST", container)
    assert discover() == (address or f"unix://{path}")


@pytest.mark.usefixtures("listen")
@pytest.mark.parametrize("create", [Path.mkdir, Path.touch])
def test_mount_that_is_no_socket_is_reported_at_once(
    create: Callable[[Path], None], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    path, table = tmp_path / "docker.sock", tmp_path / "mountinfo"
    create(path)
    assert discover() is None, "a stray file on a host is no sign of an engine"
    table.write_text(f"1 0 0:25 /docker.sock {path} rw - tmpfs tmpfs rw\n")
    monkeypatch.setattr(engine_mount, "MOUNT_TABLE", table)
    assert discover() == f"unix://{path}"

    async def read_first_status() -> str:
        async with monitor_connection(f"unix://{path}") as find_fault:
            assert find_fault().code == "EngineMount"
            return find_fault().message

    assert "is not a socket; set DOCKER_SOCKET" in asyncio.run(read_first_status())


@pytest.mark.usefixtures("listen")
def test_single_container_expects_an_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_mount, "SHIPPED_PATH", host_discovery.DOCKER_SOCKET)
    monkeypatch.setenv("EVICTD_SINGLE_CONTAINER", "true")
    assert "is not a socket" in engine_mount.explain_missing_socket(discover())

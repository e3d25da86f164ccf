"""Discover the local node name, host identity, engine socket and configuration file.

`evictd up` saves its configuration path in the state directory, so that later commands run without
`--config` read the same file.
"""

import os
import re
import socket
from collections.abc import Iterator, Mapping
from hashlib import blake2b
from pathlib import Path
from urllib.parse import urlsplit

import structlog

from evictd.core.errors import InputError
from evictd.runtimes import engine_mount
from evictd.runtimes.cgroup import mounts
from evictd.system.kernel_values import read_boot_id
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import DockerSource
from evictd_schemas.topics import segment_problem

ADDRESS_VARIABLES = ("DOCKER_HOST", "CONTAINER_HOST")
"""The environment variables used by Docker and Podman clients, in order of precedence."""
SUPPORTED_SCHEMES = frozenset({"unix", "tcp", "http", "https"})
"""Engine URL schemes that evictd can connect to directly; `ssh://` is not supported."""
DOCKER_SOCKET = DockerSource().socket
PODMAN_SOCKET = "/run/podman/podman.sock"
ROOTLESS_SOCKETS = ("docker.sock", "podman/podman.sock")
"""Socket paths of rootless engines, relative to the user's runtime directory."""
USER_RUNTIME_ROOT = Path("/run/user")
"""Contains each user's runtime directory. Root can also use the engine sockets there."""

CONTAINER_ID = re.compile(r"[0-9a-f]{12}([0-9a-f]{52})?")
"""Matches a container's default host name, which changes whenever it is recreated."""
SHARED_IDENTITY = Path("/run/node/machine-id")
"""The host ID that `evictd node-name --write` shares with the other evictd containers, which have
no persistent machine ID.
"""
MACHINE_ID_PATHS = (
    Path("/host/etc/machine-id"),  # as the single container sees it
    Path("/etc/machine-id"),
    Path("/var/lib/dbus/machine-id"),
    SHARED_IDENTITY,
)

log = structlog.get_logger(__name__)


def address_from_environment(environment: Mapping[str, str]) -> str | None:
    """Return the engine address from `DOCKER_HOST` or `CONTAINER_HOST`, if any.

    `CONTAINER_HOST` is skipped if evictd does not support its scheme.
    """
    candidates = ((name, environment.get(name, "")) for name in ADDRESS_VARIABLES)
    return next(
        (
            address
            for name, address in candidates
            if address
            and (name == ADDRESS_VARIABLES[0] or urlsplit(address).scheme in SUPPORTED_SCHEMES)
        ),
        None,
    )


def find_socket(configured: str, environment: Mapping[str, str]) -> str:
    """Return the configured engine socket, or a usable alternative if the default is unusable."""
    if configured != DOCKER_SOCKET or is_usable_socket(configured):
        return configured
    return next(filter(is_usable_socket, _alternative_sockets(environment)), configured)


def is_usable_socket(socket: str) -> bool:
    """Return whether the path is a socket that this process can read and write."""
    return os.access(socket, os.R_OK | os.W_OK) and Path(socket).is_socket()


def _alternative_sockets(environment: Mapping[str, str]) -> Iterator[str]:
    """Yield socket paths for rootful Podman, this user's engines, then other users' engines."""
    yield PODMAN_SOCKET
    if runtime_directory := environment.get("XDG_RUNTIME_DIR"):
        yield from (f"{runtime_directory}/{name}" for name in ROOTLESS_SOCKETS)
    for directory in sorted(USER_RUNTIME_ROOT.glob("*")):
        yield from (f"{directory}/{name}" for name in ROOTLESS_SOCKETS)


def local_node_name(configuration: Configuration) -> str:
    """Return the configured node name, else the engine's host name, else the local host name.

    Raises `InputError` if the name is invalid in an MQTT topic, or is a container ID, which would
    change whenever the container is recreated.
    """
    if configuration.node is not None:
        return configuration.node
    from evictd.app.engine_name import engine_name  # noqa: PLC0415 - its imports take 1 MiB

    address = engine_address(configuration)
    name = engine_name(address) or socket.gethostname()
    if CONTAINER_ID.fullmatch(name):
        if reason := engine_mount.explain_missing_socket(address):
            raise InputError(f"cannot reach the engine: {reason}; {engine_mount.REMEDY}")
        raise InputError(
            f"host name {name!r} is a container ID; set a stable node name with "
            "EVICTD_NODE or --node"
        )
    if (problem := segment_problem(name)) is not None:
        raise InputError(
            f"host name {name!r} is not a valid MQTT topic level ({problem}); set a node "
            "name with EVICTD_NODE or --node"
        )
    return name


def engine_address(configuration: Configuration) -> str | None:
    """Return the container engine's URL, or None if it is disabled or the host has none.

    `DOCKER_HOST` overrides the configured socket, as in other Docker clients. If the socket is left
    at its default, Podman and rootless sockets are also considered. An engine that a setting or a
    mount calls for is returned even without its socket, so that its absence is reported.
    """
    docker = configuration.sources.runtimes.docker
    if docker.enabled is False or configuration.sources.runtimes.kubernetes.enabled:
        return None
    if host := address_from_environment(os.environ):
        return host
    socket_path = find_socket(docker.socket, os.environ)
    exists = os.path.lexists(socket_path) and Path(socket_path).is_socket()
    address = f"unix://{socket_path}"
    is_configured = docker.enabled or docker.socket != DOCKER_SOCKET
    if exists or is_configured or engine_mount.explain_missing_socket(address):
        return address
    return None


def detect_engine(configuration: Configuration) -> str | None:
    """Return the URL of the engine that evictd finds by itself, or "" if it finds none.

    Returns None if a setting or a variable selects the engine, or disables it.
    """
    runtimes = configuration.sources.runtimes
    is_selected = runtimes.docker.socket != DOCKER_SOCKET or address_from_environment(os.environ)
    if is_selected or runtimes.docker.enabled is False or runtimes.kubernetes.enabled:
        return None
    return engine_address(configuration) or ""


def is_same_engine(first: str, second: str) -> bool:
    """Compare two results of `detect_engine`. Docker's socket may be a link to Podman's."""
    paths = (address.removeprefix("unix://") for address in (first, second))
    return len({path and os.path.realpath(path) for path in paths}) == 1


def host_identity() -> str:
    """Return a hash that distinguishes hosts with the same name without exposing the machine ID."""
    texts = ((mounts.try_read_text(path) or "").strip() for path in MACHINE_ID_PATHS)
    text = next(filter(None, texts), os.uname().nodename)
    return blake2b(f"evictd {text}".encode(), digest_size=8).hexdigest()


def boot_id() -> str | None:
    """Return the kernel's boot ID, or None if it cannot be read."""
    return read_boot_id(Path("/proc")) or None


def node_name_for_checks(configuration: Configuration) -> str:
    """Return the node name for diagnostics, falling back to the host name even if unstable."""
    try:
        return local_node_name(configuration)
    except InputError:
        return socket.gethostname()

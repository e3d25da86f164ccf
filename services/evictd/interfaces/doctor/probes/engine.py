"""Probe the container engine and its socket."""

import getpass
import grp
import os
import shutil
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from urllib.parse import urlsplit

import anyio

from evictd.app.host_discovery import engine_address
from evictd.app.runtimes import runtimes
from evictd.bus.broker.acl import USERS
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.errors import EvictdError
from evictd.interfaces.doctor.checks.engine import EngineFacts, SocketFacts
from evictd.interfaces.doctor.probes.engine_api import probe_engine
from evictd.runtimes import Listing
from evictd.runtimes.docker import DockerRuntime
from evictd.runtimes.engine_mount import explain_missing_socket
from evictd.runtimes.engine_socket import SocketLostError, find_successor
from evictd.system.concurrency import in_thread
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.decision import Mode

RESPONDER_LOGINS = frozenset({ALL, Role.RESPONDER.value})
COLLECTOR_LOGINS = frozenset({ALL, Role.COLLECTOR.value})
LIST_TIMEOUT_SECONDS = 5.0
"""Timeout for listing all containers, kept short because doctor is interactive."""


def needs_stop_permission(configuration: Configuration, container: str) -> bool:
    """Return whether the worker being diagnosed may have to stop workloads."""
    return _may_run_as(RESPONDER_LOGINS, configuration, container)


def needs_host_access(configuration: Configuration, container: str) -> bool:
    """Return whether the worker being diagnosed samples the host."""
    has_host_mounts = configuration.sources.proc_path != "/proc"
    return has_host_mounts or _may_run_as(COLLECTOR_LOGINS, configuration, container)


def _may_run_as(logins: frozenset[str], configuration: Configuration, container: str) -> bool:
    """Return whether a worker with one of these broker usernames may run in this environment.

    The username identifies the role only inside a container; on the host, any role may run.
    """
    login = configuration.broker_user
    return not container or login in logins or login not in USERS


def locate_engine(configuration: Configuration, rules: Rules, container: str) -> EngineFacts:
    """Find the engine's address and socket permissions without contacting it. Blocks on I/O."""
    docker = configuration.sources.runtimes.docker
    address = engine_address(configuration)
    socket = docker.socket if address is None else _socket_path(address)
    return EngineFacts(
        address=address,
        wanted=docker.enabled is True,
        disabled=docker.enabled is False,
        named="DOCKER_HOST" in os.environ,
        dangling=configuration.reclaim.dangling_images.enabled,
        images=configuration.reclaim.unused_images.enabled,
        containers=configuration.reclaim.dead_containers.enabled,
        socket=None if socket is None else probe_socket(Path(socket)),
        has_podman=shutil.which("podman") is not None,
        user=_current_user(),
        acts=rules.mode is Mode.ACT,
        stops=needs_stop_permission(configuration, container),
    )


async def query_engine(facts: EngineFacts) -> EngineFacts:
    """Probe the engine's API and return `facts` with the results added."""
    if facts.address is None:
        return facts
    probe = await probe_engine(
        facts.address, dangling=facts.dangling, images=facts.images, containers=facts.containers
    )
    return structs.replace(facts, probe=probe)


def _socket_path(address: str) -> str | None:
    """Return the path of a `unix://` address, or None for a network address."""
    parts = urlsplit(address)
    return parts.path if parts.scheme == "unix" else None


async def list_containers(configuration: Configuration) -> Listing | None:
    """List the engine's containers as the collector does; None if that fails."""
    if configuration.sources.runtimes.kubernetes.enabled:
        return None
    created = await in_thread(lambda: tuple(runtimes(configuration)))
    async with AsyncExitStack() as stack:
        for runtime in created:
            stack.push_async_callback(runtime.close)
        docker = next((item for item in created if isinstance(item, DockerRuntime)), None)
        if docker is None:
            return None
        with anyio.move_on_after(LIST_TIMEOUT_SECONDS), suppress(EvictdError):  # reported elsewhere
            return await docker.list()
    return None


def probe_socket(path: Path) -> SocketFacts:
    """Read the engine socket's group and whether this user can access it."""
    if reason := explain_missing_socket(f"unix://{path}"):
        return SocketFacts(path=str(path), mount_error=reason)
    try:
        group = grp.getgrgid(path.stat().st_gid).gr_name
    except KeyError:
        group = str(path.stat().st_gid)
    except PermissionError:
        return SocketFacts(path=str(path), exists=True)  # the directory is inaccessible
    except OSError:
        return SocketFacts(path=str(path))
    usable = os.access(path, os.R_OK | os.W_OK)
    facts = SocketFacts(path=str(path), exists=True, usable=usable, group=group)
    try:
        find_successor(str(path))
    except SocketLostError as error:
        return structs.replace(facts, loss=error.reason)
    return facts


def _current_user() -> str:
    """Return the current username, falling back to the numeric user ID."""
    try:
        return getpass.getuser()
    except KeyError, OSError:
        return f"user {os.geteuid()}"

"""Probe the MQTT broker, the container engine and the state published by running workers.

Inside a single worker's container, only the permissions and mounts of that role are required.
"""

import getpass
import grp
import os
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import anyio
from msgspec import structs

from evictd.app.broker_address_and_credentials import broker_address, state_directory_of
from evictd.app.host_discovery import engine_address
from evictd.app.runtimes import runtimes
from evictd.client import connect
from evictd.config import is_owned
from evictd.core.compiled_config import Mode, Rules
from evictd.core.errors import EvictdError
from evictd.doctor.checks.broker import BrokerFacts
from evictd.doctor.checks.engine import EngineFacts, SocketFacts
from evictd.doctor.checks.running_workers import StackFacts
from evictd.doctor.probes import processes
from evictd.doctor.probes.processes import BROKERS, Process, read_regular_file
from evictd.evictor.mode import find_configured_mode
from evictd.infra.broker import apparmor
from evictd.infra.broker.acl import USERS
from evictd.infra.broker.mosquitto import BrokerDirectory
from evictd.infra.bus.address import Address
from evictd.infra.bus.connection_check import probe_broker
from evictd.infra.bus.feature_check import probe_features
from evictd.infra.concurrency import in_thread
from evictd.runtimes import Listing
from evictd.runtimes.docker import DockerRuntime
from evictd.runtimes.docker.api_access_probe import probe_engine
from evictd.views.responders import responder_warnings
from evictd.views.status import list_serving_nodes
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ALL, Role

RESPONDER_LOGINS = frozenset({ALL, Role.RESPONDER.value})
COLLECTOR_LOGINS = frozenset({ALL, Role.COLLECTOR.value})
LIST_TIMEOUT_SECONDS = 5.0
"""Timeout for listing all containers, kept short because doctor is interactive."""


async def gather_broker_facts(
    configuration: Configuration, all_processes: Sequence[Process]
) -> BrokerFacts:
    """Try connecting to the broker with and without credentials, recording failures in
    the result.
    """
    owned = is_owned(configuration.broker)
    separate, running = (
        processes.has_separate_workers(all_processes),
        processes.has_running_workers(all_processes),
    )
    remedy = await in_thread(lambda: _find_apparmor_remedy(configuration)) if owned else None
    try:
        address = await in_thread(lambda: broker_address(configuration))
    except EvictdError as error:
        return BrokerFacts(owned=owned, missing=str(error), apparmor_remedy=remedy)
    probe = await probe_broker(address)
    facts = BrokerFacts(
        url=address.url,
        owned=owned,
        here=_is_local(address),
        tls=address.tls,
        login=address.username,
        trial=probe,
        features=await probe_features(address) if probe.came_back else {},
        separate=separate,
        running=running,
        apparmor_remedy=remedy,
    )
    if address.username is None or probe.failure is not None:
        return facts
    anonymous = await probe_broker(replace(address, username=None, password=None))
    return structs.replace(facts, anonymous=anonymous)


def _find_apparmor_remedy(configuration: Configuration) -> str | None:
    return apparmor.find_remedy(BrokerDirectory(state_directory_of(configuration)).path)


def _is_local(address: Address) -> bool | None:
    """Return whether the broker is local; None for a dotless name, such as a Compose service."""
    if address.loopback:
        return True
    return None if "." not in address.host and ":" not in address.host else False


def read_broker_config(
    configuration: Configuration, explicit_path: Path | None, all_processes: Iterable[Process]
) -> tuple[str, str] | None:
    """Return the text and path of a Mosquitto configuration, or None if none is readable.

    Tries `explicit_path` first, then the file of the managed broker or of a local Mosquitto.
    """
    paths = [explicit_path]
    if is_owned(configuration.broker):
        paths.append(BrokerDirectory(state_directory_of(configuration)).configuration)
    else:
        running = (
            process.option("-c")
            for process in all_processes
            if process.name in BROKERS and not process.container
        )
        paths += [Path(path) for path in running if path]
    for path in paths:
        if path is not None and (text := read_regular_file(path)) is not None:
            return text, str(path)
    return None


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


async def read_stack(
    configuration: Configuration, node: str, configured_mode: str | None
) -> StackFacts | None:
    """Read a node's worker statuses, mode and workloads from the broker; None if that fails."""
    try:
        address = await in_thread(lambda: broker_address(configuration))
        async with connect(address) as mirror:
            decision = mirror.get(topics.DECISION, node)
            observation = mirror.get(topics.OBSERVATION, node)
            return StackFacts(
                node=node,
                workers=tuple(item.message for item in mirror.objects(topics.WORKER, node)),
                is_served_remotely=any(host != node for host in list_serving_nodes(mirror, node)),
                running_mode=None if decision is None else find_configured_mode(decision),
                configured_mode=configured_mode,
                responders=tuple(entry.name for entry in configuration.responders),
                responder_warnings=responder_warnings(mirror, configuration, node),
                pods=() if observation is None else observation.pods or (),
            )
    except EvictdError:
        return None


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
        images=configuration.reclaim.unused_images.enabled,
        containers=configuration.reclaim.dead_containers.enabled,
        socket=None if socket is None else probe_socket(Path(socket)),
        user=_current_user(),
        acts=rules.mode is Mode.ACT,
        stops=needs_stop_permission(configuration, container),
    )


async def query_engine(facts: EngineFacts) -> EngineFacts:
    """Probe the engine's API and return `facts` with the results added."""
    if facts.address is None:
        return facts
    probe = await probe_engine(facts.address, images=facts.images, containers=facts.containers)
    return structs.replace(facts, sight=probe)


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
    try:
        group = grp.getgrgid(path.stat().st_gid).gr_name
    except KeyError:
        group = str(path.stat().st_gid)
    except PermissionError:
        return SocketFacts(path=str(path), exists=True)  # the directory is inaccessible
    except OSError:
        return SocketFacts(path=str(path))
    usable = os.access(path, os.R_OK | os.W_OK)
    return SocketFacts(path=str(path), exists=True, usable=usable, group=group)


def _current_user() -> str:
    """Return the current username, falling back to the numeric user ID."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        return f"user {os.geteuid()}"

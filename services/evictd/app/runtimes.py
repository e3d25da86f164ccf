"""Create the configured workload runtimes."""

import os
from collections.abc import Iterator
from pathlib import Path
from socket import gethostname
from urllib.parse import urlsplit

from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import engine_address
from evictd.config import is_owned
from evictd.config.compile import is_loopback
from evictd.core.workloads.host_processes import BROKERS
from evictd.runtimes import Runtime
from evictd.runtimes.build_runtime import BuildRuntime
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd.runtimes.settings import SettingsFor, build_settings_lookup, compile_reclaim_settings
from evictd_schemas.configuration import Configuration

# A runtime loads when it is created, at the start of a worker. The others take no memory.
lazy from evictd.app.kubernetes import create_runtime
lazy from evictd.runtimes.docker import DockerPaths, DockerRuntime, Engine
lazy from evictd.runtimes.docker.reclaim import image_usage_file
lazy from evictd.runtimes.systemd import (
    Manager,
    Selection,
    Systemctl,
    SystemdPaths,
    SystemdRuntime,
    dependents,
)


def runtimes(
    configuration: Configuration,
    settings_for: SettingsFor | None = None,
) -> Iterator[Runtime]:
    """Create the configured backends that list and stop workloads.

    `settings_for` replaces the `workloads` of `configuration`, which can be reloaded.
    """
    settings_for = settings_for or build_settings_lookup(configuration)
    sources = configuration.sources
    if sources.runtimes.kubernetes.enabled:
        yield create_runtime(configuration, settings_for)
    if (address := engine_address(configuration)) is not None:
        yield _create_docker_runtime(configuration, address, settings_for)
        yield BuildRuntime(
            Path(sources.cgroup_path), scope=sources.memory.cgroup, settings_for=settings_for
        )
    if (parent := sources.runtimes.cgroup.parent) is not None:
        yield CgroupRuntime(
            parent,
            own_process_id=os.getpid(),
            paths=CgroupPaths(cgroup=Path(sources.cgroup_path), proc=Path(sources.proc_path)),
            settings_for=settings_for,
        )
    if sources.runtimes.systemd.units or sources.runtimes.systemd.slices:
        yield _create_systemd_runtime(
            configuration, settings_for, engine_listed=address is not None
        )


def _create_docker_runtime(
    configuration: Configuration, address: str, settings_for: SettingsFor
) -> Runtime:
    sources = configuration.sources
    return DockerRuntime(
        Engine(address),
        own_names=broker_container_names(configuration),
        broker=None if is_owned(configuration.broker) else configuration.broker,
        systemd=Manager(Systemctl(of_user=os.geteuid() != 0)),
        paths=DockerPaths(
            cgroup=Path(sources.cgroup_path),
            proc=Path(sources.proc_path),
            root=Path(sources.root_path),
        ),
        settings_for=settings_for,
        reclaims=compile_reclaim_settings(configuration),
        image_memory=state_directory_of(configuration) / image_usage_file.FILE_NAME,
    )


def _create_systemd_runtime(
    configuration: Configuration, settings_for: SettingsFor, *, engine_listed: bool
) -> Runtime:
    return SystemdRuntime(
        Selection(configuration.sources.runtimes.systemd),
        own_units=broker_units(configuration),
        engine_listed=engine_listed,
        paths=SystemdPaths(
            cgroup=Path(configuration.sources.cgroup_path),
            memory=state_directory_of(configuration) / dependents.FILE_NAME,
        ),
        settings_for=settings_for,
    )


def broker_units(configuration: Configuration) -> tuple[str, ...]:
    """Return the systemd units to protect because they may run evictd's broker.

    Only a local, external broker needs this: the managed broker runs inside evictd's unit.
    """
    if is_owned(configuration.broker):
        return ()
    host = urlsplit(configuration.broker or "").hostname or ""
    is_local = host.partition(".")[0] == gethostname().partition(".")[0].lower()
    return BROKERS if is_local or is_loopback(configuration.broker) else ()


def broker_container_names(configuration: Configuration) -> tuple[str, ...]:
    """Return the container names to protect because they may run evictd's broker.

    On a container network, the broker's host name is its service name.
    """
    host = urlsplit(configuration.broker or "").hostname
    return () if host is None else (host,)

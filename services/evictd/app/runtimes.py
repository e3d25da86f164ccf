"""Create the configured workload runtimes, and sample the host once without a broker."""

# ruff: noqa: PLC0415 - a runtime is imported only if it is configured, to save memory

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from socket import gethostname
from urllib.parse import urlsplit

import anyio
from msgspec import structs

from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import engine_address
from evictd.collector.observation import build_observation, drop_invalid_pods
from evictd.collector.sampler import Sample, Sampler
from evictd.config import is_owned
from evictd.config.compile import is_loopback
from evictd.core.errors import InputError
from evictd.core.host_processes import BROKERS
from evictd.core.pods import KUBERNETES_RUNTIME
from evictd.core.redaction import redact
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.infra.clock import SystemClock
from evictd.infra.concurrency import in_thread
from evictd.runtimes import Runtime
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd.runtimes.settings import SettingsFor, build_settings_lookup, compile_reclaim_settings
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

SAMPLE_TIMEOUT_SECONDS = 2.0
"""Kept short so that a hung disk cannot block a CLI command or startup."""
RETRY_SECONDS = 0.05
"""Delay between samples while a source has not responded."""


def runtimes(
    configuration: Configuration, settings_for: SettingsFor | None = None
) -> Iterator[Runtime]:
    """Create the configured backends that list and stop workloads.

    `settings_for` replaces the lookup in `configuration`, for settings that can be reloaded.
    """
    settings_for = settings_for or build_settings_lookup(configuration)
    sources = configuration.sources
    if sources.runtimes.kubernetes.enabled:
        from evictd.app.kubernetes import create_runtime

        yield create_runtime(configuration, settings_for)
    if (address := engine_address(configuration)) is not None:
        yield _create_docker_runtime(configuration, address, settings_for)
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
    from evictd.runtimes.docker import DockerPaths, DockerRuntime, Engine, image_usage_file
    from evictd.runtimes.systemd import Manager, Systemctl

    sources = configuration.sources
    return DockerRuntime(
        Engine(address),
        own_names=broker_container_names(configuration),
        broker=None if is_owned(configuration.broker) else configuration.broker,
        systemd=Manager(Systemctl(of_user=os.geteuid() != 0)),
        paths=DockerPaths(cgroup=Path(sources.cgroup_path), proc=Path(sources.proc_path)),
        settings_for=settings_for,
        reclaims=compile_reclaim_settings(configuration),
        image_memory=state_directory_of(configuration) / image_usage_file.FILE_NAME,
    )


def _create_systemd_runtime(
    configuration: Configuration, settings_for: SettingsFor, *, engine_listed: bool
) -> Runtime:
    from evictd.runtimes.systemd import Selection, SystemdPaths, SystemdRuntime, dependents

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


@dataclass(frozen=True, kw_only=True)
class HostSample:
    """A single observation of the host.

    `failures` maps failed sources to their errors; `silent` lists those that have not responded.
    """

    observation: Observation
    failures: dict[str, str]
    silent: tuple[str, ...] = ()


def sample_host(
    configuration: Configuration, node: str, *, with_workloads: bool, seconds: float | None = None
) -> HostSample:
    """Sample the host once, also listing its workloads if `with_workloads` is set.

    `seconds` overrides how long to wait for slow sources.
    """
    timeout = seconds or SAMPLE_TIMEOUT_SECONDS
    try:
        return asyncio.run(
            _sample_host(configuration, node, timeout, with_workloads=with_workloads)
        )
    except InputError as error:
        if not configuration.sources.runtimes.kubernetes.enabled:
            raise
        # A cluster's configuration can be checked on a machine that has no credentials for it.
        empty = Observation(node=node, time=SystemClock().now().utc, signals={})
        return HostSample(observation=empty, failures={KUBERNETES_RUNTIME: str(error)})


async def _sample_host(
    configuration: Configuration, node: str, seconds: float, *, with_workloads: bool
) -> HostSample:
    sample, silent = await _take_sample(configuration, seconds, with_workloads=with_workloads)
    observation = build_observation(
        sample.readings,
        node=node,
        sequence=1,
        boot_id=None,
        interval_seconds=configuration.sources.interval_seconds,
    )
    valid, _ = drop_invalid_pods(observation)
    # None means "not listed"; an empty list would claim that there are no workloads.
    result = valid if with_workloads else structs.replace(valid, pods=None)
    failures = {source: redact(reason) for source, reason in sample.failures.items()}
    return HostSample(observation=result, failures=failures, silent=silent)


async def _take_sample(
    configuration: Configuration, seconds: float, *, with_workloads: bool
) -> tuple[Sample, tuple[str, ...]]:
    if configuration.sources.runtimes.kubernetes.enabled:
        from evictd.app.kubernetes import sample_once

        return await sample_once(configuration), ()
    async with AsyncExitStack() as stack:
        active_runtimes: list[Runtime] = []
        created = await in_thread(lambda: tuple(runtimes(configuration))) if with_workloads else ()
        for runtime in created:
            stack.push_async_callback(runtime.close)
            active_runtimes.append(runtime)
        return await _wait_for_sample(configuration, active_runtimes, seconds)


async def _wait_for_sample(
    configuration: Configuration, active_runtimes: Sequence[Runtime], seconds: float
) -> tuple[Sample, tuple[str, ...]]:
    """Sample until complete or timed out; return the sample and the unresponsive sources."""
    sampler = Sampler(
        sources=configuration.sources,
        runtimes=active_runtimes,
        clock=SystemClock(),
        run_blocking=in_thread,
        answered=lambda _source: None,
    )
    async with anyio.create_task_group() as tasks:
        sample = await sampler.sample(tasks)
        with anyio.move_on_after(seconds):
            while not _is_complete(sample, active_runtimes):
                await anyio.sleep(RETRY_SECONDS)
                sample = await sampler.sample(tasks)
            # A sample omits workloads whose first measurement is still running.
            if len(sample.measured) < len(sampler.workloads):
                await sampler.wait_for_usage(tasks)
                sample = await sampler.sample(tasks)
        silent = tuple(sampler.silent())
        tasks.cancel_scope.cancel()
    return sample, silent


def _is_complete(sample: Sample, active_runtimes: Sequence[Runtime]) -> bool:
    layout = sample.readings.layout
    signals = set(sample.readings.signals)
    has_readings = MEMORY_AVAILABLE in signals and layout is not None and layout.error is None
    has_failed = all(runtime.name in sample.failures for runtime in active_runtimes)
    return (has_readings or bool(sample.failures)) and (sample.readings.pods_complete or has_failed)

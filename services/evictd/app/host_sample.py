"""Sample the host once, without a broker."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field

import anyio

from evictd.app.runtimes import runtimes
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.errors import InputError
from evictd.core.text.redaction import redact
from evictd.core.workloads.pods import KUBERNETES_RUNTIME
from evictd.runtimes import Runtime, Workload
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd.workers.collector.background_reader import DEADLINE_SECONDS
from evictd.workers.collector.observation import build_observation, drop_invalid_pods
from evictd.workers.collector.sampler import Sample, Sampler
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

SAMPLE_TIMEOUT_SECONDS = 2.0
"""Kept short so that a hung disk cannot block a CLI command or startup."""
RETRY_SECONDS = 0.05
"""Delay between samples while a source has not responded."""


@dataclass(frozen=True, kw_only=True)
class HostSample:
    """A single observation of the host.

    `failures` maps failed sources to their errors; `silent` lists those that have not responded.
    `workloads` also has the cgroups and processes of the observation's pods.
    """

    observation: Observation
    failures: dict[str, str]
    diagnoses: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    silent: tuple[str, ...] = ()
    unwatched_disks: Mapping[str, str] = field(default_factory=dict)
    workloads: tuple[Workload, ...] = ()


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
    sample, silent, workloads = await _take_sample(
        configuration, node, seconds, with_workloads=with_workloads
    )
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
    return HostSample(
        observation=result,
        failures=failures,
        diagnoses=sample.diagnoses,
        silent=silent,
        unwatched_disks=sample.unwatched_disks,
        workloads=workloads,
    )


async def _take_sample(
    configuration: Configuration, node: str, seconds: float, *, with_workloads: bool
) -> tuple[Sample, tuple[str, ...], tuple[Workload, ...]]:
    if configuration.sources.runtimes.kubernetes.enabled:
        from evictd.app.kubernetes import sample_once  # noqa: PLC0415 - an optional dependency

        return await sample_once(configuration), (), ()
    async with AsyncExitStack() as stack:
        active_runtimes: list[Runtime] = []
        created = await in_thread(lambda: tuple(runtimes(configuration))) if with_workloads else ()
        for runtime in created:
            stack.push_async_callback(runtime.close)
            active_runtimes.append(runtime)
        return await _wait_for_sample(configuration, node, active_runtimes, seconds)


async def _wait_for_sample(
    configuration: Configuration, node: str, active_runtimes: Sequence[Runtime], seconds: float
) -> tuple[Sample, tuple[str, ...], tuple[Workload, ...]]:
    """Sample until complete or timed out; return the sample, silent sources and workloads."""
    sampler = Sampler(
        sources=configuration.sources,
        runtimes=active_runtimes,
        clock=SystemClock(),
        run_blocking=in_thread,
        on_late_result=lambda _source: None,
        get_rules=lambda: rules_of(configuration, node),
    )
    async with anyio.create_task_group() as tasks:
        deadline = anyio.current_time() + DEADLINE_SECONDS
        sample = await sampler.sample(tasks)
        with anyio.move_on_after(seconds):
            while sampler.has_unread_signals or not _is_listed(sample, active_runtimes, deadline):
                await anyio.sleep(RETRY_SECONDS)
                sample = await sampler.sample(tasks)
            # A sample omits workloads whose first measurement is still running.
            if len(sample.measured) < len(sampler.workloads):
                await sampler.wait_for_usage(tasks)
                sample = await sampler.sample(tasks)
        silent = tuple(sampler.describe_unresponsive())
        tasks.cancel_scope.cancel()
    return sample, silent, sampler.workloads


def _is_listed(sample: Sample, active_runtimes: Sequence[Runtime], deadline: float) -> bool:
    """Return whether the workload list is complete, or lacks only runtimes that have failed.

    A failure counts as final only before the first listing's `deadline`. After that it can be a
    timeout, and a slow runtime may still answer the next listing.
    """
    # `unread` has a key for each runtime that has returned a usable listing.
    missing = {runtime.name for runtime in active_runtimes} - sample.coverage.unread.keys()
    is_final = anyio.current_time() < deadline
    has_failed = is_final and bool(missing) and missing <= sample.failures.keys()
    return sample.readings.pods_complete or has_failed or not active_runtimes

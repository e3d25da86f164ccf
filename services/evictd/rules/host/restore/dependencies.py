"""Decide which of its dependencies a stopped workload waits for.

A dependency is *declared* by a setting, or *optional* if it is only inferred from Compose's
`depends_on`. Only a declared dependency that evictd has stopped keeps the workload waiting without
a limit. A dependency on a service is met by one ready replica, unless the dependent shares the
namespace of a particular one. A *blocker* is one reason not to start yet.
"""

from collections.abc import Iterator
from datetime import datetime

from evictd.core.workloads.identity import identify_stopped, service_key
from evictd.rules.host.restore.context import RestoreContext
from evictd.rules.host.state.restores import Blocker, RestoreState
from evictd_schemas import Pod, Stopped
from evictd_schemas.values.decision import BlockerKind

READY_SECONDS = 300.0
"""How long a restore waits for a dependency, or the previous restore, to become ready.

A starting workload has not reached its full usage. The limit keeps an unhealthy one from blocking
restores forever.
"""
MIN_UPTIME_SECONDS = 5.0
"""How long a dependency must have run before its dependents are restored.

This catches a dependency without a health check that exits right after starting.
"""
RECORD_SECONDS = 30.0
"""How long a dependency counts as stopping after its exit. A busy engine delays its record."""


def find_dependency_blockers(context: RestoreContext, name: str) -> Iterator[Blocker]:
    """Yield each dependency that evictd has stopped, or that is running but not ready.

    Workloads in a dependency cycle are restored in any order. A requested restore waits only for
    dependencies whose restore is also requested.
    """
    restores = context.restores
    is_requested = context.overrides.is_requested
    workload = restores.stopped[name]
    plan = restores.plan_of(name)
    optional = plan.optional_dependencies if plan else ()
    until = min(workload.awaiting_boot_seconds, context.now.boot_seconds) + READY_SECONDS

    # Between its exit and its record, a dependency is neither running nor known to be stopped.
    if declared := set(workload.stopped.depends_on).difference(optional):
        for other in sorted(declared & context.list_unrecorded(RECORD_SECONDS)):
            yield Blocker(BlockerKind.READINESS, f"its dependency {other} is stopping")

    for other in _list_unmet(context, workload.stopped):
        # A workload that was evicted for its own growth does not wait for optional dependencies.
        is_ignored = plan is not None and plan.is_cause and other in optional
        if is_ignored or (is_requested(name) and not is_requested(other)):
            continue

        reason = f"its dependency {other} is {'not ready' if other in context.pods else 'stopped'}"
        if other in context.pods:
            if plan is None or other not in plan.unready_dependencies:
                yield Blocker(BlockerKind.READINESS, reason, until)
        elif other in restores.stopped and not depends_on(restores, other, name):
            if other not in optional:
                yield Blocker(BlockerKind.DEPENDENCY, reason)
            elif restores.stopped[other].fits_boot_seconds is not None:
                yield Blocker(BlockerKind.READINESS, reason, until)


def _list_unmet(context: RestoreContext, stopped: Stopped) -> Iterator[str]:
    """Yield the dependencies that are not ready, unless another replica can take their place."""
    pods = context.pods
    records = context.restores.stopped

    # The pod list may be outdated, and still have an instance that evictd has stopped.
    running = {
        name
        for name in pods.keys() & stopped.depends_on
        if name not in records or records[name].stopped.uid != pods[name].uid
    }
    ready = {name for name in running if is_ready(pods[name], context.update.observation.time)}
    served = {service_key(pods[name]) for name in ready}

    for name in stopped.depends_on:
        if name not in ready and (name in pods or name in records):
            pod = pods.get(name) or identify_stopped(name, records[name].stopped)
            if name in stopped.attached_to or service_key(pod) not in served:
                yield name


def is_ready(pod: Pod, observed: datetime) -> bool:
    """Return whether the pod is healthy and has run for `MIN_UPTIME_SECONDS`.

    A start time in the future means that the clock was changed, and is ignored.
    """
    if not pod.ready or pod.start_time is None:
        return pod.ready
    age_seconds = (observed - pod.start_time).total_seconds()
    return not 0 <= age_seconds < MIN_UPTIME_SECONDS


def depends_on(restores: RestoreState, name: str, other: str) -> bool:
    """Return whether `name` depends on `other`, directly or through stopped workloads."""
    remaining = [name]
    visited = {name}
    while remaining:
        workload = restores.stopped.get(remaining.pop())
        for dependency in () if workload is None else workload.stopped.depends_on:
            if dependency == other:
                return True
            if dependency not in visited:
                visited.add(dependency)
                remaining.append(dependency)
    return name == other

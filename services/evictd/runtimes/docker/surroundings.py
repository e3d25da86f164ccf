"""Read the other releases of a stopped container's service, and the state of its project.

An engine's shutdown stops containers just as an operator does, but Docker's events do not survive
it. A stop that the engine still has on record therefore happened during its present run.
"""

import time
from collections.abc import Collection, Sequence
from datetime import UTC, datetime, timedelta

from evictd.core.bounded import keep_newest
from evictd.core.time import EARLIEST_TIME
from evictd.core.workloads.releases import find_application
from evictd.core.workloads.restore_waits import Release, Surroundings, get_eviction_time
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import ENGINE_GRACE_SECONDS, container_uid
from evictd.runtimes.docker.exits import is_stop_request
from evictd.runtimes.docker.models import ContainerDetails, ContainerSummary, parse_timestamp
from evictd_schemas import Stopped

INSTANCES_MAX = 1_000
FULL_LOG_EVENTS = 240
"""Docker keeps 256 events. A query misses those that arrive while it is on its way."""
RESTART_TIME = timedelta(seconds=10)
"""A release that evictd has stopped this recently may be in the middle of a restart."""
KILL_SECONDS = 5
"""How long a container may outlast its grace period."""


class SurroundingsReader:
    """Queries the engine without a cache, since a deployment may have begun a moment ago."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._own_stops: dict[str, None] = {}
        self._was_stopped: dict[str, bool] = {}
        """By UID, what the events last showed. Health checks displace them within minutes."""

    def record_own_stop(self, uid: str) -> None:
        self._own_stops = keep_newest(self._own_stops | {uid: None}, INSTANCES_MAX)

    async def read(self, record: Stopped, evicted: Collection[str]) -> Surroundings:
        """Implement `SurroundingsReporter.read_surroundings`."""
        application = find_application(record.labels, record.runtime_name)
        project = naming.find_project(record.labels)
        if application is None and project is None:
            return Surroundings()

        summaries = await self._engine.containers()
        releases, siblings = [], []
        for item in summaries:
            labels = item.labels or {}
            if item.id == record.runtime_id or naming.find_project(labels) != project:
                continue
            if application and application == find_application(labels, naming.container_name(item)):
                releases.append(await self._read_release(item))
            elif project:
                siblings.append(item)

        since = max(get_eviction_time(record), _read_boot_time())  # Podman's events are on disk.
        stopped = await self._list_project_stops(siblings, evicted, since)
        names = naming.assign_names(summaries) if stopped else {}
        return Surroundings(
            releases=tuple(filter(None, releases)),
            project_stop_time=max(map(_get_exit_time, stopped), default=None),
            stopped_peers={
                "/".join(names[item.id].key): item.labels.get(naming.SERVICE, "")
                for item in stopped
                if item.id in names
            },
            is_removed=all(item.id != record.runtime_id for item in summaries),
        )

    async def _read_release(self, summary: ContainerSummary) -> Release | None:
        if (container := await self._engine.inspect(summary.id)) is None:
            return None
        state, is_own = container.state, container_uid(container) in self._own_stops
        is_restarting = is_own and datetime.now(UTC) - _get_exit_time(container) < RESTART_TIME
        if not (state.running or is_restarting):
            return None
        return Release(
            name=naming.container_name(summary),
            start_time=_get_start_time(container),
            is_ready=state.running and state.is_ready,
        )

    async def _list_project_stops(
        self, siblings: Sequence[ContainerSummary], evicted: Collection[str], since: datetime
    ) -> list[ContainerDetails]:
        """Return the siblings that an operator has stopped, if that has ended the project."""
        containers = []
        for summary in sorted(siblings, key=lambda item: not item.may_be_running):
            if (container := await self._engine.inspect(summary.id)) is None:
                continue
            if container.state.running and not await self._has_stop_request(container):
                return []
            if _get_exit_time(container) >= since:
                containers.append(container)

        stopped = [
            item
            for item in containers
            if item.id not in evicted and container_uid(item) not in self._own_stops
            if item.state.running or await self._is_stopped(item)
        ]
        # The last sibling to exit decides, since the project was still running until then.
        return stopped if max(containers, key=_get_exit_time, default=None) in stopped else []

    async def _has_stop_request(self, container: ContainerDetails) -> bool:
        """Whether it was told to stop within a grace period of its exit, or of the present."""
        seconds = max(container.config.stop_timeout or 0, ENGINE_GRACE_SECONDS) + KILL_SECONDS
        end = _get_exit_time(container)
        age_seconds = (end - _get_start_time(container)).total_seconds()
        since = end - timedelta(seconds=min(seconds, age_seconds))
        events = await self._engine.past_exits(container.id, since, ("kill", "stop"))
        return any(map(is_stop_request, events))

    async def _is_stopped(self, container: ContainerDetails) -> bool:
        """Whether an exited container was stopped on request, during this run of the engine."""
        uid, is_stopped = container_uid(container), await self._has_stop_request(container)
        # Without a stop, the engine would have restarted a container with such a policy.
        is_presumed = container.host_config.always_restarts and not container.state.error
        if not is_stopped and self._was_stopped.get(uid, is_presumed):
            count = await self._engine.count_events(_get_exit_time(container), FULL_LOG_EVENTS)
            is_stopped = count >= FULL_LOG_EVENTS
        self._was_stopped = keep_newest(self._was_stopped | {uid: is_stopped}, INSTANCES_MAX)
        return is_stopped


def _get_start_time(container: ContainerDetails) -> datetime:
    return parse_timestamp(container.state.started_at) or EARLIEST_TIME


def _get_exit_time(container: ContainerDetails) -> datetime:
    """Return the present for a container that is still running."""
    state = container.state
    return (
        datetime.now(UTC) if state.running else parse_timestamp(state.finished_at) or EARLIEST_TIME
    )


def _read_boot_time() -> datetime:
    return datetime.now(UTC) - timedelta(seconds=time.clock_gettime(time.CLOCK_BOOTTIME))

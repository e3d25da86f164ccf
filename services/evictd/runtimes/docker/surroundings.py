"""Find out whether restoring a stopped container is still wanted, from its *surroundings*.

It may not be if a newer *release* (a deployed version of the same application) has replaced the
container, or if an operator has stopped the rest of its Compose project, its *siblings*.

An engine's shutdown stops containers just as an operator does. Docker's events do not survive a
shutdown, however, so a stop that the engine still has on record was not caused by one.
"""

import time
from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import UTC, datetime, timedelta
from functools import cached_property
from itertools import islice
from weakref import WeakKeyDictionary

from evictd.core.bounded import store_recent
from evictd.core.time import EARLIEST_TIME
from evictd.core.workload_rules.restore_waits import (
    Release,
    Surroundings,
    SurroundingsQuery,
    get_eviction_time,
)
from evictd.core.workloads.releases import find_application
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import ENGINE_GRACE_SECONDS, container_uid
from evictd.runtimes.docker.exits import is_stop_request
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd_schemas import Stopped

INSTANCES_MAX = 1_000
FULL_LOG_EVENTS = 240
"""Docker keeps 256 events. A query misses those that arrive while it is on its way."""
RESTART_TIME = timedelta(seconds=10)
"""A release that evictd has stopped this recently may be in the middle of a restart."""
KILL_SECONDS = 5
"""How long a container may outlast its grace period."""


class _Listing:
    """The engine's containers, as the workloads of one query share them.

    Each container is inspected at most once, which keeps the cost linear in their number.
    """

    def __init__(
        self, engine: Engine, summaries: Sequence[ContainerSummary], evicted: Collection[str]
    ) -> None:
        self._engine = engine
        self._summaries = summaries
        self._details: dict[str, ContainerDetails | None] = {}
        self._evicted_exits: dict[str, list[ContainerDetails]] = {}
        self.ids = {item.id for item in summaries}
        self.stops: dict[str, bool] = {}
        """By ID, whether a container was told to stop."""

        self.releases: dict[tuple[str | None, object], list[ContainerSummary]] = defaultdict(list)
        """By project and application."""
        self.evicted: dict[str | None, list[ContainerSummary]] = defaultdict(list)
        self.others: dict[str | None, list[ContainerSummary]] = defaultdict(list)
        """By project, the containers that evictd does not keep stopped, running ones first."""
        for item in sorted(summaries, key=lambda item: not item.may_be_running):
            labels = item.labels or {}
            project = naming.find_project(labels)
            if application := find_application(labels, naming.container_name(item)):
                self.releases[project, application].append(item)
            is_evicted = item.id in evicted and not item.may_be_running
            (self.evicted if is_evicted else self.others)[project].append(item)

    @cached_property
    def names(self) -> dict[str, str]:
        """The workload name of each container, by ID."""
        assigned = naming.assign_names(self._summaries)
        return {container_id: "/".join(name.key) for container_id, name in assigned.items()}

    async def inspect(self, summary: ContainerSummary) -> ContainerDetails | None:
        if summary.id not in self._details:
            self._details[summary.id] = await self._engine.inspect(summary.id)
        return self._details[summary.id]

    async def list_evicted_exits(self, project: str) -> list[ContainerDetails]:
        """Return the project's containers that evictd keeps stopped, the last to exit first."""
        if project not in self._evicted_exits:
            containers = filter(None, [await self.inspect(item) for item in self.evicted[project]])
            self._evicted_exits[project] = sorted(containers, key=_get_exit_time, reverse=True)
        return self._evicted_exits[project]


class SurroundingsReader:
    """Reads the engine again for each query, since a deployment may have begun a moment ago."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._listings: WeakKeyDictionary[SurroundingsQuery, _Listing] = WeakKeyDictionary()
        self._own_stops: dict[str, None] = {}
        self._was_stopped: dict[str, bool] = {}
        """By UID, what the events last showed. Health checks displace them within minutes."""

    def record_own_stop(self, uid: str) -> None:
        store_recent(self._own_stops, uid, None, INSTANCES_MAX)

    async def read(self, record: Stopped, query: SurroundingsQuery) -> Surroundings:
        """Implement `SurroundingsReporter.read_surroundings`."""
        application = find_application(record.labels, record.runtime_name)
        project = naming.find_project(record.labels)
        if application is None and project is None:
            return Surroundings()

        if query not in self._listings:
            summaries = await self._engine.containers()
            self._listings[query] = _Listing(self._engine, summaries, query.evicted)
        listing = self._listings[query]

        same_service = listing.releases[project, application]
        releases = [
            self._describe_release(item, await listing.inspect(item))
            for item in same_service
            if item.id != record.runtime_id
        ]

        stopped = []
        if project:
            own_ids = {record.runtime_id, *(item.id for item in same_service)}
            # Podman keeps its events on disk, so exclude the stops from before this boot.
            since = max(get_eviction_time(record), _read_boot_time())
            stopped = await self._list_project_stops(listing, project, own_ids, since)

        return Surroundings(
            releases=tuple(filter(None, releases)),
            project_stop_time=max(map(_get_exit_time, stopped), default=None),
            stopped_peers={
                listing.names[item.id]: item.labels.get(naming.SERVICE, "")
                for item in stopped
                if item.id in listing.names
            },
            is_removed=record.runtime_id not in listing.ids,
        )

    def _describe_release(
        self, summary: ContainerSummary, container: ContainerDetails | None
    ) -> Release | None:
        if container is None:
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
        self, listing: _Listing, project: str, own_ids: Collection[str], since: datetime
    ) -> list[ContainerDetails]:
        """Return the siblings that an operator has stopped, if that has ended the project."""
        containers = []
        for summary in listing.others[project]:
            if summary.id in own_ids or (container := await listing.inspect(summary)) is None:
                continue
            if container.state.running and not await self._is_stopped(listing, container):
                return []
            if _get_exit_time(container) >= since:
                containers.append(container)

        stopped = [
            item
            for item in containers
            if container_uid(item) not in self._own_stops and await self._is_stopped(listing, item)
        ]
        if not stopped:
            return []

        # The last sibling to exit decides, since the project was still running until then.
        evicted = (
            item for item in await listing.list_evicted_exits(project) if item.id not in own_ids
        )
        last = max((*containers, *islice(evicted, 1)), key=_get_exit_time)
        return stopped if last in stopped else []

    async def _is_stopped(self, listing: _Listing, container: ContainerDetails) -> bool:
        """Whether a container is stopping or was stopped on request."""
        if container.id not in listing.stops:
            check = (
                self._has_stop_request if container.state.running else self._has_exited_on_request
            )
            listing.stops[container.id] = await check(container)
        return listing.stops[container.id]

    async def _has_stop_request(self, container: ContainerDetails) -> bool:
        """Whether it was told to stop within a grace period of its exit, or of the present."""
        seconds = max(container.config.stop_timeout or 0, ENGINE_GRACE_SECONDS) + KILL_SECONDS
        end = _get_exit_time(container)
        age_seconds = (end - _get_start_time(container)).total_seconds()
        since = end - timedelta(seconds=min(seconds, age_seconds))
        events = await self._engine.past_exits(container.id, since, ("kill", "stop"))
        return any(map(is_stop_request, events))

    async def _has_exited_on_request(self, container: ContainerDetails) -> bool:
        """Whether an exited container was stopped on request, during this run of the engine."""
        uid, is_stopped = container_uid(container), await self._has_stop_request(container)
        # Without a stop, the engine would have restarted a container with such a policy.
        is_presumed = container.host_config.always_restarts and not container.state.error
        if not is_stopped and self._was_stopped.get(uid, is_presumed):
            # The stop's event is missing. If the log is full, newer events have displaced it.
            # Otherwise the engine has restarted since, and its shutdown may have been the stop.
            count = await self._engine.count_events(_get_exit_time(container), FULL_LOG_EVENTS)
            is_stopped = count >= FULL_LOG_EVENTS
        store_recent(self._was_stopped, uid, is_stopped, INSTANCES_MAX)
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

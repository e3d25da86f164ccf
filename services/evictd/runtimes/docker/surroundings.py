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
LOG_CAPACITY_EVENTS = 256
"""Docker keeps this many events, and drops the oldest for each new one."""
FULL_LOG_EVENTS = LOG_CAPACITY_EVENTS - 16
"""The count from which the event log is taken to be full.

Events that arrive during a query displace old ones but are not counted, so even a full log can
yield fewer than its capacity.
"""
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
        self.told_to_stop: dict[str, bool] = {}
        """By ID, the results of `SurroundingsReader._was_told_to_stop`."""

        self.releases: dict[tuple[str | None, object], list[ContainerSummary]] = defaultdict(list)
        """By project and application."""
        self.evicted: dict[str | None, list[ContainerSummary]] = defaultdict(list)
        """By project, the containers that evictd keeps stopped."""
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


class _Siblings:
    """The containers of a stopped workload's project, without those of its service."""

    def __init__(self, listing: _Listing, project: str, service_ids: Collection[str]) -> None:
        self.listing = listing
        self._project = project
        self._service_ids = service_ids

    def list_not_evicted(self) -> list[ContainerSummary]:
        """Return those that evictd does not keep stopped, running ones first."""
        others = self.listing.others[self._project]
        return [item for item in others if item.id not in self._service_ids]

    async def list_exits_since(self, since: datetime) -> list[ContainerDetails]:
        """Return those of `list_not_evicted` that exited at or after `since`, or have yet to."""
        containers = [await self.listing.inspect(item) for item in self.list_not_evicted()]
        return [item for item in containers if item is not None and _get_exit_time(item) >= since]

    async def find_last_evicted(self) -> ContainerDetails | None:
        """Return the last to exit of those that evictd keeps stopped, if there are any."""
        evicted = await self.listing.list_evicted_exits(self._project)
        return next((item for item in evicted if item.id not in self._service_ids), None)


class SurroundingsReader:
    """Reads the engine again for each query, since a deployment may have begun a moment ago."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._listings: WeakKeyDictionary[SurroundingsQuery, _Listing] = WeakKeyDictionary()
        self._stopped_by_evictd: dict[str, None] = {}
        """The UIDs of the instances that evictd has stopped, as an ordered set."""
        self._exited_on_request: dict[str, bool] = {}
        """By UID, the last result of `_has_exited_on_request`.

        It is kept because the events of health checks displace a stop's event within minutes.
        """

    def record_own_stop(self, uid: str) -> None:
        """Note that evictd stops this instance, so that the stop is not taken for an operator's."""
        store_recent(self._stopped_by_evictd, uid, None, INSTANCES_MAX)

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

        operator_stops = []
        if project:
            service_ids = {record.runtime_id, *(item.id for item in same_service)}
            siblings = _Siblings(listing, project, service_ids)
            # Podman keeps its events on disk, so exclude the stops from before this boot.
            since = max(get_eviction_time(record), _read_boot_time())
            if not await self._has_running_sibling(siblings):
                operator_stops = await self._list_final_operator_stops(siblings, since)

        return Surroundings(
            releases=tuple(filter(None, releases)),
            project_stop_time=max(map(_get_exit_time, operator_stops), default=None),
            stopped_peers={
                listing.names[item.id]: item.labels.get(naming.SERVICE, "")
                for item in operator_stops
                if item.id in listing.names
            },
            is_removed=record.runtime_id not in listing.ids,
        )

    def _describe_release(
        self, summary: ContainerSummary, container: ContainerDetails | None
    ) -> Release | None:
        if container is None:
            return None
        state = container.state
        is_restarting = (
            self._was_stopped_by_evictd(container)
            and datetime.now(UTC) - _get_exit_time(container) < RESTART_TIME
        )
        if not (state.running or is_restarting):
            return None
        return Release(
            name=naming.container_name(summary),
            start_time=_get_start_time(container),
            is_ready=state.running and state.is_ready,
        )

    async def _has_running_sibling(self, siblings: _Siblings) -> bool:
        """Whether a sibling runs and is not being stopped, so that the project is still in use."""
        listing = siblings.listing
        for summary in siblings.list_not_evicted():
            container = await listing.inspect(summary)
            if container is None or not container.state.running:
                continue
            if not await self._was_told_to_stop(listing, container):
                return True
        return False

    async def _list_final_operator_stops(
        self, siblings: _Siblings, since: datetime
    ) -> list[ContainerDetails]:
        """Return the siblings that an operator has stopped, if one of them was the last to exit.

        The last exit decides, since the project was still running until then. An empty list means
        that something other than an operator ended the project, such as a crash or an eviction.
        """
        exits = await siblings.list_exits_since(since)
        operator_stops = [
            item
            for item in exits
            if not self._was_stopped_by_evictd(item)
            and await self._was_told_to_stop(siblings.listing, item)
        ]
        if not operator_stops:
            return []

        if (last_evicted := await siblings.find_last_evicted()) is not None:
            exits.append(last_evicted)
        last_exit = max(exits, key=_get_exit_time)
        return operator_stops if last_exit in operator_stops else []

    def _was_stopped_by_evictd(self, container: ContainerDetails) -> bool:
        return container_uid(container) in self._stopped_by_evictd

    async def _was_told_to_stop(self, listing: _Listing, container: ContainerDetails) -> bool:
        """Whether a container is stopping or was stopped on request."""
        if container.id not in listing.told_to_stop:
            check = self._has_stop_event if container.state.running else self._has_exited_on_request
            listing.told_to_stop[container.id] = await check(container)
        return listing.told_to_stop[container.id]

    async def _has_stop_event(self, container: ContainerDetails) -> bool:
        """Whether the event log has a stop request within a grace period of its exit, or of now."""
        seconds = max(container.config.stop_timeout or 0, ENGINE_GRACE_SECONDS) + KILL_SECONDS
        end = _get_exit_time(container)
        age_seconds = (end - _get_start_time(container)).total_seconds()
        since = end - timedelta(seconds=min(seconds, age_seconds))
        events = await self._engine.past_exits(container.id, since, ("kill", "stop"))
        return any(map(is_stop_request, events))

    async def _has_exited_on_request(self, container: ContainerDetails) -> bool:
        """Whether an exited container was stopped on request, during this run of the engine."""
        has_event = await self._has_stop_event(container)
        on_request = has_event or await self._infer_displaced_stop(container)
        store_recent(self._exited_on_request, container_uid(container), on_request, INSTANCES_MAX)
        return on_request

    async def _infer_displaced_stop(self, container: ContainerDetails) -> bool:
        """Whether a container without a stop event probably had one that the log has dropped."""
        # Without a stop, the engine would have restarted a container with such a policy.
        policy_implies_stop = container.host_config.always_restarts and not container.state.error
        expects_event = self._exited_on_request.get(container_uid(container), policy_implies_stop)
        if not expects_event:
            return False

        # If the log is full, newer events have displaced the stop's. Otherwise the engine has
        # restarted since, and its shutdown may have been the stop.
        count = await self._engine.count_events(_get_exit_time(container), FULL_LOG_EVENTS)
        return count >= FULL_LOG_EVENTS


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

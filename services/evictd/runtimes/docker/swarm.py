"""Read the settings that Swarm keeps outside a task's container.

A task's stop grace period is only in the task, and `deploy.labels` are only on the service. Only a
manager node answers for either.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping
from math import ceil, inf

import anyio
from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.labels import (
    STOP_GRACE_PERIOD,
    LabelSettings,
    is_evictd_label,
    parse_labels,
)
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.naming import TASK_NAME

TASK_ID_LABEL = "com.docker.swarm.task.id"
SERVICE_ID_LABEL = "com.docker.swarm.service.id"
SWARM_ID = re.compile("[0-9a-z]{1,64}")
CRASHED_STATUS = re.compile(r"Exited \((?!(0|130|137|143)\))")
"""The status of a container whose exit code is not that of a stop."""
REFRESH_SECONDS = 30.0
"""How long a listing reuses a service's labels, or a failure. Neither causes a container event."""
CONCURRENT_CALLS = 8
UNREADABLE = (
    "Swarm tasks are still watched, but get only 10 s to stop, and their deploy.labels do not "
    "protect them: evictd cannot read their services"
)
UNREADABLE_REMEDY = (
    f"set {STOP_GRACE_PERIOD} and evictd.protect under `labels`, or on a manager node allow "
    "GET /tasks/ID and /services/ID in the socket proxy"
)


class SwarmSpec(Struct, frozen=True, kw_only=True):
    """A task's grace period, or None if it is unset or unknown, and its service's evictd labels."""

    grace_seconds: int | None = None
    service_labels: Mapping[str, str] = {}


def apply_swarm_spec(
    settings: LabelSettings, spec: SwarmSpec, container_labels: Mapping[str, str]
) -> LabelSettings:
    """Add a task's grace period and its service's protection to the container's label settings.

    Other labels of the service are only reported: they would opt a task in on some nodes only.
    """
    service = parse_labels(spec.service_labels, {}, "")
    is_protected = service.protect or service.enable is False
    misplaced = [
        name for name, value in spec.service_labels.items() if container_labels.get(name) != value
    ]
    problem = (
        f"move {', '.join(misplaced)[:120]} from the Swarm service's deploy.labels to `labels` or "
        "--container-label; on the service, only protection applies, and only on manager nodes"
    )
    own_seconds = settings.grace_seconds
    return structs.replace(
        settings,
        protect=True if is_protected else settings.protect,
        is_protection_inherited=settings.is_protection_inherited and not is_protected,
        grace_seconds=spec.grace_seconds if own_seconds is None else own_seconds,
        problems=(*settings.problems, problem) if misplaced else settings.problems,
    )


class _Lookup[T]:
    """Caches one kind of Swarm object by the ID in a container's label.

    A failed call keeps the last value. `failure` is its message until calls are tried again.
    """

    def __init__(
        self, label: str, fetch: Callable[[str], Awaitable[T]], lifetime_seconds: float
    ) -> None:
        self._label = label
        self._fetch = fetch
        self._lifetime_seconds = lifetime_seconds
        self._entries: dict[str, tuple[float, T]] = {}
        self._listed: frozenset[str] = frozenset()
        self._retry_seconds = -inf
        self.failure: str | None = None

    @property
    def is_outdated(self) -> bool:
        return any(map(self._is_due, self._listed))

    def get(self, container: ContainerDetails) -> T | None:
        entry = self._entries.get(self._find_id(container) or "")
        return None if entry is None else entry[1]

    async def update(self, containers: Iterable[ContainerDetails]) -> None:
        """Read what is due for these containers, and forget all others."""
        self._listed = listed = frozenset(filter(None, map(self._find_id, containers)))
        self._entries = {key: entry for key, entry in self._entries.items() if key in listed}
        if anyio.current_time() >= self._retry_seconds:
            self.failure = None
        pending = iter(listed)

        async def read_pending() -> None:
            for key in filter(self._is_due, pending):
                await self._read(key)

        async with anyio.create_task_group() as tasks:
            for _ in range(min(CONCURRENT_CALLS, len(listed))):
                tasks.start_soon(read_pending)

    async def refresh(self, container: ContainerDetails) -> None:
        """Read the container's object now, unless it is known and cannot change."""
        key = self._find_id(container)
        if key is not None and (key not in self._entries or self._lifetime_seconds < inf):
            await self._read(key)

    def _find_id(self, container: ContainerDetails) -> str | None:
        key = container.labels.get(self._label, "")
        return key if SWARM_ID.fullmatch(key) else None

    def _is_due(self, key: str) -> bool:
        expiry_seconds = self._entries[key][0] if key in self._entries else -inf
        return anyio.current_time() >= max(expiry_seconds, self._retry_seconds)

    async def _read(self, key: str) -> None:
        try:
            value = await self._fetch(key)
        except PeerError as error:
            self.failure, self._retry_seconds = str(error), anyio.current_time() + REFRESH_SECONDS
        else:
            self._entries[key] = anyio.current_time() + self._lifetime_seconds, value
            self.failure = None


class SwarmSpecs:
    """Reads and caches the `SwarmSpec`s of an engine's tasks. Failures are never raised."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._tasks = _Lookup(TASK_ID_LABEL, self._fetch_grace_seconds, inf)
        self._services = _Lookup(SERVICE_ID_LABEL, self._fetch_service_labels, REFRESH_SECONDS)

    @property
    def is_outdated(self) -> bool:
        """Whether `read_all` would ask the engine again about the same containers."""
        return self._tasks.is_outdated or self._services.is_outdated

    @property
    def failure(self) -> str | None:
        """Why the engine did not answer the last call, as on a worker node; None if it did."""
        return self._tasks.failure or self._services.failure

    async def read_all(self, containers: Iterable[ContainerDetails]) -> dict[str, SwarmSpec]:
        """Return by container ID the specs of the tasks among all running containers."""
        running = [item for item in containers if TASK_ID_LABEL in item.labels]
        async with anyio.create_task_group() as calls:
            calls.start_soon(self._tasks.update, running)
            calls.start_soon(self._services.update, running)
        return {item.id: self._get(item) for item in running}

    async def read_current(self, container: ContainerDetails) -> SwarmSpec | None:
        """Return a task's spec with its service's present labels; None for another container."""
        if TASK_ID_LABEL not in container.labels:
            return None
        async with anyio.create_task_group() as calls:
            calls.start_soon(self._tasks.refresh, container)
            calls.start_soon(self._services.refresh, container)
        return self._get(container)

    def _get(self, container: ContainerDetails) -> SwarmSpec:
        return SwarmSpec(
            grace_seconds=self._tasks.get(container),
            service_labels=self._services.get(container) or {},
        )

    async def _fetch_grace_seconds(self, task_id: str) -> int | None:
        task = await self._engine.task(task_id)
        nanoseconds = None if task is None else task.spec.container_spec.stop_grace_period
        return None if nanoseconds is None else ceil(nanoseconds / 10**9)

    async def _fetch_service_labels(self, service_id: str) -> dict[str, str]:
        service = await self._engine.service(service_id)
        labels = (service and service.spec.labels) or {}
        return {name: value for name, value in labels.items() if is_evictd_label(name)}


def find_crash_successors(summaries: Iterable[ContainerSummary]) -> frozenset[str]:
    """Return the IDs of the tasks that replace a crashed one. The engine lists the newest first."""
    newer: dict[str, str] = {}
    successors = set()
    for item in summaries:
        if slot := (item.labels or {}).get(TASK_NAME, "").rpartition(".")[0]:
            if slot in newer and CRASHED_STATUS.match(item.status):
                successors.add(newer[slot])
            newer[slot] = item.id
    return frozenset(successors)

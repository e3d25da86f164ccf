"""The `deadContainers` reclaim step."""

import re
from collections.abc import Awaitable, Callable, Collection, Sequence
from datetime import UTC, datetime

from evictd.core.errors import PeerError
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import identify_container
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep
from evictd.runtimes.settings import DeadContainers

ANONYMOUS_VOLUME = re.compile(r"[0-9a-f]{64}")
"""Matches anonymous volume names. Removing their container would orphan the data."""

ProtectionCheck = Callable[[WorkloadName, ContainerDetails], Awaitable[str | None]]
"""Returns the reason a container must not be removed, or None if it may be."""


class DeadContainersStep(ReclaimStep):
    """Removes containers that exited long ago.

    Skips containers that belong to Compose or another manager, have an anonymous volume, are
    protected, or were stopped by evictd.
    """

    def __init__(
        self, engine: Engine, settings: DeadContainers, check_protection: ProtectionCheck
    ) -> None:
        self._engine = engine
        self._settings = settings
        self._check_protection = check_protection

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the exited containers that may be deleted, earliest exit first.

        `stopped` holds the IDs of containers that evictd stopped and must keep. Raises `PeerError`
        if it is None (not known yet).
        """
        if stopped is None:
            raise PeerError(
                "the list of workloads stopped by evictd has not arrived from the broker yet"
            )
        summaries = await self._engine.containers()
        names = naming.assign_names(summaries)
        candidates: list[tuple[datetime, ReclaimItem]] = []
        for summary in summaries:
            if summary.state != "exited" or summary.id in stopped:
                continue
            container = await self._engine.inspect(summary.id)
            exit_time = (
                None
                if container is None
                else await self._exit_time_if_removable(names[summary.id], container)
            )
            if exit_time is not None:
                name = names[summary.id]
                size = await self._engine.layer_bytes(summary.id)
                candidate = ReclaimItem(
                    name=f"{name.namespace}/{name.name}", key=summary.id, listed_bytes=size
                )
                candidates.append((exit_time, candidate))
        return [candidate for _, candidate in sorted(candidates, key=lambda entry: entry[0])]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Remove the container but keep its volumes. The engine refuses if it has restarted."""
        return (item,) if await self._engine.remove_container(item.key) else ()

    async def _exit_time_if_removable(
        self, name: WorkloadName, container: ContainerDetails
    ) -> datetime | None:
        """Return the container's exit time if it may be removed, otherwise None."""
        exit_time = parse_timestamp(container.state.finished_at)
        if exit_time is None or container.state.running:
            return None
        if (datetime.now(UTC) - exit_time).total_seconds() < self._settings.exited_seconds:
            return None
        if self._settings.kept.covers(identify_container(container, name, {})):
            return None
        obstacle = await find_removal_obstacle(name, container, self._check_protection)
        return exit_time if obstacle is None else None


async def find_removal_obstacle(
    name: WorkloadName, container: ContainerDetails, check_protection: ProtectionCheck
) -> str | None:
    """Return why an exited container stays whatever the step's settings are, or None."""
    if naming.PROJECT in container.labels:
        return "the container belongs to a Compose project"
    if any(ANONYMOUS_VOLUME.fullmatch(mount.name) for mount in container.volumes):
        return "the container has an anonymous volume"
    return await check_protection(name, container)

"""Start a stopped container, or the container that has replaced it."""

from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult
from evictd.core.errors import PeerError
from evictd.core.workloads.identity import FULL_ID
from evictd.core.workloads.pods import is_one_off
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.naming import WorkloadName

CONFIG_HASH_LABEL = "com.docker.compose.config-hash"
"""The label that Compose sets on every container it creates from a Compose file."""


class ContainerStarter:
    """Starts containers that evictd stopped."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def start(self, name: WorkloadName, container_id: str) -> StartOutcome:
        """Start the stopped container, or the replacement that Compose has created for it.

        Any other container with the same name is left alone. Errors are returned in the outcome.
        """
        try:
            container = await self._engine.inspect(container_id) if container_id else None
        except PeerError as error:
            return StartOutcome(result=StartResult.UNASKED, why=str(error))
        try:
            if container is None:
                return await self._start_replacement(name)
            return await self._wait_until_running(container)
        except PeerError as error:
            return StartOutcome(result=StartResult.FAILED, why=str(error))

    async def exists(self, name: WorkloadName, container_id: str) -> bool | None:
        """Return whether the container or a replacement exists, or None if that is unknown."""
        if FULL_ID.fullmatch(container_id) is None:
            return None  # the ID belongs to another runtime
        try:
            if await self._engine.inspect(container_id) is not None:
                return True
            replacement = await find_by_name(self._engine, name)
        except PeerError:
            return None
        return replacement is not None and (
            replacement.state.running or _is_unstarted_replacement(replacement)
        )

    async def _start_replacement(self, name: WorkloadName) -> StartOutcome:
        """Start the container that Compose created under the same name as a removed one.

        One that is already running counts as success. One that has run and exited is left stopped.
        """
        replacement = await find_by_name(self._engine, name)
        if replacement is not None and (
            replacement.state.running or _is_unstarted_replacement(replacement)
        ):
            outcome = await self._wait_until_running(replacement)
            is_started = outcome.result is StartResult.STARTED
            return structs.replace(outcome, replacement_id=replacement.id if is_started else "")
        return StartOutcome(result=StartResult.NOT_FOUND, why="the container was removed")

    async def _wait_until_running(self, container: ContainerDetails) -> StartOutcome:
        if container.state.running:
            return StartOutcome(result=StartResult.RUNNING, addresses=container.dynamic_addresses)
        await self._engine.start(container.id)
        started = await self._engine.inspect(container.id)
        if started is not None and started.state.running:
            return StartOutcome(result=StartResult.STARTED, addresses=started.dynamic_addresses)
        detail = "removed" if started is None else f"exit code {started.state.exit_code}"
        return StartOutcome(
            result=StartResult.FAILED,
            why=f"the container exited immediately after starting: {detail}",
        )


async def find_by_name(engine: Engine, workload_name: WorkloadName) -> ContainerDetails | None:
    """Inspect the container that currently has this workload name, or return None."""
    names = naming.assign_names(await engine.containers())
    container_id = next(
        (listed_id for listed_id, name in names.items() if name == workload_name), None
    )
    return None if container_id is None else await engine.inspect(container_id)


def _is_unstarted_replacement(container: ContainerDetails) -> bool:
    """Return whether Compose created the container as a service and it has never run.

    A replacement that has already run was stopped on purpose and must stay stopped.
    """
    labels = container.labels
    from_compose = all(
        label in labels
        for label in (
            naming.PROJECT,
            naming.SERVICE,
            CONFIG_HASH_LABEL,
        )
    )
    return from_compose and not is_one_off(labels) and container.state.has_never_run

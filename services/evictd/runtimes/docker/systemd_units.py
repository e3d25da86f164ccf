"""Stop and start containers through the systemd units that run them, such as Quadlets.

systemd would treat a stop through the engine as a failure and restart the container. A unit is
protected if it runs several containers or other running units depend on it, because those would
also stop and would not be restored.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from itertools import pairwise
from pathlib import Path

import anyio
from msgspec import Struct

from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import EvictdError
from evictd.core.workload_rules.outages import ExitStatus
from evictd.runtimes.cgroup import mounts
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.systemd import Manager, protected_units
from evictd.runtimes.systemd.exits import read_unit_exit
from evictd.runtimes.systemd.systemctl_client import wait_until_stopping
from evictd.runtimes.systemd.units import StopSet
from evictd.system.concurrency import RunBlocking
from evictd.system.procfs import parse_cgroups

LABEL = "PODMAN_SYSTEMD_UNIT"
"""The label in which Podman records the systemd unit that created a container."""
SUFFIX = ".service"
CLEANUP_SECONDS = 15
"""Time allowed after the grace period for a unit's cleanup commands on slow hardware."""
type Kill = Callable[[], Awaitable[None]]
"""Kills the container immediately, ignoring errors."""

NO_SYSTEMD = StopOutcome(result=StopResult.FAILED, why="systemd does not manage this host")


class ContainerUnit(Struct, frozen=True, kw_only=True):
    """The systemd unit that runs a container.

    `verified` means that systemd has loaded the unit and it runs no other container. `needed_by`
    lists running units that would stop with it.
    """

    name: str
    verified: bool = False
    needed_by: tuple[str, ...] = ()
    follows_crash: bool = False

    @property
    def is_stoppable(self) -> bool:
        """Whether stopping the unit would stop this container and nothing else."""
        return self.verified and not self.needed_by

    @property
    def manager(self) -> str:
        """The container's systemd unit and its dependents, for display."""
        needed = f", needed by {', '.join(self.needed_by)}" if self.needed_by else ""
        return f"systemd unit {self.name}{needed}"


class ContainerUnits:
    """Finds, stops and starts containers' systemd units. `manager` is None without systemd."""

    def __init__(self, manager: Manager | None, proc: Path, run_blocking: RunBlocking) -> None:
        self._manager = manager
        self._proc = proc
        self._run_blocking = run_blocking
        self._available = False
        self._cgroups: Mapping[str, tuple[ContainerDetails, str]] = {}
        """The parent cgroup that was read for each inspection, by container ID."""

    async def find_for(self, containers: Iterable[ContainerDetails]) -> Mapping[str, ContainerUnit]:
        """Map container IDs to units.

        Pass all running containers so that shared units are detected.
        """
        running = tuple(containers)
        names = await self._run_blocking(lambda: self._find_unit_names(running))
        if not names:
            return {}
        counts = Counter(names.values())
        single_container_units = {name for name, count in counts.items() if count == 1}
        verified_units = await self._verify_units(single_container_units)
        return {
            container_id: verified_units.get(name, ContainerUnit(name=name))
            for container_id, name in names.items()
        }

    async def stop(self, unit: ContainerUnit, grace_seconds: int | None, kill: Kill) -> StopOutcome:
        """Stop a container's unit. Fails if the unit is inactive while its container is running.

        After the grace period, `kill` kills only the container. Killing the whole unit is a last
        resort: it also kills the cleanup process, leaving Podman to report the container as running
        forever.
        """
        if self._manager is None:
            return NO_SYSTEMD
        if grace_seconds is None:
            outcome = await self._manager.stop(unit.name, None, _refuse_if_needed)
        else:
            outcome = await _stop_with_deadline(self._manager, unit.name, grace_seconds, kill)
        if outcome.result is StopResult.NOT_FOUND:
            why = f"{unit.manager} is inactive, but its container is running"
            return StopOutcome(result=StopResult.FAILED, why=why)
        return outcome

    async def start(self, name: str) -> StartOutcome:
        """Start the unit, which may create a new container."""
        if self._manager is None:
            return StartOutcome(result=StartResult.REFUSED, why=NO_SYSTEMD.why)
        return await self._manager.start(name)

    async def exists(self, name: str) -> bool | None:
        """Return whether systemd can still start the unit, or None if the query fails."""
        result = await self._find_loaded((name,))
        return None if result is None else name in result

    async def read_exit(self, name: str) -> ExitStatus | None:
        """Return what has become of the unit, or None if the query fails."""
        return None if self._manager is None else await read_unit_exit(self._manager, name)

    async def _verify_units(self, names: Iterable[str]) -> Mapping[str, ContainerUnit]:
        """Return the loaded units among `names`, each with its running dependents."""
        requested = {name for name in names if protected_units.check_names((name,)) is None}
        if not requested or self._manager is None:
            return {}
        try:
            if not await self._is_available(self._manager):
                return {}
            result = await self._manager.stop_sets(sorted(requested))
        except EvictdError:
            return {}  # unverified units are never stopped
        return {
            name: ContainerUnit(
                name=name,
                verified=not result.cut,
                needed_by=_running_dependents(stop_set),
                follows_crash=stop_set.unit.follows_crash,
            )
            for stop_set in result.found
            if stop_set.unit.load_state == "loaded"
            for name in requested & stop_set.unit.names
        }

    async def _find_loaded(self, names: Iterable[str]) -> frozenset[str] | None:
        """Return the names of the units that systemd has loaded, or None if the query fails."""
        if self._manager is None:
            return None
        requested = frozenset(names)
        try:
            units = await self._manager.show(sorted(requested))
        except EvictdError:
            return None
        return requested & {*unit.names for unit in units if unit.load_state == "loaded"}

    async def _is_available(self, manager: Manager) -> bool:
        """Check for systemd, caching only success: a failure may be due to pressure."""
        self._available = self._available or await manager.available()
        return self._available

    def _find_unit_names(self, containers: Iterable[ContainerDetails]) -> dict[str, str]:
        """Return each container's unit from its Podman label, or else from its parent cgroup."""
        names = {}
        cgroups = {}
        for container in containers:
            if (label := container.labels.get(LABEL)) is not None:
                names[container.id] = label
            elif parent := self._read_parent_cgroup(container):
                cgroups[container.id] = container, parent
                if parent.endswith(SUFFIX) and protected_units.check_names((parent,)) is None:
                    names[container.id] = parent
        self._cgroups = cgroups
        return names

    def _read_parent_cgroup(self, container: ContainerDetails) -> str:
        """Return the name of the cgroup above the container's, or an empty string if unknown."""
        inspection, parent = self._cgroups.get(container.id, (None, ""))
        if inspection is container:
            return parent
        text = mounts.try_read_text(self._proc / str(container.state.pid) / "cgroup")
        paths = parse_cgroups(text).values()
        levels = next((path.split("/") for path in paths if container.id in path), [])
        return next((before for before, level in pairwise(levels) if container.id in level), "")


def _running_dependents(stop_set: StopSet) -> tuple[str, ...]:
    return tuple(unit.id for unit in stop_set.along if unit.runs)


async def _stop_with_deadline(
    manager: Manager, name: str, grace_seconds: int, kill: Kill
) -> StopOutcome:
    """Stop the unit and kill its container after the grace period, unless the stop was refused."""
    stop_approved = anyio.Event()

    async def check(stop_set: StopSet) -> StopOutcome | None:
        refusal = await _refuse_if_needed(stop_set)
        if refusal is None:
            stop_approved.set()
        return refusal

    async def kill_when_due() -> None:
        await stop_approved.wait()
        await anyio.sleep(grace_seconds)
        await wait_until_stopping(manager.show, (name,))
        await kill()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(kill_when_due)
        outcome = await manager.stop(name, grace_seconds + CLEANUP_SECONDS, check)
        tasks.cancel_scope.cancel()
    return outcome


async def _refuse_if_needed(stop_set: StopSet) -> StopOutcome | None:
    """Refuse to stop a unit if dependent units have started since it was listed."""
    needed_by = _running_dependents(stop_set)
    if not needed_by:
        return None
    why = f"stopping the unit would also stop {', '.join(needed_by)}"
    return StopOutcome(result=StopResult.REFUSED, why=why)


def is_unit(runtime_id: str) -> bool:
    """Return whether a runtime ID is a systemd service name rather than a container ID."""
    return runtime_id.endswith(SUFFIX)

"""Implement `Runtime` for Docker and Podman containers.

`DockerRuntime` mostly delegates: to `listing` for the workloads, `start` for restores, and
`reclaim` for disk cleanup. It implements the stop itself. An *instance* is one run of a container,
with its own UID. A *direct stop* signals the container without waiting for a slow engine.
"""

from collections.abc import AsyncIterator, Collection, Iterable, Sequence, Set
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import anyio

from evictd.core import structs
from evictd.core.backoff import BackOff
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import EvictdError, NotFoundError, PeerError
from evictd.core.workload_rules.classification import is_restarted_as_cause
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workload_rules.restore_waits import Surroundings, SurroundingsQuery
from evictd.core.workloads.identity import FULL_ID
from evictd.core.workloads.pods import known_grace_seconds
from evictd.runtimes.docker import container_to_pod, exits, naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import is_instance_running
from evictd.runtimes.docker.direct_stop import DirectStop, open_main_process
from evictd.runtimes.docker.event_filters import CONTAINER_CHANGES
from evictd.runtimes.docker.late_stops import LateStops
from evictd.runtimes.docker.listing import (
    CONCURRENT_INSPECTIONS,
    ComponentSettings,
    ContainerDiscovery,
    EngineCache,
)
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.networks import SharedNetworks
from evictd.runtimes.docker.paths import DockerPaths
from evictd.runtimes.docker.proxies import find_proxies
from evictd.runtimes.docker.reclaim import deliberate_images
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.reclaim.reclaimer import EngineReclaimer
from evictd.runtimes.docker.reclaim.retention import RetentionReader
from evictd.runtimes.docker.start import ContainerStarter, find_by_name
from evictd.runtimes.docker.stats import StatsReader
from evictd.runtimes.docker.storage import StorageReader
from evictd.runtimes.docker.surroundings import SurroundingsReader
from evictd.runtimes.docker.systemd_units import ContainerUnit, ContainerUnits, is_unit
from evictd.runtimes.interface import (
    KILLED_EXIT_CODE,
    Change,
    ChangeKind,
    DetachedWorkloads,
    Listing,
    Proxy,
    ShouldContinue,
)
from evictd.runtimes.settings import ReclaimOptions, SettingsFor, no_settings
from evictd.runtimes.storage import EngineStorage, EngineUsage, UsagePart
from evictd.runtimes.systemd import Manager
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.system.scheduling import Throttle, limit_threads
from evictd_schemas import MemoryStatistics, Pod, PodReference, StepOutcome, Stopped
from evictd_schemas.values.observation import Kind

CONFIRM_SECONDS = 5.0
"""Timeout for confirming a state change. The engine normally lags by only milliseconds."""
EXIT_EVENT_SECONDS = 0.5
"""How long the search for a removed container's exit code may delay a stop's result."""
CONFIRM_POLL_SECONDS = 0.05

RECONNECT_SECONDS = 1.0
"""The first delay before reopening the event stream."""

LATE_STOP_SECONDS = 30.0
"""How long a start waits for the engine to confirm a direct stop, which would undo the start."""

CHANGE_KINDS = {
    "start": ChangeKind.STARTED,
    "die": ChangeKind.ENDED,
    "oom": ChangeKind.OUT_OF_MEMORY,
}


class DockerRuntime:
    """Runtime for the containers of one Docker or Podman engine.

    - `own_names`: containers that evictd depends on and never stops, by container name,
      `namespace/name` or Compose service. The container serving the engine's address is included.
    - `broker`: the broker's URL. The container serving it is protected.
    - `systemd`: stops containers that run under a unit. If None, those are protected.
    - `paths`: locations of the host's kernel file systems.
    - `reclaims`: the opt-in reclaim steps.
    - `image_memory`: the file that stores image usage. Pins are stored beside it.
    """

    def __init__(
        self,
        engine: Engine,
        *,
        own_names: Iterable[str] = (),
        broker: str | None = None,
        systemd: Manager | None = None,
        paths: DockerPaths | None = None,
        settings_for: SettingsFor = no_settings,
        reclaims: ReclaimOptions | None = None,
        image_memory: Path | None = None,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        paths = paths or DockerPaths()
        own = ComponentSettings(names=own_names, broker=broker)
        self._engine = engine
        self._run_blocking = run_blocking = limit_threads(run_blocking)
        self._inspections = Throttle(CONCURRENT_INSPECTIONS)
        self._late_stops = LateStops(engine)
        self._cache = EngineCache(engine, own, paths.own_process, run_blocking)
        self._units = ContainerUnits(systemd, paths.proc, run_blocking)
        self._discovery = ContainerDiscovery(
            engine,
            self._cache,
            self._units,
            paths=paths,
            settings_for=settings_for,
            run_blocking=run_blocking,
        )
        self._starter = ContainerStarter(engine)
        self._surroundings = SurroundingsReader(engine)
        self._networks = SharedNetworks(engine, self._cache, self._check_direct_access)
        self._reclaimer = EngineReclaimer(
            engine,
            reclaims or ReclaimOptions(),
            self._check_removal,
            ImageUsageStore(image_memory, paths.proc, run_blocking),
            run_blocking,
            host_root=paths.root,
            pins_file=image_memory and image_memory.with_name(deliberate_images.FILE_NAME),
        )
        self._settings_for = settings_for
        self._statistics = StatsReader(engine=engine)
        retention = RetentionReader(self._reclaimer, self._check_removal)
        self._storage = StorageReader(engine, self._cache, retention, paths.proc, run_blocking)

    @property
    def name(self) -> str:
        """The runtime name: `docker` until the engine has identified itself as Podman."""
        return self._cache.name

    async def list(self) -> Listing:
        """List all running containers as workloads."""
        return await self._discovery.list()

    def drop_cached_settings(self) -> None:
        """Apply the configuration again before the next listing, lookup or direct stop."""
        self._discovery.drop_cached_settings()
        self._storage.is_outdated = True

    async def preload(self, pods: Collection[PodReference]) -> None:
        """List the containers if one is new, so that it can be stopped even if the engine hangs."""
        await self._discovery.preload(pods)

    async def find(self, pod: PodReference) -> Pod | None:
        """Check that a listed container still runs. A hard eviction asks the kernel if it can."""
        listed = self._discovery.get_listed(pod)
        if listed is None or listed.workload.pod.protected:
            raise NotFoundError("the container's name and protection depend on a listing")
        async with open_main_process(listed, self._run_blocking) as pidfd:
            if pidfd is not None:
                return listed.workload.pod
        container = await self._engine.inspect_for_stop(listed.container.id)
        if container is not None and container.name != listed.container.name:
            raise NotFoundError("the container was renamed")
        return listed.workload.pod if is_instance_running(pod, container) else None

    async def was_oom_killed(self, pod: PodReference) -> bool:
        """Return whether the container exited because of an OOM kill.

        Docker's `OOMKilled` flag also covers a kill that the container survived, and a restart
        clears it, so its events decide. Podman has only the flag.
        """
        listed = self._discovery.listed.get(pod) or self._discovery.ended.get(pod)
        if listed is None or listed.container.id in self._late_stops:
            return False
        container = await self._engine.inspect(listed.container.id)
        if container is not None and container_to_pod.container_uid(container) == pod.uid:
            state = container.state
            if not state.oom_killed or (state.running and not state.restarting):
                return False
            if self.name == container_to_pod.PODMAN:
                return True
        started = parse_timestamp(listed.container.state.started_at)
        if started is None or self.name == container_to_pod.PODMAN:
            return False
        events = await self._engine.past_exits(listed.container.id, started)
        return exits.is_oom_exit(events)

    async def watch(self) -> AsyncIterator[Change]:
        """Yield container starts, exits and OOM kills from the engine's event stream.

        After a disconnect, yields `LOST` so that the caller lists containers again, then replays
        the missed events.
        """
        since: int | None = None
        back_off = BackOff(RECONNECT_SECONDS)
        while True:
            start_seconds = anyio.current_time()
            actions = await self._select_actions()
            self._discovery.set_following(following=True)
            try:
                async for event in self._engine.events(since, actions=actions):
                    since = max(since or 0, event.time_nano + 1)
                    if not event.action.startswith("exec"):  # as sent for every health check
                        self._discovery.invalidate(event.container_id)
                    if (kind := CHANGE_KINDS.get(event.action)) is not None:
                        yield Change(kind=kind, runtime_id=event.actor.id)
            finally:
                self._discovery.set_following(following=False)
            await anyio.sleep(back_off.pause_seconds(anyio.current_time() - start_seconds))
            yield Change(kind=ChangeKind.LOST)

    async def _select_actions(self) -> Sequence[str]:
        """Return the filter for the event stream. It is empty unless the engine is Docker."""
        with suppress(PeerError):
            if await self._cache.product() == container_to_pod.DOCKER:
                return CONTAINER_CHANGES
        return ()

    async def usage(self, pods: Sequence[PodReference]) -> dict[str, MemoryStatistics]:
        """Return memory statistics by UID from the engine's stats endpoint."""
        ids = ((pod.uid, self._discovery.container_ids.get(pod)) for pod in pods)
        listed = {uid: listed_id for uid, listed_id in ids if listed_id is not None}
        information = await self._cache.information()
        return await self._statistics.usage(listed, information, datetime.now(UTC))

    async def measure_layer(self, pod: PodReference) -> int | None:
        """Return the engine's size of the writable layer, or None if the container is gone."""
        container_id = self._discovery.container_ids.get(pod)
        return None if container_id is None else await self._engine.measure_layer(container_id)

    @property
    def is_storage_outdated(self) -> bool:
        return self._storage.is_outdated

    async def list_storage(self) -> EngineStorage:
        """List all containers with their layers, logs and mounts, and locate the images."""
        return await self._storage.list_storage()

    async def measure_storage(self, parts: Set[UsagePart]) -> EngineUsage:
        """Return the sizes that `docker system df` shows."""
        return await self._storage.measure_storage(parts)

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Stop a container through the engine or its systemd unit, which merge concurrent stops.

        A hard eviction signals the container directly if evictd is allowed to; see `DirectStop`.
        """
        self._surroundings.record_own_stop(pod.uid)
        listed = self._discovery.get_listed(pod)
        engine_stop = partial(self._stop_through_engine, pod, grace_seconds)
        if listed is None:
            return await engine_stop(anyio.Event())
        async with open_main_process(listed, self._run_blocking) as pidfd:
            if pidfd is None:
                outcome = await engine_stop(anyio.Event())
            else:
                own_seconds = known_grace_seconds(listed.workload.pod)
                seconds = own_seconds if grace_seconds is None else grace_seconds
                direct_stop = DirectStop(listed, pidfd, self._late_stops, self._run_blocking)
                outcome = await direct_stop.run(partial(engine_stop, direct=direct_stop), seconds)
        self._discovery.invalidate(listed.container.id)
        return outcome

    def is_unwanted_restart(self, pod: Pod) -> bool:
        """Return whether a restart policy created this instance after a direct stop."""
        return self._late_stops.covers(pod.runtime_id, pod.uid)

    async def _stop_through_engine(
        self,
        pod: PodReference,
        grace_seconds: int | None,
        verified: anyio.Event,
        direct: DirectStop | None = None,
    ) -> StopOutcome:
        try:
            async with self._inspections.slot():
                container = await self._find_container(pod)
            verified.set()
            if container is None:
                return StopOutcome(result=StopResult.NOT_FOUND)
            if container_to_pod.container_uid(container) != pod.uid:
                return StopOutcome(result=StopResult.OTHER_UID)
            if not container.state.running:
                return _describe_exit(container, "the container had already exited with ")
            unit = await self._discovery.find_unit(container)
            current = await self._build_current_pod(pod, container, unit)
            if is_stop_forbidden(current):
                return StopOutcome(result=StopResult.REFUSED, why=_describe_protection(current))
            if unit is not None:
                self._reclaimer.reserve_image(unit.name, container)
                kill = partial(self._kill, container.id)
                outcome = await self._units.stop(unit, grace_seconds, kill)
                if not outcome.ended:
                    return outcome
                confirmed = await self._confirm_exit(pod, container)
                return structs.replace(confirmed, killed=confirmed.killed or outcome.killed)
            seconds = known_grace_seconds(current) if grace_seconds is None else grace_seconds
            if direct is not None and await direct.signal_ahead(container, seconds):
                seconds = 0  # the engine kills what is left, and records the exit
            await self._engine.stop(container.id, seconds)
            return await self._confirm_exit(pod, container)
        except EvictdError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Start the stopped container, or the systemd unit that runs it."""
        if not await self._late_stops.wait(runtime_id, LATE_STOP_SECONDS):
            why = "the engine has not confirmed the container's stop yet"
            return StartOutcome(result=StartResult.UNASKED, why=why)
        if is_unit(runtime_id):
            return await self._units.start(runtime_id)
        return await self._starter.start(WorkloadName(namespace=namespace, name=name), runtime_id)

    async def exists(self, namespace: str, name: str, runtime_id: str) -> bool | None:
        """Return whether a stopped container can still be started, or None if that is unknown.

        True if the container, its Compose replacement or its systemd unit exists.
        """
        if is_unit(runtime_id):
            return await self._units.exists(runtime_id)
        return await self._starter.exists(WorkloadName(namespace=namespace, name=name), runtime_id)

    async def read_surroundings(
        self, record: Stopped, query: SurroundingsQuery
    ) -> Surroundings | None:
        """Describe a stopped container's other releases and its project."""
        if FULL_ID.fullmatch(record.runtime_id) is None:
            return None
        return await self._surroundings.read(record, query)

    async def read_exit(self, namespace: str, name: str, runtime_id: str) -> ExitStatus | None:
        """Return what has become of a container or its unit, or None if that is unknown."""
        if is_unit(runtime_id):
            return await self._units.read_exit(runtime_id)
        workload_name = WorkloadName(namespace=namespace, name=name)
        return await exits.read_exit(self._engine, workload_name, runtime_id)

    async def find_detached(self, namespace: str, name: str, runtime_id: str) -> DetachedWorkloads:
        """Find containers still in the network namespace of this container's previous instance.

        Waits briefly for a unit's container, which may start after the unit becomes active.
        """
        workload_name = WorkloadName(namespace=namespace, name=name)
        if is_unit(runtime_id):
            if runtime_id == name:  # a plain systemd workload, not a container
                return DetachedWorkloads()
            await self._wait_until_running(workload_name)
            return await self._networks.find_detached(workload_name, "")
        return await self._networks.find_detached(workload_name, runtime_id)

    async def list_proxies(self) -> Sequence[Proxy]:
        """List the running containers that have a `reloadCommand`."""
        await self.list()
        listed = self._discovery.listed.values()
        return tuple(find_proxies(self._engine.address, listed, self._settings_for))

    @property
    def reclaim_steps(self) -> frozenset[str]:
        """The names of the enabled disk cleanup steps, such as pruning dangling images."""
        return frozenset(self._reclaimer.steps)

    def configure_reclaim(self, options: ReclaimOptions) -> None:
        """Replace the settings of the reclaim steps, also for those that are running."""
        self._reclaimer.configure(options)

    async def reclaim(
        self, step: str, *, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        """Run a reclaim step. Never removes a volume, an image in use or a running container."""
        return await self._reclaimer.reclaim(step, stopped, should_continue)

    async def preview_reclaim(self, step: str, *, stopped: Collection[str] | None) -> StepOutcome:
        """Dry-run a reclaim step, reporting what it would remove."""
        return await self._reclaimer.dry_run(step, stopped)

    async def track_usage(self) -> None:
        """Track the arrival and use of images for the reclaim steps."""
        await self._reclaimer.track_usage()

    async def close(self) -> None:
        """Close the connections to the engine."""
        await self._late_stops.close()
        await self._engine.close()

    async def _wait_until_running(self, name: WorkloadName) -> None:
        """Wait up to `CONFIRM_SECONDS` for a container with this name to be running."""
        with suppress(PeerError), anyio.move_on_after(CONFIRM_SECONDS):
            while True:
                container = await find_by_name(self._engine, name)
                if container is not None and container.state.running:
                    return
                await anyio.sleep(CONFIRM_POLL_SECONDS)

    async def _kill(self, container_id: str) -> None:
        with suppress(PeerError):  # on failure, the unit's SIGKILL follows
            await self._engine.stop(container_id, 0)

    async def _find_container(self, pod: PodReference) -> ContainerDetails | None:
        """Find the pod's container by its listed ID, which survives renames, or else by name."""
        container_id = self._discovery.container_ids.get(pod)
        if container_id is None:
            return await find_by_name(
                self._engine, WorkloadName(namespace=pod.namespace, name=pod.name)
            )
        return await self._engine.inspect_for_stop(container_id)

    async def _check_removal(self, name: WorkloadName, container: ContainerDetails) -> str | None:
        """Return the reason an exited container must not be removed, or None."""
        pod = PodReference(
            namespace=name.namespace, name=name.name, uid=container_to_pod.container_uid(container)
        )
        return await self._check_direct_access(pod, container, is_restart=False)

    async def _check_direct_access(
        self, pod: PodReference, container: ContainerDetails, *, is_restart: bool = True
    ) -> str | None:
        """Return why a container must not be restarted or removed via the engine, or None."""
        if naming.find_kind(container) is Kind.SWARM_TASK:
            return "the container is managed by Swarm"
        unit = await self._discovery.find_unit(container)
        current = await self._build_current_pod(pod, container, unit)
        if current.protected and not (is_restart and is_restarted_as_cause(current)):
            return _describe_protection(current)
        return None if unit is None else f"the container is managed by {unit.manager}"

    async def _build_current_pod(
        self, pod: PodReference, container: ContainerDetails, unit: ContainerUnit | None
    ) -> Pod:
        """Apply the present settings to a freshly inspected container."""
        name = WorkloadName(namespace=pod.namespace, name=pod.name)
        label_settings = container_to_pod.parse_container_labels(
            container,
            await self._cache.image_labels(container),
            name,
            await self._cache.swarm.read_current(container),
        )
        components, product = await self._cache.own_components(), await self._cache.product()
        return container_to_pod.build_pod(
            container,
            name,
            label_settings,
            self._settings_for,
            components,
            product=product,
            lasting_names=self._discovery.lasting_names,
            unit=unit,
        )

    async def _confirm_exit(self, pod: PodReference, stopped: ContainerDetails) -> StopOutcome:
        """Poll the engine until this container instance is no longer running."""
        deadline_seconds = anyio.current_time() + CONFIRM_SECONDS
        while anyio.current_time() < deadline_seconds:
            container = await self._engine.inspect_for_stop(stopped.id)
            if container is None:
                killed = await self._was_killed(stopped)
                return StopOutcome(result=StopResult.GONE, why="stopped and removed", killed=killed)
            if not is_instance_running(pod, container):
                return _describe_exit(container)
            await anyio.sleep(CONFIRM_POLL_SECONDS)
        why = f"the container is still running {CONFIRM_SECONDS:g} s after it was stopped"
        return StopOutcome(result=StopResult.FAILED, why=why)

    async def _was_killed(self, removed: ContainerDetails) -> bool:
        """Look for the exit code of a removed container in the engine's events."""
        if (started := parse_timestamp(removed.state.started_at)) is not None:
            with suppress(PeerError), anyio.move_on_after(EXIT_EVENT_SECONDS):
                events = await self._engine.past_exits(removed.id, started)
                return any(event.actor.exit_code == str(KILLED_EXIT_CODE) for event in events)
        return False


def _describe_exit(container: ContainerDetails, prefix: str = "") -> StopOutcome:
    code = container.state.exit_code
    why = f"{prefix}exit code {code}"
    return StopOutcome(result=StopResult.GONE, why=why, killed=code == KILLED_EXIT_CODE)


def _describe_protection(pod: Pod) -> str:
    if pod.managed_by is not None:
        return f"the container is managed by {pod.managed_by}"
    return pod.protected_reason or "the container is protected"

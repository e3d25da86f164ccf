"""List an engine's containers as workloads.

A listing takes one call for the *summaries* of all containers, and one *inspection* of each running
container. Both are cached while the caller *follows* the engine's events and passes each change to
`invalidate`. `ContainerDiscovery.list` is the entry point, and `_build_listing` shows the steps.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from math import inf
from pathlib import Path

import anyio
from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.errors import PeerError
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.text.host_features import NO_MEMORY_ACCOUNTING
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workload_rules.roles import correct_frontend
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes.cgroup import mounts
from evictd.runtimes.docker import container_to_pod, naming, protection
from evictd.runtimes.docker.cgroup_search import CgroupSearch
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.labels import STOP_GRACE_PERIOD, is_evictd_label
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.naming import Replicas, WorkloadName
from evictd.runtimes.docker.paths import DockerPaths, find_workload_paths
from evictd.runtimes.docker.pod_cache import PodCache, PodInputs
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.docker.swarm import (
    UNREADABLE,
    UNREADABLE_REMEDY,
    SwarmSpec,
    SwarmSpecs,
    find_crash_successors,
)
from evictd.runtimes.docker.systemd_units import ContainerUnit, ContainerUnits
from evictd.runtimes.docker.traffic_carriers import add_restart_conditions
from evictd.runtimes.interface import Listing, Workload, WorkloadPaths
from evictd.runtimes.own_container import read_own_container_id
from evictd.runtimes.settings import SettingsFor
from evictd.system.concurrency import RunBlocking
from evictd_schemas import Pod, PodReference
from evictd_schemas.topics import segment_problem
from evictd_schemas.values.observation import EvictionAction

IMAGES_MAX = 1_000
"""Size of the image label cache. The cache is cleared when it is full."""

ENGINE_CHECK_SECONDS = 10.0
"""Without events, a call this often verifies that the engine responds, and agrees about the newest
container. With 50 containers, the whole list takes the engine eight times as long.
"""
LISTING_CACHE_SECONDS = 60.0
"""Without events, a local engine's whole list is compared this often."""
INSPECTION_CACHE_SECONDS = 300.0
"""Containers are inspected this often even without events."""
SUBSCRIBE_SECONDS = 1.0
"""Time allowed for the event stream to connect. Earlier responses are not cached."""
ENDED_MAX = 200
"""Number of ended instances that are remembered, to look up why they ended."""

CONCURRENT_INSPECTIONS = 8
"""Additional concurrent inspect calls would only queue inside the engine."""

Inspection = tuple[float, ContainerDetails | None]
"""When a container was inspected, and the result; None while it is awaited, or if it is gone."""


class ComponentSettings(Struct, frozen=True, kw_only=True):
    """The configured container names and broker URL that identify evictd's own components."""

    names: Iterable[str] = ()
    broker: str | None = None


class EngineCache:
    """Caches engine information, image labels, Swarm specs and the identity of evictd's containers.

    `own_process` is this process's directory in `/proc`.
    """

    def __init__(
        self, engine: Engine, own: ComponentSettings, own_process: Path, run_blocking: RunBlocking
    ) -> None:
        self._engine = engine
        self._own = own
        self._own_process = own_process
        self._run_blocking = run_blocking
        self._image_labels: dict[str, dict[str, str]] = {}
        self._information: EngineInfo | None = None
        self._own_components: OwnComponents | None = None
        self._product: str | None = None
        self.swarm = SwarmSpecs(engine)

    @property
    def name(self) -> str:
        """The runtime name: `docker` until the engine has identified itself as Podman."""
        return self._product or container_to_pod.DOCKER

    async def information(self) -> EngineInfo:
        """Return the engine's system information, fetched once because it does not change."""
        if self._information is None:
            self._information = await self._engine.information()
        return self._information

    async def product(self) -> str:
        """Return `docker` or `podman`, querying the engine if necessary."""
        if self._product is None:
            information = await self.information()
            self._product = (
                container_to_pod.PODMAN if information.is_podman else container_to_pod.DOCKER
            )
        return self._product

    async def own_components(self) -> OwnComponents:
        """Identify evictd's own container and image, its broker and its socket proxy."""
        if self._own_components is None:
            container_id = await self._run_blocking(
                partial(read_own_container_id, self._own_process)
            )
            own_container = (
                None if container_id is None else await self._engine.inspect(container_id)
            )
            host_name = (await self.information()).name
            broker = protection.parse_address(self._own.broker or "")
            engine = protection.parse_address(self._engine.address)
            proxy = () if engine is None else (engine.host,)
            self._own_components = OwnComponents(
                container_id=container_id,
                image=None if own_container is None else own_container.image,
                names=frozenset((*self._own.names, *proxy)),
                broker=protection.mark_if_local(broker, host_name),
                engine=protection.mark_if_local(engine, host_name),
            )
        return self._own_components

    def get_image_labels(self, container: ContainerDetails) -> dict[str, str] | None:
        """Return what `image_labels` would, or None if that needs the engine."""
        has_own_labels = any(map(is_evictd_label, container.labels))
        return self._image_labels.get(container.image) if has_own_labels else {}

    async def image_labels(self, container: ContainerDetails) -> dict[str, str]:
        """Return the labels of the container's image. Skipped if it has no evictd label."""
        if (known := self.get_image_labels(container)) is None:
            if len(self._image_labels) >= IMAGES_MAX:
                self._image_labels.clear()
            image = await self._engine.image(container.image)
            if image is None and container.config.image:
                # The containerd store drops an image when its tag is built again.
                image = await self._engine.image(container.config.image)
            labels = image.config.labels if image is not None and image.config is not None else None
            known = self._image_labels[container.image] = labels or {}
        return known


class NamedContainer(Struct, frozen=True, kw_only=True):
    """An inspected container with its workload name and its image's labels."""

    name: WorkloadName
    container: ContainerDetails
    image_labels: dict[str, str]


class ListingContext(Struct, frozen=True, kw_only=True):
    """Engine and host details that one listing needs to convert containers to pods."""

    information: EngineInfo
    own_components: OwnComponents
    product: str
    replicas: Replicas = {}
    units: Mapping[str, ContainerUnit] = {}
    swarm: Mapping[str, SwarmSpec] = {}
    swarm_failure: str | None = None
    not_ready: frozenset[str] = frozenset()
    crash_successors: frozenset[str] = frozenset()


class ListedContainer(Struct, frozen=True, kw_only=True):
    """A workload with the inspection that it was built from."""

    workload: Workload
    container: ContainerDetails


class ContainerDiscovery:
    """Lists an engine's containers, from a cache while the engine's events are followed.

    `container_ids` maps listed pods to their container IDs. `listed` holds the instances that were
    running at the last listing, and `ended` those that ran before it.
    """

    def __init__(
        self,
        engine: Engine,
        cache: EngineCache,
        units: ContainerUnits,
        *,
        paths: DockerPaths,
        settings_for: SettingsFor,
        run_blocking: RunBlocking,
    ) -> None:
        self._engine = engine
        self._cache = cache
        self._units = units
        self._paths = paths
        self._pods = PodCache(settings_for)
        self._run_blocking = run_blocking
        self._cgroup_search = CgroupSearch()
        self._unresponsive: set[str] = set()
        self.container_ids: dict[PodReference, str] = {}
        self.listed: dict[PodReference, ListedContainer] = {}
        self.ended: dict[PodReference, ListedContainer] = {}
        self.lasting_names: frozenset[str] = frozenset()
        self._following_since = inf
        """From this time on, events report every change. Infinite while they are not followed."""
        self._changes = 0
        """Counts invalidations, so that a listing is not cached if one arrives during it."""
        # Each reload raises the first. The second is its value when `listed` was made.
        self._settings_generation = self._listed_generation = 0
        self._cached: tuple[float, Listing] | None = None
        """The time at which the cached listing was begun, and that listing."""
        self._checked_seconds = -inf
        self._summaries: dict[str, object] = {}
        self._inspections: dict[str, Inspection] = {}
        self._unit_names: dict[str, str | None] = {}

    def set_following(self, *, following: bool) -> None:
        """State whether `invalidate` is called for each of the engine's events from now on."""
        self._following_since = anyio.current_time() + SUBSCRIBE_SECONDS if following else inf

    def invalidate(self, container_id: str) -> None:
        """Make the next listing inspect a container that has changed."""
        self._changes += 1
        self._cached = None
        self._inspections.pop(container_id, None)

    def drop_cached_settings(self) -> None:
        """Make the next listing apply the configuration again."""
        self._settings_generation += 1
        self._changes += 1
        self._cached = None

    def get_listed(self, pod: PodReference) -> ListedContainer | None:
        """Return a listed instance, unless the configuration has changed since it was listed."""
        is_current = self._listed_generation == self._settings_generation
        return self.listed.get(pod) if is_current else None

    async def list(self) -> Listing:
        """List the running containers as workloads, except for evictd's one-off commands."""
        if await self._is_cache_confirmed() and self._cached is not None:
            return self._cached[1]
        start_seconds, changes = anyio.current_time(), self._changes
        summaries = await self._engine.containers()
        self._drop_outdated(summaries, {})
        listing = await self._build_listing(summaries) if self._cached is None else self._cached[1]
        if listing.complete and changes == self._changes:
            self._cached, self._checked_seconds = (start_seconds, listing), start_seconds
        return listing

    async def preload(self, running: Collection[PodReference]) -> None:
        """List the containers if one of these instances is new.

        A process that follows no events would otherwise inspect all the others again too.
        """
        listed = [item for pod in running if (item := self.get_listed(pod)) is not None]
        if len(listed) == len(running):
            return
        if self._following_since < inf:
            await self.list()
            return
        summaries = await self._engine.containers()
        self._drop_outdated(summaries, {item.container.id: item.container for item in listed})
        self._cached = None
        await self._build_listing(summaries)

    async def _is_cache_confirmed(self) -> bool:
        """Return whether the cached listing is recent enough and the engine agrees with it."""
        if self._cached is None or not self._is_fresh(self._cached[0], LISTING_CACHE_SECONDS):
            return False
        if self._is_fresh(self._checked_seconds, ENGINE_CHECK_SECONDS):
            return True
        # Units change without an engine event, and a TCP event stream can fail silently.
        if any(self._unit_names.values()) or not self._engine.is_local:
            return False
        start_seconds = anyio.current_time()
        newest = await self._engine.containers(limit=1)
        if any(self._summaries.get(item.id) != _summarize(item) for item in newest):
            return False
        if self._summaries and not newest:
            return False
        self._checked_seconds = start_seconds
        return True

    def _is_fresh(self, read_seconds: float, lifetime_seconds: float) -> bool:
        return read_seconds > max(self._following_since, anyio.current_time() - lifetime_seconds)

    def _drop_outdated(
        self, summaries: Iterable[ContainerSummary], confirmed: Mapping[str, ContainerDetails]
    ) -> None:
        """Drop what has expired or disagrees with the engine's list.

        The `confirmed` inspections, by container ID, stay valid without events.
        """
        oldest_seconds = anyio.current_time() - INSPECTION_CACHE_SECONDS
        previous = self._summaries
        self._summaries = {item.id: _summarize(item) for item in summaries}
        kept = {
            container_id: entry
            for container_id, entry in self._inspections.items()
            if entry[0] > oldest_seconds
            and (
                entry[0] > self._following_since
                or (container_id in confirmed and confirmed[container_id] is entry[1])
            )
            and previous.get(container_id) == self._summaries.get(container_id)
        }
        # Units and Swarm services change without a container event.
        may_have_changed = any(self._unit_names.values()) or self._cache.swarm.is_outdated
        if may_have_changed or previous != self._summaries or len(kept) < len(self._inspections):
            self._cached = None
        self._inspections = kept

    async def _inspect(self, container_id: str) -> ContainerDetails | None:
        read_seconds, container = self._inspections.get(container_id, (-inf, None))
        if container is None or not self._is_fresh(read_seconds, INSPECTION_CACHE_SECONDS):
            pending = self._inspections[container_id] = (anyio.current_time(), None)
            container = await self._engine.inspect(container_id)
            if self._inspections.get(container_id) is pending:  # no event arrived meanwhile
                self._inspections[container_id] = pending[0], container
        return container

    async def _build_listing(self, summaries: tuple[ContainerSummary, ...]) -> Listing:
        """Build a listing from the inspections that `_drop_outdated` just kept, and new ones."""
        kept = dict(self._inspections)
        information = await self._cache.information()
        names = naming.assign_names(summaries)
        self.lasting_names = naming.list_lasting_names(summaries)
        containers, errors = await self._inspect_all(
            {item.id: names[item.id] for item in summaries if item.may_be_running}, kept
        )
        if steps := {item.container.id for item in containers if item.container.is_build_step}:
            names = naming.assign_names(summaries, steps)
            containers = tuple(
                structs.replace(item, name=names[item.container.id]) for item in containers
            )
        context = ListingContext(
            information=information,
            own_components=await self._cache.own_components(),
            product=await self._cache.product(),
            replicas=naming.group_replicas((names[item.id] for item in summaries), summaries),
            units=await self._units.find_for(item.container for item in containers),
            swarm=await self._cache.swarm.read_all(item.container for item in containers),
            swarm_failure=self._cache.swarm.failure,
            not_ready=frozenset(item.id for item in summaries if item.is_troubled),
            crash_successors=find_crash_successors(summaries),
        )
        read = partial(self._build_workloads, containers, context)
        while True:  # A reload may happen meanwhile.
            generation = self._settings_generation
            listing = await self._run_blocking(read)
            workloads = await add_restart_conditions(
                listing.workloads, summaries, names, self._inspect
            )
            if generation == self._settings_generation:
                break
        self._record_container_ids(workloads, names)
        self._forget_removed(summaries)
        self._record_instances(workloads, containers, errors)
        self._unit_names = {item.container.id: None for item in containers}
        self._unit_names.update((key, unit.name) for key, unit in context.units.items())
        # Scaling a service renames its containers, so include the names they were listed under.
        unread = {names[container_id].key for container_id in errors} | {
            (pod.namespace, pod.name)
            for pod, container_id in self.container_ids.items()
            if container_id in errors
        }
        return Listing(
            workloads=workloads,
            complete=not errors,
            problems=(*sorted(errors.values()), *listing.problems),
            unread_labels=listing.unread_labels,
            unread=frozenset(unread) if errors else None,
            data_root=information.docker_root_dir or None,
        )

    async def find_unit(self, container: ContainerDetails) -> ContainerUnit | None:
        """Return the systemd unit that currently runs the container, or None."""
        containers = (container,)
        unit = (await self._units.find_for(containers)).get(container.id)
        if unit is None or not unit.is_stoppable:
            return unit
        running = {
            item.id: naming.container_name(item)
            for item in await self._engine.containers()
            if item.may_be_running
            and item.id != container.id
            and self._unit_names.get(item.id, unit.name) == unit.name
        }
        names = {
            container_id: WorkloadName(namespace="", name=name)
            for container_id, name in running.items()
        }
        others, _ = await self._inspect_all(names, {})
        return (
            await self._units.find_for((*containers, *(item.container for item in others)))
        ).get(container.id)

    async def _inspect_all(
        self, names: Mapping[str, WorkloadName], kept: Mapping[str, Inspection]
    ) -> tuple[tuple[NamedContainer, ...], dict[str, str]]:
        """Inspect containers concurrently; return the running ones, and errors by container ID.

        A container that failed last time takes no slot, so hung ones cannot starve the others.
        """
        limit = anyio.CapacityLimiter(CONCURRENT_INSPECTIONS)
        containers: list[NamedContainer] = []
        errors: dict[str, str] = {}

        async def inspect(container_id: str, name: WorkloadName) -> None:
            async with nullcontext() if container_id in self._unresponsive else limit:
                try:
                    container = await self._inspect(container_id)
                    self._unresponsive.discard(container_id)
                    if container is None or not container.state.running:
                        return
                    labels = await self._cache.image_labels(container)
                    containers.append(
                        NamedContainer(name=name, container=container, image_labels=labels)
                    )
                except PeerError as error:
                    self._unresponsive.add(container_id)
                    errors[container_id] = (
                        f"evictd cannot inspect {name.namespace}/{name.name}, and may be unable to "
                        f"stop it. It still watches the other workloads. The error was: {error}"
                    )

        async with anyio.create_task_group() as tasks:
            for container_id, name in names.items():
                if (known := self._get_known_container(name, kept.get(container_id))) is not None:
                    containers.append(known)
                else:
                    tasks.start_soon(inspect, container_id, name)
        return tuple(containers), errors

    def _get_known_container(
        self, name: WorkloadName, inspection: Inspection | None
    ) -> NamedContainer | None:
        """Return a running container without a call to the engine, or None if that needs one."""
        if inspection is None or (container := inspection[1]) is None:
            return None
        labels = self._cache.get_image_labels(container)
        is_current = self._inspections.get(container.id) is inspection
        if labels is None or not (is_current and container.state.running):
            return None
        return NamedContainer(name=name, container=container, image_labels=labels)

    def _gather_inputs(self, item: NamedContainer, context: ListingContext) -> PodInputs:
        return PodInputs(
            container=item.container,
            name=item.name,
            image_labels=item.image_labels,
            swarm=context.swarm.get(item.container.id),
            unit=context.units.get(item.container.id),
            similar_names=naming.list_similar_names(item.container, self.lasting_names),
            own_components=context.own_components,
            product=context.product,
            settings_generation=self._settings_generation,
        )

    def _build_workloads(
        self, containers: tuple[NamedContainer, ...], context: ListingContext
    ) -> Listing:
        """Convert inspected containers to workloads and problem messages. Blocks on file reads."""
        hierarchies = mounts.locate(self._paths.cgroup)
        self._cgroup_search.set_running(item.container for item in containers)
        workloads: list[Workload] = []
        problems: list[str] = []
        has_unread_task = False
        inputs = (self._gather_inputs(item, context) for item in containers)
        pods = self._pods.build_all(inputs, context.replicas)
        for item in sorted(containers, key=lambda entry: entry.name):
            if container_to_pod.is_own_command(
                item.container, item.image_labels, context.own_components
            ):
                continue
            if (problem := _check_name(item.name)) is not None:
                problems.append(problem)
                continue
            pod = _add_namespace_owners(pods[item.container.id], item, containers)
            pod = correct_frontend(pod, _list_servers(pod, item, containers, pods))
            if item.container.id in context.not_ready:
                pod = structs.replace(pod, ready=False)
            if item.container.id in context.crash_successors:
                pod = structs.replace(pod, follows_crash=True)
            paths = self._get_known_paths(pod, item.container) or find_workload_paths(
                item.container,
                context.information.cgroup_driver,
                hierarchies,
                self._paths.proc,
                self._cgroup_search,
            )
            workloads.append(Workload(pod=pod, paths=paths))
            problems += (f"{qualified_name(pod)}: {text}" for text in pod.label_problems)
            if item.container.id in context.swarm and not is_stop_forbidden(pod):
                has_unread_task |= STOP_GRACE_PERIOD not in pod.labels
        unread_labels = None
        if has_unread_task and context.swarm_failure:
            unread_labels = Diagnosis(f"{UNREADABLE} ({context.swarm_failure})", UNREADABLE_REMEDY)
            problems.append(str(unread_labels))
        if not context.information.memory_limit:
            problems.append(NO_MEMORY_ACCOUNTING)
        return Listing(
            workloads=tuple(workloads), problems=tuple(problems), unread_labels=unread_labels
        )

    def _get_known_paths(self, pod: Pod, container: ContainerDetails) -> WorkloadPaths | None:
        """Return the paths that were found for this same inspection, unless they lack a cgroup."""
        known = self.listed.get(pod_reference(pod))
        if known is None or known.container is not container:
            return None
        paths = known.workload.paths
        return paths if paths.memory_cgroup else None

    def _record_container_ids(
        self, workloads: Iterable[Workload], names: Mapping[str, WorkloadName]
    ) -> None:
        ids_by_name = {name.key: container_id for container_id, name in names.items()}
        self.container_ids |= {
            item.reference: ids_by_name[item.pod.namespace, item.pod.name] for item in workloads
        }

    def _record_instances(
        self,
        workloads: Iterable[Workload],
        containers: Iterable[NamedContainer],
        errors: Mapping[str, str],
    ) -> None:
        by_name = {item.name.key: item.container for item in containers}
        listed = {
            pod: item
            for pod, item in self.listed.items()
            if item.container.id in errors and self.get_listed(pod) is not None
        }
        self._listed_generation = self._settings_generation
        for workload in workloads:
            container = by_name[workload.pod.namespace, workload.pod.name]
            listed[workload.reference] = ListedContainer(workload=workload, container=container)
        ended = {pod: item for pod, item in (self.ended | self.listed).items() if pod not in listed}
        self.listed, self.ended = listed, keep_newest(ended, ENDED_MAX)

    def _forget_removed(self, summaries: Iterable[ContainerSummary]) -> None:
        """Drop cached entries for containers that no longer exist."""
        existing = {item.id for item in summaries}
        self._unresponsive &= existing
        self.container_ids = {
            pod: container_id
            for pod, container_id in self.container_ids.items()
            if container_id in existing
        }


def _summarize(summary: ContainerSummary) -> object:
    """Return what must stay the same for a container's last inspection to be reused."""
    return summary.names, summary.state, summary.trouble


def _add_namespace_owners(
    pod: Pod, item: NamedContainer, containers: Sequence[NamedContainer]
) -> Pod:
    """Make the pod depend on the containers whose network, PID or IPC namespace it uses.

    It cannot work without them, so these dependencies are explicit even if Compose lists them too.
    """
    config = item.container.host_config
    modes = (config.network_mode, config.pid_mode, config.ipc_mode)
    shared = [mode for mode in modes if mode and mode.startswith("container:")]
    if not shared:
        return pod
    found = (
        next((entry for entry in containers if entry.container.lends_network(mode)), None)
        for mode in shared
    )
    owners = tuple(dict.fromkeys("/".join(entry.name.key) for entry in found if entry is not None))

    # A proxy or VPN with `protect: unless-cause` is normally restarted in place. Only a shared
    # network is rejoined that way, so one that shares a PID or IPC namespace is stopped instead.
    is_stranded = pod.restarts_as_cause and shared != [config.network_mode]
    return structs.replace(
        pod,
        action=EvictionAction.STOP if is_stranded else pod.action,
        depends_on=tuple(dict.fromkeys((*pod.depends_on, *owners))),
        inferred_dependencies=tuple(
            name for name in pod.inferred_dependencies if name not in owners
        ),
        attached_to=owners,
    )


def _list_servers(
    pod: Pod, item: NamedContainer, containers: Sequence[NamedContainer], pods: Mapping[str, Pod]
) -> Iterator[Pod]:
    """Yield the pod's dependencies, except those whose port it exposes too, as a replica would."""
    for other in containers:
        if "/".join(other.name.key) in pod.depends_on:
            ports = other.container.traits.exposed_ports
            if ports.isdisjoint(item.container.traits.exposed_ports):
                yield pods[other.container.id]


def _check_name(name: WorkloadName) -> str | None:
    for segment in name.key:
        if (problem := segment_problem(segment)) is not None:
            return (
                f"Container {segment!r} cannot be evicted; the others are still watched. Its name "
                f"cannot be used in an MQTT topic: {problem}"
            )
    return None

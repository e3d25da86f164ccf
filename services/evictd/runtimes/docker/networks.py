"""Find containers that have lost a shared network namespace."""

from collections.abc import Awaitable, Callable, Sequence

from evictd.core.errors import EvictdError, PeerError
from evictd.runtimes.docker import container_to_pod, naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.listing import EngineCache
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.start import find_by_name
from evictd.runtimes.interface import DetachedWorkloads
from evictd_schemas import Pod, PodReference

NETWORK_RESTARTS_MAX = 20
"""Maximum containers restarted to rejoin one network namespace. Any others are reported."""

ProtectionCheck = Callable[[PodReference, ContainerDetails], Awaitable[str | None]]
"""Returns the reason a container must not be stopped, even briefly, or None if it may be."""


class SharedNetworks:
    """Finds containers that must restart to rejoin another container's network namespace."""

    def __init__(
        self, engine: Engine, cache: EngineCache, check_protection: ProtectionCheck
    ) -> None:
        self._engine = engine
        self._cache = cache
        self._check_protection = check_protection

    async def find_detached(self, name: WorkloadName, container_id: str) -> DetachedWorkloads:
        """Find containers left in the old network namespace of a restarted container.

        A container that has been replaced counts as restarted.
        """
        try:
            network_owner = await self._engine.inspect(container_id) if container_id else None
            network_owner = network_owner or await find_by_name(self._engine, name)
            if network_owner is None or not network_owner.state.running:
                return DetachedWorkloads()
            summaries = await self._engine.containers()
            names = naming.assign_names(summaries)
            return await self._select_for_restart(
                network_owner, await self._find_sharers(network_owner, summaries, names)
            )
        except EvictdError as error:
            return DetachedWorkloads(
                problems=(f"cannot list the containers that share its network: {error}",)
            )

    async def _find_sharers(
        self,
        network_owner: ContainerDetails,
        summaries: Sequence[ContainerSummary],
        names: dict[str, WorkloadName],
    ) -> dict[WorkloadName, str]:
        """Return the names and IDs of running containers that use the owner's network namespace."""
        running = [item for item in summaries if item.state in ("running", "restarting")]
        return {
            names[item.id]: item.id
            for item in running
            if network_owner.lends_network(await self._network_mode(item))
        }

    async def _network_mode(self, item: ContainerSummary) -> str:
        """Return a container's network mode. Podman's list omits it, so inspect if necessary."""
        if item.host_config is not None:
            return item.host_config.network_mode
        try:
            container = await self._engine.inspect(item.id)
        except PeerError:
            return ""
        return "" if container is None else container.host_config.network_mode

    async def _select_for_restart(
        self, network_owner: ContainerDetails, sharers: dict[WorkloadName, str]
    ) -> DetachedWorkloads:
        """Choose which containers to restart because their shared network namespace was recreated.

        The result also explains why any others are skipped.
        """
        selected: list[Pod] = []
        problems: list[str] = []
        for name, container_id in sharers.items():
            try:
                container = await self._engine.inspect(container_id)
            except PeerError as error:
                problems.append(_format_not_restarted(name, str(error)))
                continue
            if container is None or not _is_detached(container, network_owner):
                continue
            pod = await self._build_pod(name, container)
            reference = PodReference(namespace=pod.namespace, name=pod.name, uid=pod.uid)
            if (why := await self._check_protection(reference, container)) is not None:
                problems.append(_format_not_restarted(name, why))
            elif len(selected) >= NETWORK_RESTARTS_MAX:
                problems.append(
                    _format_not_restarted(name, f"limit of {NETWORK_RESTARTS_MAX} restarts reached")
                )
            else:
                selected.append(pod)
        return DetachedWorkloads(pods=tuple(selected), problems=tuple(problems))

    async def _build_pod(self, name: WorkloadName, container: ContainerDetails) -> Pod:
        """Build a `Pod` with only the fields needed to restart the container."""
        product = await self._cache.product()
        image_labels = await self._cache.image_labels(container)
        settings = container_to_pod.parse_container_labels(container, image_labels, name)
        return Pod(
            namespace=name.namespace,
            name=name.name,
            uid=container_to_pod.container_uid(container),
            runtime=product,
            runtime_id=container.id,
            termination_grace_period_seconds=container_to_pod.grace_seconds(
                container, settings, product
            ),
            has_default_grace_period=container_to_pod.has_default_grace_period(container, settings),
        )


def _is_detached(container: ContainerDetails, network_owner: ContainerDetails) -> bool:
    """Return whether a running container is stuck in another container's old network namespace.

    This is the case if it started before the latest start of `network_owner`.
    """
    if not container.state.running:
        return False
    started, owner_started = (
        parse_timestamp(container.state.started_at),
        parse_timestamp(network_owner.state.started_at),
    )
    return started is None or owner_started is None or started < owner_started


def _format_not_restarted(name: WorkloadName, why: str) -> str:
    return f"{'/'.join(name.key)} shares its network and was not restarted: {why}"

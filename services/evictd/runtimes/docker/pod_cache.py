"""Keep a container's pod until something that it is built from changes.

Every event causes a new listing, in which all containers but one are usually unchanged.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

from evictd.runtimes.docker import container_to_pod
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.naming import Replicas, WorkloadName
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.docker.swarm import SwarmSpec
from evictd.runtimes.docker.systemd_units import ContainerUnit
from evictd.runtimes.settings import SettingsFor
from evictd_schemas import Pod


class PodInputs(Struct, frozen=True, kw_only=True):
    """Everything that a pod is built from, except the replicas.

    `settings_generation` stands for the configuration, and changes with each reload.
    """

    container: ContainerDetails
    name: WorkloadName
    image_labels: dict[str, str]
    swarm: SwarmSpec | None
    unit: ContainerUnit | None
    similar_names: tuple[str, ...]
    own_components: OwnComponents
    product: str
    settings_generation: int


class _ReplicaLookups(Mapping[str, tuple[str, ...]]):
    """A view of the replicas by service that records each lookup, with None for a miss.

    The cached pod is then rebuilt only if the replicas of a service that it refers to change.
    """

    def __init__(self, replicas: Replicas) -> None:
        self._replicas = replicas
        self.results: dict[str, tuple[str, ...] | None] = {}

    def __getitem__(self, service: str) -> tuple[str, ...]:
        self.results[service] = self._replicas.get(service)
        return self._replicas[service]

    def __iter__(self) -> Iterator[str]:
        return iter(self._replicas)

    def __len__(self) -> int:
        return len(self._replicas)


class _Entry(Struct, frozen=True):
    pod: Pod
    inputs: PodInputs
    replicas: Mapping[str, tuple[str, ...] | None]

    def is_current(self, inputs: PodInputs, replicas: Replicas) -> bool:
        return inputs == self.inputs and all(
            replicas.get(service) == names for service, names in self.replicas.items()
        )


class PodCache:
    """Holds the pods of the last listing. Overlapping listings may use it from their threads."""

    def __init__(self, settings_for: SettingsFor) -> None:
        self._settings_for = settings_for
        self._entries: Mapping[str, _Entry] = {}

    def build_all(self, containers: Iterable[PodInputs], replicas: Replicas) -> dict[str, Pod]:
        """Return the pods by container ID, and forget all others."""
        entries = {}
        for inputs in containers:
            entry = self._entries.get(inputs.container.id)
            if entry is None or not entry.is_current(inputs, replicas):
                entry = self._build(inputs, replicas)
            entries[inputs.container.id] = _Entry(entry.pod, inputs, entry.replicas)
        self._entries = entries
        return {container_id: entry.pod for container_id, entry in entries.items()}

    def _build(self, inputs: PodInputs, replicas: Replicas) -> _Entry:
        lookups = _ReplicaLookups(replicas)
        label_settings = container_to_pod.parse_container_labels(
            inputs.container, inputs.image_labels, inputs.name, inputs.swarm
        )
        pod = container_to_pod.build_pod(
            inputs.container,
            inputs.name,
            label_settings,
            self._settings_for,
            inputs.own_components,
            product=inputs.product,
            replicas=lookups,
            lasting_names=inputs.similar_names,
            unit=inputs.unit,
        )
        return _Entry(pod, inputs, lookups.results)

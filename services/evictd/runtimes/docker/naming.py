"""Derive workload names for containers.

A Compose container is named after its project and service; others keep their container name.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from msgspec import Struct

from evictd.core.pods import COMPOSE_SERVICE_LABEL
from evictd.runtimes.docker.models import ContainerSummary

PROJECT = "com.docker.compose.project"
SERVICE = COMPOSE_SERVICE_LABEL
NUMBER = "com.docker.compose.container-number"
ONE_OFF = "com.docker.compose.oneoff"
DEPENDS_ON = "com.docker.compose.depends_on"
NO_PROJECT = "_"
SHORT_ID_LENGTH = 12
FULL_ID = re.compile(r"[0-9a-f]{64}")


Replicas: TypeAlias = Mapping[str, tuple[str, ...]]


class WorkloadName(Struct, frozen=True, kw_only=True, order=True):
    """A workload's namespace and name, which stay the same across restarts."""

    namespace: str
    name: str

    @property
    def key(self) -> tuple[str, str]:
        """The `(namespace, name)` tuple."""
        return self.namespace, self.name


def assign_names(summaries: Iterable[ContainerSummary]) -> dict[str, WorkloadName]:
    """Map each container ID to a unique workload name.

    Stopped replicas are counted, so stopping one does not rename the others.
    """
    containers = tuple(summaries)
    replicas = Counter(_compose_service(item.labels or {}) for item in containers)
    names_by_id: dict[str, WorkloadName] = {}
    taken: set[WorkloadName] = set()
    for item in sorted(containers, key=lambda summary: summary.id):
        name = _derive_name(item, replicas)
        if name in taken:
            unique_name = f"{name.name}-{item.id[:SHORT_ID_LENGTH]}"
            name = WorkloadName(namespace=name.namespace, name=unique_name)
        taken.add(name)
        names_by_id[item.id] = name
    return names_by_id


def group_replicas(
    workload_names: Iterable[WorkloadName], summaries: Iterable[ContainerSummary]
) -> Replicas:
    """Map `project/service` to its replicas' workload names, if these differ from the service name.

    `workload_names` must be in the same order as `summaries`.
    """
    by_service: dict[str, tuple[str, ...]] = {}
    for name, item in zip(workload_names, summaries, strict=True):
        service = _compose_service(item.labels or {})
        if service is not None and service[1] != name.name:
            key = "/".join(service)
            by_service[key] = (*by_service.get(key, ()), f"{name.namespace}/{name.name}")
    return {service: tuple(sorted(names)) for service, names in by_service.items()}


def expand_replicas(dependencies: Iterable[str], by_service: Replicas) -> tuple[str, ...]:
    """Replace each scaled service with the names of its replicas, dropping duplicates."""
    names = (replica for name in dependencies for replica in by_service.get(name, (name,)))
    return tuple(dict.fromkeys(names))


def container_name(summary: ContainerSummary) -> str:
    """Return the container's name without the leading slash, or its short ID if unnamed."""
    name = (summary.names or ("",))[0].strip("/")
    return name or summary.id[:SHORT_ID_LENGTH]


def _derive_name(
    summary: ContainerSummary, replicas: Mapping[tuple[str, str] | None, int]
) -> WorkloadName:
    labels = summary.labels or {}
    service = _compose_service(labels)
    if service is None:
        namespace = labels.get(PROJECT) or NO_PROJECT
        return WorkloadName(namespace=namespace, name=container_name(summary))
    project, name = service
    number = labels.get(NUMBER, "1")
    if number == "1" and replicas[service] == 1:
        return WorkloadName(namespace=project, name=name)
    return WorkloadName(namespace=project, name=f"{name}-{number}")


def _compose_service(labels: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the Compose project and service, or None if the container is not a Compose service."""
    project, name = labels.get(PROJECT), labels.get(SERVICE)
    if not project or not name or is_one_off(labels):
        return None
    return project, name


def is_one_off(labels: Mapping[str, str]) -> bool:
    """Return whether the container was created by `docker compose run`."""
    return labels.get(ONE_OFF, "False").lower() == "true"


def parse_compose_dependencies(labels: Mapping[str, str], namespace: str) -> tuple[str, ...]:
    """Parse Compose's `depends_on` label (`db:service_started:false,...`) into workload names."""
    entries = (entry.partition(":")[0] for entry in labels.get(DEPENDS_ON, "").split(","))
    return tuple(f"{namespace}/{name.strip()}" for name in entries if name.strip())

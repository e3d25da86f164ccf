"""Derive workload names for containers.

A Compose container is named after its project and service, a Swarm task after its stack and
service, and a container that builds images after its builder. Others keep their own name.

Coolify and Kamal deploy each version of an *application* as a new container, called a *release*,
with the version in its name. A release is named after its application, so that the name lasts.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct

from evictd.core.workloads.identity import NO_PROJECT
from evictd.core.workloads.kinds import BUILD_NAMESPACE, SWARM_SERVICE_LABEL
from evictd.core.workloads.pods import COMPOSE_ONE_OFF_LABEL, COMPOSE_SERVICE_LABEL, is_one_off
from evictd.core.workloads.releases import Platform, find_application, is_release_name
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd_schemas.values.observation import Kind

PROJECT = "com.docker.compose.project"
SERVICE = COMPOSE_SERVICE_LABEL
NUMBER = "com.docker.compose.container-number"
VERSION = "com.docker.compose.version"
DEPENDS_ON = "com.docker.compose.depends_on"
STACK = "com.docker.stack.namespace"
TASK_NAME = "com.docker.swarm.task.name"
"""`SERVICE.SLOT.ID`, or `SERVICE.NODE.ID` for a global service."""
BUILDX_PREFIX = "buildx_buildkit_"
SHORT_ID_LENGTH = 12


type Replicas = Mapping[str, tuple[str, ...]]


class WorkloadName(Struct, frozen=True, kw_only=True, order=True):
    """A workload's namespace and name, which stay the same across restarts."""

    namespace: str
    name: str

    @property
    def key(self) -> tuple[str, str]:
        """The `(namespace, name)` tuple."""
        return self.namespace, self.name


LEGACY_BUILD = WorkloadName(namespace=BUILD_NAMESPACE, name="legacy")


def assign_names(
    summaries: Iterable[ContainerSummary], build_steps: Collection[str] = ()
) -> dict[str, WorkloadName]:
    """Map each container ID to a unique workload name. `build_steps` are the legacy builder's.

    Stopped replicas are counted, so stopping one does not rename the others. Of the tasks or steps
    that share a name, the oldest running one gets it. Of overlapping releases, the oldest gets it,
    unless it is only kept for a rollback. The engine lists the newest first.
    """
    containers = tuple(summaries)
    replicas = Counter(_compose_service(item.labels or {}) for item in containers)

    # Containers that succeed each other under one name, in the order of their claim to it.
    successive = [
        item
        for item in reversed(containers)
        if item.id in build_steps or SWARM_SERVICE_LABEL in (item.labels or {})
    ]
    successive.sort(key=lambda summary: summary.state != "running")
    names_by_id: dict[str, WorkloadName] = {}
    taken: set[WorkloadName] = set()
    others = {item.id: item for item in containers}
    successive += (item for item in reversed(containers) if _find_application(item))
    for item in successive:
        others.pop(item.id, None)
    for item in (*(item for _, item in sorted(others.items())), *successive):
        name = LEGACY_BUILD if item.id in build_steps else _derive_name(item, replicas)
        application = _find_application(item)
        if application and application not in taken and not _is_kept_for_rollback(item):
            name = application
        if name in taken:
            unique_name = f"{name.name}-{item.id[:SHORT_ID_LENGTH]}"
            name = WorkloadName(namespace=name.namespace, name=unique_name)
        taken.add(name)
        names_by_id[item.id] = name
    return names_by_id


def find_kind(container: ContainerDetails) -> Kind | None:
    """Return whether the container is a Swarm task or a build; None if it is neither."""
    if SWARM_SERVICE_LABEL in container.labels:
        return Kind.SWARM_TASK
    is_builder = container.name.lstrip("/").startswith(BUILDX_PREFIX)
    return Kind.BUILD if is_builder or container.is_build_step else None


def find_service(container: ContainerDetails, name: WorkloadName) -> str:
    """Return the container's Compose or Swarm service, or else the workload's own name."""
    labels, kind = container.labels, find_kind(container)
    if kind is Kind.SWARM_TASK:
        return _swarm_service(labels)[1]
    if application := _parse_application(labels, container.name.lstrip("/")):
        return application.name
    service = None if kind is Kind.BUILD else _compose_service(labels)
    return name.name if service is None else service[1]


def find_replica_name(container: ContainerDetails, name: WorkloadName, by_service: Replicas) -> str:
    """Return a workload's alternative name, or an empty string if it has none.

    A service's only replica `web` is called `web-1` once the service is scaled up. A release that
    has its application's name is otherwise called by its container's name.
    """
    own_name = container.name.lstrip("/")
    if name == _parse_application(container.labels, own_name):
        return own_name
    numbered = f"{name.name}-1"
    is_only_replica = by_service.get(f"{name.namespace}/{numbered}") == ("/".join(name.key),)
    return numbered if is_only_replica else ""


def list_aliases(container: ContainerDetails, name: WorkloadName) -> tuple[str, ...]:
    """Return a container's other names, so that a service's entry covers all of its containers."""
    labels, kind = container.labels, find_kind(container)
    project, service = labels.get(PROJECT), labels.get(SERVICE)
    names = [] if kind is None else [(project or NO_PROJECT, container.name.lstrip("/"))]
    if kind is Kind.SWARM_TASK:
        names += [_swarm_service(labels), (NO_PROJECT, labels[SWARM_SERVICE_LABEL])]
    elif container.is_build_step:
        names.append(LEGACY_BUILD.key)
    if project and service and kind is not Kind.BUILD and not is_one_off(labels):
        names.append((project, service))
    if application := _parse_application(labels, container.name.lstrip("/")):
        names.append((application.namespace, container.name.lstrip("/")))
    return tuple("/".join(key) for key in dict.fromkeys(names) if key != name.key)


def list_lasting_names(summaries: Iterable[ContainerSummary]) -> frozenset[str]:
    """Return the names of the containers, with those of releases shortened."""
    return frozenset(
        application.name if (application := _find_application(item)) else container_name(item)
        for item in summaries
    )


def list_similar_names(
    container: ContainerDetails, lasting_names: Iterable[str]
) -> tuple[str, ...]:
    """Return the names of other services that could be taken for versions of a Kamal release."""
    application = find_application(container.labels, container.name.lstrip("/"))
    if application is None or application.platform is not Platform.KAMAL:
        return ()
    return tuple(sorted(name for name in lasting_names if is_release_name(name, application)))


def find_project(labels: Mapping[str, str]) -> str | None:
    """Return the project of a Compose service, or None for any other container."""
    return service[0] if (service := _compose_service(labels)) else None


def group_replicas(
    workload_names: Iterable[WorkloadName], summaries: Iterable[ContainerSummary]
) -> Replicas:
    """Map the names that scaling replaces to the present workload names.

    `project/service` stands for its numbered replicas, and `project/service-1` for an only replica,
    unless something else has that name. `workload_names` must be in the same order as `summaries`.
    """
    numbered: dict[str, tuple[str, ...]] = {}
    single: dict[str, tuple[str, ...]] = {}
    taken = set()
    for name, item in zip(workload_names, summaries, strict=True):
        taken.add(workload := "/".join(name.key))
        if application := _find_application(item):
            if name == application:
                numbered[f"{name.namespace}/{container_name(item)}"] = (workload,)
            continue
        if (service := _compose_service(item.labels or {})) is None:
            continue
        if (key := "/".join(service)) == workload:
            single[f"{key}-1"] = (workload,)
        else:
            numbered[key] = tuple(sorted((*numbered.get(key, ()), workload)))
    return {key: names for key, names in single.items() if key not in taken} | numbered


def expand_replicas(dependencies: Iterable[str], by_service: Replicas) -> tuple[str, ...]:
    """Replace each scaled service with the names of its replicas, dropping duplicates."""
    names = (*by_service.get(name, (name,)) for name in dependencies)
    return tuple(dict.fromkeys(names))


def container_name(summary: ContainerSummary) -> str:
    """Return the container's name without the leading slash, or its short ID if unnamed."""
    # A link adds a name such as `/web/db`.
    name = min(summary.names or ("",), key=lambda item: item.count("/")).strip("/")
    return name or summary.id[:SHORT_ID_LENGTH]


def _derive_name(
    summary: ContainerSummary, replicas: Mapping[tuple[str, str] | None, int]
) -> WorkloadName:
    labels = summary.labels or {}
    if SWARM_SERVICE_LABEL in labels:
        stack, name = _swarm_service(labels)
        # The name is `SERVICE.SLOT.ID`. The added dots make this safe for a malformed one.
        slot = ("." + labels.get(TASK_NAME, "") + ".").rsplit(".", 3)[1]
        is_further = slot.isdecimal() and slot != "1"
        return WorkloadName(namespace=stack, name=f"{name}-{slot}" if is_further else name)
    if (own_name := container_name(summary)).startswith(BUILDX_PREFIX):
        builder = own_name.removeprefix(BUILDX_PREFIX)
        return WorkloadName(namespace=BUILD_NAMESPACE, name=f"buildx-{builder}")
    service = _compose_service(labels)
    if service is None:
        project = None if _has_only_image_labels(labels) else labels.get(PROJECT)
        return WorkloadName(namespace=project or NO_PROJECT, name=own_name)
    namespace, name = service
    number = labels.get(NUMBER, "1")
    if number == "1" and replicas[service] == 1:
        return WorkloadName(namespace=namespace, name=name)
    return WorkloadName(namespace=namespace, name=f"{name}-{number}")


def _find_application(summary: ContainerSummary) -> WorkloadName | None:
    return _parse_application(summary.labels or {}, container_name(summary))


def _is_kept_for_rollback(summary: ContainerSummary) -> bool:
    application = find_application(summary.labels or {}, container_name(summary))
    is_kamal = application is not None and application.platform is Platform.KAMAL
    return is_kamal and not summary.may_be_running


def _parse_application(labels: Mapping[str, str], own_name: str) -> WorkloadName | None:
    """Return the lasting name of a workload that would otherwise be named after its deployment.

    The services of a Compose application under Coolify already have the operator's own names.
    """
    application = find_application(labels, own_name)
    if application is None or application.name == own_name:
        return None
    if application.platform is Platform.KAMAL:
        return WorkloadName(namespace=labels.get(PROJECT) or NO_PROJECT, name=application.name)
    project, service = _compose_service(labels) or ("", "")
    return WorkloadName(namespace=project, name=application.name) if service == own_name else None


def _swarm_service(labels: Mapping[str, str]) -> tuple[str, str]:
    """Return a task's stack and its service's name in that stack."""
    stack, service = labels.get(STACK), labels[SWARM_SERVICE_LABEL]
    return (stack, service.removeprefix(f"{stack}_")) if stack else (NO_PROJECT, service)


def _compose_service(labels: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the Compose project and service, or None if the container is not a Compose service."""
    project, name = labels.get(PROJECT), labels.get(SERVICE)
    if not project or not name or is_one_off(labels) or SWARM_SERVICE_LABEL in labels:
        return None
    return None if _has_only_image_labels(labels) else (project, name)


def _has_only_image_labels(labels: Mapping[str, str]) -> bool:
    """Return whether Compose built the container's image, but did not create the container."""
    return VERSION in labels and NUMBER not in labels and COMPOSE_ONE_OFF_LABEL not in labels


def parse_compose_dependencies(labels: Mapping[str, str], namespace: str) -> tuple[str, ...]:
    """Parse Compose's `depends_on` label (`db:service_started:false,...`) into workload names."""
    entries = (entry.partition(":")[0] for entry in labels.get(DEPENDS_ON, "").split(","))
    return tuple(f"{namespace}/{name.strip()}" for name in entries if name.strip())

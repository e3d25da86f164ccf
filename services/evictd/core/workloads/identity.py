"""Define which service a workload belongs to, and which names refer to it.

A *service* is a set of interchangeable replicas: the containers of a Compose service, the tasks of
a Swarm service, or the pods of a Kubernetes controller. Any other workload is a service of its own.

A workload's name changes when its service is scaled or redeployed. Its service does not, so state
that must outlast an instance is keyed by `service_key`.

An *entry* is a key under `workloads`. A *release* is one deployed version of a service, on
platforms that put the version in the container's name.
"""

import glob
import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

from evictd.core.text.formatting import sanitize_text
from evictd.core.workloads.kinds import SWARM_SERVICE_LABEL
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL, is_active, is_one_off
from evictd.core.workloads.releases import Platform, find_application, is_release_name
from evictd_schemas import Pod, PodReference, Stopped

FULL_ID = re.compile(r"[0-9a-f]{64}")
"""A container's ID, as Docker and Podman write it."""
NO_PROJECT = "_"
"""The namespace of a container that belongs to no Compose project or Swarm stack."""
GENERATED_NAME = re.compile(r"[a-z]+_[a-z]+\d?|.+[-_]run[-_][0-9a-f]{12}")
"""The names that `docker run` and `docker compose run` give to a container without one."""


def is_compose_service(pod: Pod) -> bool:
    """Whether Compose runs the container as a service, and not for one command or hook."""
    return COMPOSE_SERVICE_LABEL in pod.labels and not is_one_off(pod.labels)


def is_unnamed_job(pod: Pod) -> bool:
    """Whether each run of this container has another name, so that only its image identifies it.

    A name such as `postgres_db` looks generated, so a Compose service or an entry overrules it.
    """
    if not pod.lacks_restart_policy or pod.has_own_entry or is_compose_service(pod):
        return False
    return GENERATED_NAME.fullmatch(pod.runtime_name) is not None


def service_key(pod: Pod) -> str:
    """Return `namespace/service`, or `namespace/Kind/name` for a Kubernetes controller."""
    return f"{pod.namespace}/{pod.owner or _service_name(pod)}"


def list_names(pod: Pod) -> tuple[str, ...]:
    """Return the `namespace/name`s that a pattern is matched against, starting with its own."""
    service = f"{pod.namespace}/{_service_name(pod)}"
    return tuple(dict.fromkeys((qualified_name(pod), service, *pod.aliases)))


def list_exact_names(pod: Pod) -> tuple[str, ...]:
    """Return every `namespace/name` that refers to the workload when it is written in full.

    Patterns do not match the name of an only replica, `web-1`, because `web-*` may have been
    written for other services, such as `web-assets`.
    """
    names = list_names(pod)
    return (*names, f"{pod.namespace}/{pod.replica_name}") if pod.replica_name else names


def find_former_name(pod: Pod) -> str | None:
    """Return the other `namespace/name` of a service's first replica, or None for other workloads.

    That replica is `web` while it is the only one, and `web-1` otherwise. A new release has its
    container's name until it has replaced the previous one.
    """
    service = _service_name(pod)
    former = service if pod.name == f"{service}-1" else pod.replica_name
    return f"{pod.namespace}/{former}" if former else None


def find_predecessor(pod: Pod) -> str | None:
    """Return the `namespace/name` that a new release takes over once it is the only one."""
    return find_shortened_name(pod) if pod.name != pod.service else None


def find_shortened_name(pod: Pod) -> str | None:
    """Return the `namespace/name` of a release without its version; None for other workloads."""
    if (application := find_application(pod.labels, pod.runtime_name)) is None:
        return None
    is_shortened = pod.service == application.name and application.name != pod.runtime_name
    return service_key(pod) if is_shortened else None


def index_by_name(pods: Iterable[Pod]) -> dict[str, list[Pod]]:
    """Return the pods by `namespace/name`. A first replica is listed under both of its names."""
    index: dict[str, list[Pod]] = {}
    for pod in pods:
        for name in filter(None, (qualified_name(pod), find_former_name(pod))):
            index.setdefault(name, []).append(pod)
    return index


def refers_to(reference: PodReference, pod: Pod) -> bool:
    """Whether a reference means this instance, which scaling or an update may have renamed."""
    if (reference.uid, reference.namespace) != (pod.uid, pod.namespace):
        return False
    # The added dashes match `web` and `web-1`, but not `webhooks`.
    is_replica_name = f"{reference.name}-".startswith(f"{_service_name(pod)}-")
    return reference.name == pod.name or (is_replica_name and bool(pod.service))


def identify_stopped(name: str, record: Stopped) -> Pod:
    """Return the stopped workload `namespace/name` as a pod that has only its names and labels."""
    namespace, _, own_name = name.partition("/")
    return Pod(
        namespace=namespace,
        name=own_name,
        uid=record.uid,
        labels=record.labels,
        aliases=record.aliases,
        service=record.service,
        replica_name=record.replica_name,
        runtime_id=record.runtime_id,
        runtime_name=record.runtime_name,
    )


def is_started_again(name: str, record: Stopped, pod: Pod) -> bool:
    """Whether the pod is a new instance of the stopped workload `namespace/name`."""
    is_same = name in (qualified_name(pod), find_former_name(pod))
    is_new = pod.uid != record.uid and is_active(pod)
    return is_same and is_new and not is_provisional_successor(record, pod)


def is_provisional_successor(record: Stopped, pod: Pod) -> bool:
    """Whether a pod with a stopped workload's name is another release, which may yet fail."""
    application = find_application(pod.labels, pod.runtime_name)
    takes_name_early = application is not None and application.platform is Platform.KAMAL
    return takes_name_early and pod.runtime_id != record.runtime_id


def is_pattern(text: str) -> bool:
    """Whether the text has a wildcard."""
    return any(character in text for character in "*?[")


def matches_name(pattern: str, name: str) -> bool:
    """Whether a pattern, whose namespace is optional, matches this `namespace/name`."""
    return fnmatchcase(name if "/" in pattern else name.partition("/")[2], pattern)


def matches_workload(pattern: str, pod: Pod, *, ignored: str | None = None) -> bool:
    """Whether a pattern of the configuration, such as `shop/worker-*` or `db`, covers the pod.

    `ignored` is one of the pod's names that does not count.
    """
    names = list_names(pod) if is_pattern(pattern) else list_exact_names(pod)
    return any(matches_name(pattern, name) for name in names if name != ignored)


def is_container_name(text: str, pod: Pod) -> bool:
    """Whether the text is exactly the name of the workload's container, such as `shop-db-1`."""
    return bool(text) and text == pod.runtime_name


def is_deployment_name(key: str, pod: Pod) -> bool:
    """Whether a key of `workloads` names this or another release of the workload."""
    name = key.rpartition("/")[2]
    application = find_application(pod.labels, pod.runtime_name)
    if application is None or is_pattern(name) or not is_release_name(name, application):
        return False
    is_of_other = any(f"{name}-".startswith(f"{other}-") for other in pod.similar_names)
    return not is_of_other and matches_name(key, f"{pod.namespace}/{name}")


def group_by_service(pods: Iterable[Pod]) -> dict[str, list[Pod]]:
    """Return the replicas of each service by `service_key`, in the given order."""
    services: dict[str, list[Pod]] = {}
    for pod in pods:
        services.setdefault(service_key(pod), []).append(pod)
    return services


def name_entry(pod: Pod) -> str:
    """Return the name for a workload's entry: that of its service, if an entry can match it."""
    service = service_key(pod)
    return service if service in list_names(pod) else qualified_name(pod)


def format_workload_key(name: str) -> str:
    """Format a quoted YAML key for `workloads:` that matches this name and no other."""
    escaped = glob.escape(name).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{sanitize_text(escaped)}"'


def _service_name(pod: Pod) -> str:
    """Return the service's name within the namespace.

    The labels count only in observations without `service`, such as recordings of older releases.
    """
    if pod.service or not pod.labels:
        return pod.service or pod.name
    if swarm_service := pod.labels.get(SWARM_SERVICE_LABEL):
        return swarm_service.removeprefix(f"{pod.namespace}_")
    return pod.labels.get(COMPOSE_SERVICE_LABEL) or pod.name

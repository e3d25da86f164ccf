"""Convert Kubernetes Pod objects to evictd's `Pod`. Only the fields that matter are decoded."""

import re
from collections.abc import Iterable
from typing import Any
from uuid import UUID

import msgspec

from evictd.core.signals.quantities import AMOUNT_MAX, QuantityError, parse_quantity, round_away
from evictd.core.structs import replace
from evictd.core.workloads.pods import (
    KUBERNETES_RUNTIME,
    MEMORY,
    MIRROR_ANNOTATION,
    SOURCE_ANNOTATION,
    STORAGE,
    pod_level_request,
    storage_limit,
    sum_with_init,
)
from evictd_schemas import Container, Pod, PodResources, Resources, Volume
from evictd_schemas.pod_manifest import (
    ContainerSpec,
    ExtraResources,
    KubernetesModel,
    PodCondition,
    PodObject,
    PodSpec,
    PodStatus,
    Quantities,
)

STATIC_POD_UID = re.compile("[0-9a-f]{32}")


class _EmptyDir(KubernetesModel, frozen=True):
    medium: str = ""
    size_limit: str | int | None = None


class PodList(KubernetesModel, frozen=True):
    items: tuple[PodObject, ...] | None


def normalize_uid(uid: str) -> str:
    """Format the hash by which the kubelet identifies a static pod as a UUID."""
    return str(UUID(uid)) if STATIC_POD_UID.fullmatch(uid) else uid


def convert_pod(source: PodObject) -> Pod:
    """Return the pod as the kubelet sees it. Raises `ValueError` for an invalid quantity.

    `runtime_id` is its UID in the Summary, which for a mirror pod is that of the static pod.
    """
    metadata = source.metadata
    spec = source.spec
    status = source.status
    pod = Pod(
        namespace=metadata.namespace,
        name=metadata.name,
        uid=normalize_uid(metadata.uid),
        runtime=KUBERNETES_RUNTIME,
        runtime_id=metadata.annotations.get(MIRROR_ANNOTATION, metadata.uid),
        priority=spec.priority,
        phase=status.phase,
        ready=PodCondition("Ready", "True") in status.conditions,
        start_time=status.start_time,
        deletion_time=metadata.deletion_timestamp,
        termination_grace_period_seconds=spec.termination_grace_period_seconds,
        qos_class=status.qos_class,
        labels=metadata.labels,
        # Other annotations can be large and can contain secrets, so they are not published.
        annotations={
            name: value
            for name, value in metadata.annotations.items()
            if name in (SOURCE_ANNOTATION, MIRROR_ANNOTATION)
        },
        scheduling_group=None
        if spec.scheduling_group is None
        else spec.scheduling_group.pod_group_name,
        pod_resources=_convert_pod_resources(spec, status),
        overhead=_parse_amounts(spec.overhead),
        eviction_responders=spec.eviction_responders,
        containers=tuple(_convert_container(item, status) for item in spec.containers),
        init_containers=tuple(_convert_container(item, status) for item in spec.init_containers),
        volumes=tuple(map(_convert_volume, spec.volumes)),
        owner=next(
            (f"{item.kind}/{item.name}" for item in metadata.owner_references if item.controller),
            "",
        ),
    )
    extras = status.extra_node_allocatable_resources
    return _add_extra_resources(pod, extras) if extras else pod


def _add_extra_resources(pod: Pod, extras: Iterable[ExtraResources]) -> Pod:
    """Raise the requests and storage limits by what the pod's device claims add.

    Containers can share a claim, so the pod's totals are precomputed instead of being their sum.
    """
    by_container = {item.container_name: item for item in extras}
    whole = by_container.get("", ExtraResources())
    added_requests = _parse_amounts(whole.requests)
    added_limits = _parse_amounts(whole.limits)

    requests = {}
    for name in (MEMORY, STORAGE):
        total = sum_with_init(pod, name, lambda item: item.requests) + added_requests.get(name, 0)
        if pod_level_request(pod, name) is None:
            requests[name] = total and total + pod.overhead.get(name, 0)
    limit = storage_limit(pod)

    def extend(container: Container) -> Container:
        # The kubelet compares a container's usage with its request plus the extra limit.
        extra = by_container.get(container.name, ExtraResources())
        own_requests = dict(container.requests)
        own_limits = dict(container.limits)
        for name, amount in _parse_amounts(extra.limits).items():
            own_requests[name] = own_requests.get(name, 0) + amount
            if own_limits.get(name):
                own_limits[name] += amount
        return replace(container, requests=own_requests, limits=own_limits)

    return replace(
        pod,
        requests=requests,
        limits={} if limit is None else {STORAGE: limit + added_limits.get(STORAGE, 0)},
        containers=tuple(map(extend, pod.containers)),
        init_containers=tuple(map(extend, pod.init_containers)),
    )


def _convert_pod_resources(spec: PodSpec, status: PodStatus) -> PodResources | None:
    """Return the pod-level resources, with the allocated requests while a resize is pending."""
    if spec.resources is None:
        return None
    requests = _parse_amounts(spec.resources.requests)
    if PodCondition("PodResizePending", "True") in status.conditions:
        overhead = _parse_amounts(spec.overhead)  # the status includes it
        for name, amount in _parse_amounts(status.allocated_resources).items():
            if name in requests:
                requests[name] = max(0, amount - overhead.get(name, 0))
    return PodResources(requests=requests, limits=_parse_amounts(spec.resources.limits))


def _find_allocated_requests(container: ContainerSpec, status: PodStatus) -> Quantities:
    """Return the requests by which the kubelet ranks. A pending resize is only in the spec."""
    for item in (*status.container_statuses, *status.init_container_statuses):
        if item.name == container.name and item.allocated_resources is not None:
            return item.allocated_resources
        if item.name == container.name and item.resources is not None:
            return item.resources.requests
    return container.resources.requests


def _convert_container(container: ContainerSpec, status: PodStatus) -> Container:
    return Container(
        name=container.name,
        requests=_parse_amounts(_find_allocated_requests(container, status)),
        limits=_parse_amounts(container.resources.limits),
        restart_policy=container.restart_policy,
    )


def _convert_volume(volume: dict[str, Any]) -> Volume:
    empty_dir = msgspec.convert(volume.get("emptyDir", {}), _EmptyDir)
    limit = empty_dir.size_limit
    return Volume(
        name=str(volume.get("name", "")),
        kind=next((key for key in volume if key != "name"), ""),
        medium=empty_dir.medium,
        size_limit=None if limit is None else int(_parse_amount("sizeLimit", limit)),
    )


def _parse_amounts(quantities: Quantities) -> Resources:
    return {name: _parse_amount(name, quantity) for name, quantity in quantities.items()}


def _parse_amount(name: str, quantity: str | float) -> float:
    try:
        exact = min(parse_quantity(str(quantity)).exact, AMOUNT_MAX)
    except QuantityError as error:
        raise ValueError(f"{name}: {quantity!r} is not a quantity such as 512Mi") from error
    return float(exact) if name == "cpu" else round_away(exact)

"""Convert Kubernetes Pod objects to evictd's `Pod`. Only the fields that matter are decoded."""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any, TypeAlias
from uuid import UUID

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.formatting import qualified_name
from evictd.core.label_values import NEAR_PREFIX
from evictd.core.observations import AMOUNT_MAX
from evictd.core.pods import KUBERNETES_RUNTIME, MIRROR_ANNOTATION, SOURCE_ANNOTATION
from evictd.core.signals.quantities import QuantityError, parse_quantity, round_away
from evictd.core.workload_policy import RestorePolicy
from evictd.runtimes.interface import KILLED_EXIT_CODE
from evictd.runtimes.label_problems import find_misspelt_protection, limit_problems
from evictd.runtimes.settings import SettingsFor, apply_settings, parse_responders
from evictd_schemas import Container, DeclaredResponder, Pod, PodResources, Resources, Volume

PROTECT_ANNOTATION = "evictd.io/protect"
RESPONDERS_ANNOTATION = "evictd.io/responders"
KNOWN_ANNOTATIONS = (PROTECT_ANNOTATION, RESPONDERS_ANNOTATION)
DAEMON_SET_REASON = (
    "its DaemonSet would recreate it on this node"
    f' (opt in with the annotation {PROTECT_ANNOTATION}: "false")'
)
STATIC_POD_UID = re.compile("[0-9a-f]{32}")

_Quantities: TypeAlias = dict[str, str | int | float]


class _Model(Struct, frozen=True, rename="camel"):
    pass


class _Owner(_Model, frozen=True):
    kind: str = ""
    controller: bool = False
    name: str = ""


class _Metadata(_Model, frozen=True):
    name: str
    uid: str
    namespace: str = "default"
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    owner_references: tuple[_Owner, ...] = ()
    deletion_timestamp: datetime | None = None
    deletion_grace_period_seconds: int = 0


class _Resources(_Model, frozen=True):
    requests: _Quantities = {}
    limits: _Quantities = {}


class _Container(_Model, frozen=True):
    name: str = ""
    resources: _Resources = _Resources()
    restart_policy: str | None = None


class _EmptyDir(_Model, frozen=True):
    medium: str = ""
    size_limit: str | int | None = None


class _SchedulingGroup(_Model, frozen=True):
    pod_group_name: str = ""


class _Spec(_Model, frozen=True):
    node_name: str = ""
    priority: int | None = None
    termination_grace_period_seconds: int | None = None
    containers: tuple[_Container, ...] = ()
    init_containers: tuple[_Container, ...] = ()
    resources: _Resources | None = None
    overhead: _Quantities = {}
    volumes: tuple[dict[str, Any], ...] = ()
    eviction_responders: tuple[DeclaredResponder, ...] = ()
    scheduling_group: _SchedulingGroup | None = None


class _Condition(_Model, frozen=True):
    type: str = ""
    status: str = ""


class _Termination(_Model, frozen=True):
    exit_code: int = 0


class _ContainerState(_Model, frozen=True):
    terminated: _Termination | None = None


class _ContainerStatus(_Model, frozen=True):
    name: str = ""
    allocated_resources: _Quantities | None = None
    resources: _Resources | None = None
    state: _ContainerState = _ContainerState()


class _Status(_Model, frozen=True):
    phase: str = "Pending"
    start_time: datetime | None = None
    qos_class: str | None = None
    conditions: tuple[_Condition, ...] = ()
    container_statuses: tuple[_ContainerStatus, ...] = ()
    init_container_statuses: tuple[_ContainerStatus, ...] = ()
    allocated_resources: _Quantities = {}


class PodObject(_Model, frozen=True):
    """A pod as the API server and the kubelet serve it."""

    metadata: _Metadata
    spec: _Spec
    status: _Status = _Status()

    @property
    def was_killed(self) -> bool:
        """Whether SIGKILL ended one of its containers."""
        ends = (item.state.terminated for item in self.status.container_statuses)
        return any(end is not None and end.exit_code == KILLED_EXIT_CODE for end in ends)


class PodList(_Model, frozen=True):
    items: tuple[PodObject, ...] | None


class ConfiguredPod(Struct, frozen=True):
    """A pod with evictd's settings applied, and warnings about its annotations."""

    pod: Pod
    problems: tuple[str, ...]
    was_killed: bool = False


def normalize_uid(uid: str) -> str:
    """Format the hash by which the kubelet identifies a static pod as a UUID."""
    return str(UUID(uid)) if STATIC_POD_UID.fullmatch(uid) else uid


def convert_pod(source: PodObject) -> Pod:
    """Return the pod as the kubelet sees it. Raises `ValueError` for an invalid quantity.

    `runtime_id` is its UID in the Summary, which for a mirror pod is that of the static pod.
    """
    metadata, spec, status = source.metadata, source.spec, source.status
    return Pod(
        namespace=metadata.namespace,
        name=metadata.name,
        uid=normalize_uid(metadata.uid),
        runtime=KUBERNETES_RUNTIME,
        runtime_id=metadata.annotations.get(MIRROR_ANNOTATION, metadata.uid),
        priority=spec.priority,
        phase=status.phase,
        ready=_Condition("Ready", "True") in status.conditions,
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


def configure_pod(source: PodObject, settings_for: SettingsFor) -> ConfiguredPod:
    """Convert a pod, then apply its annotations, `workloads:` and the DaemonSet exemption."""
    pod, annotations = convert_pod(source), source.metadata.annotations
    responders, invalid = parse_responders(annotations.get(RESPONDERS_ANNOTATION, ""))
    protect, problems = _parse_protection(annotations, pod.labels)
    problems += (f"{RESPONDERS_ANNOTATION}: {text}" for text in invalid[:1])
    if RESPONDERS_ANNOTATION in pod.labels:
        problems.append(f"{RESPONDERS_ANNOTATION}: set as a label instead, which has no effect")
    is_exempt = protect is None and pod.owner.startswith("DaemonSet/")
    annotated = structs.replace(
        pod,
        protected=is_exempt or bool(protect),
        labelled=annotations.get(PROTECT_ANNOTATION) in ("true", "false")
        or bool(responders and not invalid),
        label_problems=limit_problems(f"annotation {text}" for text in problems),
        eviction_responders=pod.eviction_responders or responders,
    )
    pod = apply_settings(annotated, settings_for(pod.namespace, pod.name))
    reason = DAEMON_SET_REASON if is_exempt and pod.protected else None
    return ConfiguredPod(
        structs.replace(pod, protected_reason=reason, restore=RestorePolicy.NEVER),
        tuple(f"{qualified_name(pod)}: {text}" for text in pod.label_problems),
        source.was_killed,
    )


def _parse_protection(
    annotations: Mapping[str, str], labels: Mapping[str, str]
) -> tuple[bool | None, list[str]]:
    """Return whether the pod asks for protection, or None, and its misspelt annotations.

    Whatever may have been meant to protect the pod does so.
    """
    text, problems = annotations.get(PROTECT_ANNOTATION), []
    if text not in (None, "true", "false"):
        problems.append(f'{PROTECT_ANNOTATION}: expected "true" or "false"; using "true"')
    is_label = labels.get(PROTECT_ANNOTATION, "false") != "false"
    if text is None and (is_label or find_misspelt_protection(labels)):
        text = "true"
        problems.append(f'{PROTECT_ANNOTATION}: set as a label instead; using "true"')
    unknown = {
        name: value
        for name, value in annotations.items()
        if NEAR_PREFIX.match(name) and name not in KNOWN_ANNOTATIONS
    }
    misspelt = find_misspelt_protection(unknown)
    problems += (
        f"{name} is unknown and treated as protection; did you mean {PROTECT_ANNOTATION}?"
        if name in misspelt
        else f"{name} is unknown; use {' or '.join(KNOWN_ANNOTATIONS)}, or a `workloads:` entry"
        for name in unknown
    )
    if text is None and not misspelt:
        return None, problems
    return bool(misspelt) or text != "false", problems


def _convert_pod_resources(spec: _Spec, status: _Status) -> PodResources | None:
    """Return the pod-level resources, with the allocated requests while a resize is pending."""
    if spec.resources is None:
        return None
    requests = _parse_amounts(spec.resources.requests)
    if _Condition("PodResizePending", "True") in status.conditions:
        overhead = _parse_amounts(spec.overhead)  # the status includes it
        for name, amount in _parse_amounts(status.allocated_resources).items():
            if name in requests:
                requests[name] = max(0, amount - overhead.get(name, 0))
    return PodResources(requests=requests, limits=_parse_amounts(spec.resources.limits))


def _find_allocated_requests(container: _Container, status: _Status) -> _Quantities:
    """Return the requests by which the kubelet ranks. A pending resize is only in the spec."""
    for item in (*status.container_statuses, *status.init_container_statuses):
        if item.name == container.name and item.allocated_resources is not None:
            return item.allocated_resources
        if item.name == container.name and item.resources is not None:
            return item.resources.requests
    return container.resources.requests


def _convert_container(container: _Container, status: _Status) -> Container:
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


def _parse_amounts(quantities: _Quantities) -> Resources:
    return {name: _parse_amount(name, quantity) for name, quantity in quantities.items()}


def _parse_amount(name: str, quantity: str | float) -> float:
    try:
        exact = min(parse_quantity(str(quantity)).exact, AMOUNT_MAX)
    except QuantityError as error:
        raise ValueError(f"{name}: {quantity!r} is not a quantity such as 512Mi") from error
    return float(exact) if name == "cpu" else round_away(exact)

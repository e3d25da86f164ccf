"""The parts of a Kubernetes Pod that evictd reads, from a cluster or a hand-written observation."""

from datetime import datetime
from typing import Any

from msgspec import Struct

from evictd_schemas.observation import DeclaredResponder

type Quantities = dict[str, str | int | float]


class KubernetesModel(Struct, frozen=True, rename="camel"):
    """A part of a Kubernetes object."""


class PodOwner(KubernetesModel, frozen=True):
    """An object that owns a pod."""

    kind: str = ""
    """Its type, such as `ReplicaSet`."""
    controller: bool = False
    """It manages the pod, and so becomes the workload's `owner`."""
    name: str = ""
    """Its name in the pod's namespace."""


class PodMetadata(KubernetesModel, frozen=True):
    """The identity of a Kubernetes Pod."""

    name: str
    """Unique within the namespace."""
    uid: str
    """Identifies the instance. If a hand-written pod omits it, one is generated."""
    namespace: str = "default"
    """The workload's group."""
    labels: dict[str, str] = {}
    """The values that the selectors of responders and budgets match."""
    annotations: dict[str, str] = {}
    """They mark a static pod, which is critical."""
    owner_references: tuple[PodOwner, ...] = ()
    """Only the one that is its `controller` counts."""
    deletion_timestamp: datetime | None = None
    """Set while the pod is terminating."""
    deletion_grace_period_seconds: int = 0
    """The time that its deletion has left it to exit."""


class ResourceRequirements(KubernetesModel, frozen=True):
    """The resources of a container or a whole pod."""

    requests: Quantities = {}
    """What it has reserved, by resource name. A limit does not stand in for a missing request."""
    limits: Quantities = {}
    """The most that it may use, by resource name."""


class ContainerSpec(KubernetesModel, frozen=True):
    """A container of a Kubernetes Pod."""

    name: str = ""
    """Unique within the pod, and the same as in its statistics."""
    resources: ResourceRequirements = ResourceRequirements()
    restart_policy: str | None = None
    """`Always` makes an init container a sidecar."""


class SchedulingGroup(KubernetesModel, frozen=True):
    """The pods with which a pod is scheduled. No request can evict a member on its own."""

    pod_group_name: str = ""
    """The name of the PodGroup in the pod's namespace."""


class PodSpec(KubernetesModel, frozen=True):
    """The desired state of a Kubernetes Pod."""

    node_name: str = ""
    """Empty until the pod is scheduled. An observation's node is that of its topic."""
    priority: int | None = None
    """A lower one is evicted earlier. A priority class or an `evictd.priority` label wins."""
    termination_grace_period_seconds: int | None = None
    """The time between SIGTERM and SIGKILL that the pod asks for."""
    containers: tuple[ContainerSpec, ...] = ()
    """The containers that run for its whole life. Their requests add up."""
    init_containers: tuple[ContainerSpec, ...] = ()
    """The containers that start before the others, including sidecars."""
    resources: ResourceRequirements | None = None
    """The pod-level resources, which replace those of its containers."""
    overhead: Quantities = {}
    """What its runtime uses, which is added to its containers' requests."""
    volumes: tuple[dict[str, Any], ...] = ()
    """Each has a `name` and one source, such as `emptyDir`."""
    eviction_responders: tuple[DeclaredResponder, ...] = ()
    """The responders to run before the stop."""
    scheduling_group: SchedulingGroup | None = None


class PodCondition(KubernetesModel, frozen=True):
    """A condition of a Kubernetes Pod."""

    type: str = ""
    """evictd reads `Ready` and `PodResizePending`."""
    status: str = ""
    """The condition holds only if this is `True`."""


class ContainerTermination(KubernetesModel, frozen=True):
    """How a container has ended. It is absent while the container waits or runs."""

    exit_code: int = 0
    """0 for success."""


class ContainerState(KubernetesModel, frozen=True):
    """Whether a container has ended."""

    terminated: ContainerTermination | None = None


class ContainerStatus(KubernetesModel, frozen=True):
    """What the kubelet reports about one container."""

    name: str = ""
    """That of its entry in the pod's spec."""
    allocated_resources: Quantities | None = None
    """The requests that the node has granted, which differ from the spec during a resize."""
    resources: ResourceRequirements | None = None
    """The resources that are in effect for the running container."""
    state: ContainerState = ContainerState()


class ExtraResources(ResourceRequirements, frozen=True):
    """Resources that device claims add to a container or a pod."""

    container_name: str = ""
    """The container that they are added to. Empty for the whole pod."""


class PodStatus(KubernetesModel, frozen=True):
    """What the kubelet reports about a pod. A hand-written pod without it is running and ready."""

    phase: str = "Pending"
    """Becomes the workload's `phase`. For a hand-written pod, the default is `Running`."""
    start_time: datetime | None = None
    """When the kubelet accepted the pod."""
    qos_class: str | None = None
    """`Guaranteed`, `Burstable` or `BestEffort`. If omitted, its requests and limits decide."""
    conditions: tuple[PodCondition, ...] = ()
    """They tell whether it is ready, and whether a resize is pending."""
    container_statuses: tuple[ContainerStatus, ...] = ()
    """One entry for each of the spec's `containers`."""
    init_container_statuses: tuple[ContainerStatus, ...] = ()
    """One entry for each of the spec's `init_containers`."""
    allocated_resources: Quantities = {}
    """The pod-level requests that the node has granted, including the overhead."""
    extra_node_allocatable_resources: tuple[ExtraResources, ...] = ()
    """What its device claims add to its requests and limits."""


class PodObject(KubernetesModel, frozen=True):
    """A pod as the API server and the kubelet serve it."""

    metadata: PodMetadata
    spec: PodSpec
    status: PodStatus = PodStatus()

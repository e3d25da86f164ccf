"""List the fields of real Kubernetes objects that evictd's messages have no use for.

They come along when an object or a kubelet summary is pasted into a message, and are no mistakes.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import inspect

from evictd.core.workloads.kubernetes_pods import (
    ContainerSpec,
    PodMetadata,
    PodSpec,
    PodStatus,
    ResourceRequirements,
)
from evictd_schemas import EvictionRequest, Pod, Report
from evictd_schemas.common import Metadata, OwnerReference
from evictd_schemas.observation import (
    Container,
    ContainerStatistics,
    MemoryStatistics,
    PodResources,
    PodStatistics,
    Toleration,
    Volume,
    VolumeStatistics,
)

_OBJECT = "$schema apiVersion kind metadata"
_METADATA = (
    "clusterName creationTimestamp deletionGracePeriodSeconds finalizers generateName generation"
    " managedFields ownerReferences resourceVersion selfLink"
)
_CONTAINER = (
    "args command env envFrom image imagePullPolicy lifecycle livenessProbe ports"
    " readinessProbe resizePolicy resources restartPolicyRules securityContext startupProbe stdin"
    " stdinOnce targetContainerName terminationMessagePath terminationMessagePolicy tty"
    " volumeDevices volumeMounts workingDir"
)
_USAGE = "cpu io startTime swap"
_NAMES: Mapping[type, str] = {
    Metadata: _METADATA,
    OwnerReference: "blockOwnerDeletion controller",
    Pod: f"{_METADATA} podRef",
    Container: _CONTAINER,
    ContainerSpec: _CONTAINER,
    PodMetadata: _METADATA,
    PodSpec: "activeDeadlineSeconds affinity automountServiceAccountToken dnsConfig dnsPolicy"
    " enableServiceLinks ephemeralContainers hostAliases hostIPC hostNetwork hostPID hostUsers"
    " hostname hostnameOverride imagePullSecrets nodeSelector os preemptionPolicy priorityClassName"
    " readinessGates resourceClaims restartPolicy runtimeClassName schedulerName schedulingGates"
    " securityContext serviceAccount serviceAccountName setHostnameAsFQDN shareProcessNamespace"
    " subdomain tolerations topologySpreadConstraints workloadRef",
    PodStatus: "ephemeralContainerStatuses extendedResourceClaimStatus hostIP hostIPs message"
    " nominatedNodeName observedGeneration podIP podIPs reason resize resourceClaimStatuses"
    " resources",
    ResourceRequirements: "claims",
    PodResources: "claims",
    Toleration: "tolerationSeconds",
    PodStatistics: f"{_USAGE} network podRef",
    ContainerStatistics: f"{_USAGE} accelerators userDefinedMetrics",
    MemoryStatistics: "majorPageFaults pageFaults psi",
    VolumeStatistics: "availableBytes capacityBytes inodes inodesFree pvcRef volumeHealthStats",
    Report: "name startTime",
}
_SECTIONS: Mapping[type, tuple[str, ...]] = {Pod: ("spec", "status"), EvictionRequest: ("status",)}
"""Fields that are standard only if they hold an object."""


def is_kubernetes_field(struct: type, key: str, value: object) -> bool:
    """Return whether Kubernetes has this field in its counterpart of `struct`."""
    if isinstance(value, dict) and (struct is Volume or key in _SECTIONS.get(struct, ())):
        return True  # A volume has one field for its source, of which there are dozens.
    return key in f"{_OBJECT} {_NAMES.get(struct, '')}".split()


def without_unused_fields(struct: inspect.StructType, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a part of a Pod manifest that evictd reads, or that may be mistakes.

    Parts that only a cluster writes, such as a container's status, are not searched for mistakes.
    """
    known = {field.encode_name for field in struct.fields}
    return {
        key: value
        for key, value in fields.items()
        if key in known or (struct.cls in _NAMES and key not in _NAMES[struct.cls].split())
    }

"""What a hand-written message may have beyond its Struct. evictd and the schemas both follow this.

Fields of real Kubernetes objects come along when an object or a kubelet summary is pasted into a
message. evictd has no use for some of them, but they are no mistakes.
"""

import re

NOT_AN_AMOUNT = re.compile(r"(Seconds|\.priority|\.sequence)$")
"""Matches the paths of the numbers in an observation that cannot be written as quantities."""

OBJECT_FIELDS = "$schema apiVersion kind metadata"
METADATA_FIELDS = (
    "clusterName creationTimestamp deletionGracePeriodSeconds finalizers generateName generation"
    " managedFields ownerReferences resourceVersion selfLink"
)
CONTAINER_FIELDS = (
    "args command env envFrom image imagePullPolicy lifecycle livenessProbe ports"
    " readinessProbe resizePolicy resources restartPolicyRules securityContext startupProbe stdin"
    " stdinOnce targetContainerName terminationMessagePath terminationMessagePolicy tty"
    " volumeDevices volumeMounts workingDir"
)
_USAGE_FIELDS = "cpu io startTime swap"
UNUSED_KUBERNETES_FIELDS = {
    "Metadata": METADATA_FIELDS,
    "OwnerReference": "blockOwnerDeletion controller",
    "Pod": f"{METADATA_FIELDS} podRef",
    "Container": CONTAINER_FIELDS,
    "ContainerSpec": CONTAINER_FIELDS,
    "PodMetadata": METADATA_FIELDS,
    "PodSpec": "activeDeadlineSeconds affinity automountServiceAccountToken dnsConfig"
    " dnsPolicy enableServiceLinks ephemeralContainers hostAliases hostIPC hostNetwork hostPID"
    " hostUsers hostname hostnameOverride imagePullSecrets nodeSelector os preemptionPolicy"
    " priorityClassName readinessGates resourceClaims restartPolicy runtimeClassName schedulerName"
    " schedulingGates securityContext serviceAccount serviceAccountName setHostnameAsFQDN"
    " shareProcessNamespace subdomain tolerations topologySpreadConstraints workloadRef",
    "PodStatus": "ephemeralContainerStatuses extendedResourceClaimStatus hostIP hostIPs"
    " message nominatedNodeName observedGeneration podIP podIPs reason resize resourceClaimStatuses"
    " resources",
    "ResourceRequirements": "claims",
    "PodResources": "claims",
    "Toleration": "tolerationSeconds",
    "PodStatistics": f"{_USAGE_FIELDS} network podRef",
    "ContainerStatistics": f"{_USAGE_FIELDS} accelerators userDefinedMetrics",
    "MemoryStatistics": "majorPageFaults pageFaults psi",
    "VolumeStatistics": "availableBytes capacityBytes inodes inodesFree pvcRef volumeHealthStats",
    "Report": "name startTime",
}
"""The names of those fields, separated by spaces, by the name of the Struct."""
OBJECT_SECTIONS = {"Pod": ("spec", "status"), "EvictionRequest": ("status",)}
"""Fields that are standard only if they hold an object."""

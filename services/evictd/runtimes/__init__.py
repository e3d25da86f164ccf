"""Adapters that list, stop and start containers, systemd units and cgroups.

All implement the `Runtime` protocol. The collector uses them to list workloads, and the built-in
responder to stop and start them. They do not depend on MQTT or on eviction policy.
"""

from evictd.runtimes.interface import (
    Change,
    ChangeKind,
    DetachedWorkloads,
    LayerMeter,
    Listing,
    NetworkSharer,
    Runtime,
    ShouldContinue,
    SpaceReclaimer,
    StoppedLister,
    UsageReporter,
    Workload,
    WorkloadPaths,
    instance_uid,
)

__all__ = [
    "Change",
    "ChangeKind",
    "DetachedWorkloads",
    "LayerMeter",
    "Listing",
    "NetworkSharer",
    "Runtime",
    "ShouldContinue",
    "SpaceReclaimer",
    "StoppedLister",
    "UsageReporter",
    "Workload",
    "WorkloadPaths",
    "instance_uid",
]

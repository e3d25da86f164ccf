"""Explain which parts of a valid observation have no effect.

Most checks apply only to an observation that a user has published by hand, or to a demo node
(`rules.simulated`). The layout says whether images and containers have their own file systems.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import with_containerfs
from evictd.core.signals.names import DISK_RESOURCES, SIGNALS, resource_of
from evictd.core.workload_rules.restart_level import RestartLevelError, parse_restart_level
from evictd.core.workloads.names import format_pod_names, qualified_name
from evictd.core.workloads.pods import (
    CPU,
    MEMORY,
    STORAGE,
    effective_request,
    is_active,
    is_critical,
)
from evictd.messages.validation.authorship import is_hand_published
from evictd.messages.validation.hand_published_samples import describe_unknown_signals
from evictd.messages.validation.misspelled_fields import find_similar
from evictd.rules.eviction_manager.evaluation.reading_plausibility import effective_readings
from evictd_schemas import (
    MemoryStatistics,
    Observation,
    Pod,
    PodResources,
    PodStatistics,
    Resources,
)
from evictd_schemas.values.events import IgnoreCause
from evictd_schemas.values.observation import EvictionAction, PodPhase, RestorePolicy
from evictd_schemas.values.pressure import Resource

EXPLANATIONS_MAX = 10
"""Explanations per cause."""
PODS_MAX = 100
"""Pods checked per observation, because comparing names is slow."""
CHOICES: Mapping[str, Sequence[str]] = {
    "action": tuple(EvictionAction),
    "restore": tuple(RestorePolicy),
    "phase": tuple(PodPhase),
}
STANDARD_RESOURCES = (MEMORY, STORAGE, CPU)
USAGE_FIELDS = {
    Resource.MEMORY: "stats.memory.workingSetBytes",
    Resource.EPHEMERAL_STORAGE: "stats.containers[].rootfs.usedBytes",
    Resource.INODES: "stats.containers[].rootfs.inodesUsed",
    Resource.PIDS: "stats.process_stats.process_count",
}
"""The field by which pods are ranked under pressure on each resource."""


def explain_ignored_input(
    rules: Rules, observation: Observation, previous: Observation | None = None
) -> Iterator[tuple[IgnoreCause, str]]:
    """Yield each cause for a `MessageIgnored` event with its explanation.

    Only the signal names are checked in a collector's observation, which repeats every few seconds.
    `previous` is the node's view before this observation, whose layout still applies.
    """
    causes = {IgnoreCause.UNKNOWN_SIGNAL: describe_unknown_signals(observation)}
    if rules.simulated or is_hand_published(observation):
        causes[IgnoreCause.NO_THRESHOLD] = _describe_unused_signals(rules, observation)
        causes[IgnoreCause.INVALID_VALUE] = _describe_invalid_values(rules, observation)
    if is_hand_published(observation):
        causes[IgnoreCause.MISSING_REQUEST] = _describe_missing_requests(observation)
        causes[IgnoreCause.MISSING_USAGE] = _describe_missing_usage(rules, observation)
        if observation.layout is None and (previous is None or previous.layout is None):
            causes[IgnoreCause.MISSING_LAYOUT] = _describe_missing_layout(observation)

    for cause, explanations in causes.items():
        if text := "; ".join(islice(explanations, EXPLANATIONS_MAX)):
            yield cause, text


def _describe_unused_signals(rules: Rules, observation: Observation) -> Iterator[str]:
    """Name the signals that lack a threshold.

    A node that is not a demo node is reported only if none of its signals has a threshold.
    """
    thresholds = rules.thresholds
    if observation.layout is not None:
        thresholds = with_containerfs(thresholds, observation.layout).thresholds
    used = {item.signal for item in thresholds}
    used |= {part.signal for item in thresholds for part in (*item.all_of, *item.any_of)}

    unused = [name for name in SIGNALS if name in observation.signals and name not in used]
    if unused and (rules.simulated or used.isdisjoint(observation.signals)):
        others = ", ".join(name for name in SIGNALS if name in used) or "no signal"
        yield (
            f"node {rules.node} has no threshold for {', '.join(unused)}; it has one for {others}."
            " Add one to the node's evictionHard"
        )


def _describe_invalid_values(rules: Rules, observation: Observation) -> Iterator[str]:
    evaluated = effective_readings(rules, observation)
    for name, reading in sorted(observation.signals.items()):
        if name not in evaluated:
            yield f"{name} is not evaluated: available must be between 0 and a positive capacity"
        elif reading.available > reading.capacity:
            yield f"available exceeds capacity in {name}; check whether they are swapped"
        is_reclaimed = rules.simulated and resource_of(name) in DISK_RESOURCES
        if reading.reclaimable is not None and not is_reclaimed:
            yield (
                f"reclaimable of {name} has no effect: it applies only to the disk signals of a"
                " demo node"
            )

    for pod in (observation.pods or ())[:PODS_MAX]:
        unranked = _check_usage(pod) if is_hand_published(observation) else ()
        for field, problem in (*_check_pod(pod), *unranked):
            yield f"{field} of {qualified_name(pod)} has no effect: {problem}"


def _describe_missing_layout(observation: Observation) -> Iterator[str]:
    """Name the file systems whose capacities show that they are separate."""
    capacities = {name: reading.capacity for name, reading in observation.signals.items()}

    # One file system has one capacity, so two different values prove that there are two.
    def are_separate(*file_systems: str) -> bool:
        return any(
            len({capacities.get(f"{name}.{unit}") for name in file_systems} - {None}) > 1
            for unit in ("available", "inodesFree")
        )

    if are_separate("imagefs", "containerfs"):
        other = "containerfs"
        layout = '{"dedicatedImageFs": true, "dedicatedContainerFs": true}'
    elif are_separate("imagefs", "nodefs"):
        other = "nodefs"
        layout = '{"dedicatedImageFs": true}'
    else:
        return
    yield (
        f"imagefs and {other} have different capacities, but pods are ranked as if they were one"
        f' file system; add "layout": {layout}'
    )


def _describe_missing_requests(observation: Observation) -> Iterator[str]:
    """Name the pods that would have a request in a cluster, whose API server fills it in."""
    for pod in (observation.pods or ())[:PODS_MAX]:
        name = qualified_name(pod)
        resources = [item for item in (MEMORY, STORAGE) if _has_limit_without_request(pod, item)]
        for resource in resources:
            yield (
                f"{name} has limits.{resource} without a request, and the ranking does not use"
                f" limits; set requests.{resource}"
            )
        if pod.qos_class == "Guaranteed" and not (resources or effective_request(pod, MEMORY)):
            yield (
                f"{name} is Guaranteed without a request, and the ranking does not use qosClass;"
                f" set requests.{MEMORY}"
            )


def _describe_missing_usage(rules: Rules, observation: Observation) -> Iterator[str]:
    """Name the pods that lack a usage by which the others are ranked."""
    pods = [pod for pod in (observation.pods or ())[:PODS_MAX] if is_active(pod)]
    reported = {resource_of(name) for name in observation.signals}
    for resource, field in USAGE_FIELDS.items():
        lacking = [pod for pod in pods if not _has_usage(pod, resource)]
        evictable = [pod for pod in lacking if not (is_critical(pod) or pod.protected)]
        # If every pod lacks the usage, the omission does not distort the ranking.
        if resource not in reported or not evictable or len(lacking) == len(pods):
            continue

        names = format_pod_names(evictable, EXPLANATIONS_MAX)
        effect = "a missing value counts as no usage"
        if not rules.profile.priority_first and any(pod.stats is None for pod in evictable):
            effect = "as in the kubelet, a pod without stats is ranked before those with stats"
        yield f"{field} is missing from {names}, and {effect}; set it for every pod"


def _has_usage(pod: Pod, resource: Resource) -> bool:
    stats = pod.stats or PodStatistics()
    if resource is Resource.MEMORY:
        return stats.memory is not None and stats.memory.working_set_bytes is not None
    if resource is Resource.PIDS:
        return stats.process_stats is not None and stats.process_stats.process_count is not None

    files = [part for item in stats.containers for part in (item.rootfs, item.logs) if part]
    field = "inodes_used" if resource is Resource.INODES else "used_bytes"
    return any(getattr(part, field) is not None for part in (*files, *stats.volume))


def _has_limit_without_request(pod: Pod, resource: str) -> bool:
    level = pod.pod_resources or PodResources()
    containers = (*pod.containers, *pod.init_containers)
    if resource in pod.requests or resource in level.requests:
        return False
    if any(resource in item.limits and resource not in item.requests for item in containers):
        return True
    return resource in pod.limits | level.limits and not effective_request(pod, resource)


def _check_usage(pod: Pod) -> Iterator[tuple[str, str]]:
    """Yield each usage field that the ranking ignores, if the one that it needs is missing."""
    if (stats := pod.stats) is None:
        return
    memory = stats.memory or MemoryStatistics()
    remedy = "use stats.memory.workingSetBytes"
    if memory.working_set_bytes is None:
        if memory.usage_bytes is not None:
            yield "stats.memory.usageBytes", remedy
        elif memory.rss_bytes is not None:
            yield "stats.memory.rssBytes", remedy
        elif any(container.memory for container in stats.containers):
            yield "stats.containers[].memory", remedy
    if stats.ephemeral_storage and not (stats.containers or stats.volume or pod.limits):
        yield "stats.ephemeral-storage", "use stats.containers[].rootfs"


def _check_pod(pod: Pod) -> Iterator[tuple[str, str]]:
    """Yield each field whose value evictd does not understand, with the remedy."""
    for field, choices in CHOICES.items():
        if (value := getattr(pod, field)) not in choices:
            yield field, f"{value[:80]!r} is not one of {', '.join(choices)}"

    if pod.restart_above:
        try:
            parse_restart_level(pod.restart_above)
        except RestartLevelError as error:
            yield "restartAbove", str(error)

    for name in pod.depends_on:
        if "/" not in name:
            yield "dependsOn", f"{name[:80]!r} is not in the form namespace/name"

    for field, amounts in _list_amounts(pod):
        for name in islice(amounts, EXPLANATIONS_MAX):
            if name in STANDARD_RESOURCES or "/" in name or name.startswith("hugepages-"):
                continue
            intended = find_similar(name, STANDARD_RESOURCES)
            remedy = f"did you mean {intended}?" if intended else f"use {MEMORY} or {STORAGE}"
            yield f"{field}.{name[:80]}", remedy


def _list_amounts(pod: Pod) -> Iterator[tuple[str, Resources]]:
    """Yield each of the pod's maps from a resource name to an amount, with its path."""
    yield "overhead", pod.overhead
    holders = (
        ("", (pod,)),
        ("podResources.", (pod.pod_resources or PodResources(),)),
        ("containers[].", pod.containers),
        ("initContainers[].", pod.init_containers),
    )
    for prefix, items in holders:
        for item in items[:PODS_MAX]:
            yield f"{prefix}requests", item.requests
            yield f"{prefix}limits", item.limits

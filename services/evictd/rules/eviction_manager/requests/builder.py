"""Build the evictor's EvictionRequests and interpret their statuses.

The messages and annotations of pressure evictions match the kubelet's `evictionMessage`.

A `TrackedRequest` is a published request with the evictor's notes on it. Its `following` pods are
the dependents and group members that are evicted after its target.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Publish
from evictd.core.protocol.annotations import RequestAnnotations, add_annotations, read_annotations
from evictd.core.protocol.constants import LOCAL_STORAGE, NODE_PRESSURE, RESTART_ABOVE
from evictd.core.signals.names import resource_of
from evictd.core.signals.quantities import format_bytes, format_exact
from evictd.core.text.formatting import format_kubelet_threshold
from evictd.core.time import Now
from evictd.core.workloads.pods import MEMORY, container_request, memory_bytes, pod_reference
from evictd.rules.eviction_manager.inputs import RetainedRequest
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.storage_limits import LimitViolation
from evictd.rules.eviction_requests.conditions import failure_reason, is_condition_true
from evictd_schemas import (
    ContainerStatistics,
    EvictionRequest,
    EvictionRequestSpec,
    Metadata,
    Number,
    Pod,
    PodReference,
    PodTarget,
    Reason,
    RequestStatus,
    Target,
    ThresholdStatus,
    topics,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import (
    ConditionReason,
    Intent,
    MessageKind,
    RequestConditionType,
    RequestType,
)
from evictd_schemas.values.pressure import Resource

UID_CHARACTERS = 8
"""Length of the UID prefix in a request name, enough to distinguish instances of one pod."""

FOLLOWING_MAX = 100
"""Maximum number of pods evicted along with one victim; a larger group is a misconfiguration."""

NAME_BYTES_MAX = topics.SEGMENT_BYTES_MAX - UID_CHARACTERS - 1


class UsageAndRequest(Struct, frozen=True, kw_only=True):
    """A pod or container named in an eviction message, with its usage and request in bytes."""

    kind: str
    name: str
    used: Number
    requested: Number


def pressure_reason(
    signal: str, resource: Resource, fresh: Sequence[ThresholdStatus], pod: Pod
) -> Reason:
    """Build the kubelet-compatible message and annotations for a pressure eviction.

    `fresh` holds the thresholds due in this pass, most urgent first.
    """
    pod_usage = _pod_consumer(resource, pod)
    containers = tuple(_containers_over_request(resource, pod))
    consumers = containers if pod_usage is None else (pod_usage, *containers)

    sentences = [
        f"The node was low on resource: {resource}. ",
        _describe_threshold(resource, fresh),
    ]
    sentences += [_describe_consumer(resource, consumer) for consumer in consumers]

    # The kubelet annotates only a pod that has statistics.
    annotations = {}
    if pod.stats is not None:
        annotations = _build_annotations(resource, pod_usage, containers).encode()
    return Reason(
        signal=signal,
        message="".join(sentences),
        message_kind=MessageKind.PRESSURE,
        annotations=annotations,
    )


def _describe_threshold(resource: Resource, fresh: Sequence[ThresholdStatus]) -> str:
    """Describe the resource's first due threshold that has an observed value; empty if none has."""
    for threshold in fresh:
        if resource_of(threshold.signal) is resource and threshold.available is not None:
            available = format_exact(threshold.signal, threshold.available)
            quantity = format_kubelet_threshold(threshold)
            return f"Threshold quantity: {quantity}, available: {available}. "
    return ""


def _pod_consumer(resource: Resource, pod: Pod) -> UsageAndRequest | None:
    """Return the pod's memory usage and pod-level request.

    Returns None if either is missing, or for another resource.
    """
    level = pod.pod_resources
    if resource is not Resource.MEMORY or level is None or MEMORY not in level.requests:
        return None
    if pod.stats is None or pod.stats.memory is None:
        return None
    used = memory_bytes(pod.stats)
    return UsageAndRequest(kind="Pod", name=pod.name, used=used, requested=level.requests[MEMORY])


def _containers_over_request(resource: Resource, pod: Pod) -> Iterator[UsageAndRequest]:
    """Yield the pod's containers that exceed their request, excluding ephemeral containers."""
    for entry in () if pod.stats is None else pod.stats.containers:
        used = _container_usage(resource, entry)
        requested = container_request(pod, entry.name, resource.value)
        if used is not None and requested is not None and used > requested:
            yield UsageAndRequest(kind="Container", name=entry.name, used=used, requested=requested)


def _container_usage(resource: Resource, entry: ContainerStatistics) -> Number | None:
    """Return a container's memory working set, or its writable layer plus logs; None if unknown."""
    if resource is Resource.MEMORY:
        return None if entry.memory is None else entry.memory.working_set_bytes
    if resource is not Resource.EPHEMERAL_STORAGE or entry.rootfs is None or entry.logs is None:
        return None
    layer = entry.rootfs.used_bytes
    logs = entry.logs.used_bytes
    return None if layer is None or logs is None else layer + logs


def _describe_consumer(resource: Resource, consumer: UsageAndRequest) -> str:
    return (
        f"{consumer.kind} {consumer.name} was using {format_bytes(consumer.used)}, request is"
        f" {format_bytes(consumer.requested)}, has larger consumption of {resource}. "
    )


def _build_annotations(
    resource: Resource, pod_usage: UsageAndRequest | None, containers: Sequence[UsageAndRequest]
) -> RequestAnnotations:
    return RequestAnnotations(
        offending_containers=",".join(item.name for item in containers),
        offending_containers_usage=",".join(format_bytes(item.used) for item in containers),
        starved_resource=resource.value,
        offending_pod="" if pod_usage is None else pod_usage.name,
        offending_pod_usage="" if pod_usage is None else format_bytes(pod_usage.used),
    )


class RequestOutcome(StrEnum):
    """How an eviction request ended."""

    EVICTED = "evicted"
    REFUSED = "refused"
    FAILED = "failed"
    DRY_RUN = "dry-run"
    CANCELED = "canceled"


_OUTCOME_BY_CAUSE: Mapping[str, RequestOutcome] = {
    ConditionReason.INVALID: RequestOutcome.REFUSED,
    ConditionReason.DRY_RUN: RequestOutcome.DRY_RUN,
    ConditionReason.CANCELED: RequestOutcome.CANCELED,
}


def build_pressure_request(
    rules: Rules,
    pod: Pod,
    reason: Reason,
    *,
    hard: bool,
    grace_seconds: int | None,
    now: Now,
    following: tuple[PodReference, ...] = (),
) -> TrackedRequest:
    """Build the EvictionRequest for a victim of node pressure.

    A pod always gets the same topic, so a hard request replaces an earlier soft one. `following`
    lists the pods to evict afterwards; it is stored in an annotation to survive a restart.
    """
    following = following[:FOLLOWING_MAX]
    if following:
        reason = add_annotations(reason, RequestAnnotations(following=following))

    kind = RequestType.HARD if hard else RequestType.SOFT
    spec = _build_spec(
        rules, NODE_PRESSURE, pod, kind=kind, grace_seconds=grace_seconds, reason=reason
    )

    # Responders could otherwise delay a soft eviction without a limit.
    if not hard and rules.soft_deadline_seconds:
        spec = structs.replace(
            spec, type=RequestType.SOFT_WITH_DEADLINE, deadline_seconds=rules.soft_deadline_seconds
        )
    return structs.replace(_build_request(rules, pod, spec, now), following=following)


def build_limit_request(rules: Rules, violation: LimitViolation, now: Now) -> TrackedRequest:
    """Build the hard EvictionRequest for a pod that exceeds a local storage limit."""
    pod = violation.pod
    grace_seconds = pressure_grace_seconds(rules, pod, hard=True)
    reason = Reason(signal=violation.signal, message=violation.message)
    kind = RequestType.HARD
    spec = _build_spec(
        rules, LOCAL_STORAGE, pod, kind=kind, grace_seconds=grace_seconds, reason=reason
    )
    return _build_request(rules, pod, spec, now)


def build_restart_request(
    rules: Rules, pod: Pod, reason: Reason, *, hard: bool, now: Now
) -> TrackedRequest:
    """Build the request for `restartAbove`: with the pod's own grace period, or hard with none."""
    kind = RequestType.HARD if hard else RequestType.SOFT
    grace_seconds = 0 if hard else None
    spec = _build_spec(
        rules, RESTART_ABOVE, pod, kind=kind, grace_seconds=grace_seconds, reason=reason
    )
    return _build_request(rules, pod, spec, now)


def mark_withdrawn(tracked: TrackedRequest) -> TrackedRequest:
    """Return a copy of the eviction request with its intent set to `Withdrawn`."""
    spec = structs.replace(tracked.request.spec, intent=Intent.WITHDRAWN)
    return structs.replace(tracked, request=structs.replace(tracked.request, spec=spec))


def publish_request(tracked: TrackedRequest) -> Publish:
    return Publish(topic=tracked.topic, message=tracked.request)


def request_outcome(status: RequestStatus) -> RequestOutcome | None:
    """Return how an eviction request ended, or None while it is in progress."""
    if is_condition_true(status.conditions, RequestConditionType.TARGET_EVICTED):
        return RequestOutcome.EVICTED
    cause = failure_reason(status.conditions)
    return None if cause is None else _OUTCOME_BY_CAUSE.get(cause, RequestOutcome.FAILED)


def recover_request(retained: RetainedRequest, now: Now) -> TrackedRequest | None:
    """Resume tracking a retained request; None if it has an invalid topic or no target pod."""
    parsed = topics.parse(retained.topic)
    spec = retained.request.spec
    if parsed is None or parsed.kind is not topics.REQUEST or spec.target.pod is None:
        return None

    namespace = parsed.names["namespace"]
    name = parsed.names["name"]
    target = spec.target.pod
    return TrackedRequest(
        topic=retained.topic,
        request=structs.replace(
            retained.request, metadata=Metadata(namespace=namespace, name=name), epoch=0, rev=0
        ),
        pod=PodReference(namespace=namespace, name=target.name, uid=target.uid),
        asked_boot_seconds=now.boot_seconds,
        following=read_annotations(spec.reason).following,
    )


def request_topic(node: str, requester: str, pod: Pod) -> str:
    """Return the topic of a requester's EvictionRequest for one pod instance."""
    return topics.REQUEST.at(
        node, **topics.levels(requester), namespace=pod.namespace, name=request_name(pod)
    )


def request_name(pod: Pod | PodReference) -> str:
    """Return a name unique to the instance, so that a repeat updates the same request."""
    return f"{topics.truncate(pod.name, NAME_BYTES_MAX)}-{pod.uid[:UID_CHARACTERS]}"


def _build_spec(
    rules: Rules,
    requester: str,
    pod: Pod,
    *,
    kind: str,
    grace_seconds: int | None,
    reason: Reason,
) -> EvictionRequestSpec:
    return EvictionRequestSpec(
        target=Target(pod=PodTarget(name=pod.name, uid=pod.uid)),
        requester=requester,
        intent=Intent.EVICTION,
        type=kind,
        grace_period_seconds=grace_seconds,
        dry_run=rules.mode is Mode.DRY_RUN,
        reason=reason,
    )


def _build_request(rules: Rules, pod: Pod, spec: EvictionRequestSpec, now: Now) -> TrackedRequest:
    metadata = Metadata(namespace=pod.namespace, name=request_name(pod))
    return TrackedRequest(
        topic=request_topic(rules.node, spec.requester, pod),
        request=EvictionRequest(metadata=metadata, spec=spec),
        pod=pod_reference(pod),
        asked_boot_seconds=now.boot_seconds,
    )

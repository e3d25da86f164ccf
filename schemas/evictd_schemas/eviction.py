"""EvictionRequest and Eviction (`lifecycle.k8s.io/v1alpha1`), and the responder messages.

These are the Kubernetes objects with evictd's extensions. Required fields have defaults here, so
that validation can report all missing fields together.

Never forward these messages to a cluster's native API. Without strict field validation, it drops
the extensions, so a dry run would become a real eviction.
"""

from typing import Annotated

from msgspec import Struct, field

from evictd_schemas.common import (
    Condition,
    ConnectionNumber,
    Epoch,
    Metadata,
    Number,
    ObjectReference,
    OneOf,
    Presence,
    Revision,
    Target,
    Timestamp,
    Uid,
)

API_VERSION = "lifecycle.k8s.io/v1alpha1"


class Reason(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Why an eviction was requested: the signal, a message and kubelet-style annotations."""

    signal: str | None = None
    """The signal under pressure, such as `memory.available`. None for a request without pressure.
    """
    message: str = ""
    """A text for people, which events show."""
    annotations: dict[str, str] = {}
    """Further facts by key, such as the kubelet's `offending_containers`."""
    message_kind: Annotated[str, OneOf("MessageKind")] = ""
    """Set if the evictor wrote `message`, which annotations may replace."""


class EvictionRequestSpec(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The target and terms of an eviction request."""

    target: Target = Target()
    """The workload instance, from the node's observation. It cannot change."""
    requester: str = ""
    """The `{domain}/{key}` of the topic."""
    intent: Annotated[str, OneOf("Intent")] = ""
    """To withdraw, repeat the whole request on the same topic with `Withdrawn`."""
    type: Annotated[str, OneOf("RequestType")] = "Soft"
    """The default is `Soft`, and an update may only be stricter. `Hard` needs `hardRequesters`."""
    deadline_seconds: float | None = None
    """When a `SoftWithDeadline` request, which requires it, becomes `Hard`."""
    grace_period_seconds: int | None = None
    """The time that the workload gets to exit. The default is its own."""
    dry_run: bool = False
    """Only the responders that support a dry run take part, and nothing is stopped."""
    reason: Reason | None = None
    expiration_time: Timestamp | None = None
    """From this time on the node's clock, no stop begins, and the request fails as `Expired`. A
    later time renews it.
    """
    restart: bool = False
    """Start the workload again after the stop, unless another request wants it stopped."""


class EvictionRequest(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A request to evict one workload."""

    spec: EvictionRequestSpec = EvictionRequestSpec()
    api_version: str = API_VERSION
    """Optional, since there is only this version."""
    kind: str = "EvictionRequest"
    """Optional, since the topic implies it."""
    metadata: Metadata = Metadata()
    """Optional, since the topic has the namespace and the name."""
    epoch: Epoch = 0
    rev: Revision = 0


class RequestStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of an EvictionRequest, published by the controller."""

    uid: str
    """Assigned when the request first arrives."""
    generation: int
    """Rises with each change of the request's spec. It is 0 for a rejected request."""
    creation_timestamp: Timestamp
    """When the request first arrived."""
    observed_generation: int = 0
    """The generation that `conditions` describe."""
    conditions: tuple[Condition, ...] = ()
    """`TargetEvicted` and `Failed`, as on the Eviction."""
    eviction: ObjectReference | None = None
    """The Eviction that carries the request out, or None if there is none."""
    final_time: Timestamp | None = None
    """Set once the result is final unless the spec changes. The requester can then delete the
    request.
    """
    epoch: Epoch = 0
    rev: Revision = 0


class RequesterStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """One requester of an Eviction and its current intent."""

    name: str = ""
    """Its `{domain}/{key}`, such as `acme.io/mover`."""
    intent: Annotated[str, OneOf("Intent")] = ""


class TargetResponder(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One responder in an Eviction's chain. The set of responders never changes once written."""

    name: str = ""
    """Its `{domain}/{key}`, such as `acme.io/drain`."""
    priority: int | None = None
    """Higher priorities run first."""
    state: Annotated[str, OneOf("ResponderState")] = ""


class RetryableFailure(Struct, frozen=True, kw_only=True, rename="camel"):
    """A failure that a responder will retry."""

    cause: str
    """A code of at most 100 characters. A responder chooses its own, and the built-in one uses
    `Budget`, `Refused`, `Failed`, `DisruptionBudget` or `Admission`.
    """
    attempts: int = 0
    """How often the responder has tried so far."""
    next_try_time: Timestamp | None = None
    """When it tries again, if it knows."""
    cause_detail: str = ""
    """The cause in at most 500 characters, without the target's name and the attempts."""


class ResponderStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One responder's progress on an Eviction, as recorded by the controller."""

    name: str = ""
    """Its `{domain}/{key}`, as in `target_responders`."""
    start_time: Timestamp | None = None
    """When it became Active. Omitted until then."""
    heartbeat_time: Timestamp | None = None
    """The time of its last report that the Eviction shows. Omitted before the first."""
    expected_completion_time: Timestamp | None = None
    """Its own estimate, which binds it to nothing."""
    completion_time: Timestamp | None = None
    """When it handed over to the next responder. Omitted until then."""
    message: str = ""
    """Its progress or its error, in its own words."""
    deadline_time: Timestamp | None = None
    """When it is interrupted unless it reports. Set only while it is Active."""
    interrupted_reason: Annotated[str | None, OneOf("InterruptionReason")] = None
    point_of_no_return: bool = False
    """It has begun work that a withdrawal cannot cancel."""
    retryable_failure: RetryableFailure | None = field(name="setback", default=None)
    failed: bool = False
    """The responder finished with an error, described in `message`. Its state is Completed."""
    restarting: bool = False
    """The built-in responder stopped the target in order to restart it."""
    oom_killed: bool = False
    """The built-in responder found that the kernel's OOM killer ended the target first."""
    killed: bool = False
    """The built-in responder's stop ended with SIGKILL."""
    skips_restore: bool = False
    """The target ended before the built-in responder stopped it, and evictd will not start it."""
    simulated: bool = False
    """The controller only pretended to stop the target, on a demo node."""


class Forced(Struct, frozen=True, kw_only=True, rename="camel"):
    """Which requester escalated an Eviction to Hard, skipping custom responders, and when."""

    by: str
    """The requester's `{domain}/{key}`."""
    time: Timestamp
    """When the Eviction became Hard."""


class EvictionSpec(Struct, frozen=True, kw_only=True, rename="camel"):
    """The target of an Eviction."""

    target: Target = Target()
    """The workload instance, which never changes."""


class EvictionStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """An Eviction's conditions, requesters, responder progress, deadline and grace period."""

    conditions: tuple[Condition, ...] = field(default_factory=tuple)
    """The Eviction has ended once `TargetEvicted` or `Failed` is True."""
    observed_generation: int | None = None
    """The `metadata.generation` that this status describes."""
    requesters: tuple[RequesterStatus, ...] = field(default_factory=tuple)
    """Everyone who has asked for it, including those who have withdrawn."""
    target_responders: tuple[TargetResponder, ...] = field(default_factory=tuple)
    """The chain of responders with their states. At most one is Active."""
    responders: tuple[ResponderStatus, ...] = field(default_factory=tuple)
    """The progress that each of them has reported."""
    node: str = ""
    """The same as in the topic."""
    type: Annotated[str, OneOf("RequestType")] = field(default_factory=lambda: "Soft")
    """The strictest type among its requests. `Hard` skips the custom responders."""
    grace_period_seconds: int | None = None
    """The shortest time to exit that a request sets. If omitted, the workload's own applies."""
    deadline_time: Timestamp | None = None
    """When the earliest `SoftWithDeadline` request makes it Hard."""
    dry_run: bool = field(default_factory=bool)
    """No responder may change anything."""
    reason: Reason | None = None
    forced: Forced | None = None
    round: int = 0
    """How often the whole chain ended without evicting the target before this Eviction."""
    expiration_time: Timestamp | None = None
    """When its last request expires, after which no stop may begin. None if one never does."""
    restart: bool = False
    """Every active request asks for a restart."""


class Eviction(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One attempt to evict a workload. Only the controller publishes it."""

    metadata: Metadata = Metadata()
    """Its identity. `uid` tells it from a later Eviction with the same name."""
    spec: EvictionSpec = EvictionSpec()
    status: EvictionStatus = EvictionStatus()
    api_version: str = field(default_factory=lambda: API_VERSION)
    """The version of the Kubernetes API that it follows."""
    kind: str = field(default_factory=lambda: "Eviction")
    """Always `Eviction`, as Kubernetes requires."""
    epoch: Epoch = 0
    rev: Revision = 0


class Report(Struct, frozen=True, kw_only=True, rename="camel"):
    """The Active responder's progress report."""

    eviction_uid: Uid
    """The Eviction's `metadata.uid`, not the pod's UID. A report with another is ignored."""
    heartbeat_time: Timestamp | None = None
    """Defaults to now. A report identical to the previous one is not a heartbeat."""
    expected_completion_time: Timestamp | None = None
    """An estimate for people, which extends no deadline."""
    completion_time: Timestamp | None = None
    """Hands over to the next responder."""
    message: str = ""
    """The progress or the error, in at most 4,000 characters."""
    point_of_no_return: bool = False
    """A withdrawal no longer cancels the Eviction."""
    target_gone: bool = False
    """The target has terminated. It counts only from the built-in responder's name."""
    retryable_failure: RetryableFailure | None = field(name="setback", default=None)
    epoch: Epoch = 0
    rev: Revision = 0
    failed: bool = False
    """The work ended with an error. Counts only together with `completion_time`."""
    restarting: bool = False
    """The target is being restarted. Counts only together with `target_gone`."""
    oom_killed: bool = False
    """The kernel's OOM killer ended the target. Counts only together with `target_gone`."""
    killed: bool = False
    """The stop ended with SIGKILL. Counts only together with `target_gone`."""
    skips_restore: bool = False
    """The target ended by itself, and is not restored. Counts only together with `target_gone`."""


class LabelSelector(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `matchLabels` part of a Kubernetes label selector."""

    match_labels: dict[str, str] = {}
    """A pod matches if it has all of these labels with these values."""


class Registration(Struct, frozen=True, kw_only=True, rename="camel"):
    """Announces a responder: its connection status, its deadlines and the pods that it handles."""

    status: Presence
    """Use `lost` in the last will."""
    epoch: Epoch = 0
    connection: ConnectionNumber = 0
    priority: int | None = None
    """From 1,000 to 100,000. Higher priorities run first."""
    selector: LabelSelector | None = None
    """The labels of the pods to handle. Without it, every pod matches."""
    namespaces: tuple[str, ...] = ()
    """The namespaces of the pods to handle. If it is empty, all match."""
    start_deadline_seconds: Number | None = None
    """The longest silence before the first report. The default is 20 minutes."""
    heartbeat_deadline_seconds: Number | None = None
    """The longest silence between reports. The default is 20 minutes."""
    heartbeat_seconds: Number | None = None
    """The expected interval between reports. The default is 3 minutes."""
    supports_dry_run: bool = False
    """The responder takes part in dry runs."""
    embedded: bool = False
    """The responder runs inside a worker, and yields to any other process with its name."""
    restore_deadline_seconds: Number | None = None
    """Keeps a canceled Eviction this long, at most a day, so that the work can still be undone."""
    serves_natively: bool = False
    """The responder also serves Kubernetes' own Evictions. A pod that declares it in
    `spec.evictionResponders` gets it through those only.
    """

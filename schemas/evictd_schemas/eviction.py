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
    Metadata,
    Number,
    ObjectReference,
    Presence,
    Target,
    Timestamp,
    Uid,
    words,
)

API_VERSION = "lifecycle.k8s.io/v1alpha1"


class Reason(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Why an eviction was requested: the signal, a message and kubelet-style annotations."""

    signal: str | None = None
    message: str = ""
    annotations: dict[str, str] = {}
    message_kind: str = ""
    """`Pressure` or `Follower` if the evictor wrote `message`, which annotations may replace."""


class EvictionRequestSpec(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The target and terms of an eviction request.

    An update may only make `type` stricter: Soft, then SoftWithDeadline, then Hard.
    """

    target: Target = Target()
    requester: str = ""
    intent: Annotated[str, words("Eviction", "Withdrawn")] = ""
    type: Annotated[str, words("Soft", "SoftWithDeadline", "Hard")] = "Soft"
    deadline_seconds: float | None = None
    grace_period_seconds: int | None = None
    dry_run: bool = False
    reason: Reason | None = None
    expiration_time: Timestamp | None = None
    """From this time on the node's clock, the request counts as withdrawn and no stop begins."""
    restart: bool = False
    """Start the workload again after the stop, unless another request wants it stopped."""


class EvictionRequest(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A request to evict one workload. `api_version`, `kind` and `metadata` are optional."""

    spec: EvictionRequestSpec = EvictionRequestSpec()
    api_version: str = API_VERSION
    kind: str = "EvictionRequest"
    metadata: Metadata = Metadata()
    epoch: int = 0
    rev: int = 0


class RequestStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of an EvictionRequest, published by the controller.

    `uid` and `creation_timestamp` are assigned when the request first arrives. `final_time` is set
    once the result is final unless the spec changes; the requester can then delete the request.
    """

    uid: str
    generation: int
    creation_timestamp: Timestamp
    observed_generation: int = 0
    conditions: tuple[Condition, ...] = ()
    eviction: ObjectReference | None = None
    final_time: Timestamp | None = None
    epoch: int = 0
    rev: int = 0


class RequesterStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """One requester of an Eviction and its current intent."""

    name: str = ""
    intent: str = ""


class TargetResponder(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One responder in an Eviction's chain. The set of responders never changes once written."""

    name: str = ""
    priority: int | None = None
    state: str = ""


class RetryableFailure(Struct, frozen=True, kw_only=True, rename="camel"):
    """A failure that a responder will retry. `cause` is a machine-readable code."""

    cause: str
    attempts: int = 0
    next_try_time: Timestamp | None = None
    cause_detail: str = ""
    """The cause in words, without the target's name and the attempts. It may be empty."""


class ResponderStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One responder's progress on an Eviction, as recorded by the controller."""

    name: str = ""
    start_time: Timestamp | None = None
    heartbeat_time: Timestamp | None = None
    expected_completion_time: Timestamp | None = None
    completion_time: Timestamp | None = None
    message: str = ""
    deadline_time: Timestamp | None = None
    interrupted_reason: str | None = None
    point_of_no_return: bool = False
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
    time: Timestamp


class EvictionSpec(Struct, frozen=True, kw_only=True, rename="camel"):
    """The target of an Eviction."""

    target: Target = Target()


class EvictionStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """An Eviction's conditions, requesters, responder progress, deadline and grace period."""

    conditions: tuple[Condition, ...] = field(default_factory=tuple)
    observed_generation: int | None = None
    requesters: tuple[RequesterStatus, ...] = field(default_factory=tuple)
    target_responders: tuple[TargetResponder, ...] = field(default_factory=tuple)
    responders: tuple[ResponderStatus, ...] = field(default_factory=tuple)
    node: str = ""
    type: str = field(default_factory=lambda: "Soft")
    grace_period_seconds: int | None = None
    deadline_time: Timestamp | None = None
    dry_run: bool = field(default_factory=bool)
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
    spec: EvictionSpec = EvictionSpec()
    status: EvictionStatus = EvictionStatus()
    api_version: str = field(default_factory=lambda: API_VERSION)
    kind: str = field(default_factory=lambda: "Eviction")
    epoch: int = 0
    rev: int = 0


class Report(Struct, frozen=True, kw_only=True, rename="camel"):
    """The Active responder's progress report. It is ignored if `eviction_uid` does not match."""

    eviction_uid: Uid
    heartbeat_time: Timestamp | None = None
    expected_completion_time: Timestamp | None = None
    completion_time: Timestamp | None = None
    message: str = ""
    point_of_no_return: bool = False
    target_gone: bool = False
    retryable_failure: RetryableFailure | None = field(name="setback", default=None)
    epoch: int = 0
    rev: int = 0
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


class Registration(Struct, frozen=True, kw_only=True, rename="camel"):
    """Announces a responder: its connection status, its deadlines and the pods that it handles."""

    status: Presence
    epoch: int = 0
    connection: int = 0
    priority: int | None = None
    selector: LabelSelector | None = None
    namespaces: tuple[str, ...] = ()
    start_deadline_seconds: Number | None = None
    heartbeat_deadline_seconds: Number | None = None
    heartbeat_seconds: Number | None = None
    supports_dry_run: bool = False
    embedded: bool = False
    """The responder runs inside a worker, and yields to any other process with its name."""
    restore_deadline_seconds: Number | None = None
    """How long a canceled Eviction is kept, so that the responder can still undo its work."""
    serves_natively: bool = False
    """The responder also serves Kubernetes' own Evictions. A pod that declares it in
    `spec.evictionResponders` gets it through those only.
    """

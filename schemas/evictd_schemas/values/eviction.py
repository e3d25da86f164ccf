"""The values of the string fields of requests, Evictions and reports."""

from enum import StrEnum

DEFAULT_RESPONDER = "imperative-eviction.k8s.io/evictor"
"""The name of the built-in responder, which is last in every chain and stops the workload."""


class Intent(StrEnum):
    """Whether a requester wants its target evicted or has withdrawn the request."""

    EVICTION = "Eviction"
    WITHDRAWN = "Withdrawn"


class RequestType(StrEnum):
    """How long a request waits for custom responders, ordered from least to most strict."""

    SOFT = "Soft"
    SOFT_WITH_DEADLINE = "SoftWithDeadline"
    HARD = "Hard"

    @property
    def strictness(self) -> int:
        """The rank of this request type. An update to a request may not lower it."""
        return tuple(RequestType).index(self)


class RetryCause(StrEnum):
    """Why the built-in responder has not stopped its target yet and will retry."""

    BUDGET = "Budget"
    REFUSED = "Refused"
    """The runtime refused the stop, or this kind of workload cannot be stopped."""
    FAILED = "Failed"
    DISRUPTION_BUDGET = "DisruptionBudget"
    """A PodDisruptionBudget. Unlike a configured budget, it also blocks node-pressure evictions."""
    ADMISSION = "Admission"
    """A Kubernetes admission webhook or policy denied the eviction."""


class ResponderState(StrEnum):
    """The state of one responder in an Eviction's chain."""

    INACTIVE = "Inactive"
    ACTIVE = "Active"
    INTERRUPTED = "Interrupted"
    CANCELED = "Canceled"
    COMPLETED = "Completed"


class RequestConditionType(StrEnum):
    """The condition types that the controller sets on requests and Evictions, in write order."""

    FAILED = "Failed"
    TARGET_EVICTED = "TargetEvicted"


class ConditionStatus(StrEnum):
    TRUE = "True"
    FALSE = "False"
    UNKNOWN = "Unknown"


class ConditionReason(StrEnum):
    """Reasons for the Failed and TargetEvicted conditions.

    `DRY_RUN`, `EXPIRED` and `UNCONFIRMED` are evictd extensions.
    """

    AWAITING = "AwaitingEviction"
    INVALID = "EvictionInvalid"
    CANCELED = "CanceledDueToNoRequesters"
    NO_FURTHER_RESPONDER = "NoFurtherResponder"
    SUCCEEDED = "Succeeded"
    POD_DELETED = "PodDeleted"
    POD_TERMINAL = "PodTerminal"
    EVICTION_FAILED = "EvictionFailed"
    DRY_RUN = "DryRun"
    EXPIRED = "Expired"
    UNCONFIRMED = "Unconfirmed"


class InterruptionReason(StrEnum):
    """Why the controller interrupted a responder; published as `interruptedReason`."""

    HARD = "Hard"
    START_DEADLINE = "StartDeadline"
    HEARTBEAT_DEADLINE = "HeartbeatDeadline"
    RESPONDER_LOST = "ResponderLost"


class MessageKind(StrEnum):
    """The values of `Reason.message_kind`."""

    PRESSURE = "Pressure"
    """The kubelet's message for the victim of a threshold."""
    FOLLOWER = "Follower"
    """The message for a workload that is evicted together with that victim."""

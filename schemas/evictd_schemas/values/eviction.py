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
    """It waits for every responder."""
    SOFT_WITH_DEADLINE = "SoftWithDeadline"
    """It becomes Hard at its deadline."""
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
    """Its turn has not come."""
    ACTIVE = "Active"
    INTERRUPTED = "Interrupted"
    """It has missed a deadline, or was lost or skipped."""
    CANCELED = "Canceled"
    """All requests were withdrawn during its turn."""
    COMPLETED = "Completed"
    """It has reported a `completionTime`, with or without success."""


class RequestConditionType(StrEnum):
    """The condition types that the controller sets on requests and Evictions, in write order."""

    FAILED = "Failed"
    TARGET_EVICTED = "TargetEvicted"


class ConditionStatus(StrEnum):
    """Whether a condition holds."""

    TRUE = "True"
    FALSE = "False"
    UNKNOWN = "Unknown"


class ConditionReason(StrEnum):
    """Why a request or Eviction has its Failed and TargetEvicted conditions.

    `DryRun`, `Expired` and `Unconfirmed` are evictd's extensions.
    """

    AWAITING = "AwaitingEviction"
    """The eviction has not ended."""
    INVALID = "EvictionInvalid"
    """The request was rejected or refused, or the node does not list its pod."""
    CANCELED = "CanceledDueToNoRequesters"
    NO_FURTHER_RESPONDER = "NoFurtherResponder"
    """Every responder has had its turn, and the target still runs."""
    SUCCEEDED = "Succeeded"
    POD_DELETED = "PodDeleted"
    """The instance no longer runs, although its container may still exist."""
    POD_TERMINAL = "PodTerminal"
    """The node lists the pod in a final phase."""
    EVICTION_FAILED = "EvictionFailed"
    DRY_RUN = "DryRun"
    EXPIRED = "Expired"
    """The request has reached its `expirationTime`."""
    UNCONFIRMED = "Unconfirmed"


class InterruptionReason(StrEnum):
    """Why the controller interrupted a responder."""

    HARD = "Hard"
    START_DEADLINE = "StartDeadline"
    HEARTBEAT_DEADLINE = "HeartbeatDeadline"
    RESPONDER_LOST = "ResponderLost"


class MessageKind(StrEnum):
    """Which of the evictor's texts a reason's message is."""

    PRESSURE = "Pressure"
    """The kubelet's message for the victim of a threshold."""
    FOLLOWER = "Follower"
    """The message for a workload that is evicted together with that victim."""

"""The values of the string fields that only events have."""

from enum import StrEnum


class IgnoreCause(StrEnum):
    """Why a message, or a part of it, had no effect."""

    UNKNOWN_TOPIC = "UnknownTopic"
    """The protocol has no such topic."""
    OUTPUT_TOPIC = "OutputTopic"
    """Only evictd writes this topic, such as `pressure` or an Eviction."""
    UNSERVED_NODE = "UnservedNode"
    """No evictd on this broker serves the node, or evictd already serves 100 nodes. Clear a node's
    `observation` to make room.
    """
    UNKNOWN_FIELD = "UnknownField"
    """A field, label or priority class was ignored, or a pod's own field replaced one in its
    `spec`.
    """
    INVALID_VALUE = "InvalidValue"
    """A known field has no effect, such as `deadlineSeconds` in a Soft request, or `failed` without
    `completionTime`.
    """
    UNKNOWN_SIGNAL = "UnknownSignal"
    """evictd has no such signal."""
    NO_THRESHOLD = "NoThreshold"
    """No threshold watches the signal."""
    MISSING_REQUEST = "MissingRequest"
    """A pod has a limit or is `Guaranteed`, but lacks the request by which it would be ranked."""
    MISSING_USAGE = "MissingUsage"
    """Only some pods have the usage by which they are ranked. Like the kubelet, `profile: kubelet`
    ranks a pod without `stats` first.
    """
    MISSING_OBSERVATION = "MissingObservation"
    """A request waits, because its node has not listed any pods yet."""
    MISSING_RESPONDER = "MissingResponder"
    """An Eviction waits for its stop, because its node has no connected `responder` worker."""
    MISSING_LAYOUT = "MissingLayout"
    """The file systems have different capacities, but count as one because `layout` is not set."""
    RETAINED_SHORTHAND = "RetainedShorthand"
    """A shorthand observation arrived while the evaluator was offline."""
    UNKNOWN_REQUEST = "UnknownRequest"
    """A withdrawal or deletion is on another topic than the request."""
    WITHDRAWN_REQUEST = "WithdrawnRequest"
    """The broker had an old copy of a request that has since been withdrawn."""
    OUTDATED_REQUEST = "OutdatedRequest"
    """The broker had an old copy of a request that has since been changed."""
    NOT_RETAINED = "NotRetained"
    """A request, withdrawal or deletion applies, but the controller could not retain it. Or a
    registration was published or deleted without the retain flag, so a restart can undo that.
    """
    REPEATED_REPORT = "RepeatedReport"
    """A hand-written report is identical to the previous one, so it is not a heartbeat."""
    OTHER_EVICTION = "OtherEviction"
    """A report has the wrong `evictionUid`."""

"""The values of the string fields of orders, stopped workloads and operator commands."""

from enum import StrEnum

DANGLING_IMAGES = "danglingImages"
BUILD_CACHE = "buildCache"
UNUSED_IMAGES = "unusedImages"
DEAD_CONTAINERS = "deadContainers"
TRUNCATE_LOGS = "truncateLogs"


class OrderKind(StrEnum):
    """What an order asks the responder to do."""

    RECLAIM = "Reclaim"
    RESTORE = "Restore"
    FORGET = "Forget"
    """Delete a workload's `Stopped` record so that it is never restored."""


class OrderState(StrEnum):
    """The responder's progress on an order. All states but `Running` are final."""

    RUNNING = "Running"
    FINISHED = "Finished"
    FAILED = "Failed"
    REFUSED = "Refused"


class CommandVerb(StrEnum):
    """The operation that an operator command requests."""

    HOLD = "Hold"
    RESTORE = "Restore"
    FORGET = "Forget"


class CommandState(StrEnum):
    """The progress of an operator command."""

    IN_FORCE = "InForce"
    WAITING = "Waiting"
    DONE = "Done"
    REFUSED = "Refused"
    EXPIRED = "Expired"


class WaitCode(StrEnum):
    """Why a stopped workload is not restored automatically."""

    OTHER_RELEASE = "OtherRelease"
    PROJECT_STOPPED = "ProjectStopped"
    FOREGROUND_RUN = "ForegroundRun"
    ADDRESS = "Address"


class KeepReason(StrEnum):
    """Why a reclaim does not remove an item."""

    IN_USE = "InUse"
    IN_PROGRESS = "InProgress"
    DELIBERATE = "Deliberate"
    UNREADABLE = "Unreadable"
    DISABLED = "Disabled"
    KEEP_PATTERN = "KeepPattern"
    NEWEST = "Newest"
    PARTLY_MATCHED = "PartlyMatched"
    NOT_PULLED = "NotPulled"
    RECENTLY_USED = "RecentlyUsed"
    RECENTLY_ADDED = "RecentlyAdded"
    GRACE_PERIOD = "GracePeriod"
    BASE = "Base"
    BELOW_SIZE = "BelowSize"
    ROTATED = "Rotated"
    NOT_INSPECTED = "NotInspected"

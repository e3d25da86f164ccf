"""The values of the string fields of a Decision.

A *cause* is a workload or host process whose growth explains the pressure. A *candidate* is a
workload that may be evicted. A workload *yields* to a cause if it is stopped in the cause's place.
A workload is *held* if an operator has paused its eviction, and *starved* if it keeps waiting for
pages that were pushed out of memory.
"""

from enum import StrEnum


class Mode(StrEnum):
    """Whether evictions are only reported, dry-run or executed. Decisions are the same in each."""

    OBSERVE = "observe"
    DRY_RUN = "dry-run"
    ACT = "act"


class Candidates(StrEnum):
    """Which workloads may be evicted under node pressure."""

    ALL = "all"
    LABELLED = "labelled"
    AUTO = "auto"
    """The same candidates as `LABELLED`. `classify` decides about the other containers."""


class Action(StrEnum):
    """What the evictor decided to do about a node's latest resource readings."""

    NONE = "None"
    WAIT = "Wait"
    RECLAIM = "Reclaim"
    """Unused data is deleted before any workload is evicted."""
    EVICT = "Evict"


class Verdict(StrEnum):
    """Whether a workload can be evicted."""

    VICTIM = "Victim"
    """This pass has selected it."""
    CANDIDATE = "Candidate"
    LEAVING = "Leaving"
    """Its eviction is in progress."""
    FAILED = "Failed"
    HELD = "Held"
    CRITICAL = "Critical"
    PROTECTED = "Protected"


class VerdictCode(StrEnum):
    """Distinguishes the reasons for a verdict that are not the pod's own protection."""

    NOT_OPTED_IN = "NotOptedIn"
    AUTOMATIC = "CoveredAutomatically"
    ONLY_AS_CAUSE = "OnlyAsCause"
    """It stops only if it causes the pressure, due to `protect: unless-cause` or a dependent."""
    BLOCKED = "Blocked"
    """It would be stopped as the cause, but the row's obstacle prevents that at present."""


class Rule(StrEnum):
    """The rule that selects a victim."""

    CAUSE = "Cause"
    """The cause is a candidate, and is evicted."""
    HELD = "HeldCause"
    """The cause is held, so the eviction waits for a hard threshold."""
    EXEMPT = "ExemptCause"
    """The cause cannot be evicted. Only less important workloads yield to it."""
    SETTLED = "Settled"
    """The cause has been evicted, and usage has stopped growing. Nothing else is evicted."""
    FULL = "Full"
    """There is no cause, so priority and the excess over the usual usage decide."""
    STARVED = "Starved"
    """A workload is starved, and no candidate is its cause. Nothing is evicted."""
    COVERING = "Covering"
    """The ranking decides among the pods that can cover the shortfall."""


class ConcernKind(StrEnum):
    """The kind of a lasting state."""

    UNRELIEVED = "Unrelieved"
    """A threshold stays met, and evictions do not help."""
    DISK_FULL = "DiskFull"
    DISK_FILLING = "DiskFilling"
    """A disk fills within hours."""
    CRASH_LOOP = "CrashLoop"
    """A workload is stopped again and again, with long waits."""
    STUCK = "Stuck"
    """A workload hangs at its own limit."""
    GROWTH = "Growth"
    NO_CANDIDATES = "NoCandidates"
    EXPOSED_STORE = "ExposedStore"
    """`lastResort` may stop a data store."""
    UNLISTED = "Unlisted"


class Boundary(StrEnum):
    """What a workload's growth is heading for."""

    THRESHOLD = "Threshold"
    LIMIT = "Limit"
    """Its own limit."""
    RESTART_ABOVE = "RestartAbove"
    FULL = "Full"
    """The end of a disk that is already below its threshold."""


class Outcome(StrEnum):
    """What happens when the growth reaches its boundary."""

    STOP = "Stop"
    RESTART = "Restart"
    WEBHOOK = "Webhook"
    KILL = "Kill"
    """The kernel kills it."""
    TRUNCATE = "Truncate"
    """Its log is truncated."""
    END_PROCESS = "EndProcess"
    NONE = "None"


class Obstacle(StrEnum):
    """Why evictd will not evict the growing workload itself."""

    HELD = "Held"
    PROTECTED = "Protected"
    NOT_OPTED_IN = "NotOptedIn"
    HOST_PROCESS = "HostProcess"
    NEEDED = "Needed"
    """Another workload depends on it."""
    FAILED = "Failed"
    UNATTRIBUTED = "Unattributed"
    NO_THRESHOLD = "NoThreshold"
    """It fills a data disk that has no threshold."""


class Fate(StrEnum):
    """What became of a workload that others were stopped for, unless it was helped."""

    PENDING = "Pending"
    KILLED = "Killed"
    ENDED = "Ended"
    STARVED = "Starved"


class BlockerKind(StrEnum):
    """What a restore waits for."""

    OPERATOR = "Operator"
    """A command or setting, such as a hold or `restore: manual`."""
    UNWANTED = "Unwanted"
    """The `wait` in its `Stopped` record."""
    RUNTIME = "Runtime"
    STOPPING = "Stopping"
    PRESSURE = "Pressure"
    HEADROOM = "Headroom"
    MEMORY = "Memory"
    """It was stopped for another resource, but memory is short too."""
    WAIT = "Wait"
    RECOVERY = "Recovery"
    DEPENDENCY = "Dependency"
    READINESS = "Readiness"
    PACING = "Pacing"
    ADDRESS = "Address"
    """It would take the address of a workload that cannot start first."""


class ReliefState(StrEnum):
    """The progress of checking that an evicted workload's memory or PIDs were really freed."""

    STOPPING = "Stopping"
    RELEASING = "Releasing"
    EFFECTIVE = "Effective"
    INEFFECTIVE = "Ineffective"


class ProcessOutcome(StrEnum):
    """How an attempt to end one process stands. One that has succeeded is no longer listed."""

    PENDING = "Pending"
    REFUSED = "Refused"
    STILL_RUNNING = "StillRunning"
    STILL_GROWING = "StillGrowing"
    NOT_REPLACED = "NotReplaced"
    WORKLOAD_EXITED = "WorkloadExited"

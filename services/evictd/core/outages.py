"""The values of an `Outage`. Its other failures are those of `RestartFailure`."""

from enum import StrEnum

REMOVED = "Removed"
"""The failure of a stopped workload that no longer exists, and so cannot be restored."""


class OutageCause(StrEnum):
    """Why evictd expects a workload to run."""

    START = "Start"
    OOM_KILL = "OomKill"
    STOP = "Stop"

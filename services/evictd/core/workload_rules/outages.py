"""The values of an `Outage`, and a runtime's account of a workload that should run.

An *outage* is a workload that is down although evictd expects it to run, for example after evictd
has restarted it or the kernel has killed it.
"""

from datetime import datetime
from enum import StrEnum

from msgspec import Struct

from evictd_schemas import PodReference, WorkerStatus


class ExitKind(StrEnum):
    """What has become of a workload's latest instance."""

    RUNNING = "running"
    FAILED = "failed"
    """It has crashed, was killed by the kernel, or could not be started again."""
    STOPPED = "stopped"
    """Its runtime was asked to stop it."""
    ENDED = "ended"
    """It has exited without a sign of failure, as a finished job does."""
    REPLACED = "replaced"
    """It was removed, and another workload has its name."""
    REMOVED = "removed"


class ExitStatus(Struct, frozen=True, kw_only=True):
    """The state of the instance `uid`, which is empty if it is unknown."""

    kind: ExitKind
    uid: str = ""
    is_presumed: bool = False
    """It counts as stopped only because its restart policy has not started it again."""
    follows_clean_exit: bool = False
    """It is running or about to, and its last exit is known to have had code 0."""
    follows_brief_run: bool = False
    """That exit came so soon after the start that a restart policy backs off."""
    exited_normally: bool = False
    """It has exited with code 0 or on SIGTERM, or systemd counts its exit as a success."""
    follows_normal_exit: bool = False
    """It is running, and the previous instance is known to have exited in that way."""
    was_oom_killed: bool = False
    """It has failed, and its runtime blames the kernel's OOM killer."""
    is_oom_uncertain: bool = False
    """It may have survived that OOM kill, and ended later by another SIGKILL."""
    exit_time: datetime | None = None


def list_reported(status: WorkerStatus) -> list[PodReference]:
    """Return the workloads with an outage, and the proxies with outdated addresses.

    An operator can dismiss each of these problems with `evictd forget`.
    """
    return [*(item.pod for item in status.outages), *(item.pod for item in status.stale_proxies)]

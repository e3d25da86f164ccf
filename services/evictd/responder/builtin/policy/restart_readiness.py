"""Decide whether a workload that evictd has restarted became ready.

A workload is followed from its start until one instance has stayed ready, or until it is replaced
or removed. There is no time limit, because only its health check knows how long it may take.
"""

from datetime import datetime

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.events.restarts import RestartFailure
from evictd.core.formatting import qualified_name
from evictd.core.identity import find_former_name
from evictd.core.pods import is_active
from evictd_schemas import Observation, Pod, PodReference
from evictd_schemas.events import UnreadyRestart

FILE_NAME = "restarts.json"
RESTARTS_MAX = 100
"""Beyond this, the oldest restart is no longer followed."""
STABLE_SECONDS = 15.0
"""How long an instance must stay ready."""
UNCHECKED_STABLE_SECONDS = 30.0
"""The same without a health check, where it must also cover the program's startup."""
SETTLE_SECONDS = 5.0
"""A shorter absence may be a sample from before the start, or a container being recreated."""
CRASH_LOOP_INSTANCES = 3
"""A workload may exit once, as while a dependency is starting, and still become ready."""


class Restart(Struct, frozen=True, kw_only=True, rename="camel"):
    """A restart of the instance `pod` at `time`. This part is stored."""

    pod: PodReference
    runtime_id: str
    time: datetime
    requested: bool = False
    failure: RestartFailure | None = None


class Progress(Struct, frozen=True, kw_only=True):
    """What the samples since a restart have shown. Times are on the boot clock."""

    restart: Restart
    uid: str = ""
    """The latest new instance."""
    instances: int = 0
    ready_since_seconds: float | None = None
    absent_since_seconds: float | None = None
    is_starting: bool = False
    """The latest sample showed it absent or not ready."""
    is_recovering: bool = False


def decode_restarts(content: bytes) -> list[Restart]:
    """Decode the state file. Raises `msgspec.DecodeError`."""
    return msgspec.json.decode(content, type=list[Restart])[-RESTARTS_MAX:]


def is_same_workload(restart: Restart, pod: Pod) -> bool:
    """The runtime's ID outlasts a change of scale, and the name a new container."""
    has_same_id = bool(restart.runtime_id) and pod.runtime_id == restart.runtime_id
    return has_same_id or qualified_name(restart.pod) in (
        qualified_name(pod),
        find_former_name(pod),
    )


def find_instance(restart: Restart, observation: Observation) -> Pod | None:
    """Return the workload's running instance, or else a replacement with its name."""
    pods = [pod for pod in observation.pods or () if is_same_workload(restart, pod)]
    running = filter(is_active, pods)
    return min(running, key=lambda pod: pod.runtime_id != restart.runtime_id, default=None)


def advance(
    progress: Progress, observation: Observation, now_seconds: float, *, exists: bool | None
) -> Progress | None:
    """Apply a sample. Return None once the workload is ready, replaced or removed.

    `exists` is the runtime's answer for a workload that is not running, or None without one.
    """
    restart = progress.restart
    if (pod := find_instance(restart, observation)) is None:
        if exists is False:
            return None
        return _record_absence(progress, now_seconds) if observation.pods_complete else progress
    if pod.uid == restart.pod.uid:  # The sample is older than the stop.
        return progress
    if pod.runtime_id != restart.runtime_id:
        return None
    if pod.uid != progress.uid:
        progress = Progress(restart=restart, uid=pod.uid, instances=progress.instances + 1)
        if progress.instances >= CRASH_LOOP_INSTANCES:
            progress = _with_failure(progress, RestartFailure.CRASHING)
    progress = structs.replace(progress, absent_since_seconds=None, is_starting=not pod.ready)
    if not pod.ready:
        progress = structs.replace(progress, ready_since_seconds=None, is_recovering=False)
        return _with_failure(progress, RestartFailure.UNHEALTHY) if pod.unhealthy else progress
    since = now_seconds if progress.ready_since_seconds is None else progress.ready_since_seconds
    seconds = now_seconds - since
    if seconds >= (STABLE_SECONDS if pod.has_health_check else UNCHECKED_STABLE_SECONDS):
        return None
    is_recovering = seconds >= SETTLE_SECONDS or restart.failure is not RestartFailure.CRASHING
    return structs.replace(progress, ready_since_seconds=since, is_recovering=is_recovering)


def summarize(progress: Progress) -> UnreadyRestart | None:
    """Return what operators are shown, or None while nothing suggests a problem."""
    restart = progress.restart
    if restart.failure is None and not progress.is_starting:
        return None
    return UnreadyRestart(
        pod=restart.pod,
        time=restart.time,
        failure=restart.failure or "",
        recovering=progress.is_recovering,
    )


def _record_absence(progress: Progress, now_seconds: float) -> Progress:
    since = now_seconds if progress.absent_since_seconds is None else progress.absent_since_seconds
    progress = structs.replace(
        progress,
        absent_since_seconds=since,
        ready_since_seconds=None,
        is_starting=True,
        is_recovering=False,
    )
    if now_seconds - since < SETTLE_SECONDS:
        return progress
    return _with_failure(progress, RestartFailure.EXITED)


def _with_failure(progress: Progress, failure: RestartFailure) -> Progress:
    return structs.replace(progress, restart=structs.replace(progress.restart, failure=failure))

"""Decide from samples whether one workload that should run is down.

`advance_running` follows a workload after a start or a kernel kill, and `advance_stopped` one that
evictd has promised to restore. Each returns None once there is nothing left to follow.

A sample is the list of running workloads at one time. An instance is one run of a workload, with
its own UID. A project is a Compose project, which is the workload's namespace. A successor is a new
instance that replaces a stopped one.
"""

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta

from msgspec import Struct

from evictd.core import structs
from evictd.core.time import Now
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workloads.identity import find_former_name, service_key
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Pod, PodReference
from evictd_schemas.values.worker_status import OutageCause, OutageFailure

FOLLOW_TIME = timedelta(minutes=10)
"""A start is followed for this long, and after that until the workload has stayed ready."""
STABLE_SECONDS = 15.0
"""How long an instance must stay ready."""
UNCHECKED_STABLE_SECONDS = 30.0
"""How long an instance without a health check must run, which also covers its startup."""
CRASH_LOOP_STABLE_SECONDS = 60.0
"""How long an instance must stay ready after a crash loop, so that a slow loop is one outage."""
SETTLE_SECONDS = 5.0
"""A shorter absence may be a sample from before the start, or a container being recreated."""
LOOP_CRASHES = 2
"""A workload may exit once, as while a dependency is starting, and still become ready."""
SUCCESSOR_SECONDS = 30.0
"""How long a deployment may take to replace a container, or to bring its project back."""


class Watch(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A workload that should run, with the fields of its `Outage`. This is stored in a file.

    `cause` is what happened to the instance `pod` at `time`. `failure` says how the workload has
    been down `since` then, and is None while it is not. `likely` marks a kernel kill that is only
    presumed, and `requested` a restart that a requester has asked for.
    """

    pod: PodReference
    runtime_id: str
    time: datetime
    cause: OutageCause = OutageCause.START
    failure: OutageFailure | None = None
    since: datetime | None = None
    runtime: str = ""
    runtime_name: str = ""
    likely: bool = False
    requested: bool = False
    has_recovered: bool = False
    """An earlier failure has ended."""
    latest_uid: str = ""
    failed_uid: str = ""
    """The instance that is known to have failed, even if its runtime no longer says so."""
    crashes: int = 0
    was_stable: bool = False
    """The latest instance has stayed ready."""
    service: str = ""
    siblings: frozenset[str] = frozenset()
    """For a stop, the runtime IDs of the service's other replicas, which are no successors."""
    peers: frozenset[str] = frozenset()
    """For a stop, the names of the project's workloads that last ran."""
    project_stopped: bool = False


class Progress(Struct, frozen=True, kw_only=True):
    """A watch, and what the latest samples have shown. Times are on the boot clock."""

    watch: Watch
    ready_since_seconds: float | None = None
    absent_since_seconds: float | None = None
    is_project_stopped: bool = False
    is_starting: bool = False
    """The latest sample showed it absent or not ready."""
    is_recovering: bool = False


class Sample(Struct, frozen=True, kw_only=True):
    """The active workloads. Those that an incomplete sample lacks may still run."""

    pods: Sequence[Pod]
    is_complete: bool
    now: Now


def is_same_workload(watch: Watch, pod: Pod) -> bool:
    """Match by runtime ID, which survives a rename, or by name, which survives a recreation."""
    has_same_id = bool(watch.runtime_id) and pod.runtime_id == watch.runtime_id
    return has_same_id or qualified_name(watch.pod) in (qualified_name(pod), find_former_name(pod))


def find_instance(watch: Watch, sample: Sample) -> Pod | None:
    """Return the workload's running instance, or else a replacement with its name."""
    pods = [pod for pod in sample.pods if is_same_workload(watch, pod)]
    same_container = [pod for pod in pods if pod.runtime_id == watch.runtime_id]
    return next(iter(same_container or pods), None)


def needs_exit_status(watch: Watch, sample: Sample) -> bool:
    """Whether the sample shows an exit that only the runtime can explain."""
    if (pod := find_instance(watch, sample)) is None:
        return True
    return pod.restarting or (pod.follows_crash and pod.uid != watch.latest_uid)


def advance_running(
    progress: Progress, sample: Sample, status: ExitStatus | None
) -> Progress | None:
    """Apply a sample. `status` is None if the runtime was not asked, or did not answer."""
    watch = progress.watch
    now = sample.now
    if (pod := find_instance(watch, sample)) is None:
        return _advance_absent(progress, sample, status)
    if pod.runtime_id != watch.runtime_id:  # A deployment has replaced the container.
        return None
    if pod.uid == watch.pod.uid and not pod.restarting:  # The sample is older than the exit.
        return progress

    # A program may exit cleanly after some work, and leave the next start to its restart policy.
    # After only a brief run, such an exit counts neither as a success nor as a crash.
    is_clean = status is not None and status.follows_clean_exit
    if status and is_clean and not status.follows_brief_run:
        return _record_success(structs.replace(watch, latest_uid=pod.uid, crashes=0), now, None)

    if pod.uid not in (watch.latest_uid, watch.pod.uid):
        progress = _record_instance(watch, pod, now, is_clean=is_clean)
    if pod.restarting:
        progress, has_settled = _record_absence(progress, now)
        return _with_failure(progress, OutageFailure.CRASHING, now) if has_settled else progress
    if pod.ready:
        return _advance_ready(progress, pod, now)

    watch = progress.watch
    has_returned = watch.failure is OutageFailure.EXITED and not pod.unhealthy
    progress = Progress(watch=watch, is_starting=not watch.was_stable, is_recovering=has_returned)
    return _with_failure(progress, OutageFailure.UNHEALTHY, now) if pod.unhealthy else progress


def advance_stopped(
    progress: Progress, sample: Sample, status: ExitStatus | None, victims: Collection[str]
) -> Progress | None:
    """Apply a sample after the workload's `Stopped` record is gone.

    `victims` names the workloads that evictd or a failure has stopped, rather than an operator.
    """
    watch = progress.watch
    now = sample.now
    if any(_is_successor(watch, pod) for pod in sample.pods):
        return None
    if status is None:
        return _wait_for_answer(progress, sample)
    if status.kind is not ExitKind.REMOVED:
        return None

    # `compose down` leaves the same state as a stop of the other services and a prune.
    is_project_stopped = bool(watch.peers.difference(victims)) and all(
        pod.namespace != watch.pod.namespace for pod in sample.pods
    )
    if is_project_stopped and not sample.is_complete:
        return progress

    # Restart the timer when the project stops or starts, so that a peer's restart has no effect.
    is_unchanged = is_project_stopped == progress.is_project_stopped
    since = _keep_start(progress.absent_since_seconds if is_unchanged else None, now)
    is_due = now.boot_seconds - since >= SUCCESSOR_SECONDS
    is_routine = watch.project_stopped or (is_due and is_project_stopped)
    progress = Progress(
        watch=structs.replace(watch, project_stopped=is_routine),
        absent_since_seconds=since,
        is_project_stopped=is_project_stopped,
    )
    return _with_failure(progress, OutageFailure.REMOVED, now) if is_due else progress


def _is_successor(watch: Watch, pod: Pod) -> bool:
    is_related = is_same_workload(watch, pod) or service_key(pod) == watch.service
    return is_related and pod.uid != watch.pod.uid and pod.runtime_id not in watch.siblings


def _record_instance(watch: Watch, pod: Pod, now: Now, *, is_clean: bool) -> Progress:
    """Count a crash. An exit with code 0, or a start by an operator, resets the count."""
    crashes = min(watch.crashes + 1, LOOP_CRASHES) if pod.follows_crash and not is_clean else 0
    watch = structs.replace(
        watch, latest_uid=pod.uid, crashes=crashes, was_stable=False, runtime=pod.runtime
    )
    if crashes < LOOP_CRASHES:
        return Progress(watch=watch)
    return _with_failure(Progress(watch=watch), OutageFailure.CRASHING, now)


def _advance_ready(progress: Progress, pod: Pod, now: Now) -> Progress | None:
    """Wait until a ready instance has stayed ready for long enough to count as a success."""
    watch = progress.watch
    is_looping = watch.failure == OutageFailure.CRASHING
    if is_looping:
        needed_seconds = CRASH_LOOP_STABLE_SECONDS
    else:
        needed_seconds = STABLE_SECONDS if pod.has_health_check else UNCHECKED_STABLE_SECONDS

    since = _keep_start(progress.ready_since_seconds, now)
    ready_seconds = now.boot_seconds - since
    if ready_seconds >= needed_seconds:
        return _record_success(watch, now, since)

    is_recovering = ready_seconds >= SETTLE_SECONDS or not is_looping
    return Progress(watch=watch, ready_since_seconds=since, is_recovering=is_recovering)


def _record_success(watch: Watch, now: Now, ready_since_seconds: float | None) -> Progress | None:
    """End any failure, and the watch itself unless it follows a recent start."""
    if watch.cause is OutageCause.OOM_KILL or _is_old(watch, now):
        return None
    has_recovered = watch.has_recovered or watch.failure is not None
    watch = structs.replace(
        watch, failure=None, since=None, was_stable=True, has_recovered=has_recovered
    )
    return Progress(watch=watch, ready_since_seconds=ready_since_seconds)


def _advance_absent(
    progress: Progress, sample: Sample, status: ExitStatus | None
) -> Progress | None:
    """Decide from the runtime's answer whether a workload that the sample lacks has failed."""
    watch = progress.watch
    now = sample.now
    if status is None:
        return _wait_for_answer(progress, sample)
    if status.kind in (ExitKind.REMOVED, ExitKind.REPLACED):
        return None
    if status.kind is ExitKind.RUNNING:
        is_finished = sample.is_complete and _is_old(watch, now) and not watch.failure
        return None if is_finished else progress

    progress, has_settled = _record_absence(progress, now)
    # The runtime may no longer know why the instance ended, although the watch has seen it fail.
    is_inconclusive = status.kind is ExitKind.ENDED or status.is_presumed
    has_failed_earlier = is_inconclusive and bool(status.uid) and status.uid == watch.failed_uid
    if status.kind is not ExitKind.FAILED and not has_failed_earlier:
        return None if has_settled else structs.replace(progress, is_starting=False)

    progress = structs.replace(progress, watch=structs.replace(watch, failed_uid=status.uid))
    return _with_failure(progress, OutageFailure.EXITED, now) if has_settled else progress


def _wait_for_answer(progress: Progress, sample: Sample) -> Progress | None:
    """Keep waiting for an exit status, but end the watch if responsive runtimes never give one."""
    if not sample.is_complete or progress.watch.failure:
        return progress
    since = _keep_start(progress.absent_since_seconds, sample.now)
    is_hopeless = sample.now.boot_seconds - since >= FOLLOW_TIME.total_seconds()
    return None if is_hopeless else structs.replace(progress, absent_since_seconds=since)


def _record_absence(progress: Progress, now: Now) -> tuple[Progress, bool]:
    """Note that the workload is not running, and return whether that has lasted long enough."""
    watch = progress.watch
    since = _keep_start(progress.absent_since_seconds, now)
    progress = Progress(watch=watch, absent_since_seconds=since, is_starting=not watch.was_stable)
    return progress, now.boot_seconds - since >= SETTLE_SECONDS


def _with_failure(progress: Progress, failure: OutageFailure, now: Now) -> Progress:
    watch = structs.replace(progress.watch, failure=failure, since=progress.watch.since or now.utc)
    return structs.replace(progress, watch=watch)


def _keep_start(since_seconds: float | None, now: Now) -> float:
    """Return the start of a period, which is now if it has not begun."""
    return now.boot_seconds if since_seconds is None else since_seconds


def _is_old(watch: Watch, now: Now) -> bool:
    """Whether `FOLLOW_TIME` has passed. The stored time is the wall clock's, which can go back."""
    return abs(now.utc - watch.time) >= FOLLOW_TIME

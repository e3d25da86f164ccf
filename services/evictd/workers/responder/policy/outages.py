"""Keep the list of workloads that should run, and derive the node's outages from it.

An outage is a workload that should run but is down. To find them, a workload gets a `Watch` when
evictd starts it, when evictd stops it and will restore it automatically, or when the kernel kills
it. No other workload is followed. `watches` decides what each sample of the running workloads means
for a watch, and `Progress` pairs a watch with those findings.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.time import Now
from evictd.core.workload_rules.classification import Lifetime, find_lifetime
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workloads.identity import NO_PROJECT, identify_stopped, service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.workers.responder.policy.watches import (
    Progress,
    Sample,
    Watch,
    advance_running,
    advance_stopped,
    is_same_workload,
    needs_exit_status,
)
from evictd_schemas import OomKill, Pod, Stopped
from evictd_schemas.outages import Outage
from evictd_schemas.values.observation import RestorePolicy
from evictd_schemas.values.orders import WaitCode
from evictd_schemas.values.worker_status import OutageCause, OutageFailure
from evictd_schemas.worker_status import UnreadyRestart

FILE_NAME = "restarts.json"
WATCHES_MAX = 200
"""Beyond this, the oldest watch is dropped, if possible one that reports no urgent outage."""
KILLS_MAX = 100
PEERS_MAX = 50


class OutageState(Struct, frozen=True, kw_only=True):
    """The watches by `namespace/name`, and the UIDs of the killed instances that have had one."""

    followed: dict[str, Progress] = {}
    kills: tuple[str, ...] = ()
    failing_checks: dict[str, str] = {}
    """By runtime ID, the instance whose health check began to fail while it had no watch."""


class SavedState(Struct, frozen=True, kw_only=True, rename="camel"):
    """The content of the state file. Release 0.7 stored only a list of watches."""

    watches: tuple[Watch, ...]
    kills: tuple[str, ...] = ()
    failing_checks: dict[str, str] = {}


def decode_state(content: bytes) -> OutageState:
    """Decode the state file. Raises `msgspec.DecodeError`."""
    saved = msgspec.json.decode(content, type=SavedState | tuple[Watch, ...])
    if not isinstance(saved, SavedState):
        watches = (
            structs.replace(watch, since=watch.time) if watch.failure else watch for watch in saved
        )
        saved = SavedState(watches=tuple(watches))
    followed = {qualified_name(watch.pod): Progress(watch=watch) for watch in saved.watches}
    return OutageState(
        followed=keep_newest(followed, WATCHES_MAX),
        kills=saved.kills[-KILLS_MAX:],
        failing_checks=keep_newest(saved.failing_checks, WATCHES_MAX),
    )


def select_saved(state: OutageState) -> SavedState:
    watches = tuple(progress.watch for progress in state.followed.values())
    return SavedState(watches=watches, kills=state.kills, failing_checks=state.failing_checks)


def record_health(state: OutageState, pods: Sequence[Pod]) -> OutageState:
    """Remember the failing health checks of workloads without a watch, until they pass.

    A check that was already failing must not make a later restart look like a failure.
    """
    failing = {
        pod.runtime_id: pod.uid for pod in pods if pod.unhealthy and not _find_watch(state, pod)
    }
    passing = {pod.runtime_id for pod in pods if pod.ready}
    checks = {
        # An existing entry wins, so that it keeps the instance that failed first.
        key: uid
        for key, uid in (failing | state.failing_checks).items()
        if key not in passing
    }
    if checks == state.failing_checks:
        return state

    # Sort removed containers to the front, so that the limit drops their entries first.
    present = {pod.runtime_id for pod in pods}
    checks = dict(sorted(checks.items(), key=lambda item: item[0] in present))
    return structs.replace(state, failing_checks=keep_newest(checks, WATCHES_MAX))


def follow_start(state: OutageState, pod: Pod, now: Now, *, requested: bool = False) -> OutageState:
    """Follow a workload that evictd has just started. `pod` is the instance that it had stopped."""
    earlier = _find_watch(state, pod)
    if earlier and earlier.cause is OutageCause.START and earlier.pod.uid == pod.uid:
        return state  # The start was repeated after a crash.
    watch = Watch(
        pod=pod_reference(pod),
        runtime_id=pod.runtime_id,
        time=now.utc,
        runtime=pod.runtime or (earlier.runtime if earlier else ""),
        runtime_name=pod.runtime_name,
        requested=requested,
    )
    return _put(drop_workload(state, pod), Progress(watch=watch))


def follow_kills(state: OutageState, kills: Iterable[OomKill]) -> OutageState:
    """Follow each listed service that the kernel has killed. Observations repeat their kills."""
    for kill in kills:
        if not (kill.pod and kill.listed and kill.ended) or kill.pod.uid in state.kills:
            continue

        uid = kill.pod.uid
        state = structs.replace(state, kills=(*state.kills, uid)[-KILLS_MAX:])
        pod = Pod(
            namespace=kill.pod.namespace, name=kill.pod.name, uid=uid, runtime_id=kill.runtime_id
        )

        # Keep a watch that has already seen this instance end, or that began after the kill.
        watch = _find_watch(state, pod)
        if watch and (watch.pod.uid == uid or watch.time > kill.time):
            continue

        if not watch or watch.cause is OutageCause.STOP or watch.runtime_id != kill.runtime_id:
            watch = Watch(
                pod=kill.pod,
                runtime_id=kill.runtime_id,
                time=kill.time,
                cause=OutageCause.OOM_KILL,
                runtime=kill.runtime,
                runtime_name=kill.runtime_name,
                likely=kill.likely,
            )
        if not kill.likely:
            watch = structs.replace(watch, failed_uid=uid, likely=False)
        state = _put(drop_workload(state, pod), Progress(watch=watch))
    return state


def follow_stops(
    state: OutageState, records: Mapping[str, Stopped], recent: Sequence[Pod], now: Now
) -> OutageState:
    """Follow the workloads whose restore is promised. `recent` are those that have just run.

    A `Stopped` record ends any earlier watch, because it already reports the workload as down.
    """
    stopped = {name: identify_stopped(name, record) for name, record in records.items()}
    for name, pod in list(stopped.items())[:WATCHES_MAX]:
        watch = state.followed[name].watch if name in state.followed else None
        is_current = watch is not None and watch.pod.uid == pod.uid
        if watch and is_current and watch.cause is OutageCause.START:  # The record is outdated.
            continue
        if records[name].restore != RestorePolicy.AUTO:
            state = drop_workload(state, pod)
            continue
        if not (watch and is_current and watch.cause is OutageCause.STOP):
            state = drop_workload(state, pod)
            watch = _watch_stop(pod, records[name], (*recent, *stopped.values()))

        # If the project had stopped before the watch began, only the record's `wait` shows that.
        wait = records[name].wait
        watch = structs.replace(
            watch,
            peers=_list_peers(pod, recent) or watch.peers,
            project_stopped=wait is not None and wait.code == WaitCode.PROJECT_STOPPED,
        )

        # The record is deleted only after the container, so the wait for a successor starts now.
        state = _put(state, Progress(watch=watch, absent_since_seconds=now.boot_seconds))
    return state


def drop_workload(state: OutageState, pod: Pod) -> OutageState:
    """Stop following a workload, under whichever of its names."""
    kept = {
        key: item for key, item in state.followed.items() if not is_same_workload(item.watch, pod)
    }
    return structs.replace(state, followed=kept)


def list_queries(state: OutageState, sample: Sample, stopped: Collection[str]) -> list[Watch]:
    """Return the watches for which `advance` needs an exit status."""
    watches = (item.watch for name, item in state.followed.items() if name not in stopped)
    return [watch for watch in watches if needs_exit_status(watch, sample)]


def advance(
    state: OutageState,
    sample: Sample,
    stopped: Collection[str],
    statuses: Mapping[Watch, ExitStatus | None],
) -> OutageState:
    """Apply a sample. `stopped` names the workloads that have a `Stopped` record."""
    watches = {name: item.watch for name, item in state.followed.items()}
    victims = {
        name for name, watch in watches.items() if watch.failure or watch.cause is OutageCause.STOP
    }
    victims.update(stopped)
    sample = structs.replace(
        sample, pods=[_ignore_failing_check(state, pod) for pod in sample.pods]
    )

    def advance_one(name: str, progress: Progress) -> Progress | None:
        if name in stopped:
            return progress
        if progress.watch.cause is OutageCause.STOP:
            return advance_stopped(progress, sample, statuses.get(progress.watch), victims)
        return advance_running(progress, sample, statuses.get(progress.watch))

    advanced = ((name, advance_one(name, item)) for name, item in state.followed.items())
    return structs.replace(state, followed={name: item for name, item in advanced if item})


def list_failed_starts(before: OutageState, after: OutageState) -> list[Watch]:
    """Return the starts that have just failed for the first time."""
    failed = {item.watch.pod for item in before.followed.values() if item.watch.failure}
    starts = (
        item.watch for item in after.followed.values() if item.watch.cause is OutageCause.START
    )
    return [
        watch
        for watch in starts
        if watch.failure and watch.pod not in failed and not watch.has_recovered
    ]


def list_running_again(before: OutageState, after: OutageState) -> list[Watch]:
    """Return the workloads that were down, and that have just been found running."""
    down = {item.pod for item in list_outages(before) if not item.recovering}
    running = (item.watch for item in after.followed.values() if item.is_recovering)
    return [
        watch
        for watch in running
        if watch.pod in down and watch.failure is not OutageFailure.CRASHING
    ]


def list_outages(state: OutageState) -> tuple[Outage, ...]:
    return tuple(
        Outage(
            pod=item.watch.pod,
            cause=item.watch.cause,
            failure=item.watch.failure,
            time=item.watch.time,
            since=item.watch.since or item.watch.time,
            recovering=item.is_recovering,
            runtime=item.watch.runtime,
            runtime_name=item.watch.runtime_name,
            likely=item.watch.likely,
            project_stopped=item.watch.project_stopped,
        )
        for item in state.followed.values()
        if item.watch.failure
    )


def list_unready_restarts(state: OutageState) -> tuple[UnreadyRestart, ...]:
    """Return the starts that may still be in progress. A failed one is an outage."""
    return tuple(
        UnreadyRestart(pod=item.watch.pod, time=item.watch.time)
        for item in state.followed.values()
        if item.watch.cause is OutageCause.START and item.is_starting and not item.watch.failure
    )


def _ignore_failing_check(state: OutageState, pod: Pod) -> Pod:
    """Hide a health check that an earlier instance failed, as it says nothing about a restart."""
    if state.failing_checks.get(pod.runtime_id, pod.uid) == pod.uid:
        return pod
    return structs.replace(pod, ready=not pod.restarting, unhealthy=False, has_health_check=False)


def _watch_stop(pod: Pod, record: Stopped, known: Sequence[Pod]) -> Watch:
    replicas = [other for other in known if service_key(other) == service_key(pod)]
    return Watch(
        pod=pod_reference(pod),
        runtime_id=pod.runtime_id,
        time=record.time,
        cause=OutageCause.STOP,
        runtime=next((other.runtime for other in known if other.namespace == pod.namespace), ""),
        runtime_name=pod.runtime_name,
        service=service_key(pod),
        siblings=frozenset(other.runtime_id for other in replicas) - {pod.runtime_id},
    )


def _list_peers(pod: Pod, pods: Iterable[Pod]) -> frozenset[str]:
    """Return the names of the other services in a workload's project."""
    if pod.namespace == NO_PROJECT:
        return frozenset()

    project = (other for other in pods if other.namespace == pod.namespace)
    names = {
        qualified_name(item) for item in project if find_lifetime(item) is not Lifetime.ONE_OFF_JOB
    }
    return frozenset(sorted(names - {qualified_name(pod)})[:PEERS_MAX])


def _find_watch(state: OutageState, pod: Pod) -> Watch | None:
    watches = (progress.watch for progress in state.followed.values())
    return next((watch for watch in watches if is_same_workload(watch, pod)), None)


def _put(state: OutageState, progress: Progress) -> OutageState:
    """Add or replace a watch. At the limit, drop the oldest, if possible one that is not urgent."""
    followed = dict(state.followed)
    name = qualified_name(progress.watch.pod)

    def is_urgent(key: str) -> bool:
        watch = followed[key].watch
        return bool(watch.failure) and not watch.project_stopped

    if name not in followed and len(followed) >= WATCHES_MAX:
        oldest = next(iter(followed))
        del followed[next((key for key in followed if not is_urgent(key)), oldest)]
    return structs.replace(state, followed=followed | {name: progress})

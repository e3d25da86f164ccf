"""An in-memory runtime whose workloads start, exit, ignore signals or fail on demand.

It passes the same contract tests as the real runtimes, and uses the event loop's clock so that it
works with virtual time.
"""

from collections.abc import AsyncIterator
from itertools import count

import anyio

from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.runtimes import Change, ChangeKind, Listing, Workload, instance_uid
from evictd_schemas import Pod, PodReference

DEFAULT_GRACE_SECONDS = 10
"""Grace period of a pod that does not specify one."""
QUEUED_CHANGES_MAX = 1_000
"""Maximum changes queued per watcher. Further ones are dropped, since they are only hints."""
ENDED_MAX = 1_000
"""Maximum exited workloads kept for restarting. Beyond this, the oldest is removed."""


class _Instance:
    """One run of a fake workload. It ignores the stop signal if `stops_in_seconds` is None."""

    def __init__(self, workload: Workload, stops_in_seconds: float | None) -> None:
        self.workload = workload
        self.stops_in_seconds = stops_in_seconds
        self.deadline_seconds = float("inf")
        self.changed = anyio.Event()
        self.exited = False
        self.ending = ExitKind.RUNNING

    def end_by(self, seconds: float) -> None:
        """Make the workload exit no later than the given event loop time."""
        self.deadline_seconds = min(self.deadline_seconds, seconds)
        self.changed.set()
        self.changed = anyio.Event()


class FakeRuntime:
    """An in-memory container runtime for tests. `stops` and `starts` record the calls in order."""

    name = "fake"

    def __init__(self) -> None:
        self._running: dict[tuple[str, str], _Instance] = {}
        self._exited: dict[tuple[str, str], _Instance] = {}
        self._starts = count(1)
        self._watchers: list[tuple[list[Change], anyio.Event]] = []
        self._closed = anyio.Event()
        self.stops: list[tuple[PodReference, int | None]] = []
        self.starts: list[tuple[str, str]] = []
        self.failure: str | None = None
        """While set, each stop and each start fails with this reason."""
        self.start_failure: str | None = None
        """While set, each start fails with this reason."""
        self.start_seconds = 0.0
        """How long each call to `start` takes."""
        self.complete = True
        """Set to False to mark the results of `list` as incomplete."""

    def begin(
        self, pod: Pod, *, stops_in_seconds: float | None = 0.0, uid: str | None = None
    ) -> PodReference:
        """Add a running workload, replacing any instance with the same name.

        It exits `stops_in_seconds` after the stop signal, or ignores the signal if that is None. A
        UID is generated unless one is given.
        """
        runtime_id = f"{pod.namespace}/{pod.name}"
        pod_uid = uid or instance_uid(runtime_id, str(next(self._starts)))
        pod = structs.replace(pod, uid=pod_uid, runtime=self.name, runtime_id=runtime_id)
        instance = _Instance(Workload(pod=pod), stops_in_seconds)
        self._running[pod.namespace, pod.name] = instance
        self._exited.pop((pod.namespace, pod.name), None)
        self._notify(Change(kind=ChangeKind.STARTED, runtime_id=runtime_id))
        return instance.workload.reference

    def end(self, namespace: str, name: str, *, ending: ExitKind = ExitKind.FAILED) -> None:
        """Simulate a workload exiting without evictd stopping it. By default, it crashes."""
        instance = self._running.pop((namespace, name))
        store_recent(self._exited, (namespace, name), instance, ENDED_MAX)
        instance.exited = True
        instance.ending = ending
        instance.end_by(0.0)
        runtime_id = instance.workload.pod.runtime_id
        self._notify(Change(kind=ChangeKind.ENDED, runtime_id=runtime_id))

    def remove(self, namespace: str, name: str) -> None:
        """Delete an exited workload so that it can no longer be started."""
        del self._exited[namespace, name]

    async def list(self) -> Listing:
        """List the running workloads, sorted by namespace and name."""
        workloads = tuple(self._running[name].workload for name in sorted(self._running))
        return Listing(workloads=workloads, complete=self.complete)

    async def watch(self) -> AsyncIterator[Change]:
        """Yield a change whenever a workload starts or exits, until the runtime is closed."""
        changes: list[Change] = []
        changed = anyio.Event()
        while not self._closed.is_set():
            self._watchers.append((changes, changed))
            await changed.wait()
            self._watchers.remove((changes, changed))
            for change in changes:
                yield change
            changes, changed = [], anyio.Event()

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Stop a workload, waiting until it exits or the grace period expires."""
        self.stops.append((pod, grace_seconds))
        instance = self._running.get((pod.namespace, pod.name))
        if instance is None:
            return StopOutcome(result=StopResult.NOT_FOUND)
        if instance.workload.pod.uid != pod.uid:
            return StopOutcome(result=StopResult.OTHER_UID)
        if self.failure is not None:
            return StopOutcome(result=StopResult.FAILED, why=self.failure)
        if is_stop_forbidden(instance.workload.pod):
            return StopOutcome(result=StopResult.REFUSED, why="the workload is protected")
        return await self._terminate(
            instance, _effective_grace_seconds(instance.workload.pod, grace_seconds)
        )

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Start an exited workload again with the same settings and a new UID."""
        del runtime_id
        self.starts.append((namespace, name))
        if (namespace, name) in self._running:
            return StartOutcome(result=StartResult.RUNNING)
        ended = self._exited.get((namespace, name))
        if ended is None:
            return StartOutcome(result=StartResult.NOT_FOUND, why="the workload was removed")
        await anyio.sleep(self.start_seconds)
        if (failure := self.failure or self.start_failure) is not None:
            return StartOutcome(result=StartResult.FAILED, why=failure)
        self.begin(ended.workload.pod, stops_in_seconds=ended.stops_in_seconds)
        return StartOutcome(result=StartResult.STARTED)

    async def exists(self, namespace: str, name: str, runtime_id: str) -> bool | None:
        """Return whether the workload still exists, either running or exited."""
        del runtime_id
        return (namespace, name) in self._running or (namespace, name) in self._exited

    async def read_exit(self, namespace: str, name: str, runtime_id: str) -> ExitStatus | None:
        """Return how the workload's latest instance ended, or None unless `complete` is set."""
        del runtime_id
        if not self.complete:
            return None
        instance = self._running.get((namespace, name)) or self._exited.get((namespace, name))
        if instance is None:
            return ExitStatus(kind=ExitKind.REMOVED)
        return ExitStatus(kind=instance.ending, uid=instance.workload.pod.uid)

    async def close(self) -> None:
        """End all `watch` iterators."""
        self._closed.set()
        for _, changed in self._watchers:
            changed.set()

    async def _terminate(self, instance: _Instance, grace_seconds: float) -> StopOutcome:
        needs_kill = instance.stops_in_seconds is None or instance.stops_in_seconds > grace_seconds
        wait_seconds = grace_seconds if needs_kill else instance.stops_in_seconds or 0.0
        instance.end_by(anyio.current_time() + wait_seconds)
        while (
            not instance.exited
            and (remaining := instance.deadline_seconds - anyio.current_time()) > 0
        ):
            with anyio.move_on_after(remaining):
                await instance.changed.wait()
        if not instance.exited:
            pod = instance.workload.pod
            self.end(pod.namespace, pod.name, ending=ExitKind.STOPPED)
        return StopOutcome(result=StopResult.GONE, why="SIGKILL" if needs_kill else "SIGTERM")

    def _notify(self, change: Change) -> None:
        for changes, changed in self._watchers:
            if len(changes) < QUEUED_CHANGES_MAX:
                changes.append(change)
            changed.set()


def _effective_grace_seconds(pod: Pod, requested_seconds: int | None) -> int:
    if requested_seconds is not None:
        return requested_seconds
    pod_seconds = pod.termination_grace_period_seconds
    return DEFAULT_GRACE_SECONDS if pod_seconds is None else pod_seconds

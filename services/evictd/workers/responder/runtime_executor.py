"""Look up, stop and start workloads across all runtimes of the host.

`RuntimeExecutor` runs lookups and stops concurrently, so a hung runtime does not delay another
runtime's workloads.

A restarted container gets a new network namespace, which disconnects containers that shared the old
one. `NetworkReattacher` queues a restart for each under its own inbox key. The restart is journaled
before the container is stopped, and continues even if the caller stops waiting.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import anyio
import structlog

from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult, Tick
from evictd.core.errors import EvictdError
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workload_rules.restore_waits import Surroundings, SurroundingsQuery
from evictd.core.workloads.identity import refers_to
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.framework.context import WorkerContext
from evictd.runtimes import DetachedWorkloads, Listing, NetworkSharer, Runtime, StoppedLister
from evictd.runtimes.interface import (
    ExitReporter,
    ObservationReceiver,
    OomReporter,
    Preloader,
    RestartSuppressor,
    SurroundingsReporter,
    WorkloadFinder,
)
from evictd.system.instance_map import InstanceMap
from evictd.system.scheduling import SharedRead, Throttle
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd.workers.responder.policy.state import (
    ReattachNetwork,
    ResponderInput,
    StartEnded,
    StopEnded,
)
from evictd_schemas import Pod, PodReference, PodStatistics, Stopped

LIST_TIMEOUT_SECONDS = 10.0
"""Upper bound for listing one runtime's workloads. The runtime's own timeouts are shorter."""
OOM_CHECK_SECONDS = 1.0
"""How long the question whether the kernel killed a workload may delay a report."""
SURROUNDINGS_SECONDS = 5.0
"""How long the question whether a restore is still wanted may delay it."""
CONCURRENT_QUERIES = 8
"""Queries about single workloads, per runtime and urgency."""
STOP_PRECEDENCE = {
    StopResult.GONE: 0,
    StopResult.TERMINATING: 0,
    StopResult.REFUSED: 1,
    StopResult.FAILED: 2,
    StopResult.OTHER_UID: 3,
    StopResult.NOT_FOUND: 4,
}
"""If runtimes return different stop results, the lowest wins: that runtime had the workload."""

START_PRECEDENCE = {
    StartResult.STARTED: 0,
    StartResult.RUNNING: 1,
    StartResult.FAILED: 2,
    StartResult.UNASKED: 3,
    StartResult.REFUSED: 4,
    StartResult.NOT_FOUND: 5,
}

REATTACH_KEY_PREFIX = "network/"
"""Prefix of inbox keys for network restarts. These have two slashes; Eviction keys have one."""

REATTACH_WAIT_SECONDS = 20.0
"""How long a start waits to report on dependent network restarts, which continue regardless."""

log = structlog.get_logger(__name__)


class RuntimeExecutor:
    """Routes workload operations to the runtime that manages the workload."""

    def __init__(self, runtimes: Sequence[Runtime]) -> None:
        self._runtimes = tuple(runtimes)
        self._runtime_by_uid: InstanceMap[Runtime] = InstanceMap()
        """A cache. For an instance that is missing, every runtime is queried."""
        self._problems: dict[str, str] = {}
        self._throttles = {id(runtime): Throttle(CONCURRENT_QUERIES) for runtime in runtimes}
        self._listings = {
            id(runtime): SharedRead(partial(self._index_runtime, runtime)) for runtime in runtimes
        }
        self._receivers = [item for item in runtimes if isinstance(item, ObservationReceiver)]
        self._suppressors = [item for item in runtimes if isinstance(item, RestartSuppressor)]
        self.list_all = SharedRead(self._list_all)

    def observe(self, pods: Sequence[Pod]) -> None:
        """Pass the latest observation's workloads to the runtimes that need them."""
        for runtime in self._receivers:
            runtime.receive_observed(pods)

    def assign(self, uid: str, runtime: Runtime) -> None:
        """Record which runtime has an instance, so that its lookup queries no other."""
        self._runtime_by_uid.put(uid, runtime)

    async def preload(self, pods: Sequence[Pod]) -> bool:
        """Let each runtime read its observed workloads ahead of a stop. Return False on failure."""
        succeeded = True
        self._runtime_by_uid.set_running({pod.uid for pod in pods})
        for runtime in self._runtimes:
            # An engine is called `docker` until it has identified itself.
            names = ("docker", "podman") if runtime.name == "docker" else (runtime.name,)
            own = [pod_reference(pod) for pod in pods if pod.runtime in names]
            if isinstance(runtime, Preloader):
                for pod in own:
                    self._runtime_by_uid.put(pod.uid, runtime)
                try:
                    await runtime.preload(own)
                except EvictdError:
                    succeeded = False
        return succeeded

    async def was_oom_killed(self, pod: PodReference) -> bool:
        """Return whether the workload's runtime confirms that the kernel's OOM killer ended it."""
        runtime = self._runtime_by_uid.get(pod.uid)
        if isinstance(runtime, OomReporter):
            async with self._throttles[id(runtime)].slot():
                with suppress(EvictdError), anyio.move_on_after(OOM_CHECK_SECONDS):
                    return await runtime.was_oom_killed(pod)
        return False

    async def look_up(self, pod: PodReference, statistics: PodStatistics | None) -> Pod | None:
        """Return the pod from the first runtime that lists it, or None if none does.

        `statistics`, the last known usage, is attached to the result.
        """
        matches: list[Pod] = []

        async def query(runtime: Runtime) -> None:
            listed = await self._find(runtime, pod)
            if listed is not None:
                self._runtime_by_uid.put(pod.uid, runtime)
                matches.append(listed)
                tasks.cancel_scope.cancel()

        known = self._runtime_by_uid.get(pod.uid)
        async with anyio.create_task_group() as tasks:
            for runtime in self._runtimes if known is None else (known,):
                tasks.start_soon(query, runtime)
        return structs.replace(matches[0], stats=statistics) if matches else None

    async def _list_all(self) -> NodeWorkloads:
        """List the workloads of every runtime, noting any listing that is incomplete."""
        listings: list[tuple[str, Listing]] = []

        async def query(runtime: Runtime) -> None:
            listing = await self._list_runtime(runtime)
            for workload in listing.workloads:
                self._runtime_by_uid.put(workload.pod.uid, runtime)
            listings.append((runtime.name, listing))

        async with anyio.create_task_group() as tasks:
            for runtime in self._runtimes:
                tasks.start_soon(query, runtime)

        missing = [
            f"workload list from {name} is incomplete"
            + "".join(f": {text}" for text in listing.problems)
            for name, listing in listings
            if not listing.complete
        ]
        return NodeWorkloads(
            pods=tuple(workload.pod for _, listing in listings for workload in listing.workloads),
            problem="; ".join(missing) or None,
        )

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Stop a workload through the runtime that listed it, or try all if that is unknown."""
        cached_runtime = self._runtime_by_uid.get(pod.uid)
        if cached_runtime is not None:
            return await cached_runtime.stop(pod, grace_seconds)
        outcomes: list[StopOutcome] = []

        async def query(runtime: Runtime) -> None:
            outcome = await runtime.stop(pod, grace_seconds)
            outcomes.append(outcome)
            if outcome.result in (StopResult.GONE, StopResult.REFUSED):
                tasks.cancel_scope.cancel()

        async with anyio.create_task_group() as tasks:
            for runtime in self._runtimes:
                tasks.start_soon(query, runtime)
        not_found = StopOutcome(result=StopResult.NOT_FOUND)
        return min(outcomes, key=lambda outcome: STOP_PRECEDENCE[outcome.result], default=not_found)

    async def start(self, pod: PodReference, runtime_id: str) -> StartOutcome:
        """Start a workload, trying the runtimes one at a time so that it cannot start twice."""
        outcomes: list[StartOutcome] = []
        for runtime in self._runtimes:
            outcome = await runtime.start(pod.namespace, pod.name, runtime_id)
            if outcome.runs:
                return outcome
            outcomes.append(outcome)
        not_found = StartOutcome(
            result=StartResult.NOT_FOUND, why="workload not found in any runtime"
        )
        return min(
            outcomes, key=lambda outcome: START_PRECEDENCE[outcome.result], default=not_found
        )

    async def exists(self, pod: PodReference, runtime_id: str) -> bool | None:
        """Return whether a stopped workload still exists, or None if no runtime knows."""
        answers = [
            await runtime.exists(pod.namespace, pod.name, runtime_id)
            for runtime in self._runtimes
            if isinstance(runtime, StoppedLister)
        ]
        known = [answer for answer in answers if answer is not None]
        return any(known) if known else None

    async def read_exit(self, pod: PodReference, runtime_id: str) -> ExitStatus | None:
        """Return what has become of a workload, or None if no runtime knows.

        A runtime without exit codes, such as that of plain cgroups, knows only whether it exists.
        """
        for runtime in self._runtimes:
            if isinstance(runtime, ExitReporter):
                if status := await runtime.read_exit(pod.namespace, pod.name, runtime_id):
                    return status
            elif isinstance(runtime, StoppedLister):
                exists = await runtime.exists(pod.namespace, pod.name, runtime_id)
                if exists is not None:
                    return ExitStatus(kind=ExitKind.FAILED if exists else ExitKind.REMOVED)
        return None

    async def read_surroundings(self, record: Stopped, query: SurroundingsQuery) -> Surroundings:
        """Describe a stopped workload's neighbors. The result is empty if no runtime can."""
        for runtime in self._runtimes:
            if isinstance(runtime, SurroundingsReporter):
                with suppress(EvictdError), anyio.move_on_after(SURROUNDINGS_SECONDS):
                    if surroundings := await runtime.read_surroundings(record, query):
                        return surroundings
        return Surroundings()

    def is_unwanted_restart(self, pod: Pod) -> bool:
        """Return whether a runtime is again stopping an evicted workload that was revived."""
        return any(runtime.is_unwanted_restart(pod) for runtime in self._suppressors)

    async def find_detached(self, pod: PodReference, runtime_id: str) -> DetachedWorkloads:
        """Find the workloads that lost their shared network namespace when `pod` restarted."""
        results = [
            await runtime.find_detached(pod.namespace, pod.name, runtime_id)
            for runtime in self._runtimes
            if isinstance(runtime, NetworkSharer)
        ]
        return DetachedWorkloads(
            pods=tuple(*result.pods for result in results),
            problems=tuple(*result.problems for result in results),
        )

    async def _find(self, runtime: Runtime, pod: PodReference) -> Pod | None:
        if isinstance(runtime, WorkloadFinder):
            async with self._throttles[id(runtime)].slot():
                with suppress(EvictdError), anyio.move_on_after(LIST_TIMEOUT_SECONDS):
                    return await runtime.find(pod)
        listed = await self._listings[id(runtime)]()
        renamed = (item for item in listed.values() if refers_to(pod, item))
        return listed.get(pod) or next(renamed, None)

    async def _index_runtime(self, runtime: Runtime) -> dict[PodReference, Pod]:
        return {item.reference: item.pod for item in (await self._list_runtime(runtime)).workloads}

    async def _list_runtime(self, runtime: Runtime) -> Listing:
        """List one runtime. On failure, return an incomplete listing and log the error if new."""
        problem = ""
        try:
            with anyio.fail_after(LIST_TIMEOUT_SECONDS):
                listing: Listing = await runtime.list()
        except TimeoutError:
            problem = f"listing timed out after {LIST_TIMEOUT_SECONDS:g} s"
        except EvictdError as error:
            problem = str(error)

        if problem and problem != self._problems.get(runtime.name):
            log.warning("failed to list workloads", runtime=runtime.name, problem=problem)
        self._problems[runtime.name] = problem
        return Listing(complete=False, problems=(problem,)) if problem else listing


def is_reattach_key(key: str) -> bool:
    """Whether a work queue key belongs to a container restart that reattaches a shared network.

    Such keys are `network/<namespace>/<name>`; `network/<name>` is an ordinary Eviction's key.
    """
    return key.startswith(REATTACH_KEY_PREFIX) and key.count("/") > 1


class _PendingRestart:
    """Tracks the restart that reattaches a container to another one's network namespace."""

    def __init__(self) -> None:
        self.finished = anyio.Event()
        self.error: str | None = None


class NetworkReattacher:
    """Restarts workloads that lost a shared network namespace, and tracks the results."""

    def __init__(
        self, context: WorkerContext[Any, ResponderInput, Any], executor: RuntimeExecutor
    ) -> None:
        self.executor = executor
        self._inbox = context.inbox
        self._waiting: dict[str, _PendingRestart] = {}

    async def start(self, pod: PodReference, runtime_id: str, seconds: float) -> StartOutcome:
        """Start a workload within `seconds`, then restart the workloads that share its network."""
        outcome = StartOutcome(
            result=StartResult.FAILED, why=f"start timed out after {seconds:g} s"
        )
        with anyio.move_on_after(seconds):
            outcome = await self.executor.start(pod, runtime_id)
        if not outcome.runs:
            return outcome
        summary = await self._restart_dependents(pod, runtime_id)
        return structs.replace(outcome, why="; ".join(filter(None, (outcome.why, summary))))

    async def _restart_dependents(self, pod: PodReference, runtime_id: str) -> str:
        """Restart the workloads that share `pod`'s network, and return a summary (empty if none).

        The restarts are queued even if the caller is cancelled.
        """
        detached = DetachedWorkloads(
            problems=("timed out finding the workloads that share its network",)
        )
        with anyio.CancelScope(shield=True, deadline=anyio.current_time() + LIST_TIMEOUT_SECONDS):
            detached = await self.executor.find_detached(pod, runtime_id)

        waiting = {
            REATTACH_KEY_PREFIX + qualified_name(dependent): (dependent, _PendingRestart())
            for dependent in detached.pods
        }
        for key, (dependent, wait) in waiting.items():
            self._waiting[key] = wait
            self._inbox.feed(key, ReattachNetwork(pod=dependent))

        with anyio.move_on_after(REATTACH_WAIT_SECONDS):
            for _, wait in waiting.values():
                await wait.finished.wait()
        descriptions = [_describe_restart(dependent, wait) for dependent, wait in waiting.values()]
        return "; ".join(sorted((*detached.problems, *descriptions)))

    def track(self, key: str, update: ResponderInput | Tick) -> None:
        """Wake the task that awaits a container's restart to reattach a shared network.

        Updates other than a failed stop or a finished start are ignored.
        """
        match update:
            case StartEnded(outcome=started):
                error = None if started.runs else started.why
            case StopEnded(outcome=stopped) if not stopped.ended:
                error = stopped.why
            case _:
                return
        if error is not None:
            log.warning(
                "failed to restart workload to reattach its shared network", key=key, problem=error
            )
        if (wait := self._waiting.pop(key, None)) is not None:
            wait.error = error
            wait.finished.set()


def _describe_restart(pod: Pod, restart: _PendingRestart) -> str:
    if restart.error is not None:
        return f"{qualified_name(pod)} shares its network and was not restarted: {restart.error}"
    status = "was restarted" if restart.finished.is_set() else "is being restarted"
    return f"{qualified_name(pod)}, which shares its network, {status}"

"""Keep a native EvictionRequest for each of the node's Evictions that waits for one.

`policy.native_wait` decides which do. Each pass compares them with the node's requests in the
cluster, so the same code resumes after a crash and withdraws what an earlier process has left. A
request is named after the UID of evictd's Eviction. It never expires, and would evict its pod even
without evictd.

Nothing is sent to the native API until a pod of this node declares a responder.
"""

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, field

import anyio
import structlog

from evictd.core.protocol.constants import FINAL_STATES
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_requests.conditions import is_eviction_finished
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd.runtimes.kubernetes import native_api
from evictd.runtimes.kubernetes.client import ApiError
from evictd.runtimes.kubernetes.native_api import target_of
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.workers.responder.policy.eviction_actions import is_hard
from evictd.workers.responder.policy.native_wait import REQUESTING, list_native_responders
from evictd.workers.responder.policy.state import NativeProgress, StopState
from evictd_schemas import Eviction, EvictionRequest, PodReference
from evictd_schemas.values.eviction import Intent

PASS_SECONDS = 0.5
RETRY_SECONDS = 5.0
STALL_SECONDS = 10.0
"""How long the cluster gets to start an Eviction, and to evict the pod after its responders."""
WITHDRAWN_KEPT_SECONDS = 60.0
"""Deleting a request deletes its Eviction, possibly before a responder sees the cancellation."""
PROBLEM_KEPT_SECONDS = 3_600.0
SHUTDOWN_SECONDS = 5.0

NO_CONTROLLER = (
    f"no native Eviction began within {STALL_SECONDS:g} s; "
    "enable the feature gate EvictionRequestAPI on kube-controller-manager"
)
REMEDIES = {
    403: "grant the rights on lifecycle.k8s.io that the Helm chart grants in mode act",
    404: "start kube-apiserver with --runtime-config=lifecycle.k8s.io/v1alpha1=true",
}
"""By HTTP status, for the errors that waiting does not cure."""
OVER = NativeProgress(message="no longer waiting for the native Eviction", is_over=True)

log = structlog.get_logger(__name__)


@dataclass
class _Wait:
    """What is known about one request beyond the cluster's objects."""

    busy_seconds: float = field(default_factory=anyio.current_time)
    """When there was last a reason to wait, such as an unfinished responder."""
    error: ApiError | None = None
    """Why the request could not be made in this pass."""
    was_skipped: bool = False


class NativeRequester:
    """Makes, follows and withdraws one node's native requests."""

    def __init__(self, runtime: KubernetesRuntime, is_acting: Callable[[], bool]) -> None:
        self._runtime = runtime
        self._client = runtime.client
        self._is_acting = is_acting
        self._requests = native_api.watch_requests(self._client, runtime.node)
        self._evictions = native_api.watch_evictions(self._client, native_api.REQUESTER)

        self._waits: dict[str, _Wait] = {}
        self._withdrawn_seconds: dict[str, float] = {}
        self._withdrawal_problem = ""
        self._skip_problem = ""
        self._skipped_seconds = 0.0

    def problems(self) -> list[str]:
        """Describe a failing withdrawal, and the last pod whose responders were not reached."""
        if anyio.current_time() - self._skipped_seconds > PROBLEM_KEPT_SECONDS:
            self._skip_problem = ""
        return [text for text in (self._withdrawal_problem, self._skip_problem) if text]

    async def run(
        self,
        list_waiting: Callable[[], Mapping[str, StopState]],
        confirmed: Container[str],
        report: Callable[[str, NativeProgress], None],
    ) -> None:
        """Serve until cancelled, and then withdraw the node's requests.

        `list_waiting` returns the states that want a request, by the key that `report` takes.
        `confirmed` has the keys whose Evictions have arrived on the bus. The others are known only
        from the journal and may have been canceled, so their requests are not made or renewed.
        """
        pods = self._runtime.pods
        await pods.wait_until(
            lambda: any(item.pod.native_responders for item in pods.objects.values())
        )
        is_settled = False
        while not self._is_acting():
            is_settled = is_settled or await self._withdraw_leftovers()
            await anyio.sleep(PASS_SECONDS if is_settled else RETRY_SECONDS)

        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._requests.run)
                tasks.start_soon(self._evictions.run)
                while True:
                    await anyio.sleep(PASS_SECONDS)
                    await self._synchronize(list_waiting(), confirmed, report)
        finally:
            await self._shut_down()

    async def _synchronize(
        self,
        states: Mapping[str, StopState],
        confirmed: Container[str],
        report: Callable[[str, NativeProgress], None],
    ) -> None:
        if not all(item.has_synced or item.error for item in (self._requests, self._evictions)):
            return

        wanted = {
            state.eviction.metadata.uid: (key, state, state.target)
            for key, state in states.items()
            if state.eviction and state.target and self._may_evict(state.target)
        }
        self._waits = {name: self._waits.get(name) or _Wait() for name in wanted}
        await self._release_unwanted()

        for name, (key, state, target) in wanted.items():
            if key not in confirmed:
                continue
            progress = OVER
            if self._runtime.find_running(target) and not is_hard(state.eviction):
                await self._request(name, target)
                progress = self._follow(self._waits[name], target, list_native_responders(state))
            if progress != state.native:
                report(key, progress)

    def _may_evict(self, target: PodReference) -> bool:
        """Return False if the mode or the pod's protection has changed since they were checked."""
        pod = self._runtime.find_running(target)
        return self._is_acting() and (pod is None or not is_stop_forbidden(pod))

    async def _request(self, name: str, target: PodReference) -> None:
        """Create or renew the request, unless it or its Eviction could not be watched."""
        wait = self._waits[name]
        wait.error = self._requests.error or self._evictions.error
        request = self._requests.objects.get((target.namespace, name))
        if wait.error or (request is not None and request.spec.intent == Intent.EVICTION):
            return

        try:
            if request is None:
                await native_api.create_request(self._client, self._runtime.node, name, target)
            else:
                await native_api.set_intent(self._client, request.metadata, Intent.EVICTION)
        except ApiError as error:
            wait.error = error
        else:
            wait.busy_seconds = anyio.current_time()

    def _follow(self, wait: _Wait, target: PodReference, awaited: frozenset[str]) -> NativeProgress:
        """Return how far the pod's native Eviction has come."""
        now = anyio.current_time()
        eviction = self._find_eviction(target)
        chain = () if eviction is None else eviction.status.target_responders
        is_draining = any(item.name in awaited and item.state not in FINAL_STATES for item in chain)
        is_unreachable = wait.error is not None and wait.error.status.code == 0
        if is_draining or is_unreachable:
            wait.busy_seconds = now
        is_stalled = now - wait.busy_seconds >= STALL_SECONDS

        if eviction is not None:
            self._skip_problem = ""
            return OVER if is_stalled else _describe(eviction)

        remedy = REMEDIES.get(wait.error.status.code) if wait.error else None
        if remedy is None and not is_stalled:
            return REQUESTING
        if not wait.was_skipped:
            wait.was_skipped = True
            cause = f"{wait.error}; {remedy}" if remedy else str(wait.error or NO_CONTROLLER)
            self._record_skip(target, cause)
        return OVER

    def _find_eviction(self, target: PodReference) -> Eviction | None:
        running = (
            eviction
            for eviction in self._evictions.objects.values()
            if target_of(eviction) == target
            and eviction.status.target_responders
            and not is_eviction_finished(eviction.status.conditions)
        )
        return next(running, None)

    def _record_skip(self, target: PodReference, cause: str) -> None:
        pod = qualified_name(target)
        log.warning("evicting a pod without its native responders", pod=pod, problem=cause)
        self._skip_problem = f"cannot reach the native responders of {pod}: {cause}"
        self._skipped_seconds = anyio.current_time()

    async def _release_unwanted(self) -> None:
        """Withdraw the requests for which no Eviction waits, and delete them a minute later."""
        now = anyio.current_time()
        unwanted = {
            name: request
            for (_, name), request in self._requests.objects.items()
            if name not in self._waits and request.spec.requester == native_api.REQUESTER
        }
        self._withdrawn_seconds = {
            name: self._withdrawn_seconds.get(name, now)
            for name, request in unwanted.items()
            if request.spec.intent == Intent.WITHDRAWN
        }

        problem = ""
        for name, request in unwanted.items():
            try:
                if name not in self._withdrawn_seconds:
                    await self._withdraw(request)
                elif now - self._withdrawn_seconds[name] >= WITHDRAWN_KEPT_SECONDS:
                    await native_api.delete_request(self._client, request.metadata)
            except ApiError as error:
                pod = qualified_name(target_of(request))
                problem = f"cannot take back the native request for {pod}: {error}"
        self._withdrawal_problem = problem

    async def _withdraw(self, request: EvictionRequest) -> None:
        """Withdraw a request, unless it is too late, and would only make the Eviction fail."""
        if self._runtime.find_running(target_of(request)):
            await native_api.set_intent(self._client, request.metadata, Intent.WITHDRAWN)

    async def _withdraw_all(self) -> None:
        for request in await native_api.list_open_requests(self._client, self._runtime.node):
            await self._withdraw(request)

    async def _withdraw_leftovers(self) -> bool:
        """Withdraw what a process in mode `act` has left. Return False to be called again."""
        try:
            await self._withdraw_all()
        except ApiError as error:
            return error.status.code == 403  # Only mode `act` needs the right.
        return True

    async def _shut_down(self) -> None:
        if not self._requests.has_synced:  # No request was made.
            return
        try:
            with anyio.fail_after(SHUTDOWN_SECONDS, shield=True):
                await self._withdraw_all()
        except (ApiError, TimeoutError) as error:
            log.warning(
                "failed to withdraw the native requests; run `evictd withdraw-native`",
                problem=str(error) or "timed out",
            )


def _describe(eviction: Eviction) -> NativeProgress:
    """Name the Eviction's Active responder, and quote its message."""
    message = f"waiting for the native Eviction {eviction.metadata.name}"
    if (entry := active_responder_status(eviction.status)) is not None:
        message += f": {entry.name}: {entry.message or 'no message yet'}"
    return NativeProgress(message=message)

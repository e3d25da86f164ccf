"""The runtime for one node's pods: a shared pod watch, and calls to `pods/eviction`."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import msgspec
from msgspec import Raw

from evictd.core.effects import (
    PodEvictionOutcome,
    StartOutcome,
    StartResult,
    StopOutcome,
    StopResult,
)
from evictd.core.errors import PeerError
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, is_active, is_never_evicted
from evictd.runtimes.interface import Change, ChangeKind, Listing, Workload
from evictd.runtimes.kubernetes.client import ApiError, KubeletClient, Status, api_path, connect
from evictd.runtimes.kubernetes.informer import Informer
from evictd.runtimes.kubernetes.pods import ConfiguredPod, configure_pod, was_killed
from evictd.runtimes.settings import SettingsFor, no_settings
from evictd_schemas import Pod, PodReference
from evictd_schemas.pod_manifest import PodObject
from evictd_schemas.sources import KubernetesSource
from evictd_schemas.values.eviction import RetryCause

GRACE_SECONDS_MIN = 1
"""A grace period of 0 would remove the Pod object while its containers are still running."""
UNCERTAIN_CODES = frozenset({0, 500, 502, 504})
"""After these failures, such as a lost response, the server may have deleted the pod anyway."""


class KubernetesRuntime:
    """Lists and evicts the pods of `node`. Creating it reads files and may raise `InputError`."""

    name = KUBERNETES_RUNTIME

    def __init__(
        self, settings: KubernetesSource, node: str, settings_for: SettingsFor = no_settings
    ) -> None:
        self.client = connect(settings)
        self.kubelet = KubeletClient(self.client, node, settings)
        self.node = node
        self._settings_for = settings_for
        self._pods = Informer(
            self.client,
            "pods",
            lambda item: configure_pod(msgspec.json.decode(item, type=PodObject), settings_for),
            query={"fieldSelector": f"spec.nodeName={node}"},
        )
        self._task: asyncio.Task[None] | None = None

    @property
    def pods(self) -> Informer[ConfiguredPod]:
        """The process's only pod watch, which starts on first use."""
        if self._task is None:
            self._task = asyncio.create_task(self._pods.run())
        elif self._task.done() and not self._task.cancelled():
            self._task.result()  # a crashed watch must not pass for a current cache
        return self._pods

    def drop_cached_settings(self) -> None:
        """Restart the watch, which applies the configuration to each pod as it arrives."""
        if self._task is not None and self._task.cancel():
            self._pods.reset()
            self._task = asyncio.create_task(self._pods.run())

    def find_running(self, target: PodReference) -> Pod | None:
        """Return the cached pod, unless it is gone, has ended or is terminating."""
        entry = self._pods.objects.get((target.namespace, target.name))
        if entry is None or entry.pod.uid != target.uid or entry.pod.deletion_time is not None:
            return None
        return entry.pod if is_active(entry.pod) else None

    async def list(self) -> Listing:
        """Return the cached pods, including terminal ones. Incomplete while the watch fails."""
        pods = self.pods
        await pods.wait_until(lambda: pods.has_synced or pods.error)
        if not pods.has_synced:
            raise PeerError(str(pods.error))
        entries = [pods.objects[key] for key in sorted(pods.objects)]
        return Listing(
            workloads=tuple(Workload(pod=entry.pod) for entry in entries),
            complete=pods.error is None,
            problems=tuple(problem for entry in entries for problem in entry.problems),
        )

    async def watch(self) -> AsyncIterator[Change]:
        """Ask the caller to list again whenever the cache changes."""
        changed = self.pods.changed
        while True:
            await changed.wait()
            changed = self.pods.changed
            yield Change(kind=ChangeKind.LOST)

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Post an Eviction and return the response. For a terminating pod, wait until it is gone.

        The grace period counts from the first accepted Eviction, so repeating a call is safe.
        """
        grace = None if grace_seconds is None else max(grace_seconds, GRACE_SECONDS_MIN)
        try:
            return await self._evict(pod, grace)
        except ApiError as error:
            return PodEvictionOutcome(
                result=StopResult.FAILED,
                why=str(error),
                cause=_classify_failure(error.status),
                retry_after_seconds=error.status.details.retry_after_seconds,
            )

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Refuse, because a pod's controller replaces it."""
        del namespace, name, runtime_id
        return StartOutcome(result=StartResult.REFUSED, why="only the cluster can recreate a pod")

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        await self.kubelet.close()
        await self.client.close()

    async def _evict(self, target: PodReference, grace: int | None) -> StopOutcome:
        # An Eviction that fails its UID precondition still consumes the disruption budget, so the
        # UID is checked first, and against the server instead of the cache.
        path = api_path("pods", target.namespace, target.name)
        try:
            current = await self.client.request("get", "pods", path, PodObject)
        except ApiError as error:
            if error.is_not_found:
                return StopOutcome(result=StopResult.NOT_FOUND)
            raise
        pod = configure_pod(current, self._settings_for).pod
        if pod.uid != target.uid:
            return StopOutcome(result=StopResult.OTHER_UID)
        if not is_active(pod):
            return PodEvictionOutcome(result=StopResult.GONE, pod=pod, killed=was_killed(current))
        if current.spec.node_name != self.node:
            return StopOutcome(result=StopResult.REFUSED, why=f"the pod is not on node {self.node}")
        if is_stop_forbidden(pod) or is_never_evicted(pod):
            why = pod.protected_reason or "the pod is protected or static"
            return StopOutcome(result=StopResult.REFUSED, why=why)
        if pod.deletion_time is None:
            await self._begin_eviction(target, grace)
            return StopOutcome(result=StopResult.TERMINATING)
        if grace is not None and grace < current.metadata.deletion_grace_period_seconds:
            await self._post_eviction(target, grace)
        return await self._wait_for_termination(target)

    async def _begin_eviction(self, target: PodReference, grace: int | None) -> None:
        try:
            await self._post_eviction(target, grace)
        except ApiError as error:
            may_be_deleted = error.is_not_found or error.status.code in UNCERTAIN_CODES
            if not may_be_deleted or not await self._is_deleted(target):
                raise

    async def _is_deleted(self, target: PodReference) -> bool:
        """Return whether the server confirms that the pod is terminating or gone."""
        path = api_path("pods", target.namespace, target.name)
        try:
            metadata = (await self.client.request("get", "pods", path, PodObject)).metadata
        except ApiError as error:
            return error.is_not_found
        return metadata.uid != target.uid or metadata.deletion_timestamp is not None

    async def _post_eviction(self, target: PodReference, grace: int | None) -> None:
        options: dict[str, Any] = {"preconditions": {"uid": target.uid}}
        if grace is not None:
            options["gracePeriodSeconds"] = grace
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"namespace": target.namespace, "name": target.name},
            "deleteOptions": options,
        }
        path = api_path("pods/eviction", target.namespace, target.name)
        await self.client.request("create", "pods/eviction", path, Raw, body=eviction)

    async def _wait_for_termination(self, target: PodReference) -> StopOutcome:
        pods = self.pods
        await pods.wait_until(lambda: pods.has_synced)
        while entry := pods.objects.get((target.namespace, target.name)):
            if entry.pod.uid != target.uid or not is_active(entry.pod):
                killed = entry.was_killed and entry.pod.uid == target.uid
                return PodEvictionOutcome(result=StopResult.GONE, pod=entry.pod, killed=killed)
            await pods.changed.wait()
        return StopOutcome(result=StopResult.GONE)


def _classify_failure(status: Status) -> RetryCause:
    """Distinguish a refusal of this pod from a failure that any other pod would share.

    Overlapping budgets (HTTP 500) and admission control can be recognized only by their messages.
    """
    if (
        status.has_cause("DisruptionBudget")
        or "PodDisruptionBudget" in status.message
        or "disruption budget" in status.message
    ):
        return RetryCause.DISRUPTION_BUDGET
    if "admission webhook" in status.message or "ValidatingAdmissionPolicy" in status.message:
        return RetryCause.ADMISSION
    return RetryCause.FAILED

"""Run a configured responder for the native Evictions of the pods that declare it.

The responder library does the work, on a private bus. Each pass publishes the node's native
Evictions there, as evictd's controller would, and applies the library's reports to their status.
The status is also the only record from which the work resumes after a restart.

Nothing is sent to the native API until a pod of this node declares the responder.
"""

from collections.abc import Callable
from datetime import datetime, timedelta

import anyio
import msgspec
from lightkube.models import lifecycle_v1alpha1 as lifecycle

from evictd.bus import Delivery, Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.bus.revision_counter import Epoch
from evictd.core import structs
from evictd.core.protocol.constants import COLLECTION_SECONDS, MESSAGE_LENGTH_MAX, ParticipantRole
from evictd.core.time import truncate_to_second
from evictd.responder.api import Responder
from evictd.responder.handler_runner import ResponderRunner
from evictd.rules.eviction_requests.conditions import (
    CANCELED,
    apply_conditions,
    is_eviction_finished,
)
from evictd.rules.eviction_requests.responders import active_responder_status, responder_status
from evictd.runtimes.kubernetes import native_api
from evictd.runtimes.kubernetes.client import ApiError
from evictd.runtimes.kubernetes.native_api import target_of
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.system.clock import SystemClock
from evictd.workers.kubernetes_adapter.health import AdapterHealth
from evictd_schemas import Eviction, Report, ResponderStatus, topics
from evictd_schemas.values.eviction import ResponderState

PASS_SECONDS = 0.5
HEARTBEAT_INTERVAL = timedelta(seconds=60)
"""A configured responder has a timeout, so it may send heartbeats while its handler is silent."""


class NativeResponder:
    """Serves one responder on one node, in mode `act`."""

    def __init__(
        self,
        responder: Responder,
        runtime: KubernetesRuntime,
        broker: Address,
        *,
        is_acting: Callable[[], bool],
        health: AdapterHealth,
    ) -> None:
        self._responder = responder
        self._runtime = runtime
        self._is_acting = is_acting
        self._health = health
        selector = f"{responder.name} in ({ParticipantRole.RESPONDER},{ParticipantRole.BOTH})"
        self._evictions = native_api.watch_evictions(runtime.client, selector)

        self._bus = Router()
        workload_bus = Router()
        self._link = MqttLink(workload_bus, broker) if responder.subscriptions else None
        self._runner = ResponderRunner(
            responder, runtime.node, self._bus, SystemClock(), Epoch(1), workload_bus=workload_bus
        )

        # By UID, because the cluster reuses the name of a deleted Eviction.
        self._published: dict[str, Eviction] = {}
        self._applied: dict[str, Report] = {}

    async def run(self) -> None:
        """Serve until cancelled."""
        await self._runtime.pods.wait_until(self._is_declared)
        while not self._is_acting():  # noqa: ASYNC110 - a reload sends no notification
            await anyio.sleep(PASS_SECONDS)

        async with anyio.create_task_group() as tasks:
            await tasks.start(self._runner.run)
            tasks.start_soon(self._evictions.run)
            if self._link is not None:
                tasks.start_soon(self._link.run)

            while True:
                await anyio.sleep(PASS_SECONDS)
                self._publish_evictions()
                errors = await self._apply_reports()
                if self._evictions.error and self._is_acting() and self._is_declared():
                    errors.add(str(self._evictions.error))
                self._health.record(errors)

    def _is_declared(self) -> bool:
        pods = self._runtime.pods.objects.values()
        return any(self._responder.name in item.pod.native_responders for item in pods)

    def _publish_evictions(self) -> None:
        """Show the library the Evictions of this node's pods, and follow each to its end."""
        current = {
            eviction.metadata.uid: eviction
            for eviction in self._evictions.objects.values()
            if eviction.metadata.uid in self._published or self._is_local(eviction)
            if self._is_acting()
        }

        # An Eviction that vanishes is canceled first, so that the responder undoes its work.
        for uid in self._published.keys() - current.keys():
            eviction = self._published[uid]
            is_running = not is_eviction_finished(eviction.status.conditions)
            if is_running and self._runtime.find_running(target_of(eviction)):
                self._publish(_cancel(eviction, self._runtime.client.server_time()))
            else:
                self._bus.publish(self._topic(eviction), b"", retain=False)
                del self._published[uid]
                self._applied.pop(uid, None)

        # Finished Evictions go first, so that an undo precedes the next run for the same pod.
        for eviction in sorted(current.values(), key=_is_unfinished):
            if eviction.metadata.uid not in self._published and self._was_interrupted(eviction):
                self._recover_report(eviction)
            self._publish(eviction)

    def _is_local(self, eviction: Eviction) -> bool:
        target = target_of(eviction)
        local = self._runtime.pods.objects.get((target.namespace, target.name))
        return local is not None and local.pod.uid == target.uid

    def _topic(self, eviction: Eviction) -> str:
        metadata = eviction.metadata
        return topics.EVICTION.at(
            self._runtime.node, namespace=metadata.namespace, name=metadata.uid
        )

    def _publish(self, eviction: Eviction) -> None:
        if eviction != self._published.get(eviction.metadata.uid):
            self._published[eviction.metadata.uid] = eviction
            self._bus.publish(self._topic(eviction), msgspec.json.encode(eviction), retain=False)

    def _was_interrupted(self, eviction: Eviction) -> bool:
        """Return whether an earlier process may have left the handler or its undo unfinished.

        A canceled Eviction does not show whether its undo has run. That is repeated only shortly
        after the cancellation, and unless the handler has since run again for the pod.
        """
        heartbeat = self._last_heartbeat(eviction)
        if heartbeat is None or _is_unfinished(eviction):
            return heartbeat is not None

        is_superseded = any(
            (self._last_heartbeat(other) or heartbeat) > heartbeat
            for other in self._evictions.objects.values()
            if target_of(other) == target_of(eviction)
        )
        ended = max(item.last_transition_time or heartbeat for item in eviction.status.conditions)
        age_seconds = (self._runtime.client.server_time() - ended).total_seconds()
        deadline_seconds = self._responder.restore_deadline_seconds or COLLECTION_SECONDS
        return age_seconds <= deadline_seconds and not is_superseded

    def _last_heartbeat(self, eviction: Eviction) -> datetime | None:
        entry = responder_status(eviction.status.responders, self._responder.name)
        return None if entry is None else entry.heartbeat_time

    def _recover_report(self, eviction: Eviction) -> None:
        """Give the library the retained report that it would find on a broker."""
        metadata = eviction.metadata
        names = {"namespace": metadata.namespace, "name": metadata.uid}
        topic = topics.REPORT.at(self._runtime.node, **topics.levels(self._responder.name), **names)
        payload = msgspec.json.encode(Report(eviction_uid=metadata.uid, message="resumed"))
        self._bus.incoming(Delivery(topic=topic, payload=payload, is_retained=True), retain=False)

    async def _apply_reports(self) -> set[str]:
        """Write each report that is new, or whose heartbeat is due, and return the errors.

        If the server refuses a write, the next pass builds it again from the current Eviction.
        """
        errors = set()
        for activation in tuple(self._runner.activations.values()):
            report = activation.report
            eviction = report and self._published.get(report.eviction_uid)
            entry = eviction and active_responder_status(eviction.status)
            if not (report and eviction and entry):
                continue
            if entry.name != self._responder.name or entry.completion_time is not None:
                continue

            now = truncate_to_second(self._runtime.client.server_time())
            is_due = now - (entry.heartbeat_time or now) >= HEARTBEAT_INTERVAL
            if report == self._applied.get(report.eviction_uid) and not is_due:
                continue
            try:
                status = _build_status(entry, report, now)
                await native_api.apply_status(self._runtime.client, eviction.metadata, status)
                self._applied[report.eviction_uid] = report
            except ApiError as error:
                errors.add(str(error))
        return errors


def _is_unfinished(eviction: Eviction) -> bool:
    return not is_eviction_finished(eviction.status.conditions)


def _cancel(eviction: Eviction, now: datetime) -> Eviction:
    """Return the Eviction as it would be after the withdrawal of its last request."""
    chain = tuple(
        structs.replace(item, state=ResponderState.CANCELED)
        if item.state == ResponderState.ACTIVE
        else item
        for item in eviction.status.target_responders
    )
    conditions, _ = apply_conditions(eviction.status.conditions, CANCELED, now)
    status = structs.replace(eviction.status, target_responders=chain, conditions=conditions)
    return structs.replace(eviction, status=status)


def _build_status(
    entry: ResponderStatus, report: Report, server_time: datetime
) -> lifecycle.ResponderStatus:
    """Translate a report to the server's clock, by which the server validates its times.

    The native API has no failed responder, so a failure is a completion with a message.
    """
    now = max(filter(None, (server_time, entry.start_time, entry.heartbeat_time)))
    expected = None
    if report.expected_completion_time and not report.completion_time:
        remaining = report.expected_completion_time - SystemClock().now().utc
        expected = now + remaining if remaining > timedelta() else None

    message = f"failed: {report.message}" if report.failed else report.message
    return lifecycle.ResponderStatus(
        name=entry.name,
        heartbeatTime=now,
        expectedCompletionTime=expected,
        completionTime=now if report.completion_time else None,
        message=message[:MESSAGE_LENGTH_MAX] or None,
    )

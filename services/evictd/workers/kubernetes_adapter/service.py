"""Keep a node's custom resources and its bus in agreement. `Adapter._synchronize` shows one pass.

A request names no node, so every instance watches all requests. The one that has the target pod
claims a request by setting `status.node`. Every update carries a resource version, so only one
claim succeeds, and a responder's concurrent write is never lost. Once the pod is gone, any instance
takes over a request that its node has left unfinished.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import anyio
from msgspec import UNSET, Raw, UnsetType

from evictd.bus import RetainedSnapshot, Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.client import Cache, Change
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import KUBERNETES_REQUEST_PREFIX
from evictd.core.time import truncate_to_second
from evictd.rules.eviction_requests.conditions import (
    CANCELED,
    GONE,
    DesiredConditions,
    apply_conditions,
    failure,
)
from evictd.rules.eviction_requests.metadata import merge_labels
from evictd.runtimes.kubernetes.client import ApiError, api_path
from evictd.runtimes.kubernetes.informer import Informer
from evictd.runtimes.kubernetes.nodes import NODE_LABEL, node_label, read_node
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.system.clock import SystemClock
from evictd.workers.kubernetes_adapter import resources
from evictd.workers.kubernetes_adapter.health import AdapterHealth, supervise
from evictd.workers.kubernetes_adapter.pod_events import build_events
from evictd.workers.kubernetes_adapter.resources import API_VERSION, Resource
from evictd_schemas import Eviction, EvictionRequest, Metadata, RequestStatus, topics
from evictd_schemas.pod_manifest import PodObject
from evictd_schemas.values.eviction import ConditionReason, Intent

REQUESTS = "evictionrequests"
EVICTIONS = "evictions"
RESYNC_SECONDS = 5.0
BATCH_SECONDS = 0.1
"""The pause after a pass, which merges a burst of changes into one more pass."""
REPUBLISH_SECONDS = 10.0
"""After a connection, the time that the controller gets to republish what the broker has lost."""
FIRST_LOOKUP_SECONDS = (2.0, 10.0)
CLAIMED_LOOKUP_SECONDS = (10.0, 60.0)
NEXT_LOOKUP_SECONDS = (300.0, 900.0)
"""Random delays before a node looks up a pod that it does not have, so that few nodes have to."""
TAKEOVER_SECONDS = 20.0
"""The time that a request's node gets to finish it, after another node has found the pod gone."""


def _resource_key(eviction: Eviction) -> tuple[str, str]:
    return eviction.metadata.namespace, resources.unique_name(eviction.metadata)


def _topic_names(participant: str, metadata: Metadata) -> dict[str, str]:
    return {**topics.levels(participant), "namespace": metadata.namespace, "name": metadata.name}


@dataclass
class _Lookup:
    """When to attend next to a request whose pod is not on this node."""

    claimant: str | None
    """The node that has claimed the request, if any."""
    due_seconds: float
    is_pod_gone: bool = False


class _BusCache(Cache):
    """The node's requests, Evictions and reports, without its large observations."""

    def __init__(self, router: Router, node: str, changed: asyncio.Event) -> None:
        super().__init__(router, node)
        self.connected_seconds = 0.0
        self._changed = changed

    @property
    def filters(self) -> Sequence[str]:
        kinds = (topics.REQUEST, topics.REQUEST_STATUS, topics.EVICTION, topics.REPORT)
        return [kind.everywhere(self._node) for kind in kinds]

    def _dispatch(self, change: Change) -> None:
        super()._dispatch(change)
        self._changed.set()

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        super().on_snapshot(listing)
        self.connected_seconds = anyio.current_time()
        self._changed.set()


class Adapter:
    """Forwards requests and responders' reports to the bus, and writes the results back."""

    def __init__(
        self,
        runtime: KubernetesRuntime,
        broker: Address,
        get_rules: Callable[[], ControllerRules],
        health: AdapterHealth,
    ) -> None:
        self._runtime = runtime
        self._client = runtime.client
        self._node = runtime.node
        self._get_rules = get_rules
        self._health = health
        self._changed = asyncio.Event()

        router = Router()
        self._link = MqttLink(router, broker)
        self._bus = _BusCache(router, self._node, self._changed)
        router.attach(self._bus)

        self._selector = {"labelSelector": f"{NODE_LABEL}={node_label(self._node)}"}
        self._requests = Informer(self._client, REQUESTS, resources.parse_resource, api=API_VERSION)
        self._evictions = Informer(
            self._client, EVICTIONS, resources.parse_resource, api=API_VERSION, query=self._selector
        )

        self._lookups: dict[str, _Lookup] = {}
        self._outdated: dict[str, tuple[str, int]] = {}
        """By request name, the UID and generation of the status that predates its last edit."""
        self._node_uid: str | UnsetType | None = UNSET
        """`UNSET` until this pass has read the Node, and None if that failed."""
        self._recorded_events: set[str] = set()
        self._errors: set[str] = set()

    async def run(self) -> None:
        """Serve until cancelled."""
        async with anyio.create_task_group() as tasks:
            for task in (self._link.run, self._requests.run, self._evictions.run):
                tasks.start_soon(task)
            for informer in (self._requests, self._evictions, self._runtime.pods):
                tasks.start_soon(self._wake_on_change, informer)

            while True:
                with anyio.move_on_after(RESYNC_SECONDS):
                    await self._changed.wait()
                self._changed.clear()

                self._errors = {
                    str(item.error) for item in (self._requests, self._evictions) if item.error
                }
                if self._errors:
                    self._health.record(self._errors)
                elif self._is_ready():
                    await self._synchronize()
                    self._health.record(self._errors)
                await anyio.sleep(BATCH_SECONDS)

    def _is_ready(self) -> bool:
        informers = (self._requests, self._evictions, self._runtime.pods)
        return self._link.connected.is_set() and all(item.has_synced for item in informers)

    async def _wake_on_change(self, informer: Informer[Any]) -> None:
        while True:
            await informer.changed.wait()
            self._changed.set()

    async def _synchronize(self) -> None:
        """Run one pass over the cluster's requests and this node's Evictions."""
        requests = {
            resources.request_name(item): item
            for _, item in sorted(self._requests.objects.items())
            if "deletionTimestamp" not in item["metadata"]
        }
        own = {
            name: item
            for name, item in requests.items()
            if item["status"].get("node") == self._node
        }
        self._outdated = {name: value for name, value in self._outdated.items() if name in own}
        self._lookups = {name: item for name, item in self._lookups.items() if name in requests}

        # 1. Forward the responders' reports, which must precede any withdrawal.
        rejections = await self._forward_reports(own)

        # 2. Forward the requests that this node has claimed, and try to claim the others.
        self._withdraw(lambda name: name not in own)
        for name, request in requests.items():
            if name in own:
                await self._attempt(self._sync_request(name, request))
            elif not (resources.is_settled(request) or resources.is_canceled(request)):
                await self._attempt(self._claim(name, request))

        # 3. Copy the Evictions to the cluster, and delete the copies of those that are gone.
        evictions = [
            resources.confine_reason(entry.message) for entry in self._bus.objects(topics.EVICTION)
        ]
        self._node_uid = UNSET
        for eviction in evictions:
            await self._attempt(self._sync_eviction(eviction, list(own.values())))
        if anyio.current_time() - self._bus.connected_seconds > REPUBLISH_SECONDS:
            current = set(map(_resource_key, evictions))
            for namespace, name in self._evictions.objects.keys() - current:
                await self._delete_eviction(namespace, name)

        # 4. Show their progress as Events of the pods.
        await self._record_events(evictions, rejections)

    async def _delete_eviction(self, namespace: str, name: str) -> bool:
        path = api_path(EVICTIONS, namespace, name, API_VERSION)
        return await self._attempt(self._client.request("delete", EVICTIONS, path, Raw))

    async def _attempt(self, step: Awaitable[object]) -> bool:
        """Run a step that the next pass can repeat. Record an API error, and return False for it.

        A conflict with a concurrent change is not an error.
        """
        try:
            await step
        except ApiError as error:
            # The object has changed in the meantime, or its namespace is being deleted.
            if (
                error.status.code == 409
                or error.is_not_found
                or error.status.has_cause("NamespaceTerminating")
            ):
                return True
            self._errors.add(str(error))
            return False
        return True

    def _withdraw(self, matches: Callable[[str], bool]) -> None:
        """Clear forwarded requests by name, including those that only the controller remembers."""
        forwarded = [entry.parsed_topic.names for entry in self._bus.objects(topics.REQUEST)]
        forwarded += [
            entry.parsed_topic.names for entry in self._bus.objects(topics.REQUEST_STATUS)
        ]
        for names in forwarded:
            if names["name"].startswith(KUBERNETES_REQUEST_PREFIX) and matches(names["name"]):
                self._bus.clear(topics.REQUEST, self._node, **names)

    async def _claim(self, name: str, request: Resource) -> None:
        """Claim a request for a local pod, or one that needs an answer because its pod is gone."""
        status = request["status"]
        if not self._has_target(request) and not await self._is_orphaned(name, request):
            return

        # Delete the previous node's Eviction first, or its responder would stay Active in it.
        namespace = request["metadata"]["namespace"]
        if "eviction" not in status or await self._delete_eviction(namespace, status["eviction"]):
            await self._write_status(REQUESTS, request, {**status, "node": self._node})

    def _has_target(self, request: Resource) -> bool:
        target = request["spec"]["target"]["pod"]
        local = self._runtime.pods.objects.get((request["metadata"]["namespace"], target["name"]))
        return local is not None and local.pod.uid == target["uid"]

    async def _is_orphaned(self, name: str, request: Resource) -> bool:
        """Whether a request's pod is gone, and the node that claimed it has had time to say so."""
        now = anyio.current_time()
        claimant = request["status"].get("node")
        lookup = self._lookups.get(name)
        if lookup is None or lookup.claimant != claimant:
            delays = FIRST_LOOKUP_SECONDS if claimant is None else CLAIMED_LOOKUP_SECONDS
            lookup = self._lookups[name] = _Lookup(claimant, now + random.uniform(*delays))  # noqa: S311

        if now >= lookup.due_seconds and not lookup.is_pod_gone:
            target = request["spec"]["target"]["pod"]
            uid = await self._read_pod_uid(request["metadata"]["namespace"], target["name"])
            lookup.is_pod_gone = uid != target["uid"]
            if not lookup.is_pod_gone:
                lookup.due_seconds = now + random.uniform(*NEXT_LOOKUP_SECONDS)  # noqa: S311
            elif claimant is not None:
                lookup.due_seconds = now + TAKEOVER_SECONDS
        return now >= lookup.due_seconds

    async def _read_pod_uid(self, namespace: str, name: str) -> str | None:
        try:
            pod = await self._client.request(
                "get", "pods", api_path("pods", namespace, name), PodObject
            )
        except ApiError as error:
            if error.is_not_found:
                return None
            raise
        return pod.metadata.uid

    async def _sync_request(self, name: str, resource: Resource) -> None:
        if resources.is_settled(resource):
            # An edit after the pod's eviction changes nothing but the observed generation.
            await self._write_status(
                REQUESTS, resource, resources.build_request_status(resource, ())
            )
            return
        try:
            request = resources.to_request(resource, self._get_rules())
        except ValueError as error:
            await self._answer(name, resource, failure(ConditionReason.INVALID, str(error)))
            return

        if self._is_eviction_lost(resource, request) and not self._has_target(resource):
            # Without the Eviction, the controller would refuse the request for its missing pod.
            verdict = CANCELED if resources.is_canceled(resource) else GONE
            await self._answer(name, resource, verdict)
        elif (status := self._forward(request)) is not None:
            updated = resources.build_request_status(resource, status.conditions, status.eviction)
            await self._write_status(REQUESTS, resource, updated)

    def _is_eviction_lost(self, resource: Resource, request: EvictionRequest) -> bool:
        """Whether a request had an Eviction in a discarded journal, or on another node."""
        names = _topic_names(request.spec.requester, request.metadata)
        status = self._bus.get(topics.REQUEST_STATUS, self._node, **names)
        return "eviction" in resource["status"] and (status is None or status.eviction is None)

    async def _answer(self, name: str, resource: Resource, verdict: DesiredConditions) -> None:
        """Give a request its conditions without the controller."""
        self._withdraw(lambda other: other == name)
        now = truncate_to_second(datetime.now(UTC))
        conditions, _ = apply_conditions(resources.read_conditions(resource), verdict, now)
        status = resources.build_request_status(resource, conditions)
        await self._write_status(REQUESTS, resource, status)

    def _forward(self, request: EvictionRequest) -> RequestStatus | None:
        """Publish a new or edited request. Return its status once that covers this version.

        An edit waits for the status of the previous one, so that each gets its own generation.
        """
        metadata = request.metadata
        names = _topic_names(request.spec.requester, metadata)
        published = self._bus.get(topics.REQUEST, self._node, **names)
        status = self._bus.get(topics.REQUEST_STATUS, self._node, **names)

        if published is not None:
            if status is None:
                return None
            version = (status.uid, status.observed_generation)
            if self._outdated.get(metadata.name) == version:
                return None
            if published.spec == request.spec:
                return status
            self._outdated[metadata.name] = version

        self._bus.publish(topics.REQUEST, request, self._node, **names)
        return None

    async def _forward_reports(self, requests: Mapping[str, Resource]) -> dict[str, str]:
        """Publish what responders wrote to the Evictions, ahead of any change to `requests`.

        A point of no return must reach the controller before a later withdrawal. The two watches
        are not ordered, so before a withdrawal the Evictions are read again from the server.

        Returns why reports are invalid, by the UID of their Eviction. Each pass checks them again,
        so one whose time was too far ahead is published later.
        """
        latest = dict(self._evictions.objects)
        wanted = {
            name for name, item in requests.items() if item["spec"]["intent"] == Intent.EVICTION
        }
        forwarded = {
            entry.parsed_topic.names["name"]
            for entry in self._bus.objects(topics.REQUEST)
            if entry.message.spec.intent == Intent.EVICTION
        }
        withdrawn = forwarded - wanted
        if any(name.startswith(KUBERNETES_REQUEST_PREFIX) for name in withdrawn):
            await self._attempt(self._reread_evictions(latest))

        rejections = {}
        for entry in self._bus.objects(topics.EVICTION):
            try:
                self._forward_report(entry.message, latest.get(_resource_key(entry.message)))
            except ValueError as error:
                rejections[entry.message.metadata.uid] = str(error)
        return rejections

    async def _reread_evictions(self, copies: dict[tuple[str, str], Resource]) -> None:
        path = api_path(EVICTIONS, api=API_VERSION)
        page = await self._client.request("list", EVICTIONS, path, Resource, query=self._selector)
        for item in page["items"]:
            copies[item["metadata"]["namespace"], item["metadata"]["name"]] = {"status": {}, **item}

    def _forward_report(self, eviction: Eviction, resource: Resource | None) -> None:
        if resource and (written := resources.to_report(resource, eviction, SystemClock().now())):
            responder, report = written
            names = _topic_names(responder, eviction.metadata)
            if self._bus.get(topics.REPORT, self._node, **names) != report:
                self._bus.publish(topics.REPORT, report, self._node, **names)

    async def _read_node_uid(self) -> str | None:
        """Return the Node's UID, or None if it cannot be read.

        It is read at most once per pass and not kept, because a Node can be registered again.
        """
        if self._node_uid is UNSET:
            self._node_uid = None
            try:
                self._node_uid = (await read_node(self._client, self._node)).metadata.uid
            except ApiError as error:
                self._errors.add(str(error))
        return self._node_uid

    async def _sync_eviction(self, eviction: Eviction, requests: list[Resource]) -> None:
        """Create an Eviction's resource, or update its metadata and its status."""
        resource = self._evictions.objects.get(_resource_key(eviction))
        node_uid = None if resource is None else resources.find_node_owner(resource)
        desired = resources.build_eviction(
            eviction, self._node, node_uid or await self._read_node_uid(), requests
        )
        if resource is None:
            await self._write("create", EVICTIONS, desired)
            return

        metadata = desired["metadata"]
        metadata["labels"] = merge_labels(resource["metadata"]["labels"], metadata["labels"])
        if any(resource["metadata"].get(key) != value for key, value in metadata.items()):
            resource = await self._write(
                "update", EVICTIONS, {**resource, "metadata": resource["metadata"] | metadata}
            )
        await self._write_status(
            EVICTIONS, resource, resources.build_eviction_status(resource, eviction)
        )

    async def _record_events(
        self, evictions: list[Eviction], rejections: Mapping[str, str]
    ) -> None:
        now = datetime.now(UTC)
        events = [*build_events(item, now, rejections.get(item.metadata.uid)) for item in evictions]

        recorded = set()
        for event in events:
            name = event["metadata"]["name"]
            if name in self._recorded_events or await self._attempt(
                self._write("create", "events", event)
            ):
                recorded.add(name)
        self._recorded_events = recorded

    async def _write_status(self, plural: str, resource: Resource, status: Resource) -> None:
        if status != resource["status"]:
            await self._write("update", f"{plural}/status", {**resource, "status": status})

    async def _write(self, verb: str, plural: str, resource: Resource) -> Resource:
        metadata = resource["metadata"]
        name = None if verb == "create" else metadata["name"]
        path = api_path(plural, metadata["namespace"], name, resource.get("apiVersion", "v1"))
        return resources.parse_resource(
            bytes(await self._client.request(verb, plural, path, Raw, body=resource))
        )


def run_adapter(
    runtime: KubernetesRuntime, broker: Address, get_rules: Callable[[], ControllerRules]
) -> AbstractAsyncContextManager[Callable[[], str]]:
    """Run the adapter during the block, and yield a function that describes its current fault."""
    health = AdapterHealth()
    return supervise(lambda: Adapter(runtime, broker, get_rules, health).run(), health)

"""Route decoded messages to the targets that they affect.

The controller reconciles each target (one workload instance on one node) separately.
`MessageRouter` turns a message into inputs for those targets, using three in-memory indexes:

- `TargetIndex` maps request topics and Eviction names to targets.
- `ObservationCache` holds each node's pods. It notifies a target only if its pod changed or it is
  waiting for an observation, which keeps hundreds of targets cheap.
- `ResponderRegistry` holds each node's responder registrations.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from msgspec import Struct, json

from evictd.bus.limits import REGISTRATION_BYTES_MAX, ByteBudget
from evictd.core import structs
from evictd.core.compiled_config import ControllerRules, PodList
from evictd.core.protocol.constants import ONLINE_STATUSES, PRESSURE_REQUESTERS, PresenceStatus
from evictd.core.time import Now, observation_moment
from evictd.core.workloads.host_processes import process_pods
from evictd.core.workloads.processes import list_targets
from evictd.framework.decoder import DecodedMessage
from evictd.messages.observations import is_duplicate, merge_observation, observation_problems
from evictd.messages.validation.authorship import is_hand_published
from evictd.messages.validation.fields import too_many
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import has_eviction_intent
from evictd.rules.eviction_requests.events import request_topic
from evictd.rules.eviction_requests.metadata import next_number
from evictd.rules.eviction_requests.progress_report_merging import find_eviction
from evictd.rules.eviction_requests.request_sync import awaits_observation, is_settled
from evictd.rules.eviction_requests.responders import active_responder
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    NodeExpired,
    PodObserved,
    RegistrationUpdate,
    ReportUpdate,
    RequestDeleted,
    RequestUnconfirmed,
    RequestUpdate,
    TargetState,
)
from evictd.rules.eviction_requests.validation import (
    published_request_problems,
    registration_problems,
    report_problems,
)
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Observation,
    Pod,
    PodReference,
    PodTarget,
    Registration,
    RequestStatus,
    topics,
)
from evictd_schemas.topics import ParsedTopic

TRACKED_REPORTS_MAX = 10_000
"""Report topics tracked for deletion with their Eviction. Further ones may stay on the broker."""
SHARED_NAME_BYTES = 240
"""Pod names that share this many leading bytes share one Eviction counter.

Eviction names are truncated to 253 bytes and lose trailing dashes and dots, so they could otherwise
collide.
"""
REQUESTS_MAX = 10_000
"""The most requests that one controller tracks, excluding further ones from the evictor."""
REQUEST_BYTES_MAX = 8 << 20
"""Their total size. Evictions, events and journal rows hold several copies of each request."""
ORPHAN_BYTES_MAX = 16 << 20
"""The total size of the Evictions that are kept for a minute after their requests were deleted."""
REQUESTS_OF_TARGET_MAX = 100
"""The most requests per target. Its Eviction lists them all and must fit in one message."""
SEARCHED_TARGETS_MAX = 200
"""The most targets searched for the request that a misaddressed withdrawal was meant for."""


class TargetKey(Struct, frozen=True, kw_only=True):
    """Identifies one workload instance on one node. No field contains a slash.

    The name is part of the key, so a request that pairs a UID with the wrong name cannot affect
    valid requests for that UID.
    """

    node: str
    namespace: str
    name: str
    uid: str

    def __str__(self) -> str:
        return "/".join((self.node, self.namespace, self.name, self.uid))

    @property
    def namespaced_name(self) -> tuple[str, str]:
        return self.namespace, self.name


def target_key(node: str, namespace: str, pod: PodTarget) -> TargetKey:
    return TargetKey(node=node, namespace=namespace, name=pod.name, uid=pod.uid)


def parse_key(text: str) -> TargetKey:
    node, namespace, name, uid = text.split("/")
    return TargetKey(node=node, namespace=namespace, name=name, uid=uid)


def request_levels(parsed: ParsedTopic[Any]) -> tuple[str, str, str]:
    """Return the requester, namespace and name from a request's topic."""
    return parsed.participant, parsed.names["namespace"], parsed.names["name"]


class ResponderRegistry:
    """Tracks each responder's latest registration and when it lost its connection."""

    def __init__(self) -> None:
        self._registrations: dict[str, dict[str, Registration]] = {}
        self.budget = ByteBudget(REGISTRATION_BYTES_MAX)
        self._lost: dict[str, dict[str, float]] = {}

    def registrations(self, node: str) -> dict[str, Registration]:
        """Return a node's registrations by responder name."""
        return self._registrations.get(node, {})

    def lost_since(self, node: str) -> dict[str, float]:
        """Return when each responder was lost or shut down, in seconds since boot."""
        return self._lost.get(node, {})

    def update(
        self, node: str, responder: str, registration: Registration | None, boot_seconds: float
    ) -> bool:
        """Store a registration, or delete it if None. Return False for an outdated last will."""
        registrations = self._registrations.setdefault(node, {})
        lost = self._lost.setdefault(node, {})
        previous = registrations.get(responder)
        if registration is None:
            lost.pop(responder, None)
            registrations.pop(responder, None)
            self.budget.release(f"{node}/{responder}")
            return True
        if _is_outdated_will(registration, previous):
            return False

        registrations[responder] = registration
        self.budget.charge(f"{node}/{responder}", _registration_size(registration))

        was_online = previous is not None and previous.status in ONLINE_STATUSES
        has_left = was_online and registration.status == PresenceStatus.DISCONNECTED
        if registration.status == PresenceStatus.READY:
            lost.pop(responder, None)
        elif has_left or registration.status == PresenceStatus.LOST:
            lost.setdefault(responder, boot_seconds)
        return True

    def forget(self, node: str) -> None:
        for responder in self._registrations.pop(node, ()):
            self.budget.release(f"{node}/{responder}")
        self._lost.pop(node, None)


def _is_outdated_will(registration: Registration, current: Registration | None) -> bool:
    """Return whether this is the MQTT last will of a connection other than the current one."""
    if current is None or registration.status != PresenceStatus.LOST:
        return False
    return (registration.epoch, registration.connection) != (current.epoch, current.connection)


class TargetIndex:
    """Maps request topics, Eviction names and nodes to the workloads being evicted."""

    def __init__(self) -> None:
        self._requests: dict[str, tuple[str, EvictionRequest]] = {}
        self.budget = ByteBudget(REQUEST_BYTES_MAX)
        self.orphans = ByteBudget(ORPHAN_BYTES_MAX)
        self._request_counts: Counter[str] = Counter()
        self._evictions: dict[tuple[str, str, str], str] = {}
        self._names_by_pod: dict[tuple[str, str, str], set[str]] = {}
        self._nodes: dict[str, set[str]] = {}
        self._reports: dict[str, set[str]] = {}
        self._report_count = 0

    def restore(self, key: str, state: TargetState) -> None:
        """Add a workload's EvictionRequests and Evictions to the lookup tables after a restart."""
        node = parse_key(key).node
        for tracked in state.requests:
            self.add_request(request_topic(node, tracked), key, tracked.request)
        self.update(key, TargetState(), state)

    def update(self, key: str, old: TargetState, new: TargetState) -> None:
        """Update the lookup tables by node and Eviction name after reconciling a workload."""
        target = parse_key(key)
        is_queued = key in self._request_counts
        self._track_target(key, target, present=is_queued or new != TargetState())

        self.orphans.release(key)
        if new.orphaned.moments:
            self.orphans.charge(key, len(json.encode(new.evictions)))

        if old.evictions is new.evictions:
            return

        before = _eviction_names(old)
        after = _eviction_names(new)
        shared = self._names_by_pod.setdefault(_counter_key(target), set())
        for namespace, name in before - after:
            self._evictions.pop((target.node, namespace, name), None)
            shared.discard(name)
        for namespace, name in after - before:
            self._evictions[target.node, namespace, name] = key
            shared.add(name)
        if not shared:
            del self._names_by_pod[_counter_key(target)]

    def request(self, topic: str) -> EvictionRequest | None:
        """Return the latest valid request on a topic, if any."""
        known = self._requests.get(topic)
        return None if known is None else known[1]

    def key_of_request(self, topic: str) -> str | None:
        """Return the key of the target of the latest valid request on a topic, if any."""
        known = self._requests.get(topic)
        return None if known is None else known[0]

    def add_request(self, topic: str, key: str, request: EvictionRequest) -> None:
        """Index a request and its target, so that later messages reach it while it is queued."""
        self.drop_request(topic)
        self._track_target(key, parse_key(key), present=True)
        self._requests[topic] = (key, request)
        self.budget.charge(topic, _request_size(request))
        self._request_counts[key] += 1

    def drop_request(self, topic: str) -> str | None:
        """Remove the EvictionRequest on an MQTT topic from the index.

        Return the key of the workload that it targets, or None if the topic is unknown.
        """
        known = self._requests.pop(topic, None)
        if known is None:
            return None
        self.budget.release(topic)
        self._request_counts[known[0]] -= 1
        if not self._request_counts[known[0]]:
            del self._request_counts[known[0]]
        return known[0]

    def count_requests(self, key: str) -> int:
        """Return the number of EvictionRequests for one workload."""
        return self._request_counts[key]

    def forget_requests(self, node: str) -> None:
        for topic, (key, _) in tuple(self._requests.items()):
            if parse_key(key).node == node:
                self.drop_request(topic)

    @property
    def request_count(self) -> int:
        """The number of EvictionRequests that the controller tracks, across all workloads."""
        return len(self._requests)

    def request_topics(self) -> Iterator[tuple[str, str]]:
        """Yield each EvictionRequest's MQTT topic and the key of the workload that it targets."""
        for topic, (key, _) in self._requests.items():
            yield topic, key

    def key_of_eviction(self, node: str, namespace: str, name: str) -> str | None:
        """Return the key of an Eviction's target, or None if the Eviction is unknown."""
        return self._evictions.get((node, namespace, name))

    def eviction_names(self, node: str, namespace: str, pod: str) -> list[str]:
        """Return the names of the Evictions of a pod."""
        return sorted(self._names_by_pod.get((node, namespace, pod), ()))

    def is_in_use(self, topic: str) -> bool:
        """Return whether a status, Eviction or report topic belongs to an existing object."""
        parsed = topics.parse(topic)
        if parsed is None:
            return False
        if parsed.kind is topics.REQUEST_STATUS:
            return topics.REQUEST.at(parsed.node, **parsed.names) in self._requests
        names = parsed.names
        eviction = (parsed.node, names.get("namespace", ""), names.get("name", ""))
        return eviction in self._evictions

    def track_report(self, topic: str, *, present: bool) -> None:
        """Remember which MQTT topics hold a responder's report, to clear them with their Eviction.

        Rejected reports are included, because the broker retains them too.
        """
        parent_topic = topic.rsplit("/", 3)[0]
        reports = self._reports.setdefault(parent_topic, set())
        if present and topic not in reports and self._report_count < TRACKED_REPORTS_MAX:
            reports.add(topic)
            self._report_count += 1
        elif not present and topic in reports:
            reports.discard(topic)
            self._report_count -= 1
        if not reports:
            del self._reports[parent_topic]

    def pop_reports(self, eviction_topic: str) -> tuple[str, ...]:
        """Return and stop tracking the report topics of an Eviction that is being deleted."""
        reports = tuple(sorted(self._reports.pop(eviction_topic, ())))
        self._report_count -= len(reports)
        return reports

    def keys_of(self, node: str) -> Iterable[str]:
        """Return the keys of a node's targets that have requests or Evictions."""
        return tuple(self._nodes.get(node, ()))

    def next_number(self, key: TargetKey) -> int:
        """Return the next unused `n` for an Eviction named `pod-<n>-<pod name>`."""
        return next_number(key.name, self._names_by_pod.get(_counter_key(key), ()))

    def _track_target(self, key: str, target: TargetKey, *, present: bool) -> None:
        keys = self._nodes.setdefault(target.node, set())
        if present:
            keys.add(key)
        else:
            keys.discard(key)
        if not keys:
            del self._nodes[target.node]


def _eviction_names(state: TargetState) -> set[tuple[str, str]]:
    return {(item.metadata.namespace, item.metadata.name) for item in state.evictions}


def _counter_key(key: TargetKey) -> tuple[str, str, str]:
    return key.node, key.namespace, topics.truncate(key.name, SHARED_NAME_BYTES).rstrip("-.")


class ObservationCache:
    """Caches each node's latest pod list, and detects changes to the pods being evicted."""

    def __init__(self) -> None:
        self._observations: dict[str, Observation] = {}
        self._pods: dict[str, PodList] = {}
        self._last_sent: dict[str, tuple[Pod | None, bool]] = {}
        """By target key: the pod last sent, and whether that proved it present or absent."""

    def latest(self, node: str) -> Observation | None:
        """Return the node's latest known resource readings and pod list, if any."""
        return self._observations.get(node)

    def pod_list(self, node: str) -> PodList | None:
        """Return the node's known pods, or None if it has not been observed."""
        return self._pods.get(node, PodList()) if node in self._observations else None

    def observe(self, node: str, observation: Observation) -> bool:
        """Cache a node's new resource readings and pod list. Return False for a duplicate."""
        previous = self._observations.get(node)
        if is_duplicate(previous, observation):
            return False
        merged = merge_observation(previous, observation)
        self._observations[node] = merged
        if observation.pods is not None:
            pods = (*process_pods(merged), *list_targets(merged), *(merged.pods or ()))
            self._pods[node] = PodList(
                pods={(pod.namespace, pod.name): pod for pod in pods},
                is_final=observation.pods_complete and is_hand_published(observation),
            )
        return True

    def forget(self, node: str) -> None:
        """Drop a node's observation. This does not imply that its pods are gone."""
        self._observations.pop(node, None)
        self._pods.pop(node, None)

    def snapshot(self, key: str) -> PodObserved | None:
        """Return the cached data of a pod being evicted, or None if its node has listed no pods.

        The result is remembered, so that `changes` does not report the same data again.
        """
        observed = self._look_up(key, live=False)
        if observed is not None:
            self._last_sent[key] = (observed.pod, _is_present(key, observed))
        return observed

    def changes(
        self, keys: Iterable[str], waiting: Iterable[str], *, live: bool
    ) -> Iterator[tuple[str, PodObserved]]:
        """Yield the pods being evicted whose data changed since it was last passed to `reconcile`.

        Pods in `waiting` are yielded even if they are unchanged.
        """
        waiting_keys = set(waiting)
        for key in keys:
            pod = self._find_pod(key)
            if key not in waiting_keys and self._last_sent.get(key) == (pod, True):
                continue
            if (observed := self._look_up(key, live=live)) is not None:
                proven = _is_present(key, observed) or (live and observed.complete)
                self._last_sent[key] = (pod, proven)
                yield key, observed

    def _find_pod(self, key: str) -> Pod | None:
        node, namespace, name, uid = key.split("/")
        target = PodReference(namespace=namespace, name=name, uid=uid)
        pod = self._pods.get(node, PodList()).find(target)
        # Statistics change constantly, and do not affect the controller.
        return None if pod is None else structs.replace(pod, stats=None)

    def drop(self, key: str) -> None:
        """Forget a pod's last reported data, so that the next pod list counts as a change to it."""
        self._last_sent.pop(key, None)

    def _look_up(self, key: str, *, live: bool) -> PodObserved | None:
        """Find a pod being evicted in its node's cached pod list; None if there is no list."""
        target = parse_key(key)
        observation = self._observations.get(target.node)
        pods = self._pods.get(target.node)
        if observation is None or pods is None:
            return None
        return PodObserved(
            pod=self._find_pod(key),
            moment=observation_moment(observation),
            live=live,
            complete=observation.pods_complete,
        )


def _is_present(key: str, observed: PodObserved) -> bool:
    return observed.pod is not None and observed.pod.uid == parse_key(key).uid


class InboxEntry(Struct, frozen=True, kw_only=True):
    """An input for the target that `key` identifies."""

    key: str
    update: ControllerInput


class MessageRouter:
    """Turns incoming MQTT messages into work queue entries for the workloads that they affect.

    `states` is the controller's own mapping of per-workload eviction state, not a copy.
    """

    def __init__(self, states: Mapping[str, TargetState]) -> None:
        self._states = states
        self.index = TargetIndex()
        self.observations = ObservationCache()
        self.registry = ResponderRegistry()

    def validate(
        self, rules: ControllerRules, parsed: ParsedTopic[Any], message: Any, now: Now
    ) -> Sequence[Problem]:
        """Return all validation problems of an incoming message."""
        if parsed.kind is topics.REQUEST:
            previous = self.index.request(topics.REQUEST.at(parsed.node, **parsed.names))
            problems = tuple(
                published_request_problems(rules, request_levels(parsed), message, previous)
            )
            return problems or self._check_request_limits(parsed, message)

        if parsed.kind is topics.REPORT:
            return tuple(report_problems(message, now, self.eviction(parsed)))

        if parsed.kind is topics.REGISTRATION:
            problems = tuple(registration_problems(parsed.participant, message))
            name = f"{parsed.node}/{parsed.participant}"
            size_bytes = _registration_size(message)
            return problems or _check_budget(
                self.registry.budget, name, size_bytes, "registrations"
            )

        if parsed.kind is topics.OBSERVATION:
            return observation_problems(parsed.node, message, self.observations.latest(parsed.node))
        return ()

    def route_request(self, topic: str, decoded: DecodedMessage) -> Iterator[InboxEntry]:
        """Index a published or deleted EvictionRequest, and yield the input for its target."""
        if decoded.message is None:
            yield from self.route_deletion(topic)
            return

        requester, namespace, name = request_levels(decoded.parsed_topic)
        key = _request_key(decoded.parsed_topic, decoded.message)
        self.index.add_request(topic, key, decoded.message)
        update = RequestUpdate(
            requester=requester,
            namespace=namespace,
            name=name,
            request=decoded.message,
            observed=self.observations.snapshot(key),
            is_retained=decoded.is_retained,
        )
        yield InboxEntry(key=key, update=update)

    def route_deletion(self, topic: str) -> Iterator[InboxEntry]:
        """Remove a topic's request from the index, and yield the input for its target."""
        key = self.index.drop_request(topic)
        parsed = topics.parse(topic)
        if key is not None and parsed is not None:
            requester, namespace, name = request_levels(parsed)
            update = RequestDeleted(requester=requester, namespace=namespace, name=name)
            yield InboxEntry(key=key, update=update)

    def route_unconfirmed(self, request_topics: Collection[str]) -> Iterator[InboxEntry]:
        """Yield an input that fails each of these requests, except those of the evictor."""
        for topic, key in self.index.request_topics():
            parsed = topics.parse(topic)
            if topic in request_topics and parsed and parsed.participant not in PRESSURE_REQUESTERS:
                requester, namespace, name = request_levels(parsed)
                update = RequestUnconfirmed(requester=requester, namespace=namespace, name=name)
                yield InboxEntry(key=key, update=update)

    def has_uid(self, topic: str, uid: str) -> bool:
        """Return whether the target of a topic's request has a request with this UID."""
        key = self.index.key_of_request(topic) or ""
        return any(item.status.uid == uid for item in self._state(key).requests)

    def is_behind(self, topic: str, status: RequestStatus) -> bool:
        """Return whether the broker's status of a request predates the controller's version."""
        key = self.index.key_of_request(topic) or ""
        own = [item.status for item in self._state(key).requests if item.status.uid == status.uid]
        return not own or status.generation < own[0].generation

    def list_active_requests(
        self, parsed: ParsedTopic[Any], withdrawal: EvictionRequest | None
    ) -> list[str]:
        """Return the other topics that a withdrawal or deletion (None) may have been meant for.

        These have unfinished requests for a workload of that name. A deletion has no target, so its
        name is taken for the workload's, or else for a mistyped name of the same requester.
        """
        own_topic = topics.REQUEST.at(parsed.node, **parsed.names)
        name = parsed.names["name"]
        keys = set(islice(self.index.keys_of(parsed.node), SEARCHED_TARGETS_MAX))
        if withdrawal is not None:
            keys.add(_request_key(parsed, withdrawal))
            name = (withdrawal.spec.target.pod or PodTarget()).name
        elif self.index.request(own_topic) is not None:
            return []
        found = (
            request_topic(parsed.node, tracked)
            for key in keys
            for tracked in self._state(key).requests
            if has_eviction_intent(tracked.request) and not is_settled(tracked)
            if parse_key(key).name == name
            or (withdrawal is None and tracked.request.spec.requester == parsed.participant)
        )
        return sorted(topic for topic in found if topic != own_topic)

    def route_report(self, decoded: DecodedMessage, recovered_key: str | None) -> InboxEntry | None:
        """Return the input for a report, or None if its Eviction is unknown.

        Whether the responder may report depends on the inputs before it, so the step decides that.
        """
        parsed = decoded.parsed_topic
        namespace = parsed.names["namespace"]
        name = parsed.names["name"]
        key = self.index.key_of_eviction(parsed.node, namespace, name) or recovered_key
        update = ReportUpdate(
            namespace=namespace,
            name=name,
            responder=parsed.participant,
            report=decoded.message,
            is_retained=decoded.is_retained,
        )
        return None if key is None else InboxEntry(key=key, update=update)

    def eviction(self, parsed: ParsedTopic[Any]) -> Eviction | None:
        """Return the Eviction that a report's topic names."""
        namespace = parsed.names["namespace"]
        name = parsed.names["name"]
        key = self.index.key_of_eviction(parsed.node, namespace, name)
        return find_eviction(self._state(key or ""), namespace, name)

    def explain_rejected_report(self, parsed: ParsedTopic[Any]) -> str:
        """Explain what is wrong with the topic of a report."""
        if (eviction := self.eviction(parsed)) is not None:
            current = active_responder(eviction.status.target_responders)
            state = "no responder is Active" if current is None else f"{current.name} is Active"
            if any(one.name == parsed.participant for one in eviction.status.target_responders):
                return f"only the Active responder may report; {state}"
            return f"{parsed.participant} is not a responder of this Eviction; {state}"
        names = self.index.eviction_names(
            parsed.node, parsed.names["namespace"], parsed.names["name"]
        )
        remedy = (
            f"use the Eviction's name instead of the pod's: {', '.join(names)}"
            if names
            else f"subscribe to {topics.EVICTION.everywhere(parsed.node)} to list them"
        )
        return f"there is no Eviction {parsed.namespaced_name}; {remedy}"

    def route_registration(self, decoded: DecodedMessage, now: Now) -> Iterator[InboxEntry]:
        """Store a responder's registration, and yield updates for the Evictions that use it."""
        node = decoded.parsed_topic.node
        responder = decoded.parsed_topic.participant
        registration: Registration | None = decoded.message
        if not self.registry.update(node, responder, registration, now.boot_seconds):
            return
        update = RegistrationUpdate(responder=responder, registration=registration)
        for key in self.index.keys_of(node):
            if responder in self._state(key).run.terms:
                yield InboxEntry(key=key, update=update)

    def route_observation(self, decoded: DecodedMessage) -> Iterator[InboxEntry]:
        """Cache a node's new pod list, and yield an update for each pod being evicted that changed.

        Unchanged pods are included if their eviction is waiting for a fresh list.
        """
        node = decoded.parsed_topic.node
        observation = decoded.message
        if not isinstance(observation, Observation):
            self.observations.forget(node)
            return
        if not self.observations.observe(node, observation) or observation.pods is None:
            return
        keys = self.index.keys_of(node)
        waiting = [key for key in keys if awaits_observation(self._state(key))]
        for key, observed in self.observations.changes(keys, waiting, live=not decoded.is_retained):
            yield InboxEntry(key=key, update=observed)

    def forget(self, node: str) -> Iterator[InboxEntry]:
        """Drop a node's cached data, and yield updates that delete its eviction state."""
        for key in self.index.keys_of(node):
            yield InboxEntry(key=key, update=NodeExpired())
        self.index.forget_requests(node)
        self.observations.forget(node)
        self.registry.forget(node)

    def _check_request_limits(
        self, parsed: ParsedTopic[Any], request: EvictionRequest
    ) -> tuple[Problem, ...]:
        """Reject a request that would exceed the limits on number or total size.

        The evictor's requests are exempt: they are few, it deletes them itself, and a node under
        pressure cannot wait for other requesters to clean up.
        """
        if parsed.participant in PRESSURE_REQUESTERS:
            return ()
        topic = topics.REQUEST.at(parsed.node, **parsed.names)
        if self.index.request(topic) is None:
            if self.index.count_requests(_request_key(parsed, request)) >= REQUESTS_OF_TARGET_MAX:
                return (
                    too_many("spec.target", REQUESTS_OF_TARGET_MAX + 1, REQUESTS_OF_TARGET_MAX),
                )
            if self.index.request_count >= REQUESTS_MAX:
                return (too_many("topic", REQUESTS_MAX + 1, REQUESTS_MAX),)
            if self.index.orphans.used > ORPHAN_BYTES_MAX:
                reason = "Evictions of deleted requests use too much memory; retry in a minute"
                return (Problem(field="$", reason=reason),)
        return _check_budget(self.index.budget, topic, _request_size(request), "requests")

    def _state(self, key: str) -> TargetState:
        return self._states.get(key) or TargetState()


def _check_budget(budget: ByteBudget, topic: str, size: int, noun: str) -> tuple[Problem, ...]:
    if budget.fits(topic, size):
        return ()
    reason = (
        f"no room for {size} more bytes: {noun} already use {budget.used} of the controller's"
        f" {budget.limit} bytes; shorten this message, or delete {noun} that are no longer needed"
    )
    return (Problem(field="$", reason=reason),)


def _request_size(request: EvictionRequest) -> int:
    """Measure a request without the fields that a withdrawal changes, so that one always fits."""
    spec = structs.replace(request.spec, intent="")
    return len(json.encode(structs.replace(request, spec=spec, epoch=0, rev=0)))


def _registration_size(registration: Registration) -> int:
    """Measure a registration without the fields that a reconnect changes."""
    return len(json.encode(structs.replace(registration, status="", epoch=0, connection=0)))


def _request_key(parsed: ParsedTopic[Any], request: EvictionRequest) -> str:
    """Return `node/namespace/name/uid` for the pod that a validated EvictionRequest targets."""
    pod = request.spec.target.pod or PodTarget()
    return str(target_key(parsed.node, parsed.names["namespace"], pod))

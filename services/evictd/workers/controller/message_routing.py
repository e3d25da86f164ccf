"""Route decoded messages to the targets that they affect.

The controller reconciles each target (one workload instance on one node) separately.
`MessageRouter` turns a message into inputs for those targets, using three in-memory indexes:

- `TargetIndex` maps request topics and Eviction names to targets.
- `ObservationCache` holds each node's pods. It notifies a target only if its pod changed or it is
  waiting for an observation, which keeps hundreds of targets cheap.
- `ResponderRegistry` holds each node's responder registrations.

A target's `key` is `node/namespace/name/uid`. A report is a responder's message about its progress
on one Eviction.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from msgspec import Struct

from evictd.bus.limits import ByteBudget
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.time import Now
from evictd.framework.decoder import DecodedMessage
from evictd.messages.observations import observation_problems
from evictd.messages.validation.fields import too_many
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import has_eviction_intent
from evictd.rules.eviction_requests.events import request_topic
from evictd.rules.eviction_requests.progress_report_merging import find_eviction
from evictd.rules.eviction_requests.request_sync import awaits_observation, is_settled
from evictd.rules.eviction_requests.responders import active_responder
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    NodeExpired,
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
from evictd.workers.controller.observation_cache import ObservationCache
from evictd.workers.controller.responder_registry import ResponderRegistry, measure_registration
from evictd.workers.controller.target_index import (
    TargetIndex,
    measure_request,
    parse_key,
    request_levels,
    target_key,
)
from evictd_schemas import (
    Eviction,
    EvictionRequest,
    Observation,
    PodTarget,
    Registration,
    RequestStatus,
    topics,
)
from evictd_schemas.topics import ParsedTopic

REQUESTS_MAX = 10_000
"""The most requests that one controller tracks. Only the evictor may exceed this limit."""
REQUESTS_OF_TARGET_MAX = 100
"""The most requests per target. Its Eviction lists them all and must fit in one message."""
SEARCHED_TARGETS_MAX = 200
"""The most targets searched for the request that a misaddressed withdrawal was meant for."""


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
            size_bytes = measure_registration(message)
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
        """Yield an input that fails each of these requests as `Unconfirmed`.

        After a loss of data, the controller cannot know whether their requesters have withdrawn
        them. The evictor's requests are exempt, because the evictor repeats those that it still
        needs.
        """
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
        """Return the other topics that a withdrawal may have been meant for.

        These topics have unfinished requests for a workload with the name of the withdrawal's
        target. `withdrawal` is None for a deletion, which names no target. A request then matches
        if its workload has the name in the deleted topic, or if it is from the same requester, who
        may have mistyped the topic.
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

        `recovered_key` is the target of an Eviction that the broker has from the previous run, and
        that is not indexed yet. Whether the responder may report depends on the inputs that are
        queued before the report, so that is checked only when the report is applied.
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
            if self.index.orphans.used > self.index.orphans.limit:
                reason = "Evictions of deleted requests use too much memory; retry in a minute"
                return (Problem(field="$", reason=reason),)
        return _check_budget(self.index.budget, topic, measure_request(request), "requests")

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


def _request_key(parsed: ParsedTopic[Any], request: EvictionRequest) -> str:
    """Return `node/namespace/name/uid` for the pod that a validated EvictionRequest targets."""
    pod = request.spec.target.pod or PodTarget()
    return str(target_key(parsed.node, parsed.names["namespace"], pod))

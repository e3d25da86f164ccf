"""Find the target that a request's topic or an Eviction's name belongs to.

A target is the workload instance that a request asks to evict. A `key` is its `TargetKey` as a
string. An orphan is an Eviction whose requests have all been deleted.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from msgspec import Struct, json

from evictd.bus.limits import ByteBudget
from evictd.core import structs
from evictd.rules.eviction_requests.events import request_topic
from evictd.rules.eviction_requests.metadata import next_number
from evictd.rules.eviction_requests.state import TargetState
from evictd_schemas import EvictionRequest, PodTarget, topics
from evictd_schemas.topics import ParsedTopic

TRACKED_REPORTS_MAX = 10_000
"""Report topics tracked for deletion with their Eviction. Further ones may stay on the broker."""
SHARED_NAME_BYTES = 240
"""Pod names that share this many leading bytes share one Eviction counter.

Eviction names are truncated to 253 bytes and lose trailing dashes and dots, so they could otherwise
collide.
"""
REQUEST_BYTES_MAX = 8 << 20
"""The total size of all requests. Evictions, events and the journal hold several copies of each."""
ORPHAN_BYTES_MAX = 16 << 20
"""The total size of the Evictions that are kept for a minute after their requests were deleted."""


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


class TargetIndex:
    """Maps request topics, Eviction names and nodes to the workloads being evicted."""

    def __init__(self) -> None:
        self._requests: dict[str, tuple[str, EvictionRequest]] = {}
        """By topic, the target's key and the request."""
        self.budget = ByteBudget(REQUEST_BYTES_MAX)
        self.orphans = ByteBudget(ORPHAN_BYTES_MAX)
        self._request_counts: Counter[str] = Counter()
        self._evictions: dict[tuple[str, str, str], str] = {}
        """The target's key, by an Eviction's node, namespace and name."""
        self._names_by_pod: dict[tuple[str, str, str], set[str]] = {}
        self._nodes: dict[str, set[str]] = {}
        """The keys of each node's targets."""
        self._reports: dict[str, set[str]] = {}
        """The topics of responders' reports, by their Eviction's topic."""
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
        self.budget.charge(topic, measure_request(request))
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
        parent_topic = topic.rsplit("/", 3)[0]  # without `/responders/DOMAIN/KEY`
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


def measure_request(request: EvictionRequest) -> int:
    """Measure a request without the fields that a withdrawal changes, so that one always fits."""
    spec = structs.replace(request.spec, intent="")
    return len(json.encode(structs.replace(request, spec=spec, epoch=0, rev=0)))

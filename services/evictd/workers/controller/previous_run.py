"""Compare what the controller's previous run left in the journal with what it left on the broker.

The controller commits a step before it publishes the result, so the journal is normally the newer
of the two. A full or slow disk, or a power failure, can reverse that. Each target's row therefore
has the controller's revision at its last step: an object on the broker that has a later revision
and other content comes from a step that the journal lacks.

A target is the workload instance that a request asks to evict, and its `key` is
`node/namespace/name/uid`. A revision is the `(epoch, rev)` that orders published messages.
"""

from collections.abc import Iterator, Mapping

from evictd.core.effects import without_revision
from evictd.core.protocol.constants import EVICTD
from evictd.rules.eviction_requests.clock_jumps import has_plausible_times
from evictd.rules.eviction_requests.events import request_topic
from evictd.rules.eviction_requests.metadata import next_number
from evictd.rules.eviction_requests.state import TargetState
from evictd.rules.eviction_requests.validation import eviction_problems
from evictd.workers.controller.rejected_requests import is_rejection
from evictd.workers.controller.target_index import TargetKey, parse_key, target_key
from evictd_schemas import Eviction, RequestStatus


class PreviousRun:
    """The journal's state of each target, and the broker's Evictions and request statuses."""

    def __init__(self, states: Mapping[str, TargetState]) -> None:
        self.states = dict(states)
        self.statuses: dict[str, RequestStatus] = {}
        """By request topic."""
        self.repeated_topics: set[str] = set()
        """The requests that the evictor has published or deleted since the start."""
        self._evictions: dict[str, dict[str, Eviction]] = {}
        self._keys: dict[tuple[str, str, str], str] = {}
        self._keys_by_uid: dict[str, str] = {}

    @property
    def keys(self) -> list[str]:
        """The targets that the journal or the broker knows."""
        return [*(self.states | self._evictions)]

    def add_eviction(self, node: str, eviction: Eviction) -> None:
        metadata = eviction.metadata
        pod = eviction.spec.target.pod
        problems = eviction_problems(EVICTD, eviction, None)
        if pod is None or any(problems) or not has_plausible_times(eviction):
            return  # A controller cannot have published this.

        key = str(target_key(node, metadata.namespace, pod))
        self._keys[node, metadata.namespace, metadata.name] = key
        self._keys_by_uid[metadata.uid] = key
        self._evictions.setdefault(key, {})[metadata.name] = eviction

    def take_evictions(self, key: str) -> tuple[Eviction, ...]:
        """Return and forget the broker's Evictions of a target."""
        return tuple(map(without_revision, self._evictions.pop(key, {}).values()))

    def key_of_eviction(self, node: str, namespace: str, name: str) -> str | None:
        return self._keys.get((node, namespace, name))

    def next_number(self, key: TargetKey) -> int:
        """Return the first `n` in `pod-<n>-<name>` that no Eviction on the broker has used."""
        wanted = (key.node, key.namespace)
        return next_number(
            key.name, (name for *scope, name in self._keys if tuple(scope) == wanted)
        )

    def find_status(self, topic: str, key: str) -> RequestStatus | None:
        """Return the broker's status of an accepted request for this target, if it has one."""
        status = self.statuses.get(topic)
        if status is None or is_rejection(status):
            return None

        eviction_uid = "" if status.eviction is None else status.eviction.uid
        # A topic can be reused for another target. An unknown Eviction counts as this target's.
        is_of_other_target = self._keys_by_uid.get(eviction_uid, key) != key
        return None if is_of_other_target else without_revision(status)

    def is_on_broker(self, key: str) -> bool:
        """Return whether the broker has any Eviction or status of a target in the journal."""
        return any(self._list_retained(key))

    def is_outdated(self, key: str) -> bool:
        """Return whether the broker has a later state of the target than the journal."""
        state = self.states.get(key)
        if state is None or state.revision is None:
            return False

        journaled = (*state.evictions, *(tracked.status for tracked in state.requests))
        return any(
            (item.epoch, item.rev) > state.revision and without_revision(item) not in journaled
            for item in self._list_retained(key)
        )

    def _list_retained(self, key: str) -> Iterator[Eviction | RequestStatus]:
        """Yield the broker's Evictions of a target, and its statuses of the journal's requests."""
        yield from self._evictions.get(key, {}).values()

        node = parse_key(key).node
        for tracked in self.states[key].requests:
            if (status := self.statuses.get(request_topic(node, tracked))) is not None:
                yield status

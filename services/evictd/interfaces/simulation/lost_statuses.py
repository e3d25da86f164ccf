"""Reconstruct final request statuses that are missing from a recording.

The send queue keeps only the newest message of a retained topic. If an eviction finishes before a
busy process sends anything, the broker receives only the deletion of the request's status. The
evictor in that process did see the status, so a replay needs it too. It can be rebuilt, because it
repeats the conditions of the finished Eviction.
"""

from collections.abc import Iterator, Sequence

from evictd.rules.eviction_manager.inputs import EvictionUpdate, RequestStatusUpdate
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_requests.conditions import is_eviction_finished, transition_time
from evictd.workers.evictor.inputs import EvictorInput
from evictd_schemas import Eviction, RequestStatus


class LostStatuses:
    """Follows one node's recorded Evictions and status deletions."""

    def __init__(self) -> None:
        self._deleted: set[str] = set()
        """Topics of open requests whose status was deleted."""
        self._finished: dict[str, Eviction] = {}
        """The finished Eviction of each open request, by the request's topic."""

    def infer(
        self, update: EvictorInput, requests: Sequence[TrackedRequest]
    ) -> Iterator[RequestStatusUpdate]:
        """Yield the final status and its deletion for each open request that must have had one."""
        match update:
            case RequestStatusUpdate(status=None):
                self._deleted.add(update.topic)
            case RequestStatusUpdate():
                self._deleted.discard(update.topic)
            case EvictionUpdate(eviction=Eviction() as eviction):
                if is_eviction_finished(eviction.status.conditions):
                    self._finished |= {
                        request.topic: eviction
                        for request in requests
                        if request.request.spec.target == eviction.spec.target
                    }
        open_topics = {request.topic for request in requests}
        self._deleted &= open_topics
        self._finished = {key: item for key, item in self._finished.items() if key in open_topics}
        for topic in sorted(self._deleted & self._finished.keys()):
            yield RequestStatusUpdate(topic=topic, status=_build_status(self._finished.pop(topic)))
            yield RequestStatusUpdate(topic=topic, status=None)


def _build_status(eviction: Eviction) -> RequestStatus:
    conditions = eviction.status.conditions
    ended = max(
        transition_time(conditions, item.type) for item in conditions if item.status == "True"
    )
    return RequestStatus(
        uid=eviction.metadata.uid,
        generation=1,
        observed_generation=1,
        creation_timestamp=eviction.metadata.creation_timestamp or ended,
        conditions=conditions,
        final_time=ended,
    )

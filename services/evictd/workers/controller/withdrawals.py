"""Remember withdrawn and deleted requests, so that an outdated copy cannot revive one.

The broker keeps such a copy if the withdrawal was not retained, and gets it back if it crashes
before saving its database. The records are in the journal, because a deleted request has no other
state.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from enum import StrEnum

from evictd.core import structs
from evictd.rules.eviction_requests.conditions import NEVER
from evictd_schemas import EvictionRequest, EvictionRequestSpec, Metadata, Target
from evictd_schemas.values.eviction import Intent

WITHDRAWALS_MAX = 1_000
"""Number of withdrawals remembered. The oldest is dropped first."""
_ANNOTATION = "retention"


class Retention(StrEnum):
    """Whether a withdrawal has replaced the request's retained message."""

    UNKNOWN = "unknown"
    MISSING = "missing"
    CONFIRMED = "confirmed"


class Withdrawals:
    """The latest withdrawals by request topic, each stored as a minimal withdrawn request.

    The `hold` callback saves a topic's record in the journal, or deletes it if given None.
    """

    def __init__(self, hold: Callable[[str, EvictionRequest | None], None]) -> None:
        self._hold = hold
        self._records: dict[str, EvictionRequest] = {}

    def __contains__(self, topic: object) -> bool:
        return topic in self._records

    def load(self, records: Mapping[str, object]) -> None:
        """Adopt the previous run's records from the journal."""
        requests = [
            (topic, item) for topic, item in records.items() if isinstance(item, EvictionRequest)
        ]
        requests.sort(key=lambda entry: entry[1].metadata.deletion_timestamp or NEVER)
        self._records = dict(requests)

    def add(self, topic: str, target: Target, time: datetime) -> None:
        """Record that the request on a topic has been withdrawn or deleted."""
        spec = EvictionRequestSpec(target=target, intent=Intent.WITHDRAWN)
        self._records.pop(topic, None)
        self._save(topic, EvictionRequest(spec=spec, metadata=Metadata(deletion_timestamp=time)))
        while len(self._records) > WITHDRAWALS_MAX:
            self.discard(next(iter(self._records)))

    def discard(self, topic: str) -> None:
        if self._records.pop(topic, None) is not None:
            self._hold(topic, None)

    def clear(self) -> None:
        for topic in tuple(self._records):
            self.discard(topic)

    def covers(self, topic: str, target: Target) -> bool:
        """Return whether a request for this target was withdrawn on the topic."""
        return topic in self._records and self._records[topic].spec.target == target

    def get_retention(self, topic: str) -> str:
        annotations = self._records[topic].metadata.annotations if topic in self._records else {}
        return annotations.get(_ANNOTATION, Retention.UNKNOWN)

    def set_retention(self, topic: str, retention: Retention) -> None:
        """Update the topic's record, if it has one."""
        if topic in self._records and self.get_retention(topic) != retention:
            record = self._records[topic]
            metadata = structs.replace(record.metadata, annotations={_ANNOTATION: retention})
            self._save(topic, structs.replace(record, metadata=metadata))

    def _save(self, topic: str, record: EvictionRequest) -> None:
        self._records[topic] = record
        self._hold(topic, record)

"""Give a status to each new request that is rejected, since its requester waits for one.

Such a request has no target, so it is not in the journal. Its status has the generation 0, and a
UID that is derived from its payload. That keeps the retained message rejected after a restart, even
if the reason, such as a limit, no longer applies.
"""

from collections.abc import Sequence
from uuid import NAMESPACE_URL, uuid5

from evictd.bus import Delivery
from evictd.core.effects import without_revision
from evictd.framework.publisher import Publisher
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.conditions import apply_conditions, failure
from evictd.rules.eviction_requests.events import EXPLANATION_LENGTH_MAX
from evictd.rules.eviction_requests.state import protocol_time
from evictd.system.clock import Clock
from evictd_schemas import RequestStatus
from evictd_schemas.values.eviction import ConditionReason

STATUSES_MAX = 1_000
KEPT_SECONDS = 60.0
"""At `STATUSES_MAX`, a flood's rejections get no status until the oldest status is this old."""


def is_rejection(status: RequestStatus) -> bool:
    return status.generation == 0


class RejectedRequests:
    """Publishes and deletes the statuses of rejected requests."""

    def __init__(self, publisher: Publisher, clock: Clock) -> None:
        self._publisher = publisher
        self._clock = clock
        self._boot_seconds: dict[str, float] = {}
        """By request topic, when its status was published, oldest first."""

    def __contains__(self, topic: str) -> bool:
        return topic in self._boot_seconds

    def reject(self, delivery: Delivery, problems: Sequence[Problem]) -> None:
        """Publish a final status that lists the request's problems."""
        time = protocol_time(self._clock.now())
        message = "; ".join(f"{problem.field}: {problem.reason}" for problem in problems)
        desired = failure(ConditionReason.INVALID, message[:EXPLANATION_LENGTH_MAX])
        conditions, _ = apply_conditions((), desired, time)

        status = RequestStatus(
            uid=_derive_uid(delivery),
            generation=0,
            observed_generation=0,
            creation_timestamp=time,
            conditions=conditions,
            final_time=time,
        )
        self._publish(delivery.topic, status)

    def keep_rejected(self, delivery: Delivery, retained_status: RequestStatus | None) -> bool:
        """Return whether this retained request was rejected earlier, and keep its status if so."""
        status = self._publisher.published.get(f"{delivery.topic}/status", retained_status)
        if not isinstance(status, RequestStatus) or status.uid != _derive_uid(delivery):
            return False
        self._publish(delivery.topic, without_revision(status))
        return True

    def discard(self, topic: str) -> None:
        """Delete a topic's status, if it is that of a rejected request."""
        if self._boot_seconds.pop(topic, None) is not None:
            self._publisher.retract(f"{topic}/status")

    def _publish(self, topic: str, status: RequestStatus) -> None:
        now_seconds = self._clock.now().boot_seconds
        if topic not in self and len(self._boot_seconds) >= STATUSES_MAX:
            oldest, since = next(iter(self._boot_seconds.items()))
            if now_seconds - since < KEPT_SECONDS:
                return
            self.discard(oldest)

        self._boot_seconds.setdefault(topic, now_seconds)
        self._publisher.publish(f"{topic}/status", status)


def _derive_uid(delivery: Delivery) -> str:
    return str(uuid5(NAMESPACE_URL, delivery.topic.encode() + b"\0" + delivery.payload))

"""Publish rate-limited `MessageIgnored` events that explain why an MQTT message had no effect.

Such an event is called a notice. Its `cause` is a short code, such as `UnknownField`.
"""

from collections.abc import Iterable
from itertools import islice

from evictd.core import structs
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.system.clock import Clock
from evictd_schemas.events.workers import MessageIgnored
from evictd_schemas.topics import ROOT, Role, segment_problem
from evictd_schemas.values.events import IgnoreCause

WINDOW_SECONDS = 60.0
NOTICES_PER_WINDOW_MAX = 20
"""The limit for one node, so that a noisy sender does not silence the answers to others."""
TOTAL_PER_WINDOW_MAX = 60
TEXT_CHARACTERS_MAX = 2_000
EXPLANATIONS_MAX = 20


class Notices:
    """Publishes a worker's `MessageIgnored` events, at most one per topic and cause each minute."""

    def __init__(self, node: str, role: Role, publisher: Publisher, clock: Clock) -> None:
        self._node = node
        self._role = role
        self._publisher = publisher
        self._clock = clock
        self._expiry: dict[tuple[str, str], float] = {}
        """By topic and cause, the boot time until which its last notice counts for the limits."""

    def reserve(self, topic: str, cause: str) -> bool:
        """Return whether the rate limit allows another event, and count it if so."""
        now_seconds = self._clock.now().boot_seconds
        self._expiry = {key: end for key, end in self._expiry.items() if end > now_seconds}
        if (topic, cause) in self._expiry or self._is_exhausted(topic):
            return False
        self._expiry[topic, cause] = now_seconds + WINDOW_SECONDS
        return True

    def _is_exhausted(self, topic: str) -> bool:
        if len(self._expiry) >= TOTAL_PER_WINDOW_MAX:
            return True
        prefix = "/".join(topic.split("/")[:3]) + "/"  # `evictd/v1/NODE/`
        return sum(other.startswith(prefix) for other, _ in self._expiry) >= NOTICES_PER_WINDOW_MAX

    def publish_all(self, topic: str, cause: IgnoreCause, explanations: Iterable[str]) -> None:
        """Publish one event for the ignored parts of a message, if it has any."""
        if text := "; ".join(islice(explanations, EXPLANATIONS_MAX)):
            self.publish(topic, cause, text, variant=text)

    def publish(
        self, topic: str, cause: IgnoreCause, explanation: str, *, variant: str = ""
    ) -> None:
        """Publish a rate-limited `MessageIgnored` event explaining why a message had no effect.

        The event goes to the node named in `topic`, where the sender is likely to be subscribed.
        Each `variant` of a cause has its own limit, so that a sender's next mistake is answered.
        """
        topic = topic[:TEXT_CHARACTERS_MAX]
        if not self.reserve(topic, cause + variant[:TEXT_CHARACTERS_MAX]):
            return
        explanation = explanation[:TEXT_CHARACTERS_MAX]
        if self._is_exhausted(topic):
            explanation += " (further warnings are dropped for up to a minute)"
        levels = topic.split("/")
        has_node = len(levels) > 3 and segment_problem(levels[2]) is None
        time = self._clock.now().utc
        effect = emit(
            MessageIgnored(message=f"{topic}: {explanation}", topic=topic, cause=cause),
            node=levels[2] if has_node else self._node,
            worker=self._role,
            time=time,
            about=topic,
            transition=f"{cause}{variant} {time}",
        )
        # The publisher keeps a counter per source, so arbitrary node names must not become sources.
        source = f"{ROOT}/{self._node}/{self._role}"
        self._publisher.emit(effect.topic, structs.replace(effect.event, source=source))

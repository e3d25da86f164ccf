"""The protocol for one target, as if each message were handled before the next one arrives."""

from dataclasses import dataclass, field

from evictd_schemas.values.eviction import DEFAULT_RESPONDER


@dataclass
class ModelEviction:
    """`activated` lists the responders so far, the Active one last."""

    activated: list = field(default_factory=list)
    is_committed: bool = False
    is_canceled: bool = False


class SequentialModel:
    """Predicts the Evictions of a running pod from its Soft requests and custom reports."""

    def __init__(self, responders):
        self.evictions = []
        self._chain = [*responders, DEFAULT_RESPONDER]
        self._standing = set()

    @property
    def running(self):
        return next((item for item in self.evictions if not item.is_canceled), None)

    def request(self, topic):
        self._standing.add(topic)
        if self.running is None:
            self.evictions.append(ModelEviction(activated=self._chain[:1]))

    def withdraw(self, topic):
        self._standing.discard(topic)
        if self.running is not None and not (self._standing or self.running.is_committed):
            self.running.is_canceled = True

    def report(self, number, responder, *, completes, commits):
        """Apply a report on the Eviction with this index, if its responder is Active."""
        eviction = self.evictions[number] if number < len(self.evictions) else None
        if eviction is None or eviction.is_canceled or eviction.activated[-1] != responder:
            return

        eviction.is_committed |= commits
        if completes:
            eviction.activated = self._chain[: len(eviction.activated) + 1]

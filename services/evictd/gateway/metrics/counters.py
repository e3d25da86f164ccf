"""Count a node's events, and measure how quickly it reacts to resource pressure."""

from collections import Counter
from collections.abc import Iterator
from datetime import datetime

from evictd.evictor.reporting.decision import Action
from evictd.gateway.metrics.gauges import Sample
from evictd_schemas import Decision, Event

COUNTERS = {
    "evictions_total": "Finished evictions by outcome and cause.",
    "restores_total": "Stopped workloads that were started again.",
    "oom_kills_total": "Samples in which the kernel OOM killer had killed a process.",
}
OUTCOMES = {
    "Evicted": "evicted",
    "ProcessEvicted": "process_evicted",
    "EvictionFailed": "failed",
    "EvictionCanceled": "canceled",
    "DryRunFinished": "dry_run",
}
OOM_KILLED = "oom_killed"


class EventCounts:
    """Every series exists from the start, because `increase` cannot see a series' first value."""

    def __init__(self) -> None:
        self._evictions: Counter[tuple[str, str]] = Counter()
        self._restores = self._oom_kills = 0

    def add(self, event: Event) -> None:
        reason = str(event.data.get("reason"))
        if reason in OUTCOMES:
            outcome = OOM_KILLED if event.data.get("oomKilled") else OUTCOMES[reason]
            self._evictions[outcome, "pressure" if event.data.get("signal") else "request"] += 1
        self._restores += reason == "Restored"
        self._oom_kills += reason == "SystemOOM"

    def read(self) -> Iterator[Sample]:
        for outcome in (*OUTCOMES.values(), OOM_KILLED):
            for cause in ("pressure", "request"):
                labels = {"outcome": outcome, "cause": cause}
                yield "evictions_total", labels, self._evictions[outcome, cause]
        yield "restores_total", {}, self._restores
        yield "oom_kills_total", {}, self._oom_kills


class ReactionTimer:
    """Measures from the sample that triggered an eviction to the activation of its first responder.

    Both times come from the node's clock. They arrive from different workers, in either order.
    """

    def __init__(self) -> None:
        self._sampled: dict[str, datetime] = {}
        """The time of the triggering sample for each request in the latest `Evict` decision."""
        self._requested: Event | None = None
        self._activated: datetime | None = None

    def add(self, message: Decision | Event) -> float | None:
        """Return the reaction time in seconds if this message completes a measurement."""
        if isinstance(message, Decision):
            if message.action == Action.EVICT and message.signal in message.judged:
                sampled = message.judged[message.signal]
                self._sampled = {name.split("/")[-1]: sampled for name in message.eviction_requests}
        elif message.data.get("reason") == "EvictionRequested" and message.data.get("signal"):
            self._requested, self._activated = message, None
        elif self._is_activation(message):
            self._activated = self._activated or message.time
        if self._requested is None or self._activated is None:
            return None
        start = self._sampled.get(str(self._requested.data.get("request")))
        if start is None or start > self._activated:
            return None
        self._sampled, self._requested = {}, None
        return (self._activated - start).total_seconds()

    def _is_activation(self, event: Event) -> bool:
        return (
            self._requested is not None
            and event.subject == self._requested.subject
            and event.data.get("reason") == "ResponderActive"
        )

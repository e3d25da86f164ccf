"""Count a node's events, and measure how quickly it reacts to resource pressure."""

from collections import Counter
from collections.abc import Iterator
from datetime import datetime

from evictd.interfaces.gateway.metrics.gauges import Sample
from evictd_schemas import Decision, Event
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import DEFINITIONS, SignalEvent
from evictd_schemas.events.evictions import Evicted, EvictionRequested, ResponderActive
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.restores import Restored
from evictd_schemas.values.decision import Action

COUNTERS = {
    "evictions_total": "Finished evictions by outcome and cause.",
    "restores_total": "Stopped workloads that were started again.",
    "oom_kills_total": "Samples in which the kernel OOM killer had killed a process.",
}
OUTCOMES = tuple(item.metric_outcome for item in DEFINITIONS.values() if item.metric_outcome)
OOM_KILLED = "oom_killed"


class EventCounts:
    """One node's event counters.

    Every series is exported from the start, even at 0, because Prometheus's `increase` would
    otherwise miss its first event.
    """

    def __init__(self) -> None:
        self._evictions: Counter[tuple[str, str]] = Counter()
        self._restores = self._oom_kills = 0

    def add(self, event: Event) -> None:
        data = read_data(event)
        if outcome := data.metric_outcome:
            outcome = OOM_KILLED if isinstance(data, Evicted) and data.oom_killed else outcome
            is_pressure = isinstance(data, SignalEvent) and data.signal
            self._evictions[outcome, "pressure" if is_pressure else "request"] += 1
        self._restores += isinstance(data, Restored)
        self._oom_kills += isinstance(data, SystemOOM)

    def read(self) -> Iterator[Sample]:
        for outcome in (*OUTCOMES, OOM_KILLED):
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
        self._request: str | None = None
        """The name of the latest request for pressure, whose target is `_subject`."""
        self._subject: str | None = None
        self._activated: datetime | None = None

    def add(self, message: Decision | Event) -> float | None:
        """Return the reaction time in seconds if this message completes a measurement."""
        if isinstance(message, Decision):
            if message.action == Action.EVICT and message.signal in message.evaluated:
                sampled = message.evaluated[message.signal]
                self._sampled = {name.split("/")[-1]: sampled for name in message.eviction_requests}
        else:
            self._add_event(message)
        if self._request is None or self._activated is None:
            return None
        start = self._sampled.get(self._request)
        if start is None or start > self._activated:
            return None
        self._sampled, self._request = {}, None
        return (self._activated - start).total_seconds()

    def _add_event(self, event: Event) -> None:
        match read_data(event):
            case EvictionRequested(request=request, signal=signal) if signal:
                self._request, self._subject, self._activated = request, event.subject, None
            case ResponderActive() if self._request is not None and event.subject == self._subject:
                self._activated = self._activated or event.time

"""The reaction time is measured once per eviction, whichever worker's message arrives first."""

from datetime import UTC, datetime, timedelta

import pytest

from evictd.interfaces.gateway.metrics.counters import ReactionTimer
from evictd_schemas import Decision, Event

SAMPLED = datetime(2026, 1, 1, tzinfo=UTC)
SIGNAL = "memory.available"
DECISION = Decision(
    node="a",
    time=SAMPLED,
    sequence=1,
    mode="act",
    action="Evict",
    reason="",
    signal=SIGNAL,
    evaluated={SIGNAL: SAMPLED},
    eviction_requests=("evictd.io/node-pressure/shop/web-1",),
)


def event(reason, seconds, subject="shop/web", **data):
    time = SAMPLED + timedelta(seconds=seconds)
    return Event(
        id="", source="", type="", time=time, subject=subject, data={"reason": reason, **data}
    )


@pytest.mark.parametrize("position", range(6))
def test_only_the_first_responder_of_the_pressure_eviction_counts(position):
    messages = [
        event("EvictionRequested", 0.01, request="web-1", signal=SIGNAL),
        event("EvictionRequested", 0.02, "shop/db", request="manual", signal=None),
        event("ResponderActive", 0.03, "shop/db"),
        event("ResponderActive", 0.04),
        event("ResponderActive", 30),
    ]
    messages.insert(position, DECISION)
    results = map(ReactionTimer().add, [*messages, DECISION])
    assert [seconds for seconds in results if seconds is not None] == [0.04]

"""Silent and disconnected nodes are Unknown in every view."""

from datetime import datetime, timedelta

import pytest
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus, ago

from evictd.client import Cache
from evictd.config import rules_of
from evictd.interfaces.problems import assess_health, find_problems
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.resources.nodes import list_conditions, list_node_names, list_nodes
from evictd.interfaces.views.status import build_status
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration


def build_bus(interval_seconds: float | None = 10, **workers: str) -> FakeBus:
    bus = FakeBus()
    bus.publish(
        topics.OBSERVATION,
        {"node": NODE, "time": ago(0), "signals": {}, "intervalSeconds": interval_seconds},
    )
    bus.publish_pressure("False")
    for name, status in workers.items():
        bus.publish(topics.WORKER, {"worker": name, "status": status}, worker=name)
    return bus


def assess(bus: FakeBus, now: datetime) -> str:
    return assess_health(find_problems(read_node_state(bus.cache, NODE, now))).health


@pytest.mark.parametrize(
    ("workers", "health"),
    [
        ({"all": "lost"}, "Unknown"),
        ({"all": "disconnected", "gateway": "ready"}, "Unknown"),
        ({"collector": "ready", "evaluator": "lost"}, "Unknown"),
        ({"collector": "ready", "responder": "lost"}, "Degraded"),
        ({"collector": "ready"}, "Degraded"),
        ({"collector": "ready", "responder": "ready"}, "Healthy"),
        ({"all": "ready", "collector": "disconnected", "gateway": "disconnected"}, "Healthy"),
        ({"all": "ready", "gateway": "lost"}, "Degraded"),
    ],
)
def test_worker_statuses(workers: dict[str, str], health: str) -> None:
    assert assess(build_bus(**workers), NOW) == health


@pytest.mark.parametrize(
    ("interval", "age", "is_silent"),
    [(10, 29, False), (10, 31, True), (0.1, 5, False), (None, 9999, False)],
)
def test_old_retained_observation(interval: float | None, age: float, is_silent: bool) -> None:
    router, now = build_bus(interval, all="ready").router, NOW + timedelta(seconds=age)
    router.attach(cache := Cache(router))
    status = build_status(
        cache, rules_of(Configuration(), NODE), read_node_state(cache, NODE, now), now
    )
    assert (bool(status.unreachable), status.known) == (is_silent, not is_silent)
    rows = (*list_nodes(cache, now), *list_conditions(cache, now))
    assert {"Unknown" in row.cells for row in rows} == {is_silent}


def test_live_observation_is_fresh_whatever_the_clocks_say() -> None:
    assert assess(build_bus(), NOW + timedelta(hours=1)) == "Healthy"


def test_host_with_only_a_gateway_is_not_a_node() -> None:
    bus = FakeBus()
    bus.publish(topics.WORKER, {"worker": "gateway", "status": "ready"}, worker="gateway")
    assert list_node_names(bus.cache) == []

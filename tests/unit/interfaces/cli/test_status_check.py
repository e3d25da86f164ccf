"""What `evictd status --check` reports after workers have been killed or have stalled."""

import json
from unittest.mock import AsyncMock

import pytest
from tests.unit.interfaces.views.bus import NODE, FakeBus, ago

from evictd.interfaces.cli import status
from evictd_schemas import topics

DEMO = "demo-t"


@pytest.fixture
def bus(monkeypatch):
    """Has a healthy local node and a healthy demo node."""
    bus = FakeBus()
    bus.observe()
    bus.publish_pressure("False")
    bus.observe(node=DEMO)
    condition = {"type": "MemoryPressure", "status": "False", "reason": "", "message": ""}
    conditions = [{**condition, "lastTransitionTime": ago(300)}]
    pressure = {"node": DEMO, "time": ago(10), "sequence": 1, "thresholds": []}
    bus.publish(topics.PRESSURE, {**pressure, "conditions": conditions}, node=DEMO)
    monkeypatch.setattr(status, "_fetch_messages", AsyncMock(return_value=bus.cache))
    return bus


def publish_workers(bus, **statuses):
    for worker, presence in statuses.items():
        message = {"worker": worker, "status": presence, "serves": [NODE, "demo-*"]}
        bus.publish(topics.WORKER, message, worker=worker)


def test_killed_process_is_one_problem(offline_run, host_root, bus):
    publish_workers(bus, all="lost")
    for name in ("collector.alive", "collector.lock", "evictor.alive", "evictor.lock"):
        (host_root / "run" / name).touch()

    result = offline_run("status", "--check", "-o", "json")

    (problem,) = json.loads(result.stdout)["problems"]
    assert (result.exit_code, problem["code"]) == (5, "NodeUnknown")
    assert problem["detail"] == (
        "evictd is not connected to the broker; "
        "collector, evictor have exited without shutting down"
    )


@pytest.mark.parametrize(
    ("workers", "exit_code"),
    [
        ({"all": "ready"}, 0),
        ({"all": "lost"}, 5),
        ({"all": "disconnected"}, 5),
        ({"all": "lost", "evaluator": "ready", "evictor": "ready", "controller": "ready"}, 0),
        ({"evaluator": "ready", "evictor": "ready", "controller": "lost"}, 1),
    ],
)
def test_served_node_depends_on_the_serving_workers(offline_run, bus, workers, exit_code):
    publish_workers(bus, **workers)
    result = offline_run("status", "--check", "--node", DEMO)
    assert result.exit_code == exit_code
    assert ("is not connected to the broker" in result.output) is bool(exit_code)


def test_served_node_is_unknown_while_a_local_worker_stalls(offline_run, host_root, bus):
    publish_workers(bus, all="ready")
    (host_root / "run" / "evictor.alive").write_text("-1000\n")
    result = offline_run("status", "--check", "--node", DEMO)
    assert result.exit_code == 5
    assert "evictor has written no heartbeat" in result.stderr


@pytest.mark.parametrize(("presence", "exit_code"), [("ready", 0), ("lost", 5)])
def test_node_with_its_own_collector_depends_on_a_remote_evaluator(
    offline_run, bus, presence, exit_code
):
    publish_workers(bus, evaluator=presence, evictor="ready", controller="ready")
    for worker in ("collector", "responder"):
        message = {"node": DEMO, "worker": worker, "status": "ready"}
        bus.publish(topics.WORKER, message, node=DEMO, worker=worker)

    assert offline_run("status", "--check", "--node", DEMO).exit_code == exit_code

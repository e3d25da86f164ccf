"""Which jobs are admitted, and when a node's published state is too old to decide."""

from datetime import timedelta

import pytest
from msgspec import structs
from tests.unit.interfaces.views.bus import MIB, NODE, NOW, FakeBus, ago

from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.predictions.admission import (
    Admission,
    decide_admission,
    explain_outdated,
)
from evictd_schemas import Layout, Observation, SignalReading, topics
from evictd_schemas.configuration import Configuration, Signals

THRESHOLDS = Signals(memory_available="500Mi", nodefs_available="10%", pid_available="10%")


def decide(
    request: int,
    memory: int | None = 2000,
    *,
    disk: int = 50,
    pids: int = 50,
    thresholds: Signals = THRESHOLDS,
    was_low: bool = False,
) -> Admission:
    """Decide on a 4000Mi node. `request` and `memory` are in MiB, the others in percent."""
    signals = {
        "nodefs.available": SignalReading(available=disk, capacity=100),
        "pid.available": SignalReading(available=pids, capacity=100),
    }
    if memory is not None:
        signals["memory.available"] = SignalReading(available=memory * MIB, capacity=4000 * MIB)
    observation = Observation(node=NODE, time=NOW, signals=signals, layout=Layout())
    configuration = Configuration(profile="kubelet", eviction_hard=thresholds)
    snapshot = build_snapshot(configuration, observation)
    update = snapshot.update
    if was_low:
        first, *others = update.pressure.conditions
        conditions = (structs.replace(first, status="True"), *others)
        update = structs.replace(
            update, pressure=structs.replace(update.pressure, conditions=conditions)
        )
    return decide_admission(snapshot.rules, update, request * MIB, "bus")


@pytest.mark.parametrize(
    ("request_mib", "state", "reason"),
    [
        (0, {}, ""),
        (1400, {}, ""),
        (1460, {}, "InsufficientMemory"),
        (4001, {"disk": 5}, "ExceedsCapacity"),
        (0, {"memory": 400}, "MemoryPressure"),
        (1, {"memory": 400}, "InsufficientMemory"),
        (0, {"was_low": True}, "MemoryPressure"),
        (100, {"was_low": True}, ""),
        (100, {"was_low": True, "disk": 5}, "DiskPressure"),
        (0, {"disk": 5}, "DiskPressure"),
        (100, {"pids": 5}, "PIDPressure"),
        (0, {"memory": None}, "Unknown"),
    ],
)
def test_reason(request_mib: int, state: dict[str, int], reason: str) -> None:
    admission = decide(request_mib, **state)  # type: ignore[arg-type]
    assert (admission.admitted, admission.reason) == (not reason, reason)


def test_refusal_gives_the_amounts() -> None:
    assert decide(600, 1000).message == "the job needs 600Mi, but memory headroom is 450Mi"
    assert decide(0, 400).message.startswith("the node has MemoryPressure: memory.available is 400")


def test_request_must_fit_without_a_memory_threshold() -> None:
    thresholds = Signals(nodefs_available="10%")
    assert decide(2000, thresholds=thresholds).admitted
    assert not decide(2001, thresholds=thresholds).admitted


@pytest.mark.parametrize(
    ("status", "observed", "now", "problem"),
    [
        ("False", 10, 0, ""),
        (None, 10, 0, f"node {NODE} has not reported its pressure"),
        ("Unknown", 10, 0, "MemoryPressure is unknown"),
        ("False", -60, 60, "the evaluator has stopped"),
    ],
)
def test_outdated_state_is_not_used(
    status: str | None, observed: int, now: int, problem: str
) -> None:
    bus = FakeBus()
    message = {"node": NODE, "time": ago(observed), "signals": {}, "intervalSeconds": 10}
    bus.publish(topics.OBSERVATION, message)
    if status is not None:
        bus.publish_pressure(status)
    found = explain_outdated(bus.cache, NODE, NOW + timedelta(seconds=now))
    assert found.startswith(problem)
    assert bool(found) is bool(problem)

"""Evictions from observation to `Evicted` event, with the real workers on virtual time."""

import anyio
import pytest
from tests.simulation.harness import NODE, Harness
from tests.simulation.shop import rules_of, shop

from evictd.interfaces.simulation.node import BUILDERS
from evictd_schemas import Decision, Pressure, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


async def test_hard_threshold_evicts_one_workload() -> None:
    """The pressure condition stays set for the transition period after the eviction."""
    machine = shop()
    machine.workloads[1].restore = "manual"
    hog = machine.workloads[1].reference
    harness = Harness(machine, rules_of())
    async with harness.running():
        await anyio.sleep(15)
        assert machine.killed == [hog]
        assert harness.event_log.reasons(Role.CONTROLLER).count("Evicted") == 1
        assert harness.event_log.reasons(Role.EVICTOR) == ["EvictionThresholdMet"]
        pressure = harness.retained(topics.PRESSURE.at(NODE), Pressure)
        assert pressure.conditions[0].status == "True"
        await anyio.sleep(90)
        pressure = harness.retained(topics.PRESSURE.at(NODE), Pressure)
        assert pressure.conditions[0].status == "False"
        assert machine.killed == [hog]
        assert harness.event_log.reasons(Role.EVALUATOR) == [
            "NodeHasInsufficientMemory",
            "NodeHasSufficientMemory",
        ]


async def test_decision_ranks_all_workloads_in_observe_mode() -> None:
    harness = Harness(shop(), rules_of(Mode.OBSERVE))
    async with harness.running():
        await anyio.sleep(15)
        decision = harness.retained(topics.DECISION.at(NODE), Decision)
        assert [(row.pod.name, row.verdict) for row in decision.ranking] == [
            ("hog", "Victim"),
            ("proxy", "Critical"),
            ("web", "Candidate"),
        ]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_nothing_is_stopped_unless_the_mode_is_act(mode: Mode) -> None:
    harness = Harness(shop(), rules_of(mode))
    async with harness.running():
        await anyio.sleep(120)
        assert harness.machine.killed == []
        assert "Evicted" not in harness.event_log.reasons(Role.CONTROLLER)


@pytest.mark.parametrize("role", list(BUILDERS))
async def test_eviction_completes_once_after_worker_restart(
    role: Role,
) -> None:
    """The worker is cancelled 0.05 s after the threshold breach and restarts from its journal."""
    machine = shop()
    machine.workloads[1].stop_seconds = 0.9
    machine.workloads[1].restore = "manual"
    hog = machine.workloads[1].reference
    harness = Harness(machine, rules_of())
    async with harness.running_with_restart(role, 0.05):
        await anyio.sleep(120)
    assert machine.killed == [hog]
    assert harness.event_log.reasons(Role.CONTROLLER).count("Evicted") == 1

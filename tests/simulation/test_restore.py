"""Restoring evicted workloads, with the real workers on virtual time."""

from datetime import datetime
from itertools import pairwise
from pathlib import Path

import anyio
import msgspec
import pytest
from tests.simulation.harness import NODE, EventLog, Harness
from tests.simulation.shop import rules_of, shop

from evictd.bus import Router
from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.node import SimulatedMachine, growing
from evictd.interfaces.simulation.runner import run_scenario
from evictd_schemas import Decision, OperatorCommand, Stopped, topics
from evictd_schemas.topics import Role

pytestmark = pytest.mark.looptime

HOG = topics.STOPPED.at(NODE, namespace="shop", name="hog")
ORDER = topics.ORDER.at(NODE, name="restore")
COMMAND_TOPIC = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="ann", name="mine")


def spike() -> SimulatedMachine:
    """Build a host that the hog fills in 20 s, and on which it can later be restored.

    The proxy frees enough memory after 30 s, and the hog's second instance stays small.
    """
    machine = shop()
    hog, proxy = machine.workloads[1:]
    hog.memory = lambda seconds: min(3000, 1000 + 100 * seconds) if hog.instance == 1 else 1000
    proxy.memory = lambda seconds: 700 if seconds < 30 else 200
    return machine


def stopped_record(router: Router) -> Stopped | None:
    """Return the hog's retained Stopped record, if any."""
    payload = router.retained.get(HOG)
    return None if payload is None else msgspec.json.decode(payload, type=Stopped)


def time_of(event_log: EventLog, reason: str) -> datetime:
    """Return the time of the only event with this reason."""
    (event,) = event_log.events(f"/{reason}")
    return event.time


async def test_workload_is_restored_once_after_transition_period() -> None:
    machine = spike()
    harness = Harness(machine, rules_of())
    router = harness.router
    event_log = harness.event_log
    async with harness.running():
        await anyio.sleep(60)
        assert stopped_record(router) is not None
        await anyio.sleep(600)
        took = time_of(event_log, "Restored") - time_of(event_log, "Evicted")
        assert 59 <= took.total_seconds() <= 80
        assert machine.workloads[1].instance == 2
        assert not machine.workloads[1].stopped
        assert len(machine.killed) == 1
        assert stopped_record(router) is None
        assert ORDER not in router.retained
        assert event_log.reasons(Role.EVICTOR).count("Restored") == 1


async def test_leaking_workload_is_restored_with_growing_backoff() -> None:
    harness = Harness(shop(), rules_of())
    async with harness.running():
        await anyio.sleep(700)
    times = [event.time for event in harness.event_log.events("/Restored")]
    first, second, third = (later - earlier for earlier, later in pairwise(times[:4]))
    assert first < second < third


@pytest.mark.parametrize("name", ["restore-after-leak", "restore-despite-full-disk"])
def test_scenario_restores_without_operator_command(name: str) -> None:
    entries = run_scenario(load_scenario(Path(__file__).parent / "scenarios" / f"{name}.yaml"))
    decisions = [entry.decision for entry in entries if entry.decision is not None]
    assert any(
        stop.is_restored for item in decisions if not item.commands for stop in item.stop_histories
    )


@pytest.mark.parametrize("role", [Role.EVICTOR, Role.RESPONDER])
@pytest.mark.parametrize("after_seconds", [40, 79, 80.1])
async def test_workload_is_restored_once_despite_worker_restart(
    role: Role, after_seconds: float
) -> None:
    """The worker restarts before, during or after the restore."""
    machine = spike()
    harness = Harness(machine, rules_of())
    async with harness.running_with_restart(role, after_seconds):
        await anyio.sleep(180)
    assert machine.workloads[1].instance == 2
    assert len(machine.killed) == 1
    assert stopped_record(harness.router) is None
    assert ORDER not in harness.router.retained


async def test_manual_start_is_reported_and_not_repeated() -> None:
    machine = shop()
    harness = Harness(machine, rules_of())
    router = harness.router
    event_log = harness.event_log
    async with harness.running():
        await anyio.sleep(60)
        hog = machine.workloads[1]
        hog.memory = growing(100, 0, 100)
        assert (await machine.start("shop", "hog", "")).runs
        await anyio.sleep(120)
        assert stopped_record(router) is None
        assert hog.instance == 2
        assert event_log.reasons(Role.EVICTOR).count("Restored") == 1


async def test_repeated_evictions_back_off_restores() -> None:
    """Pressure occurs nine times in 30 minutes, but doubling restore delays limit the evictions."""
    machine = shop(1500)
    hog, proxy = machine.workloads[1:]
    proxy.memory = lambda seconds: 2100 if seconds % 200 < 20 else 300
    harness = Harness(machine, rules_of())
    event_log = harness.event_log
    async with harness.running():
        await anyio.sleep(1800)
    assert "EvictionLoop" in event_log.reasons(Role.EVICTOR)
    assert 4 <= len(machine.killed) <= 7
    assert event_log.reasons(Role.EVICTOR).count("Restored") == hog.instance - 1


def send_command(router: Router, verb: str | None, target: str | None = "shop/hog") -> None:
    """Publish an operator command, or clear it if `verb` is None."""
    payload = (
        b"" if verb is None else msgspec.json.encode(OperatorCommand(verb=verb, target=target))
    )
    router.publish(COMMAND_TOPIC, payload, retain=True)


def decision(router: Router) -> Decision:
    """Return the retained Decision."""
    return msgspec.json.decode(router.retained[topics.DECISION.at(NODE)], type=Decision)


async def test_restore_command_overrides_restore_never() -> None:
    machine = spike()
    machine.workloads[1].restore = "never"
    harness = Harness(machine, rules_of())
    router = harness.router
    event_log = harness.event_log
    async with harness.running():
        await anyio.sleep(200)
        assert stopped_record(router) is not None
        (absent,) = decision(router).pending_restores
        assert absent.why == "manual restore required (restore: never)"
        send_command(router, "Restore")
        await anyio.sleep(10)
        assert stopped_record(router) is None
        assert machine.workloads[1].instance == 2
        (answer,) = decision(router).commands
        assert (answer.state, answer.command) == ("Done", "acme.io/ann/mine")
        assert event_log.reasons(Role.EVICTOR).count("WishAnswered") == 2


async def test_node_hold_delays_restore_until_released() -> None:
    machine = spike()
    harness = Harness(machine, rules_of())
    router = harness.router
    async with harness.running():
        await anyio.sleep(50)
        send_command(router, "Hold", None)
        await anyio.sleep(600)
        assert stopped_record(router) is not None
        assert decision(router).pending_restores[0].why == "held until released"
        send_command(router, None)
        await anyio.sleep(10)
        assert stopped_record(router) is None


@pytest.mark.parametrize("gap_seconds", [0.0, 0.1, 5.0])
async def test_forgotten_workload_stays_stopped_after_worker_restarts(gap_seconds: float) -> None:
    """Both workers restart just after the command, while the journal has the Stopped record."""
    machine = spike()
    harness = Harness(machine, rules_of())
    restarted = (Role.EVICTOR, Role.RESPONDER)
    async with harness.running(*restarted) as tasks:
        with anyio.move_on_after(60):
            async with anyio.create_task_group() as first_run:
                for role in restarted:
                    first_run.start_soon(harness.run_worker, role)
                await anyio.sleep(60 - gap_seconds)
                send_command(harness.router, "Forget")
        for role in reversed(restarted):
            tasks.start_soon(harness.run_worker, role)
        await anyio.sleep(600)
    assert machine.workloads[1].instance == 1
    assert stopped_record(harness.router) is None
    assert topics.ORDER.at(NODE, name="forget") not in harness.router.retained

"""The restart and webhook actions and group evictions, with the real workers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import anyio
import msgspec
import pytest
from tests.simulation.harness import NODE, EventLog, Harness

from evictd.bus import Router
from evictd.core.compiled_config import HOST, Rules
from evictd.core.signals.quantities import MIB
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.interfaces.simulation.demo import DrainResponder
from evictd.interfaces.simulation.node import SimulatedMachine, SimulatedWorkload, stepping
from evictd_schemas import Decision, DeclaredResponder, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Candidates
from evictd_schemas.values.decision import Mode as NodeMode

HOOK = "acme.io/hook"
GROWS_AT_SECONDS = 20.0
pytestmark = pytest.mark.looptime


def machine_of(*workloads: SimulatedWorkload) -> SimulatedMachine:
    """Build a 4 GiB host running the workloads."""
    return SimulatedMachine(
        node=NODE, memory_mib=4096, interval_seconds=1, workloads=list(workloads)
    )


def workload(name: str, then_mib: int, **fields: Any) -> SimulatedWorkload:
    """Build a workload that grows from 100 MiB to `then_mib` at `GROWS_AT_SECONDS`."""
    return SimulatedWorkload(
        namespace="shop",
        name=name,
        memory=stepping(100, GROWS_AT_SECONDS, then_mib),
        **fields,
    )


def rules_of(grace_seconds: float) -> Rules:
    """Build rules with one 1000 MiB threshold, which is hard if `grace_seconds` is 0."""
    threshold = Threshold(
        signal="memory.available",
        value=Amount(quantity=1000 * MIB, text="1000Mi"),
        grace_seconds=grace_seconds,
    )
    return Rules(
        node=NODE,
        mode=NodeMode.ACT,
        profile=msgspec.structs.replace(HOST, warns_before_first_act=False),
        candidates=Candidates.ALL,
        thresholds=(threshold,),
        maximum_pod_grace_seconds=-1,
        transition_seconds=30,
    )


@asynccontextmanager
async def running(
    machine: SimulatedMachine, grace_seconds: float = 0, *, hook_stops: bool = False
) -> AsyncIterator[tuple[Router, EventLog]]:
    """Run all workers and a webhook responder, which stops the workload if `hook_stops` is set."""
    harness = Harness(machine, rules_of(grace_seconds))
    hook = DrainResponder(NODE, HOOK, harness.router, harness.clock, steps=2)
    async with harness.running() as tasks:
        tasks.start_soon(hook.run)
        if hook_stops:
            tasks.start_soon(_stop_externally, machine, harness.event_log)
        yield harness.router, harness.event_log


async def _stop_externally(machine: SimulatedMachine, event_log: EventLog) -> None:
    """Stop the workload shortly after the webhook responder reports completion."""
    while True:
        if "ResponderCompleted" in event_log.reasons(Role.CONTROLLER):
            await anyio.sleep(3)
            machine.workloads[0].stopped = True
            return
        await anyio.sleep(0.1)


async def test_restart_action_evicts_once_and_leaves_no_stopped_record() -> None:
    machine = machine_of(workload("leak", 3500, action="restart"))
    first = machine.workloads[0].reference
    async with running(machine) as (router, event_log):
        await anyio.sleep(GROWS_AT_SECONDS + 15)
        assert machine.killed == [first]
        assert not machine.workloads[0].stopped
        assert event_log.reasons(Role.CONTROLLER).count("Evicted") == 1
        messages = [event.data["message"] for event in event_log.events()]
        expected = "and memory ran low; shop/leak is being restarted"
        assert any(message.endswith(expected) for message in messages)
        assert not [topic for topic in router.retained if "/stopped/" in topic]


async def test_third_eviction_stops_instead_of_restarting() -> None:
    machine = machine_of(workload("leak", 3500, action="restart"))
    async with running(machine) as (_, event_log):
        await anyio.sleep(3 * GROWS_AT_SECONDS + 15)
        assert len(machine.killed) == 3
        assert machine.workloads[0].stopped
        assert event_log.reasons(Role.EVICTOR).count("EvictionLoop") == 1


async def test_webhook_action_leaves_the_stop_to_the_responder() -> None:
    """The eviction succeeds without a Stopped record, because evictd did not stop the workload."""
    hook = DeclaredResponder(name=HOOK, priority=10_000)
    machine = machine_of(workload("web", 3500, action="webhook", responders=(hook,)))
    async with running(machine, grace_seconds=5, hook_stops=True) as (router, event_log):
        await anyio.sleep(GROWS_AT_SECONDS + 30)
        assert machine.killed == []
        assert event_log.reasons(Role.CONTROLLER).count("Evicted") == 1
        assert not [topic for topic in router.retained if "/stopped/" in topic]


async def test_next_workload_is_evicted_if_webhook_does_not_stop_its_target() -> None:
    """The first eviction fails after 30 seconds."""
    hook = DeclaredResponder(name=HOOK, priority=10_000)
    machine = machine_of(
        workload("web", 2000, action="webhook", responders=(hook,)), workload("other", 1800)
    )
    async with running(machine, grace_seconds=5) as (router, _event_log):
        await anyio.sleep(GROWS_AT_SECONDS + 80)
        assert [pod.name for pod in machine.killed] == ["other"]
        decision = msgspec.json.decode(router.retained[topics.DECISION.at(NODE)], type=Decision)
        assert decision.action != "Evict"


async def test_hard_eviction_bypasses_webhook() -> None:
    """Hard evictions skip responders, so that host protection never depends on them."""
    hook = DeclaredResponder(name=HOOK, priority=10_000)
    machine = machine_of(workload("web", 3500, action="webhook", responders=(hook,)))
    async with running(machine) as (_, event_log):
        await anyio.sleep(GROWS_AT_SECONDS + 5)
        assert [pod.name for pod in machine.killed] == ["web"]
        assert event_log.reasons(Role.CONTROLLER).count("Evicted") == 1


async def test_group_is_stopped_and_restored_in_dependency_order() -> None:
    """The dependent stops first. Once both workloads fit, the dependency is restored first."""

    def spike(seconds: float) -> float:
        return 2400 if GROWS_AT_SECONDS <= seconds < 60 else 100

    machine = machine_of(
        workload("db", 400, group="app"),
        workload("web", 1000, group="app", depends_on=("shop/db",)),
        SimulatedWorkload(namespace="shop", name="vault", memory=spike, critical=True),
    )
    async with running(machine) as (_, event_log):
        await anyio.sleep(GROWS_AT_SECONDS + 10)
        assert [pod.name for pod in machine.killed] == ["web", "db"]
        assert event_log.reasons(Role.CONTROLLER).count("Evicted") == 2
        await anyio.sleep(120)
        restored = [event.subject for event in event_log.events("/Restored")]
        assert restored == ["shop/db", "shop/web"]

"""Disruption budgets block requests indefinitely, but do not block pressure evictions."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import msgspec
import pytest
from tests.simulation.harness import NODE, Harness

from evictd.bus import Router
from evictd.core.compiled_config import HOST, Budget, Portion, Rules
from evictd.core.signals.quantities import MIB
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.interfaces.simulation.node import (
    Curve,
    SimulatedMachine,
    SimulatedWorkload,
    steady,
    stepping,
)
from evictd_schemas import Decision, Eviction, PodReference, topics
from evictd_schemas.values.decision import Candidates, Mode

pytestmark = pytest.mark.looptime

RULES = Rules(
    node=NODE,
    mode=Mode.ACT,
    profile=msgspec.structs.replace(HOST, warns_before_first_act=False),
    candidates=Candidates.ALL,
    maximum_pod_grace_seconds=-1,
    thresholds=(
        Threshold(signal="memory.available", value=Amount(quantity=500 * MIB, text="500Mi")),
    ),
    transition_seconds=60,
    budgets=(Budget(name="shop", namespace="shop", minimum_available=Portion(amount=2)),),
)


@asynccontextmanager
async def shop(last: Curve) -> AsyncIterator[tuple[SimulatedMachine, Router]]:
    """Run all workers on a 4 GiB host with three workloads and `minAvailable: 2`."""
    machine = SimulatedMachine(node=NODE, memory_mib=4096, interval_seconds=10)
    for name, memory in (("web-1", steady(200)), ("web-2", steady(300)), ("web-3", last)):
        machine.add(SimulatedWorkload(namespace="shop", name=name, memory=memory))
    harness = Harness(machine, RULES)
    async with harness.running():
        await anyio.sleep(15)
        yield machine, harness.router


def request_eviction(router: Router, pod: PodReference, intent: str = "Eviction") -> None:
    """Publish an eviction request from an external requester."""
    levels = {"domain": "acme.io", "key": "mover", "namespace": pod.namespace, "name": pod.name}
    target = {"pod": {"name": pod.name, "uid": pod.uid}}
    spec = {"target": target, "requester": "acme.io/mover", "intent": intent}
    topic = topics.REQUEST.at(NODE, **levels)
    router.publish(topic, msgspec.json.encode({"spec": spec}), retain=True)


def eviction(router: Router, name: str) -> Eviction:
    """Return the workload's retained Eviction."""
    topic = topics.EVICTION.at(NODE, namespace="shop", name=f"pod-1-{name}")
    return msgspec.json.decode(router.retained[topic], type=Eviction)


def responder_states(current: Eviction) -> list[str]:
    return [item.state for item in current.status.target_responders]


async def test_budget_blocks_eviction_for_hours_and_reports_why() -> None:
    """The responder keeps sending heartbeats, and the request can still be withdrawn."""
    async with shop(steady(100)) as (machine, router):
        first, second = (workload.reference for workload in machine.workloads[:2])
        request_eviction(router, first)
        request_eviction(router, second)
        await anyio.sleep(3 * 3600)
        assert machine.killed == [first]
        blocked = eviction(router, "web-2")
        assert responder_states(blocked) == ["Active"]
        (entry,) = blocked.status.responders
        assert "cause=budget: shop/web-2: budget shop (minAvailable 2) needs 2" in entry.message
        assert not entry.point_of_no_return
        request_eviction(router, second, "Withdrawn")
        await anyio.sleep(20)
        assert responder_states(eviction(router, "web-2")) == ["Canceled"]
        assert machine.killed == [first]


async def test_budget_blocks_restart_above() -> None:
    async with shop(steady(100)) as (machine, router):
        first, second, _ = machine.workloads
        request_eviction(router, first.reference)
        second.restart_above = "250Mi"
        await anyio.sleep(120)
        assert machine.killed == [first.reference]
        (entry,) = eviction(router, "web-2").status.responders
        assert "cause=budget" in entry.message


async def test_protected_workload_is_stopped_only_for_its_restart_above() -> None:
    async with shop(stepping(100, 60, 900)) as (machine, router):
        workload = machine.workloads[2]
        workload.protected, workload.restart_above, first = True, "500Mi", workload.reference
        await anyio.sleep(15)
        request_eviction(router, first)
        await anyio.sleep(30)
        assert machine.killed == []
        await anyio.sleep(60)
        assert machine.killed == [first]
        assert (workload.instance, workload.stopped) == (2, False)


async def test_node_pressure_overrides_budget_and_reports_it() -> None:
    async with shop(stepping(100, 900, 3600)) as (machine, router):
        first, _, third = (workload.reference for workload in machine.workloads)
        request_eviction(router, first)
        request_eviction(router, third)
        await anyio.sleep(600)
        assert machine.killed == [first]
        decisions: list[Decision] = []
        while len(machine.killed) == 1:
            await anyio.sleep(0.5)
            payload = router.retained[topics.DECISION.at(NODE)]
            decisions.append(msgspec.json.decode(payload, type=Decision))
        assert machine.killed == [first, third]
        rows = [row for item in decisions for row in item.ranking if row.pod.name == "web-3"]
        assert rows[-1].why.endswith("budget shop (minAvailable 2) ignored")

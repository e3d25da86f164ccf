"""The evaluator worker, with an in-memory bus and virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
import pytest
from tests import bus_recorder

from evictd.bus import Router
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import KUBELET, Rules
from evictd.core.effects import BusEffect
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.framework.node_ownership import NODES_MAX
from evictd.rules.eviction_manager.evaluation.state import EvaluatorInput, EvaluatorState
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.evaluator.service import Evaluator
from evictd_schemas import Pressure, topics

pytestmark = pytest.mark.looptime

START = datetime(2026, 1, 1, tzinfo=UTC)
GI = 2**30
HARD = Threshold(signal="memory.available", value=Amount(quantity=GI, text="1Gi"))
SOFT = Threshold(
    signal="memory.available", value=Amount(quantity=2 * GI, text="2Gi"), grace_seconds=60
)


class PressureRecorder(bus_recorder.BusRecorder):
    """Records all published messages and decodes the Pressure ones."""

    def pressures(self, node: str = "edge") -> list[Pressure]:
        return [
            msgspec.json.decode(delivery.payload, type=Pressure)
            for delivery in self.received
            if delivery.topic == topics.PRESSURE.at(node) and delivery.payload
        ]


def observation(
    available: float,
    sequence: int,
    *,
    node: str = "edge",
    interval: float | None = 10,
    **fields: Any,
) -> bytes:
    return msgspec.json.encode(
        {
            "node": node,
            "time": START + timedelta(seconds=sequence),
            "sequence": sequence,
            "bootId": "boot",
            "uptimeSeconds": float(sequence),
            "intervalSeconds": interval,
            "signals": {"memory.available": {"available": available, "capacity": 8 * GI}},
            "pods": [],
        }
        | fields
    )


class Harness:
    """An evaluator, an in-memory router and a message recorder."""

    def __init__(self) -> None:
        self.router = Router()
        self.recorder = PressureRecorder()
        self.epoch = Epoch(1000)
        self.clock = LoopClock()
        self.elsewhere = {"unserved"}
        """Nodes that another evaluator serves."""

    def rules_of(self, node: str) -> Rules | None:
        if node in self.elsewhere:
            return None
        return Rules(node=node, profile=KUBELET, thresholds=(HARD, SOFT), transition_seconds=60)

    def observe(self, available: float, sequence: int, **fields: Any) -> None:
        node = fields.get("node", "edge")
        payload = observation(available, sequence, **fields)
        self.router.publish(topics.OBSERVATION.at(node), payload, retain=True)

    @asynccontextmanager
    async def evaluator(self) -> AsyncIterator[Evaluator]:
        context: WorkerContext[EvaluatorState, EvaluatorInput, BusEffect] = WorkerContext(
            node="edge",
            scope="+",
            bus=self.router,
            epoch=self.epoch,
            inbox=Inbox(self.clock),
            clock=self.clock,
            journal=MemoryJournal(),
            run_blocking=inline,
            rules=self.rules_of,
        )
        worker = Evaluator(context)
        task = asyncio.create_task(worker.run())
        self.router.attach(self.recorder)
        await asyncio.sleep(0.01)
        yield worker
        context.inbox.close()
        await task
        self.router.detach(self.recorder)


@pytest.fixture
def harness() -> Harness:
    return Harness()


async def settle() -> None:
    await asyncio.sleep(0.01)


async def test_live_observation_is_evaluated_immediately(harness: Harness) -> None:
    async with harness.evaluator():
        harness.observe(GI / 2, 1)
        await settle()
        (pressure,) = harness.recorder.pressures()
        assert [condition.status for condition in pressure.conditions] == [
            "True",
            "Unknown",
            "Unknown",
        ]
        assert [status.due for status in pressure.thresholds] == [True, False]
        assert (pressure.epoch, pressure.rev) == (1000, 1)
        assert [event.data["reason"] for event in harness.recorder.events()] == [
            "NodeHasInsufficientMemory"
        ]


async def test_retained_observation_is_not_evaluated(harness: Harness) -> None:
    harness.observe(GI / 2, 1)
    async with harness.evaluator():
        assert harness.recorder.pressures() == []
        harness.observe(GI / 2, 2)
        await settle()
        assert len(harness.recorder.pressures()) == 1


async def test_missing_observations_make_conditions_unknown(harness: Harness) -> None:
    async with harness.evaluator():
        harness.observe(GI / 2, 1)
        await asyncio.sleep(29)
        assert len(harness.recorder.pressures()) == 1
        await asyncio.sleep(100)
        first, stale = harness.recorder.pressures()
        assert {condition.reason for condition in stale.conditions} == {"ObservationStale"}
        assert {condition.status for condition in stale.conditions} == {"Unknown"}
        assert stale.thresholds == first.thresholds
        assert [event.data["reason"] for event in harness.recorder.events()] == [
            "NodeHasInsufficientMemory",
            "ObservationStale",
        ]
        harness.observe(GI / 2, 130)
        await settle()
        assert harness.recorder.pressures()[-1].conditions[0].status == "True"
        assert len(harness.recorder.events()) == 2


async def test_observation_without_interval_never_becomes_stale(harness: Harness) -> None:
    async with harness.evaluator():
        harness.observe(GI / 2, 1, interval=None)
        await asyncio.sleep(3600)
        assert len(harness.recorder.pressures()) == 1


async def test_soft_grace_period_survives_restart(harness: Harness) -> None:
    async with harness.evaluator():
        harness.observe(1.5 * GI, 10)
        await settle()
    async with harness.evaluator():
        harness.observe(1.5 * GI, 20)
        await settle()
        soft = harness.recorder.pressures()[-1].thresholds[1]
        assert soft.first_observed is not None
        assert (soft.due, soft.first_observed.uptime_seconds) == (False, 10)
        for sequence in range(30, 71, 10):
            harness.observe(1.5 * GI, sequence)
            await settle()
        assert harness.recorder.pressures()[-1].thresholds[1].due
    reasons = [event.data["reason"] for event in harness.recorder.events()]
    assert reasons == ["NodeHasInsufficientMemory"]


async def test_epoch_rises_above_previous_run(harness: Harness) -> None:
    async with harness.evaluator():
        harness.observe(GI / 2, 1)
        await settle()
    harness.epoch = Epoch(5)
    async with harness.evaluator():
        harness.observe(GI / 2, 2)
        await settle()
        assert harness.recorder.pressures()[-1].epoch == 1001


@pytest.mark.parametrize(
    ("payload", "field"),
    [
        (b"{", "$"),
        (b"[]", "$"),
        (b"\xff", "$"),
        (observation(1, 5, node="other"), "node"),
        (observation(2, 1), "sequence"),
        (observation(1, 5, pods=[{"namespace": "a", "name": "b", "uid": "X"}]), "pods[0].uid"),
    ],
)
async def test_invalid_observation_is_rejected_without_state_change(
    harness: Harness, payload: bytes, field: str
) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1)
        await settle()
        watches = dict(evaluator.states)
        harness.router.publish(topics.OBSERVATION.at("edge"), payload, retain=False)
        harness.router.publish(topics.OBSERVATION.at("edge"), payload, retain=False)
        await settle()
        rejected = [
            event
            for event in harness.recorder.events()
            if event.data["reason"] == "MessageRejected"
        ]
        assert [event.data["field"] for event in rejected] == [field]
        assert evaluator.states == watches
        assert evaluator.decoder.rejected == 2


async def test_duplicate_observation_is_ignored(harness: Harness) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1)
        harness.observe(GI / 2, 1)
        await settle()
        harness.observe(GI / 2, 1)
        await settle()
        assert len(harness.recorder.pressures()) == 1
        assert evaluator.decoder.rejected == 0


async def test_remote_node_expires_after_one_day(harness: Harness) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1, node="far")
        harness.observe(GI / 2, 1)
        await asyncio.sleep(24 * 3600 + 60)
        assert topics.PRESSURE.at("far") not in harness.router.retained
        assert topics.PRESSURE.at("edge") in harness.router.retained
        assert set(evaluator.states) == {"edge"}


async def test_remote_node_is_dropped_when_observation_is_deleted(harness: Harness) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1, node="far")
        await settle()
        harness.router.publish(topics.OBSERVATION.at("far"), b"", retain=True)
        await settle()
        assert topics.PRESSURE.at("far") not in harness.router.retained
        assert evaluator.states == {}


async def test_a_node_without_rules_is_not_served(harness: Harness) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1, node="unserved")
        harness.router.publish(topics.OBSERVATION.at("unserved"), b"{", retain=False)
        await settle()
        assert evaluator.states == {}
        assert harness.recorder.events() == []


async def test_node_is_released_to_its_own_evaluator(
    harness: Harness,
) -> None:
    async with harness.evaluator() as evaluator:
        harness.observe(GI / 2, 1, node="far")
        await settle()
        harness.elsewhere.add("far")
        harness.observe(GI / 2, 2, node="far")
        await settle()
        assert evaluator.states == {}
        assert evaluator.publisher.published == {}
        assert topics.PRESSURE.at("far") in harness.router.retained
        assert evaluator.statistics()["nodes"] == 0


async def test_at_most_a_hundred_nodes_are_served(harness: Harness) -> None:
    async with harness.evaluator() as evaluator:
        for number in range(NODES_MAX + 5):
            harness.observe(GI / 2, 1, node=f"node-{number}")
        await settle()
        assert len(evaluator.states) == NODES_MAX - 1
        assert evaluator.served.refused == 6
        harness.observe(GI / 2, 1)
        await settle()
        assert "edge" in evaluator.states


async def test_only_newest_queued_observation_is_evaluated(harness: Harness) -> None:
    async with harness.evaluator():
        for sequence in range(1, 50):
            harness.observe(GI / 2, sequence)
        await settle()
        assert [pressure.sequence for pressure in harness.recorder.pressures()] == [49]

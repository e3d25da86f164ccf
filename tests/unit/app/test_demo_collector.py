"""A demo node's periods end by themselves, and an idle node is removed."""

import asyncio
from datetime import UTC, datetime, timedelta

import msgspec
import pytest

from evictd.app.demo_collector import IDLE_SECONDS, STARTUP_SECONDS, DemoCollector
from evictd.bus import Delivery, Router
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.protocol.constants import COLLECTION_SECONDS
from evictd.core.time import Now
from evictd.messages.demo_detection import TRY_IT_NODE, NodeKind
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, ObservationUpdate
from evictd.workers.evaluator.step import evaluate
from evictd_schemas import (
    Eviction,
    EvictionStatus,
    Layout,
    Observation,
    Order,
    Reason,
    ResponderStatus,
    SignalReading,
    topics,
)
from evictd_schemas.configuration import Configuration

pytestmark = pytest.mark.looptime

TOPIC = topics.OBSERVATION.at(TRY_IT_NODE)
MIB, GIB = 1 << 20, 1 << 30


def memory(mib):
    return {"memory.available": SignalReading(available=mib * MIB, capacity=4 * GIB)}


def disk(name, **fields):
    return {f"{name}.available": SignalReading(available=5 * GIB, capacity=100 * GIB, **fields)}


class Node:
    """The collector with the evaluator's real step function."""

    def __init__(self, *, samples=True):
        self.bus, self.state, self.samples = Router(), EvaluatorState(), samples
        self.rules = rules_of(Configuration(), TRY_IT_NODE, NodeKind.DEMO)
        self.collector = DemoCollector(self.bus, lambda _: self.rules, self.evaluate)
        self.passes = []
        """For each sample, the signals that can cause an eviction."""

    def receive(self, topic, message, *, is_retained=False):
        payload = b"" if message is None else msgspec.json.encode(message)
        delivery = Delivery(topic=topic, payload=payload, is_retained=is_retained)
        self.bus.incoming(delivery, retain=True)
        self.collector.follow(topics.parse(topic), delivery, samples=self.samples)

    def publish(self, signals, **fields):
        self.evaluate(
            Observation(node=TRY_IT_NODE, time=datetime.now(UTC), signals=signals, **fields)
        )

    def evaluate(self, observation):
        observation = structs.replace(observation, sequence=len(self.passes) + 1)
        self.receive(TOPIC, observation)
        update, now = (
            ObservationUpdate(observation=observation),
            Now(boot_seconds=0, utc=observation.time),
        )
        self.state, _ = evaluate(self.rules, self.state, update, now)
        self.passes.append([item.signal for item in self.state.pressure.thresholds if item.fresh])
        self.receive(topics.PRESSURE.at(TRY_IT_NODE), self.state.pressure)

    def list_conditions(self):
        return [item.type for item in self.state.pressure.conditions if item.status == "True"]


async def test_grace_period_ends_with_one_pass():
    node = Node()
    node.publish(memory(700))
    await asyncio.sleep(7.9)
    assert node.passes == [[]]
    await asyncio.sleep(600)
    assert node.passes == [[], ["memory.available"]]


async def test_hard_breach_gets_no_second_pass_for_the_soft_threshold():
    node = Node()
    node.publish(memory(400))
    await asyncio.sleep(600)
    assert node.passes == [["memory.available"]]


async def test_transition_period_ends_without_a_pass_for_other_pressure():
    node = Node()
    node.publish(memory(700))
    node.publish(memory(2000) | disk("nodefs"))
    await asyncio.sleep(5)
    assert node.list_conditions() == ["MemoryPressure", "DiskPressure"]
    await asyncio.sleep(600)
    assert node.list_conditions() == ["DiskPressure"]
    assert node.passes == [[], ["nodefs.available"], []]


async def test_removed_or_numbered_node_is_not_sampled():
    removed, numbered = Node(), Node(samples=False)
    for node in (removed, numbered):
        node.publish(memory(700))
    removed.receive(TOPIC, None)
    await asyncio.sleep(600)
    assert removed.passes == numbered.passes == [[]]


@pytest.mark.parametrize(
    ("reclaimable", "is_dedicated", "expected"),
    [(20, False, [25, 25]), (20, True, [25, 5]), (500, False, [100, 100])],
)
async def test_reclaim_frees_its_file_system_once(reclaimable, is_dedicated, expected):
    node = Node()
    signals = disk("imagefs", reclaimable=reclaimable * GIB) | disk("nodefs")
    node.publish(signals, layout=Layout(dedicated_image_fs=is_dedicated))
    for uid in "12":
        order = Order(uid=uid, kind="Reclaim", signal="imagefs.available")
        node.receive(topics.ORDER.at(TRY_IT_NODE, name="reclaim"), order)
        await asyncio.sleep(1)
        assert [item.available // GIB for item in node.state.last.signals.values()] == expected


@pytest.mark.parametrize(
    ("is_stopped", "signal", "samples", "count"),
    [
        (True, None, True, 2),
        (False, None, True, 1),
        (True, "memory.available", True, 1),
        (True, None, False, 1),
    ],
    ids=["stopped on request", "not stopped", "stopped for pressure", "numbered"],
)
async def test_requested_stop_is_sampled_before_its_eviction_is_collected(
    is_stopped, signal, samples, count
):
    node = Node(samples=samples)
    node.publish(memory(2000))
    status = EvictionStatus(
        responders=(ResponderStatus(simulated=is_stopped),), reason=Reason(signal=signal)
    )
    topic = topics.EVICTION.at(TRY_IT_NODE, namespace="shop", name="web")
    for _ in range(2):
        node.receive(topic, Eviction(status=status))

    await asyncio.sleep(COLLECTION_SECONDS - 1)
    assert node.passes == [[]] * count


async def test_idle_node_is_removed():
    node = Node()
    for _ in range(2):
        node.publish(memory(400))
        await asyncio.sleep(IDLE_SECONDS - 1)
        assert TOPIC in node.bus.retained
    await asyncio.sleep(2)
    assert TOPIC not in node.bus.retained


@pytest.mark.parametrize("sign_of_host", [None, "worker status", "boot ID"])
async def test_restart_removes_an_old_demo_node_but_no_real_host(sign_of_host):
    node = Node()
    time, boot_id = (
        datetime.now(UTC) - timedelta(hours=1),
        "b" if sign_of_host == "boot ID" else None,
    )
    old = Observation(node=TRY_IT_NODE, time=time, signals=memory(400), boot_id=boot_id)
    node.receive(TOPIC, old, is_retained=True)
    if sign_of_host == "worker status":
        node.rules = None
    await asyncio.sleep(STARTUP_SECONDS + 1)
    assert (TOPIC in node.bus.retained) == (sign_of_host is not None)

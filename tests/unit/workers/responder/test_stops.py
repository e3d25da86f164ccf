"""Tests for stopping workloads with the built-in responder worker, on virtual time."""

import asyncio
from typing import Any

import msgspec
import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import (
    NODE,
    WEB,
    FakeNode,
    eviction,
    report_topic,
    topic,
)

from evictd.core.compiled_config import Rules
from evictd.framework.journal.interface import Codec
from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.policy.state import ResponderEffect, StopState
from evictd_schemas import Event, Pod, PodReference
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


async def test_workload_is_stopped_reported_and_recorded() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=2)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(1)
        (first,) = node.reports()
        assert first.point_of_no_return
        assert not first.target_gone
        assert node.stopped() is None
        await asyncio.sleep(2)
    assert node.runtime.stops == [(web, 30)]
    last = node.reports()[-1]
    assert last.target_gone
    assert last.completion_time is not None
    stopped = node.stopped()
    assert stopped is not None
    assert (stopped.uid, stopped.signal, stopped.eviction) == (web.uid, "memory.available", "web-1")


async def test_restart_action_starts_new_instance() -> None:
    node = FakeNode()
    web = node.runtime.begin(structs.replace(WEB, action="restart"), stops_in_seconds=2)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(5)
    assert node.reports()[-1].target_gone
    assert node.runtime.starts == [("shop", "web")]
    (again,) = (await node.runtime.list()).workloads
    assert again.pod.uid != web.uid
    assert node.stopped() is None


async def test_failed_restart_is_recorded_as_stopped() -> None:
    node = FakeNode()
    web = node.runtime.begin(structs.replace(WEB, action="restart"), stops_in_seconds=2)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(1)
        node.runtime.start_failure = "no such network"
        await asyncio.sleep(4)
    stopped = node.stopped()
    assert stopped is not None
    assert (stopped.uid, stopped.restore, stopped.attempts) == (web.uid, "auto", 1)


async def test_start_resumes_after_crash() -> None:
    node = FakeNode()
    web = node.runtime.begin(structs.replace(WEB, action="restart"), stops_in_seconds=0)
    node.runtime.start_seconds = 20
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(5)
    node.runtime.start_seconds = 0
    async with node.run_responder():
        await asyncio.sleep(5)
    assert len(node.runtime.starts) == 2
    assert [item.pod.name for item in (await node.runtime.list()).workloads] == ["web"]
    assert node.stopped() is None


async def test_webhook_action_is_stopped_only_by_hard_eviction() -> None:
    node = FakeNode()
    web = node.runtime.begin(structs.replace(WEB, action="webhook"))
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(100)
        assert node.runtime.stops == []
        last = node.reports()[-1]
        assert (last.completion_time is not None, last.target_gone) == (True, False)
        other = eviction(web, name="web-2")
        node.publish(
            structs.replace(other, status=structs.replace(other.status, type="Hard")),
            topic("web-2"),
        )
        await asyncio.sleep(5)
    assert [pod for pod, _ in node.runtime.stops] == [web]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_nothing_is_stopped_outside_act_mode(mode: Mode) -> None:
    node = FakeNode(mode=mode)
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(100)
    assert node.runtime.stops == []
    (report,) = node.reports()
    assert report.message == f"would have stopped shop/web; mode is {mode}"
    assert not report.target_gone
    assert node.stopped() is None


async def test_unknown_uid_is_neither_stopped_nor_reported() -> None:
    node = FakeNode()
    node.runtime.begin(WEB)
    unknown = PodReference(namespace="shop", name="web", uid="another")
    async with node.run_responder():
        node.publish(eviction(unknown))
        await asyncio.sleep(1000)
    assert node.reports() == []
    assert node.runtime.stops == []


async def test_hard_stop_does_not_wait_for_soft_stop() -> None:
    node = FakeNode()
    slow = node.runtime.begin(Pod(namespace="shop", name="slow", uid=""), stops_in_seconds=None)
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(eviction(slow, name="slow-1", grace=600), topic("slow-1"))
        await asyncio.sleep(10)
        node.publish(eviction(web, grace=1))
        await asyncio.sleep(2)
        assert node.reports()[-1].target_gone
        assert not node.reports(report_topic("slow-1"))[-1].target_gone


async def test_shorter_grace_period_applies_to_running_stop() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=None)
    async with node.run_responder():
        node.publish(eviction(web, grace=600))
        await asyncio.sleep(60)
        node.publish(eviction(web, grace=5))
        await asyncio.sleep(4)
        assert not node.reports()[-1].target_gone
        await asyncio.sleep(2)
        assert node.reports()[-1].target_gone
    assert node.runtime.stops == [(web, 600), (web, 5)]


async def test_stop_resumes_after_crash_with_remaining_grace_period() -> None:
    """The journal replays the 240 s left at the last heartbeat; the next step makes it 200 s."""
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=None)
    async with node.run_responder():
        node.publish(eviction(web, grace=600))
        await asyncio.sleep(400)
    async with node.run_responder():
        await asyncio.sleep(100)
        assert not node.reports()[-1].target_gone
        await asyncio.sleep(150)
    assert node.runtime.stops == [(web, 600), (web, 240), (web, 200)]
    assert node.stopped() is not None
    assert len([item for item in node.reports() if item.target_gone]) == 1


async def test_journaled_stop_is_not_resumed_outside_act_mode() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=None)
    async with node.run_responder():
        node.publish(eviction(web, grace=600))
        await asyncio.sleep(5)
    node.rules = Rules(node=NODE, mode=Mode.OBSERVE)
    async with node.run_responder():
        await asyncio.sleep(20)
    assert node.runtime.stops == [(web, 600)]
    assert node.reports()[-1].message == "would have stopped shop/web; mode is observe"
    assert not node.reports()[-1].target_gone


async def test_exit_during_worker_downtime_is_reported() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=None)
    async with node.run_responder():
        node.publish(eviction(web, grace=600))
        await asyncio.sleep(5)
    node.runtime.end("shop", "web")
    async with node.run_responder():
        await asyncio.sleep(1)
    assert node.reports()[-1].target_gone
    assert node.reports()[-1].message == "shop/web is gone"


async def test_restart_after_completion_repeats_nothing() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(1)
    message_count = len(node.received)
    again = node.runtime.begin(WEB)
    async with node.run_responder():
        await asyncio.sleep(100)
    assert len(node.received) == message_count
    assert node.runtime.stops == [(web, 30)]
    assert (await node.runtime.list()).workloads[0].reference == again


async def test_eviction_deleted_during_worker_downtime_is_dropped() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(1)
    node.publish(None)
    async with node.run_responder() as responder:
        await asyncio.sleep(1)
        assert responder.states == {}
    assert report_topic() not in node.bus.retained
    assert node.stopped() is not None


async def test_failed_stop_is_reported_and_retried() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB)
    node.runtime.failure = "the engine hangs"
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(12)
        assert node.reports()[-1].message == (
            "stop failed (attempts=2): shop/web: the engine hangs"
        )
        node.runtime.failure = None
        await asyncio.sleep(10)
    assert node.reports()[-1].target_gone
    assert len(node.runtime.stops) == 3


class Hung(FakeRuntime):
    """A runtime whose engine never answers."""

    name = "hung"

    async def list(self) -> Any:
        await asyncio.Event().wait()

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> Any:
        del pod, grace_seconds
        await asyncio.Event().wait()


async def test_hung_runtime_does_not_block_another() -> None:
    node = FakeNode(Hung(), fake := FakeRuntime())
    web = fake.begin(WEB, stops_in_seconds=5)
    async with node.run_responder():
        node.publish(eviction(web))
        await asyncio.sleep(1)
        assert fake.stops == [(web, 30)]
    async with node.run_responder():
        await asyncio.sleep(6)
        assert node.reports()[-1].target_gone


async def test_invalid_eviction_is_rejected_once() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(eviction(web, name="another"))
        node.publish(eviction(web, name="another"))
        node.bus.publish(topic(), b"{", retain=True)
        await asyncio.sleep(1)
    events = [
        msgspec.json.decode(item.payload, type=Event)
        for item in node.received
        if "/events/responder/MessageRejected" in item.topic
    ]
    assert [event.data["field"] for event in events] == ["metadata.name", "$"]
    assert node.runtime.stops == []


async def test_journal_rows_round_trip() -> None:
    node = FakeNode()
    web = node.runtime.begin(WEB, stops_in_seconds=50)
    codec: Codec[StopState, ResponderEffect] = Codec(StopState, ResponderEffect)
    async with node.run_responder():
        node.publish(eviction(web))
        for _ in range(12):
            await asyncio.sleep(5)
            for row in await node.journal.rows():
                state, effects = codec.read(*codec.write(row.state, row.effects))
                assert (state, effects) == (row.state, tuple(row.effects))
    assert node.reports()[-1].target_gone

"""Tests of the evictor worker on an in-memory bus with virtual time."""

import asyncio

import msgspec
import pytest
from tests import bus_recorder
from tests.unit.workers.evictor.harnesses.service import (
    START,
    UID,
    observation,
    pressure,
    publish,
    serving,
    settle,
)

from evictd.bus import Router
from evictd.bus.retained_loss_detection import RevisionLedger
from evictd.bus.retained_message_sync import Intake, Outbox
from evictd.framework.node_ownership import NODES_MAX
from evictd.workers.evictor.service import PressureJoiner
from evictd_schemas import (
    Condition,
    Decision,
    EvictionRequest,
    Observation,
    Order,
    PastEvictions,
    PodReference,
    Pressure,
    RequestStatus,
    topics,
)

pytestmark = pytest.mark.looptime

REQUEST = topics.REQUEST.at(
    "edge", domain="evictd.io", key="node-pressure", namespace="shop", name="web-0d9f6a52"
)


class DecisionRecorder(bus_recorder.BusRecorder):
    """Records all published messages and decodes the Decisions."""

    def decisions(self, node: str = "edge") -> list[Decision]:
        payloads = self.on(topics.DECISION.at(node))
        return [msgspec.json.decode(payload, type=Decision) for payload in payloads if payload]


def status(kind: str, reason: str) -> bytes:
    return msgspec.json.encode(
        RequestStatus(
            uid=UID,
            generation=1,
            creation_timestamp=START,
            conditions=(Condition(type=kind, status="True", reason=reason),),
        )
    )


async def test_pressure_creates_request_and_final_status_clears_it() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router, evaluator=True):
        publish(router, topics.OBSERVATION.at("edge"), observation(1, memory=0.5))
        await settle()
        assert recorder.decisions()[-1].action == "Evict"
        request = msgspec.json.decode(router.retained[REQUEST], type=EvictionRequest)
        assert request.spec.requester == "evictd.io/node-pressure"
        assert (request.epoch, request.spec.type) == (1, "Hard")
        publish(router, f"{REQUEST}/status", status("TargetEvicted", "PodDeleted"))
        await settle()
        assert REQUEST not in router.retained


async def test_pressure_waits_for_its_observation() -> None:
    router = Router()
    async with serving(router):
        publish(router, topics.OBSERVATION.at("edge"), observation(1))
        publish(router, topics.PRESSURE.at("edge"), pressure(2))
        await settle()
        assert REQUEST not in router.retained
        publish(router, topics.OBSERVATION.at("edge"), observation(2))
        await settle()
        assert REQUEST in router.retained


async def test_later_observation_completes_earlier_pressure() -> None:
    router = Router()
    async with serving(router):
        publish(router, topics.OBSERVATION.at("edge"), observation(5, memory=0.4))
        publish(router, topics.PRESSURE.at("edge"), pressure(4))
        await settle()
        assert REQUEST in router.retained


async def test_retained_messages_trigger_no_eviction() -> None:
    router = Router()
    publish(router, topics.OBSERVATION.at("edge"), observation(1))
    publish(router, topics.PRESSURE.at("edge"), pressure(1))
    async with serving(router):
        await settle()
        assert REQUEST not in router.retained
        publish(router, topics.OBSERVATION.at("edge"), observation(2))
        publish(router, topics.PRESSURE.at("edge"), pressure(2))
        await settle()
        assert REQUEST in router.retained


async def test_restart_recovers_requests_and_missed_statuses() -> None:
    router, recorder = Router(), DecisionRecorder()
    async with serving(router):
        publish(router, topics.OBSERVATION.at("edge"), observation(1))
        publish(router, topics.PRESSURE.at("edge"), pressure(1))
        await settle()
    assert REQUEST in router.retained
    router.attach(recorder)
    recorder.received.clear()
    async with serving(router):
        publish(router, topics.OBSERVATION.at("edge"), observation(2))
        publish(router, topics.PRESSURE.at("edge"), pressure(2))
        await settle()
        assert recorder.on(REQUEST) == []
        assert recorder.decisions()[-1].action == "Wait"
    publish(router, f"{REQUEST}/status", status("TargetEvicted", "PodDeleted"))
    async with serving(router):
        await settle()
        assert REQUEST not in router.retained


async def test_epoch_exceeds_that_of_previous_process() -> None:
    router, recorder = Router(), DecisionRecorder()
    old = Decision(
        node="edge", time=START, sequence=1, mode="act", action="None", reason="", epoch=77
    )
    publish(router, topics.DECISION.at("edge"), msgspec.json.encode(old))
    router.attach(recorder)
    async with serving(router):
        publish(router, topics.OBSERVATION.at("edge"), observation(2))
        publish(router, topics.PRESSURE.at("edge"), pressure(2))
        await settle()
        assert recorder.decisions()[-1].epoch > 77


async def test_unanswered_reclaim_times_out() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router, evaluator=True):
        publish(router, topics.OBSERVATION.at("edge"), observation(1, disk=0.5))
        await settle()
        topic = topics.ORDER.at("edge", name="reclaim")
        order = msgspec.json.decode(router.retained[topic], type=Order)
        assert order.steps == ("containers", "images")
        assert REQUEST not in router.retained
        await asyncio.sleep(61)
        assert topic not in router.retained
        assert REQUEST in router.retained


async def test_nodes_are_decided_independently() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router, evaluator=True) as worker:
        publish(router, topics.OBSERVATION.at("demo-1"), observation(1, memory=0.5, node="demo-1"))
        publish(router, topics.OBSERVATION.at("edge"), observation(1))
        publish(
            router, topics.OBSERVATION.at("unserved"), observation(1, memory=0.5, node="unserved")
        )
        await settle()
        assert recorder.decisions("demo-1")[-1].action == "Evict"
        assert recorder.decisions("edge")[-1].action == "None"
        assert set(worker.states) == {"demo-1", "edge"}


async def test_cleared_pressure_removes_remote_node() -> None:
    router = Router()
    async with serving(router) as worker:
        publish(router, topics.OBSERVATION.at("demo-1"), observation(1, node="demo-1"))
        publish(router, topics.PRESSURE.at("demo-1"), pressure(1, node="demo-1"))
        await settle()
        publish(router, topics.PRESSURE.at("demo-1"), b"")
        await settle()
        assert "demo-1" not in worker.states
        assert not [topic for topic in router.retained if "/decision" in topic]
        assert not [topic for topic in router.retained if "/evictionrequests/" in topic]


async def test_nodes_over_limit_are_refused_and_counted() -> None:
    router = Router()
    async with serving(router) as worker:
        for number in range(NODES_MAX + 3):
            node = f"demo-{number}"
            publish(router, topics.OBSERVATION.at(node), observation(1, node=node))
        await settle()
        assert worker.served.refused == 3


@pytest.mark.parametrize(
    ("topic", "payload", "field"),
    [
        (topics.PRESSURE.at("edge"), pressure(1, node="other"), "node"),
        (topics.PRESSURE.at("edge"), b'{"node":', "$"),
        (
            topics.ORDER_STATUS.at("edge", name="reclaim"),
            b'{"orderUid":"a","state":"Odd"}',
            "state",
        ),
        (
            topics.STOPPED.at("edge", namespace="shop", name="web"),
            b'{"uid":"x","time":"2026-01-01T00:00:00Z"}',
            "uid",
        ),
        (
            topics.OPERATOR_COMMAND.at("edge", domain="acme.io", key="me", name="a"),
            b'{"verb":"Stop"}',
            "verb",
        ),
        (
            topics.OPERATOR_COMMAND.at("edge", domain="acme.io", key="me", name="a"),
            b'{"verb":"Hold","target":"web"}',
            "target",
        ),
    ],
)
async def test_invalid_message_is_rejected_once(topic: str, payload: bytes, field: str) -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router):
        for _ in range(2):
            publish(router, topic, payload)
        await settle()
        (event,) = recorder.events("evictor/MessageRejected")
        assert (event.data["topic"], event.data["field"]) == (topic, field)


async def test_messages_validated_by_other_workers_are_only_counted() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router) as worker:
        publish(router, topics.OBSERVATION.at("edge"), observation(1, node="other"))
        publish(router, topics.EVICTION.at("edge", namespace="shop", name="pod-1-web"), b"[]")
        await settle()
        assert recorder.events("evictor/MessageRejected") == []
        assert worker.decoder.rejected == 2


async def test_repeated_and_reordered_messages_create_one_request() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    async with serving(router):
        for sequence in (2, 1, 2, 2):
            publish(router, topics.OBSERVATION.at("edge"), observation(sequence))
            publish(router, topics.PRESSURE.at("edge"), pressure(sequence))
            await settle()
        assert len(recorder.on(REQUEST)) == 1
        assert len(recorder.decisions()) == 1


UIDS = tuple(f"0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a1{instance}" for instance in range(3))


def evicted(instance: int) -> bytes:
    """Encode the final request status for one evicted instance."""
    reported = msgspec.json.decode(status("TargetEvicted", "PodDeleted"), type=RequestStatus)
    return msgspec.json.encode(msgspec.structs.replace(reported, uid=UIDS[instance]))


async def test_loop_is_detected_across_evictor_processes() -> None:
    router, recorder = Router(), DecisionRecorder()
    router.attach(recorder)
    for instance, uid in enumerate(UIDS):
        async with serving(router):
            pods = [{"namespace": "shop", "name": "web", "uid": uid}]
            publish(
                router, topics.OBSERVATION.at("edge"), observation(10 * instance + 1, pods=pods)
            )
            publish(router, topics.PRESSURE.at("edge"), pressure(10 * instance + 1))
            await settle()
            (requested,) = (
                topic
                for topic, payload in router.retained.items()
                if "/evictionrequests/" in topic
                and msgspec.json.decode(payload, type=EvictionRequest).spec.intent == "Eviction"
            )
            publish(router, f"{requested}/status", evicted(instance), retain=False)
            publish(router, topics.OBSERVATION.at("edge"), observation(10 * instance + 2, pods=[]))
            publish(router, topics.PRESSURE.at("edge"), pressure(10 * instance + 2, met=False))
            await settle()
    reported = [
        delivered.topic
        for delivered in recorder.received
        if delivered.topic.endswith("/EvictionLoop")
    ]
    assert len(reported) == 1
    assert [len(one.times) for one in recorder.decisions()[-1].evictions] == [3]


def test_pressure_from_before_an_exit_is_not_paired_with_the_newer_pod_list() -> None:
    joiner = PressureJoiner()
    for payload in (
        observation(1),
        observation(2, pods=[]),
        observation(3),
        observation(4, pods=[]),
    ):
        joiner.add_observation(msgspec.json.decode(payload, type=Observation), is_retained=False)
    stale, current = (msgspec.json.decode(pressure(number), type=Pressure) for number in (1, 2))
    assert joiner.add_pressure(stale, is_retained=False) is None
    assert joiner.add_pressure(current, is_retained=False) is not None


class SilentLink:
    """A link to a broker that has not answered yet."""

    def outgoing(self, topic, payload, *, retain):
        pass

    def interested(self, filters):
        pass


async def test_history_is_recovered_from_a_broker_that_answers_after_the_first_pass():
    router, topic = Router(), topics.DECISION.at("edge")
    router.attach_link(SilentLink())
    intake = Intake(router, RevisionLedger(), Outbox(), None, lambda *_: True)
    past = PastEvictions(pod=PodReference(namespace="shop", name="web", uid=UID), times=(START,))
    async with serving(router, evaluator=True):
        router.publish(topics.OBSERVATION.at("edge"), observation(1), retain=True)
        await settle()
        first = msgspec.json.decode(router.retained[topic], type=Decision)
        earlier = msgspec.structs.replace(first, evictions=(past,), epoch=0, rev=7)
        intake.take(topic, msgspec.json.encode(earlier), is_retained=True)
        intake.finish_snapshot([topic])
        router.publish(topics.OBSERVATION.at("edge"), observation(2), retain=True)
        await settle()
    assert msgspec.json.decode(router.retained[topic], type=Decision).evictions == (past,)


async def test_registrations_of_responders_are_followed():
    router = Router()
    topic = topics.REGISTRATION.at("edge", domain="acme.io", key="drain")
    async with serving(router) as evictor:
        publish(router, topic, b'{"status": "ready"}')
        await settle()
        assert list(evictor.states["edge"].responders) == ["acme.io/drain"]
        publish(router, topic, b"")
        await settle()
        assert "edge" not in evictor.states


async def test_hold_file_of_the_responder_pauses_evictions_like_any_hold():
    router = Router()
    async with serving(router, evaluator=True):
        for sequence, holds in enumerate(([{"verb": "Hold", "includeHard": True}], []), 1):
            responder = {"worker": "responder", "status": "ready", "epoch": 5, "fileHolds": holds}
            topic = topics.WORKER.at("edge", worker="responder")
            publish(router, topic, msgspec.json.encode(responder))
            publish(router, topics.OBSERVATION.at("edge"), observation(sequence, memory=0.5))
            await settle()
            assert (REQUEST in router.retained) == (not holds)

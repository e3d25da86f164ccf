"""A requested stop begins only once the controller has recorded its point of no return."""

import asyncio
from datetime import timedelta

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import (
    NODE,
    START,
    WEB,
    FakeNode,
    eviction,
    report_topic,
)

from evictd_schemas import OperatorCommand, RequesterStatus, topics

pytestmark = pytest.mark.looptime

HOLD_TOPIC = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="ops", name="deploy")


def requested(pod, requester="acme.io/mover", state="Active", **fields):
    plain = eviction(pod, state=state)
    requesters = (RequesterStatus(name=requester, intent="Eviction"),)
    status = structs.replace(plain.status, requesters=requesters, **fields)
    return structs.replace(plain, status=status)


@pytest.fixture
async def node():
    return FakeNode()


@pytest.mark.parametrize(
    ("requester", "stops"), [("acme.io/mover", 0), ("evictd.io/node-pressure", 1)]
)
async def test_only_the_evictors_stop_begins_without_the_controller(node, requester, stops):
    node.has_controller = False
    async with node.run_responder():
        node.publish(requested(node.runtime.begin(WEB), requester))
        await asyncio.sleep(60)
        assert len(node.runtime.stops) == stops


async def test_late_agreement_leaves_the_whole_grace_period(node):
    node.has_controller = False
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(requested(web))
        await asyncio.sleep(60)
        node.confirm_report(report_topic())
        await asyncio.sleep(1)
        assert node.runtime.stops == [(web, 30)]


async def test_agreement_after_the_expiration_stops_nothing(node):
    node.has_controller = False
    async with node.run_responder():
        expiration_time = START + timedelta(seconds=2)
        node.publish(requested(node.runtime.begin(WEB), expiration_time=expiration_time))
        await asyncio.sleep(3)
        node.confirm_report(report_topic())
        await asyncio.sleep(1)
        assert (node.runtime.stops, node.reports()[-1].point_of_no_return) == ([], False)


async def test_overdue_retry_does_not_stop_the_target_of_a_canceled_eviction(node):
    web = node.runtime.begin(WEB)
    node.publish(OperatorCommand(verb="Hold"), HOLD_TOPIC)
    async with node.run_responder():
        node.publish(requested(web))
        await asyncio.sleep(1)
        assert "held until released by an operator" in node.reports()[-1].message

    node.has_controller = False
    node.publish(None, HOLD_TOPIC)
    await asyncio.sleep(60)
    async with node.run_responder():
        await asyncio.sleep(1)
        node.publish(requested(web, state="Canceled"))
        await asyncio.sleep(60)
        assert node.runtime.stops == []


async def test_stop_follows_the_end_of_a_hold_on_the_bus(node):
    web = node.runtime.begin(WEB)
    async with node.run_responder():
        node.publish(OperatorCommand(verb="Hold", target="shop/web"), HOLD_TOPIC)
        node.publish(requested(web))
        await asyncio.sleep(2)
        assert node.runtime.stops == []

        node.publish(None, HOLD_TOPIC)
        await asyncio.sleep(10)
        assert node.runtime.stops == [(web, 30)]

"""How a link sends its messages to a real broker, and when it postpones reading."""

import asyncio
import signal
from unittest.mock import Mock

import pytest
from tests.bus_recorder import BusRecorder
from tests.integration.link_endpoints import DECISION, NODE, StubEvictor, external_client, running
from tests.waiting import until

from evictd.bus import mqtt
from evictd.bus.address import parse_address
from evictd.bus.client import IN_FLIGHT_MAX, connect
from evictd.bus.retained_message_sync import Outbox
from evictd.bus.sender import Sender
from evictd_schemas import topics
from evictd_schemas.topics import Role

EVENT = topics.EVENT.at(NODE, worker="evictor", reason="Test")


def fill_outbox(count):
    outbox = Outbox()
    for number in range(count):
        outbox.put(EVENT, b"%d" % number, retain=False)
    return outbox


@pytest.mark.parametrize("count", [3, 5 * IN_FLIGHT_MAX])
async def test_waiting_messages_share_writes_and_keep_their_order(broker, count):
    outbox = fill_outbox(count)
    sent = []
    async with external_client(broker) as reader, connect(parse_address(broker.url), "a") as client:
        write = client._client._sock_send = Mock(wraps=client._client._sock_send)
        task = asyncio.create_task(Sender(client, outbox, sent.append).run())
        await outbox.drained()
        task.cancel()
        await until(lambda: len(reader.history) == count)

    expected = [b"%d" % number for number in range(count)]
    assert [payload for _, payload in reader.history] == expected
    assert [item.payload for item in sent] == expected
    assert write.call_args_list[0].args[0].count(EVENT.encode()) == min(count, IN_FLIGHT_MAX)


async def test_unacknowledged_messages_return_to_the_outbox_in_order(broker):
    count = IN_FLIGHT_MAX + 5
    outbox = fill_outbox(count)
    sent = []
    async with connect(parse_address(broker.url), "a") as client:
        broker.signal(signal.SIGSTOP)
        sender = Sender(client, outbox, sent.append)
        task = asyncio.create_task(sender.run())
        await until(lambda: sender.waiting_seconds)
        task.cancel()
        await asyncio.wait([task])

        # The acknowledgements that now arrive must not count a second time.
        broker.signal(signal.SIGCONT)
        await client.publish(EVENT, b"last", qos=1)

    assert (len(outbox), sent) == (count, [])
    payloads = [(await outbox.take()).payload for _ in range(count)]
    assert payloads == [b"%d" % number for number in range(count)]


async def test_message_that_is_never_acknowledged_is_sent_on_a_new_connection(broker, monkeypatch):
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as reader:
        with monkeypatch.context() as patch:
            lost = Mock()
            patch.setattr("evictd.bus.sender.publish_nowait", lost)
            process.publish(DECISION, b'{"epoch":100,"rev":1}')
            await until(lambda: lost.called)

        monkeypatch.setattr(mqtt, "PUBLISH_SECONDS", 1.0)
        await until(lambda: DECISION in reader.latest and reader.status().connection == 2)


@pytest.mark.parametrize(
    ("role", "node", "is_paused"),
    [(Role.GATEWAY, NODE, True), (Role.GATEWAY, "other", False), (Role.EVICTOR, NODE, False)],
)
async def test_only_a_gateway_pauses_after_a_sample_of_its_host(broker, role, node, is_paused):
    process = StubEvictor(broker.url, role=role)
    recorder = BusRecorder((topics.OBSERVATION.everywhere(), EVENT))
    process.router.attach(recorder)
    async with running(process), external_client(broker) as client:
        pause = process.link.read_pause = Mock(wraps=process.link.read_pause)
        await client.publish(topics.OBSERVATION.at(node), b"{}")
        await client.publish(EVENT, b"{}")
        await until(lambda: len(recorder.received) == 2)

    assert pause.begin.called == is_paused

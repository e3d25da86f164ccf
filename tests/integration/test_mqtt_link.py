"""`MqttLink` under broker crashes, stalls, data loss and competing publishers."""

import asyncio
import contextlib
import signal
from typing import Any

import msgspec
import pytest
from aiomqtt import Client, ProtocolVersion
from tests.integration.link_endpoints import (
    DECISION,
    NODE,
    STATUS,
    CommandRecorder,
    StubEvictor,
    command_topic,
    encode_status,
    external_client,
    running,
)
from tests.waiting import until

from evictd.bus import Delivery, RetainedSnapshot, mqtt, retained_message_sync
from evictd.bus.address import parse_address
from evictd.bus.presence import NodeTaken, Replaced
from evictd.bus.retained_loss_detection import Revision
from evictd_schemas import WorkerStatus, topics


async def test_status_lifecycle(broker: Any) -> None:
    async with external_client(broker) as client:
        async with running(StubEvictor(broker.url)):
            await until(lambda: (current := client.status()) and current.status == "ready")
        await until(lambda: client.status().status == "disconnected")
        statuses = [
            msgspec.json.decode(payload, type=WorkerStatus)
            for topic, payload in client.history
            if topic == STATUS
        ]
        assert [item.status for item in statuses] == ["init", "ready", "disconnected"]
        assert {(item.epoch, item.connection) for item in statuses} == {(100, 1)}


async def test_state_is_republished_after_broker_data_loss(broker: Any) -> None:
    """The new snapshot is not authoritative, so cached messages of other clients are kept."""
    async with running(StubEvictor(broker.url)) as process:
        async with external_client(broker) as client:
            await client.publish(command_topic("hold"), b'{"verb":"Hold"}')
            await until(lambda: process.recorder.received)
        process.publish(DECISION, b'{"epoch":100,"rev":1}')
        await process.link.outbox.drained()
        await asyncio.to_thread(broker.kill)
        await until(lambda: not process.link.connected.is_set())
        await asyncio.to_thread(broker.start)
        await until(process.link.connected.is_set)
        async with external_client(broker) as client:
            await until(lambda: client.latest.get(DECISION) == b'{"epoch":100,"rev":1}')
            await until(client.status)
            assert client.status().connection == 2
        lost = frozenset({command_topic("hold")})
        assert process.recorder.lists[-1] == RetainedSnapshot(authoritative=False, unconfirmed=lost)
        assert process.router.retained[command_topic("hold")] == b'{"verb":"Hold"}'


async def test_authoritative_snapshot_removes_missing_topics(
    broker: Any, unreachable_url: str
) -> None:
    """The broker keeps its data, and a command is cleared while the link is disconnected."""
    await asyncio.to_thread(broker.kill)
    await asyncio.to_thread(lambda: broker.start(persistent=True))
    async with running(StubEvictor(broker.url)) as process:
        async with external_client(broker) as client:
            await client.publish(command_topic("hold"), b'{"verb":"Hold"}')
            await client.publish(command_topic("kept"), b'{"verb":"Hold"}')
            await until(lambda: len(process.recorder.received) == 2)
        process.publish(DECISION, b'{"epoch":100,"rev":1}')
        await process.link.outbox.drained()
        broker.signal(signal.SIGTERM)
        await until(lambda: not process.link.connected.is_set())
        await asyncio.to_thread(broker.kill)
        # Keep the link disconnected while another client clears the topic.
        process.link._address = parse_address(unreachable_url)
        await asyncio.to_thread(lambda: broker.start(persistent=True))
        async with external_client(broker) as client:
            await client.publish(command_topic("hold"), b"")
        process.link._address = parse_address(broker.url)
        await until(process.link.connected.is_set)
        await until(lambda: len(process.recorder.lists) == 2)
        assert process.recorder.lists[-1] == RetainedSnapshot(authoritative=True)
        deletion = Delivery(topic=command_topic("hold"), payload=b"", is_retained=True)
        assert deletion in process.recorder.received
        assert set(process.router.retained) & {command_topic("hold"), command_topic("kept")} == {
            command_topic("kept")
        }


async def test_unconfirmed_topic_survives_later_snapshots(broker: Any) -> None:
    async with running(StubEvictor(broker.url)) as process:
        async with external_client(broker) as client:
            await client.publish(command_topic("hold"), b'{"verb":"Hold"}')
            await until(lambda: process.recorder.received)
        process.publish(DECISION, b'{"epoch":100,"rev":1}')
        await process.link.outbox.drained()
        for count in (2, 3):
            await asyncio.to_thread(broker.kill)
            await until(lambda: not process.link.connected.is_set())
            await asyncio.to_thread(broker.start)
            await until(lambda number=count: len(process.recorder.lists) == number)
        process.router.attach(late := CommandRecorder())
        await until(lambda: late.lists)
        assert command_topic("hold") in process.router.retained
        async with external_client(broker) as client:
            await client.publish(command_topic("hold"), b"")
            await until(lambda: command_topic("hold") not in process.router.retained)


async def test_journal_revisions_reveal_broker_data_loss(
    broker: Any,
) -> None:
    known = {DECISION: Revision(epoch=50, rev=9)}
    async with running(StubEvictor(broker.url, known=known)) as process:
        assert process.recorder.lists == [RetainedSnapshot(authoritative=False)]


async def test_matching_revisions_make_snapshot_authoritative(broker: Any) -> None:
    async with external_client(broker) as client:
        await client.publish(DECISION, b'{"epoch":50,"rev":9}')
    known = {DECISION: Revision(epoch=50, rev=9)}
    async with running(StubEvictor(broker.url, known=known)) as process:
        assert process.recorder.lists == [RetainedSnapshot(authoritative=True)]


async def test_broker_stall_is_detected_without_message_loss(
    broker: Any,
) -> None:
    async with running(StubEvictor(broker.url)) as process:
        broker.signal(signal.SIGSTOP)
        process.publish(DECISION, b'{"epoch":100,"rev":1}')
        assert mqtt.PING_INTERVAL_SECONDS + mqtt.STALL_SECONDS <= 5
        await until(lambda: process.link.stalled)
        broker.signal(signal.SIGCONT)
        await until(lambda: not process.link.stalled)
        async with external_client(broker) as client:
            await until(lambda: client.latest.get(DECISION) == b'{"epoch":100,"rev":1}')


async def test_messages_that_fill_the_socket_are_sent_once_it_drains(broker: Any) -> None:
    payloads = {command_topic(f"large-{n}"): b"%d" % n * 1_000_000 for n in range(10)}
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        broker.signal(signal.SIGSTOP)
        for topic, payload in payloads.items():
            process.publish(topic, payload)
        await until(lambda: not process.link.outbox._waiting)
        await asyncio.sleep(0.1)
        broker.signal(signal.SIGCONT)
        await until(lambda: payloads.items() <= client.latest.items())


async def test_shutdown_with_hung_broker(broker: Any) -> None:
    process = StubEvictor(broker.url)
    task = asyncio.create_task(process.link.run())
    await until(process.link.connected.is_set)
    broker.signal(signal.SIGSTOP)
    process.link.stop()
    await asyncio.wait_for(task, 20)
    broker.signal(signal.SIGCONT)
    assert not process.link.connected.is_set()


async def test_shutdown_during_hung_handshake(
    broker: Any,
) -> None:
    """Shutdown must not leak a socket or a task."""
    broker.signal(signal.SIGSTOP)
    process = StubEvictor(broker.url)
    task = asyncio.create_task(process.link.run())
    await until(lambda: any("_misc_loop" in repr(task) for task in asyncio.all_tasks()))
    process.link.stop()
    await asyncio.wait_for(task, 20)
    broker.signal(signal.SIGCONT)
    await until(lambda: len(asyncio.all_tasks()) == 1)


async def test_replaced_process_does_not_reconnect(
    broker: Any,
) -> None:
    older = StubEvictor(broker.url, epoch=100)
    older_task = asyncio.create_task(older.link.run())
    await until(older.link.connected.is_set)
    async with running(StubEvictor(broker.url, epoch=200)) as newer:
        with pytest.raises(Replaced):
            await asyncio.wait_for(older_task, 20)
        assert Replaced.exit_code == 9
        async with external_client(broker) as client:
            await until(
                lambda: (
                    (current := client.status())
                    and (current.epoch, current.status) == (200, "ready")
                )
            )
        assert not newer.link.intake.replaced.is_set()


async def test_combined_process_replaces_single_worker(broker: Any) -> None:
    older = StubEvictor(broker.url, epoch=100)
    older_task = asyncio.create_task(older.link.run())
    await until(older.link.connected.is_set)
    async with external_client(broker) as client:
        await until(lambda: (current := client.status()) and current.status == "ready")
        await client.publish(
            topics.WORKER.at(NODE, worker="all"),
            msgspec.json.encode(WorkerStatus(worker="all", status="init", epoch=200)),
        )
        with pytest.raises(Replaced):
            await asyncio.wait_for(older_task, 10)
        assert client.status().status == "ready"  # no last will or final status was sent


async def test_second_host_with_same_node_name_is_refused(broker: Any) -> None:
    """The first host stays connected."""
    async with running(StubEvictor(broker.url, machine="aaaa")) as holder:
        with pytest.raises(NodeTaken, match=r"aaaa.*bbbb"):
            await asyncio.wait_for(StubEvictor(broker.url, machine="bbbb").link.run(), 10)
        assert NodeTaken.exit_code == 3
        assert holder.link.connected.is_set()


async def test_new_host_takes_over_from_lost_host(broker: Any) -> None:
    async with external_client(broker) as client:
        await client.publish(STATUS, encode_status(status="lost", epoch=500, machine="aaaa"))
        async with running(StubEvictor(broker.url, machine="bbbb")) as process:
            assert process.epoch.epoch == 501


async def test_the_late_will_of_an_older_connection_is_overwritten(broker: Any) -> None:
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        await until(lambda: (current := client.status()) and current.status == "ready")
        await client.publish(STATUS, encode_status(status="lost", epoch=100, connection=0))
        await until(lambda: client.status().status == "ready")
        await client.publish(STATUS, encode_status(status="lost", epoch=100, connection=1))
        await until(lambda: client.status().status == "ready")
        assert process.link.connected.is_set()


async def test_lost_connection_publishes_last_will(broker: Any) -> None:
    """To the broker, a dropped connection is the same as a killed process."""
    async with external_client(broker) as client:
        process = StubEvictor(broker.url)
        async with running(process):
            await client.publish("evictd/unused", b"{}")
            duplicate = Client(
                "127.0.0.1",
                broker.port,
                identifier="evictd-edge-7-evictor",
                protocol=ProtocolVersion.V5,
            )
            async with duplicate:  # reusing the client ID makes the broker drop the link
                await until(
                    lambda: any(
                        topic == STATUS and b'"lost"' in text for topic, text in client.history
                    )
                )
            await until(lambda: (current := client.status()) and current.connection >= 2)
            await until(lambda: client.status().status == "ready")


async def test_foreign_message_on_owned_topic_is_overwritten(
    broker: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retained_message_sync, "OVERWRITE_SECONDS", 0.05)
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        process.publish(DECISION, b'{"epoch":100,"rev":2}')
        await until(lambda: client.latest.get(DECISION) == b'{"epoch":100,"rev":2}')
        for payload in (b"", b"{", b'{"epoch":100,"rev":1}', b'{"epoch":"a"}', b"[" * 200_000):
            await client.publish(DECISION, payload)
            await until(lambda: client.latest.get(DECISION) == b'{"epoch":100,"rev":2}')
        assert process.newer_revisions == []
        assert process.router.retained[DECISION] == b'{"epoch":100,"rev":2}'


async def test_newer_foreign_revision_raises_epoch(broker: Any) -> None:
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        process.publish(DECISION, b'{"epoch":100,"rev":2}')
        await until(lambda: client.latest.get(DECISION))
        await client.publish(DECISION, b'{"epoch":300,"rev":1}')
        await until(lambda: process.newer_revisions)
        assert (process.newer_revisions, process.epoch.epoch) == ([Revision(epoch=300, rev=1)], 301)


async def test_stale_retained_message_is_overwritten(broker: Any) -> None:
    async with external_client(broker) as client:
        await client.publish(DECISION, b'{"epoch":99,"rev":7}')
        process = StubEvictor(broker.url)
        process.publish(DECISION, b'{"epoch":100,"rev":1}')
        async with running(process):
            await until(lambda: client.latest.get(DECISION) == b'{"epoch":100,"rev":1}')
            assert process.router.retained[DECISION] == b'{"epoch":100,"rev":1}'


async def test_malformed_payloads_do_not_break_the_link(broker: Any) -> None:
    malformed = [b"[" * 200_000, b"\xff\xfe", b"{}" * 1_000_000, b"0", b"null", b'{"verb":1e999}']
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        for number, payload in enumerate(malformed):
            await client.publish(command_topic(f"w{number}"), payload)
        await client.publish("evictd/v1/x/y/z/unknown/topic", b"{}")
        await until(lambda: len(process.recorder.received) == len(malformed))
        assert [delivery.payload for delivery in process.recorder.received] == malformed
        assert process.link.connected.is_set()


async def test_oversized_message_is_dropped_and_counted(broker: Any) -> None:
    async with running(StubEvictor(broker.url)) as process, external_client(broker) as client:
        process.publish(DECISION, b'"' + b"x" * (1 << 20) + b'"')
        process.publish(command_topic("after"), b'{"verb":"Hold"}')
        await until(lambda: command_topic("after") in client.latest)
        assert (process.link.outbox.oversized, DECISION in client.latest) == (1, False)


async def test_events_wait_for_the_broker_and_arrive_in_order(
    broker: Any, unreachable_url: str
) -> None:
    event = topics.EVENT.at(NODE, worker="evictor", reason="Restored")
    async with running(StubEvictor(broker.url)) as process:
        await asyncio.to_thread(broker.kill)
        await until(lambda: not process.link.connected.is_set())
        for number in range(100):
            process.router.publish(event, b"%d" % number, retain=False, publisher=process.recorder)
        process.link._address = parse_address(unreachable_url)
        await asyncio.to_thread(broker.start)
        async with external_client(broker) as client:
            process.link._address = parse_address(broker.url)
            await until(lambda: len([1 for topic, _ in client.history if topic == event]) == 100)
            texts = [payload for topic, payload in client.history if topic == event]
        assert texts == [b"%d" % number for number in range(100)]


async def test_cancellation_disconnects_cleanly(broker: Any) -> None:
    async with external_client(broker) as client:
        process = StubEvictor(broker.url)
        task = asyncio.create_task(process.link.run())
        await until(process.link.connected.is_set)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        await until(lambda: (current := client.status()) and current.status == "disconnected")
        assert task.cancelled()


async def test_connects_once_broker_is_available(broker: Any, unreachable_url: str) -> None:
    process = StubEvictor(unreachable_url)
    task = asyncio.create_task(process.link.run())
    await asyncio.sleep(0)
    process.link._address = parse_address(broker.url)
    await until(process.link.connected.is_set)
    process.link.stop()
    await task
    assert process.link.intake.complete.is_set()


async def test_listener_attached_during_a_snapshot_gets_a_complete_one(broker: Any) -> None:
    topic = topics.PRESSURE.at(NODE)
    async with external_client(broker) as client:
        await client.publish(topic, b"{}")
    process, late = StubEvictor(broker.url), CommandRecorder(filters=(topic,))

    async def attach_at_marker() -> None:
        await process.link.intake.complete.wait()
        process.router.attach(late)

    attaching = asyncio.create_task(attach_at_marker())
    async with running(process):
        await attaching
        assert ([item.topic for item in late.received], len(late.lists)) == ([topic], 1)

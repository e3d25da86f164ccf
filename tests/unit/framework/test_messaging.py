"""Decoding, validating and publishing a worker's messages."""

import asyncio
import logging
from datetime import UTC, datetime
from typing import Any

import msgspec
import pytest
from msgspec import structs
from tests.unit.framework.messaging_harness import NODE, WISH, MessagingHarness

from evictd.bus.revision_counter import EPOCH_MAX, Epoch
from evictd.core.effects import Publish, Retract, WakeAt
from evictd.framework.decoder import REPEAT_SECONDS
from evictd.messages.events import emit
from evictd.messages.validation.problem import Problem
from evictd_schemas import Decision, Event, OperatorCommand, OrderStatus, topics
from evictd_schemas.events.pressure import EvictionThresholdMet
from evictd_schemas.events.restores import Restored
from evictd_schemas.topics import PAYLOAD_BYTES_MAX, Role

pytestmark = pytest.mark.looptime

DECISION = topics.DECISION.at(NODE)


async def test_valid_message_is_decoded_with_its_parsed_topic() -> None:
    decoded = MessagingHarness().open(b'{"verb":"Hold","somethingNew":1}')
    assert (decoded.message, decoded.parsed_topic.names["name"]) == (
        OperatorCommand(verb="Hold"),
        "hold",
    )


async def test_event_is_logged_on_one_line_with_control_characters_escaped(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, logger="evictd.events")
    harness = MessagingHarness()
    event = emit(
        EvictionThresholdMet(message="memory.available\n\x1b[2Jis low"),
        node="edge-7",
        worker=Role.EVICTOR,
        time=datetime(2026, 11, 30, tzinfo=UTC),
        about="edge-7",
        transition="1",
    )
    await harness.publisher.perform("edge-7", event)
    assert caplog.messages == [r"EvictionThresholdMet on edge-7: memory.available\n\x1b[2Jis low"]


async def test_empty_payload_is_a_deletion_and_unknown_topic_is_ignored() -> None:
    harness = MessagingHarness()
    assert harness.open(b"").message is None
    assert harness.open(b"{}", "evictd/v1/edge-7/unheard-of") is None
    assert harness.decoder.rejected == 0


@pytest.mark.parametrize(
    ("payload", "field"),
    [
        (b"{", "$"),
        (b"\xff\xfe", "$"),
        (b"[" * 200_000, "$"),
        (b'{"verb":1}', "$.verb"),
        (b"{}", "$"),
        (b'"' + b"x" * PAYLOAD_BYTES_MAX + b'"', "$"),
    ],
)
async def test_undecodable_message_is_rejected_once_with_topic_and_field(
    payload: bytes, field: str
) -> None:
    harness = MessagingHarness()
    assert harness.open(payload) is None
    assert harness.open(payload) is None
    (event,) = harness.subscriber.events()
    assert (event.type, event.source) == (
        "evictd.MessageRejected.v1",
        "evictd/v1/edge-7/evictor",
    )
    assert (event.data["topic"], event.data["field"]) == (WISH, field)
    assert event.data["message"].startswith(WISH)
    assert harness.decoder.rejected == 2


async def test_same_payload_is_rejected_again_after_ten_minutes() -> None:

    harness = MessagingHarness()
    harness.open(b"{")
    await asyncio.sleep(REPEAT_SECONDS)
    harness.open(b"{")
    first, second = harness.subscriber.events()
    assert first.id != second.id


async def test_integer_beyond_64_bits_is_rejected() -> None:
    harness = MessagingHarness()
    topic = topics.ORDER_STATUS.at(NODE, name="reclaim")
    step = b'{"step":"images","freedBytes":-%d}' % 10**400
    assert harness.open(b'{"orderUid":"a","state":"Running","steps":[%s]}' % step, topic) is None
    (event,) = harness.subscriber.events()
    assert event.data["field"] == "steps[0].freedBytes"


def status(epoch: int, rev: int) -> bytes:
    return msgspec.json.encode(
        OrderStatus(order_uid="a", state="Running", epoch=epoch, rev=rev, message=f"{epoch}.{rev}")
    )


async def test_outdated_revision_is_dropped_silently() -> None:
    """A broker restored from an old database resends old messages, even on cleared topics."""
    harness = MessagingHarness()
    topic = topics.ORDER_STATUS.at(NODE, name="reclaim")
    revisions = [(5, 7), (5, 6), (4, 9), (5, 7), (5, 8), None, (5, 7), (6, 1)]
    decoded = [harness.open(b"" if pair is None else status(*pair), topic) for pair in revisions]
    assert [one is not None for one in decoded] == [1, 0, 0, 1, 1, 1, 0, 1]
    assert not harness.subscriber.events()


async def test_rejected_and_unnumbered_messages_do_not_change_the_tracked_revision() -> None:
    harness = MessagingHarness()
    topic = topics.ORDER_STATUS.at(NODE, name="reclaim")
    harness.problems = (Problem(field="state", reason="wrong"),)
    assert harness.open(status(9, 9), topic) is None
    harness.problems = ()
    assert [harness.open(status(*pair), topic) is None for pair in ((5, 7), (0, 0), (5, 6))] == [
        0,
        0,
        1,
    ]


async def test_long_digit_sequence_in_a_string_is_accepted() -> None:
    assert (
        MessagingHarness().open(b'{"verb":"Hold","target":"shop/12345678901234567890"}') is not None
    )


async def test_epoch_above_the_maximum_is_ignored() -> None:
    epoch = Epoch(10)
    epoch.raise_above(EPOCH_MAX + 1)
    assert epoch.epoch == 10


async def test_rejection_event_keeps_its_id_across_restarts() -> None:
    """Readers deduplicate by ID, so restarts do not repeat the rejection of a retained message."""
    former, later = MessagingHarness(), MessagingHarness()
    for harness in (former, later):
        harness.open(b"{")
    assert former.subscriber.events()[0].id == later.subscriber.events()[0].id
    former.open(b"[")
    assert former.subscriber.events()[1].id != former.subscriber.events()[0].id


async def test_only_the_validating_worker_publishes_a_rejection() -> None:
    harness = MessagingHarness(Role.CONTROLLER)
    assert harness.open(b"{") is None
    assert (harness.subscriber.events(), harness.decoder.rejected) == ([], 1)


async def test_rejection_lists_all_problems() -> None:
    harness = MessagingHarness()
    harness.problems = (
        Problem(field="verb", reason="unknown"),
        Problem(field="until", reason="past"),
    )
    assert harness.open(b'{"verb":"Hold"}') is None
    (event,) = harness.subscriber.events()
    assert [problem["field"] for problem in event.data["problems"]] == ["verb", "until"]


def decision(sequence: int = 1, **changes: Any) -> Decision:
    values = {"node": NODE, "mode": "act", "action": "None", "reason": "", **changes}
    return Decision(time=datetime(2026, 1, 1, tzinfo=UTC), sequence=sequence, **values)


async def perform(harness: MessagingHarness, *effects: Any) -> None:
    for effect in effects:
        await harness.publisher.perform(NODE, effect)


async def test_retained_message_gets_a_revision_and_is_not_repeated() -> None:
    harness = MessagingHarness()
    await perform(
        harness,
        Publish(topic=DECISION, message=decision()),
        Publish(topic=DECISION, message=decision(epoch=3, rev=3)),
        Publish(topic=DECISION, message=decision(2)),
    )
    received = [
        msgspec.json.decode(delivery.payload, type=Decision)
        for delivery in harness.subscriber.received
    ]
    assert [(one.sequence, one.epoch, one.rev) for one in received] == [(1, 10, 1), (2, 10, 2)]


async def test_raising_the_epoch_republishes_retained_messages() -> None:
    harness = MessagingHarness()
    await perform(harness, Publish(topic=DECISION, message=decision()))
    harness.epoch.raise_above(50)
    newest = msgspec.json.decode(harness.router.retained[DECISION], type=Decision)
    assert (newest.epoch, newest.rev, newest.sequence) == (51, 2, 1)


async def test_same_message_can_be_published_after_clearing_its_topic() -> None:
    harness = MessagingHarness()
    await perform(
        harness,
        Publish(topic=DECISION, message=decision()),
        Retract(topic=DECISION),
        Publish(topic=DECISION, message=decision()),
    )
    assert [bool(delivery.payload) for delivery in harness.subscriber.received] == [
        True,
        False,
        True,
    ]


async def test_events_are_numbered_per_source_keep_their_id_and_are_not_retained() -> None:
    harness = MessagingHarness()
    event = emit(
        Restored(message="web is back"),
        node=NODE,
        worker=Role.EVICTOR,
        time=datetime(2026, 1, 1, tzinfo=UTC),
        about="uid",
        transition="1",
    )
    elsewhere = structs.replace(event.event, source="evictd/v1/demo-7/evictor")
    other = structs.replace(event, event=elsewhere)
    await perform(harness, event, other, event, WakeAt(boot_seconds=5))
    first, apart, second = harness.subscriber.events()
    assert second.sequence == first.sequence + 1
    assert apart.sequence == first.sequence > harness.epoch.epoch
    assert first.id == second.id
    assert harness.router.retained == {}
    assert harness.woken == [(NODE, 5)]


async def test_order_status_is_published_as_retained_json() -> None:
    harness = MessagingHarness()
    topic = topics.ORDER_STATUS.at(NODE, name="reclaim")
    await perform(
        harness, Publish(topic=topic, message=OrderStatus(order_uid="u", state="Running"))
    )
    assert b'"orderUid":"u"' in harness.router.retained[topic]


@pytest.mark.parametrize(
    ("data", "level"),
    [
        ({"reason": "SystemOOM"}, logging.ERROR),
        ({"reason": "EvictionFailed"}, logging.ERROR),
        ({"reason": "ProtectionDegraded"}, logging.WARNING),
        ({"reason": "ResponderCompleted", "failed": True}, logging.WARNING),
        ({"reason": "ResponderCompleted"}, logging.INFO),
    ],
)
async def test_event_is_logged_at_its_severity(
    caplog: pytest.LogCaptureFixture, data: dict[str, Any], level: int
) -> None:
    caplog.set_level(logging.INFO, logger="evictd.events")
    event = Event(id="1", source="s", type="t", time=datetime(2026, 1, 1, tzinfo=UTC), data=data)
    topic = topics.EVENT.at(NODE, worker="controller", reason=data["reason"])
    MessagingHarness().publisher.emit(topic, event)
    assert [record.levelno for record in caplog.records] == [level]

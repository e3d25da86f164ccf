"""What the bus and the workers remember about cleared topics levels off under constant churn."""

from types import SimpleNamespace

import msgspec
import pytest
from tests.unit.framework.messaging_harness import NODE, MessagingHarness

from evictd.bus import Router, tombstones
from evictd.bus.retained_loss_detection import RevisionLedger
from evictd.bus.tombstones import KEPT_MIN, KEPT_SECONDS, Tombstones
from evictd_schemas import OrderStatus, topics

PAYLOAD = msgspec.json.encode(OrderStatus(order_uid="a", state="Running", epoch=1, rev=1))
TOPICS = [topics.ORDER_STATUS.at(NODE, name=f"n{number}") for number in range(2 * KEPT_MIN)]


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    fake = SimpleNamespace(seconds=0.0, monotonic=lambda: fake.seconds)
    monkeypatch.setattr(tombstones, "time", fake)
    return fake


def test_burst_is_kept_until_it_expires(clock: SimpleNamespace) -> None:
    cleared: Tombstones[int] = Tombstones()
    for number, topic in enumerate(TOPICS):
        assert cleared.add(topic, number) == {}
    clock.seconds = KEPT_SECONDS - 1
    assert cleared.add(TOPICS[0], 0) == {}
    clock.seconds = KEPT_SECONDS
    assert list(cleared.add("last", 0)) == TOPICS[1 : KEPT_MIN + 2]
    assert list(cleared) == [*TOPICS[KEPT_MIN + 2 :], TOPICS[0], "last"]


def test_router_gives_up_expired_topics(clock: SimpleNamespace) -> None:
    router = Router()
    router.publish(TOPICS[0], b"", retain=True)
    router.publish(TOPICS[0], PAYLOAD, retain=True)
    for topic in TOPICS[1:]:
        clock.seconds += 10
        router.publish(topic, PAYLOAD, retain=True)
        router.publish(topic, b"", retain=True)
    assert router.own == {TOPICS[0], *TOPICS[-KEPT_MIN:]}


def test_ledger_forgets_received_messages_that_this_process_cleared(clock: SimpleNamespace) -> None:
    ledger = RevisionLedger()
    for topic in TOPICS:
        clock.seconds += 10
        ledger.record_received(topic, PAYLOAD)
        ledger.confirm(topic, b"")
        if topic == TOPICS[0]:
            ledger.record_received(topic, PAYLOAD)
    assert set(ledger.received) == {TOPICS[0], *TOPICS[-KEPT_MIN:]}


async def test_decoder_forgets_revisions_of_cleared_topics(clock: SimpleNamespace) -> None:
    harness = MessagingHarness()
    for topic in TOPICS:
        clock.seconds += 10
        assert harness.open(PAYLOAD, topic) is not None
        harness.open(b"", topic)
    assert len(harness.decoder._revisions) == KEPT_MIN

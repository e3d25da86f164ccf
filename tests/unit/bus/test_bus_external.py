"""Publishing and subscribing on topics outside evictd's topic tree."""

import pytest

from evictd.bus import RetainedSnapshot, Router
from evictd.bus.workload_topics import EXTERNAL_PAYLOAD_BYTES_MAX, WAITING_MAX, ExternalTopics
from evictd.core.errors import InputError
from evictd.responder import Responder
from evictd.responder.api import skip_restore

TOPIC = "plant/web/answer"


@pytest.mark.parametrize("topic_filter", ["#", "+/x", "evictd/v1/#", "evictd", "$SYS/#"])
def test_filter_matching_reserved_topics_is_rejected(topic_filter: str) -> None:
    with pytest.raises(
        ValueError, match=r"cannot subscribe to .*: the filter matches topics reserved"
    ):
        ExternalTopics(Router(), (topic_filter,))
    with pytest.raises(InputError, match=r"responder 'acme\.io/x': invalid subscription"):
        Responder(name="acme.io/x", respond=skip_restore, subscriptions=(topic_filter,))


@pytest.mark.parametrize("topic_filter", ["", "a\0b", "x" * 65_536])
def test_empty_overlong_or_nul_filter_is_rejected(topic_filter: str) -> None:
    with pytest.raises(ValueError, match="must have 1 to 65535 bytes and no NUL"):
        ExternalTopics(Router(), (topic_filter,))


@pytest.mark.parametrize("topic_filter", ["a/b+", "a/#/b", "a/b#", "a#"])
def test_misplaced_wildcard_is_rejected(topic_filter: str) -> None:
    with pytest.raises(ValueError, match="must fill a whole level"):
        ExternalTopics(Router(), (topic_filter,))


@pytest.mark.parametrize("topic_filter", ["a", "a/+/b", "a/#", "a/$b"])
def test_valid_filter_is_accepted(topic_filter: str) -> None:
    assert ExternalTopics(Router(), (topic_filter,)).filters == (topic_filter,)


@pytest.mark.parametrize(
    "topic", ["evictd/v1/edge-7/pressure", "evictd", "$SYS/x", "", "a\0b", "x" * 65_536]
)
def test_publishing_to_a_reserved_or_invalid_topic_is_rejected(topic: str) -> None:
    with pytest.raises(ValueError, match="is not a valid external topic"):
        ExternalTopics(Router(), ()).publish(topic, b"{}")


async def test_full_subscription_drops_and_counts_the_oldest_messages() -> None:
    bus = Router()
    bus.attach(external := ExternalTopics(bus, (TOPIC,)))
    with external.subscribe(TOPIC) as subscription:
        for number in range(WAITING_MAX + 5):
            bus.publish(TOPIC, str(number).encode(), retain=False)
        assert await subscription.take() == b"5"
        assert subscription.dropped == 5


async def test_long_payload_is_truncated_one_byte_over_the_limit() -> None:
    bus = Router()
    bus.attach(external := ExternalTopics(bus, (TOPIC,)))
    with external.subscribe(TOPIC) as subscription:
        bus.publish(TOPIC, b"x" * (3 * EXTERNAL_PAYLOAD_BYTES_MAX), retain=False)
        assert len(await subscription.take()) == EXTERNAL_PAYLOAD_BYTES_MAX + 1


async def test_closing_a_subscription_leaves_the_others_open() -> None:
    bus = Router()
    bus.attach(external := ExternalTopics(bus, (TOPIC,)))
    with external.subscribe(TOPIC) as first:
        with external.subscribe(TOPIC) as second:
            bus.publish(TOPIC, b"1", retain=False)
        bus.publish(TOPIC, b"2", retain=False)
        assert [await first.take(), await first.take()] == [b"1", b"2"]
    assert await second.take() == b"1"
    assert not external._subscriptions


async def test_subscription_receives_none_after_a_reconnect() -> None:
    bus = Router()
    bus.attach(external := ExternalTopics(bus, (TOPIC,)))
    with external.subscribe(TOPIC) as subscription:
        bus.publish(TOPIC, b"1", retain=False)
        bus.listing(RetainedSnapshot(authoritative=True))
        bus.publish(TOPIC, b"2", retain=False)
        assert [await subscription.take() for _ in range(3)] == [b"1", None, b"2"]

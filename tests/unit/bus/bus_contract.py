"""Behavior required of every bus: a single router, or routers linked by a broker.

The `pair` fixture provides two ends of one bus. For a single router they are the same object.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

import pytest
from tests import bus_recorder
from tests.waiting import until

from evictd.bus import Bus, Delivery, RetainedSnapshot
from evictd.bus.workload_topics import ExternalTopics, TopicSubscription
from evictd_schemas import topics

NODE = "edge-7"
EVICTIONS = topics.EVICTION.everywhere(NODE)
EVENTS = topics.EVENT.everywhere(NODE)
BURST = 3_000
"""More messages than a broker with default limits queues for one subscriber."""


@dataclass(eq=False)
class Subscriber(bus_recorder.BusRecorder):
    """A recording listener that subscribes to Evictions and events by default."""

    filters: Sequence[str] = (EVICTIONS, EVENTS)

    @property
    def newest(self) -> dict[str, bytes]:
        return {delivery.topic: delivery.payload for delivery in self.received}


@dataclass
class Pair:
    near: Bus
    far: Bus

    async def retained_by_others(self, topic: str, payload: bytes) -> None:
        """Retain a message as a third-party client would, which never republishes it."""
        self.far.publish(topic, payload, retain=True)

    async def attached(self, bus: Bus, subscriber: Subscriber) -> Subscriber:
        bus.attach(subscriber)
        await until(lambda: bool(subscriber.lists))
        return subscriber


def eviction(name: str) -> str:
    return topics.EVICTION.at(NODE, namespace="shop", name=name)


def event(number: int) -> bytes:
    return b'{"number": %d}' % number


EVENT = topics.EVENT.at(NODE, worker="controller", reason="Evicted")


EXTERNAL_TOPIC = "plant/shop/web/evict/answer"


async def next_payload(subscription: TopicSubscription) -> bytes:
    """Return the next payload, skipping reconnect markers."""
    while (payload := await subscription.take()) is None:
        pass
    return payload


class BusContract:
    """The tests that a subclass runs on its module's `pair`."""

    async def test_message_reaches_matching_subscribers_at_both_ends(self, pair: Pair) -> None:
        near = await pair.attached(pair.near, Subscriber())
        far = await pair.attached(pair.far, Subscriber())
        other = await pair.attached(pair.far, Subscriber((topics.OBSERVATION.everywhere(NODE),)))
        pair.near.publish(eviction("web"), b'{"rev":1}', retain=True)
        await until(lambda: bool(near.received and far.received))
        assert [near.payloads, far.payloads, other.payloads] == [[b'{"rev":1}'], [b'{"rev":1}'], []]

    async def test_live_message_is_not_marked_as_snapshot(self, pair: Pair) -> None:
        far = await pair.attached(pair.far, Subscriber())
        pair.near.publish(eviction("web"), b'{"rev":1}', retain=True)
        await until(lambda: bool(far.received))
        assert [delivery.is_retained for delivery in far.received] == [False]

    async def test_publisher_does_not_receive_its_own_message(self, pair: Pair) -> None:
        near = await pair.attached(pair.near, Subscriber())
        far = await pair.attached(pair.far, Subscriber())
        pair.near.publish(eviction("web"), b'{"rev":1}', retain=True, publisher=near)
        pair.near.publish(EVENT, event(1), retain=False, publisher=near)
        await until(lambda: len(far.received) == 2)
        assert near.received == []

    async def test_late_subscriber_receives_the_retained_message(self, pair: Pair) -> None:
        first = await pair.attached(pair.far, Subscriber())
        pair.near.publish(eviction("web"), b'{"rev":1}', retain=True)
        pair.near.publish(eviction("web"), b'{"rev":2}', retain=True)
        await until(lambda: first.newest == {eviction("web"): b'{"rev":2}'})
        late = await pair.attached(pair.far, Subscriber())
        assert late.received[0] == Delivery(
            topic=eviction("web"), payload=b'{"rev":2}', is_retained=True
        )
        assert late.lists[0] == RetainedSnapshot(authoritative=True)

    async def test_event_is_not_retained(self, pair: Pair) -> None:
        first = await pair.attached(pair.far, Subscriber())
        pair.near.publish(EVENT, event(1), retain=False)
        await until(lambda: bool(first.received))
        late = await pair.attached(pair.far, Subscriber())
        assert late.received == []

    async def test_empty_payload_clears_the_retained_message(self, pair: Pair) -> None:
        first = await pair.attached(pair.far, Subscriber())
        pair.near.publish(eviction("web"), b'{"rev":1}', retain=True)
        await until(lambda: first.payloads == [b'{"rev":1}'])
        pair.near.publish(eviction("web"), b"", retain=True)
        await until(lambda: first.payloads == [b'{"rev":1}', b""])
        late = await pair.attached(pair.far, Subscriber())
        assert late.received == []

    async def test_all_events_arrive_in_order(self, pair: Pair) -> None:
        far = await pair.attached(pair.far, Subscriber())
        for number in range(500):
            pair.near.publish(EVENT, event(number), retain=False)
        await until(lambda: len(far.received) == 500)
        assert far.payloads == [event(number) for number in range(500)]

    async def test_retained_updates_arrive_in_order_and_end_with_the_newest(
        self, pair: Pair
    ) -> None:
        """Intermediate values may be skipped."""
        far = await pair.attached(pair.far, Subscriber())
        numbers = list(range(1, 201))
        for number in numbers:
            pair.near.publish(eviction("web"), b'{"rev": %d}' % number, retain=True)
            await asyncio.sleep(0)
        await until(lambda: far.payloads[-1:] == [b'{"rev": 200}'])
        seen = [int(payload[8:-1]) for payload in far.payloads]
        assert seen == sorted(set(seen))

    async def test_snapshot_of_thousands_of_topics_is_complete(self, pair: Pair) -> None:
        first = await pair.attached(pair.near, Subscriber())
        far = await pair.attached(pair.far, Subscriber())
        for number in range(BURST):
            pair.near.publish(
                eviction(f"pod-{number}"), event(number), retain=True, publisher=first
            )
        await until(lambda: len(far.received) == BURST)
        late = await pair.attached(pair.far, Subscriber())
        assert late.newest == {eviction(f"pod-{number}"): event(number) for number in range(BURST)}

    async def test_publishing_to_a_wildcard_is_rejected(self, pair: Pair) -> None:
        for name in ("evictd/v1/+/observation", "evictd/v1/#"):
            with pytest.raises(ValueError, match="is a filter"):
                pair.near.publish(name, b"{}", retain=True)

    async def test_reattaching_delivers_the_current_retained_messages(self, pair: Pair) -> None:
        witness = await pair.attached(pair.far, Subscriber())
        subscriber = await pair.attached(pair.far, Subscriber())
        pair.near.publish(eviction("kept"), b'{"rev":1}', retain=True)
        pair.near.publish(eviction("cleared"), b'{"rev":1}', retain=True)
        await until(lambda: len(subscriber.received) == 2)
        pair.far.detach(subscriber)
        pair.near.publish(eviction("kept"), b'{"rev":2}', retain=True)
        pair.near.publish(eviction("cleared"), b"", retain=True)
        await until(lambda: len(witness.received) == 4)
        assert len(subscriber.received) == 2
        again = await pair.attached(pair.far, Subscriber())
        assert again.newest == {eviction("kept"): b'{"rev":2}'}

    async def test_external_messages_reach_only_their_subscribers_in_order(
        self, pair: Pair
    ) -> None:
        near = await pair.attached(pair.near, Subscriber(("plant/+/+/evict/answer",)))
        far = await pair.attached(pair.far, Subscriber(("plant/+/+/evict/answer",)))
        other = await pair.attached(pair.far, Subscriber())
        for number in range(20):
            pair.near.publish(EXTERNAL_TOPIC, event(number), retain=False)
        await until(lambda: len(near.received) == len(far.received) == 20)
        assert near.payloads == far.payloads == [event(number) for number in range(20)]
        assert other.received == []

    async def test_retained_external_message_is_marked_as_snapshot(self, pair: Pair) -> None:
        first = await pair.attached(pair.far, Subscriber((EXTERNAL_TOPIC,)))
        pair.near.publish(EXTERNAL_TOPIC, b"before", retain=True)
        await until(lambda: bool(first.received))
        late = await pair.attached(pair.far, Subscriber((EXTERNAL_TOPIC,)))
        await until(lambda: bool(late.received))
        assert late.received[0] == Delivery(
            topic=EXTERNAL_TOPIC, payload=b"before", is_retained=True
        )

    async def test_request_and_reply_work_on_external_topics(self, pair: Pair) -> None:
        """The request is not retained, and an old retained reply is ignored."""
        question, witness = (
            "plant/shop/web/evict",
            await pair.attached(pair.far, Subscriber((EXTERNAL_TOPIC,))),
        )
        await pair.retained_by_others(EXTERNAL_TOPIC, b"long ago")
        responder, workload = (
            ExternalTopics(pair.near, (EXTERNAL_TOPIC,)),
            ExternalTopics(pair.far, (question,)),
        )
        pair.near.attach(responder)
        pair.far.attach(workload)
        retained = await pair.attached(pair.near, Subscriber((EXTERNAL_TOPIC,)))
        await until(lambda: retained.received)
        await pair.attached(pair.far, Subscriber((question,)))
        async with asyncio.timeout(20):
            with (
                responder.subscribe(EXTERNAL_TOPIC) as answers,
                workload.subscribe(question) as questions,
            ):
                responder.publish(question, b"will you go?")
                assert await next_payload(questions) == b"will you go?"
                workload.publish(EXTERNAL_TOPIC, b"at once")
                assert await next_payload(answers) == b"at once"
        late = await pair.attached(pair.far, Subscriber((question,)))
        assert late.received == []
        assert all(delivery.topic == EXTERNAL_TOPIC for delivery in witness.received)

"""The broker retains a topic's last message, in whichever order the two connections deliver."""

import asyncio
from collections import deque
from random import Random
from unittest.mock import Mock

import pytest
from msgspec import json

from evictd.bus import Delivery
from evictd.framework.decoder import DecodedMessage
from evictd.system.clock import SystemClock
from evictd.workers.controller.request_retention import ECHO_SECONDS, RequestRetention
from evictd_schemas import EvictionRequest, EvictionRequestSpec, topics

TOPIC = "evictd/v1/edge/evictionrequests/acme.io/mover/shop/move"
PAYLOADS = {
    intent[0]: json.encode(EvictionRequest(spec=EvictionRequestSpec(intent=intent)))
    for intent in ("Eviction", "Withdrawn")
}


async def find_retained(sequence: str, seed: int) -> bytes | None:
    """Publish a message for each letter. An upper-case one has the retain flag."""
    random = Random(seed)  # noqa: S311 - only orders the deliveries
    sent = deque((PAYLOADS[letter.upper()], letter.isupper()) for letter in sequence)
    copies, main, side = deque(), deque(), deque()
    context, retained = Mock(node="edge"), None
    context.bus.relay = lambda _topic, payload, retain: copies.append((payload, retain))
    retention = RequestRetention(context, Mock(), lambda _: None)
    while waiting := [queue for queue in (sent, copies, main, side) if queue]:
        queue = random.choice(waiting)
        payload, has_flag = message = queue.popleft()
        if queue is main:
            request = json.decode(payload, type=EvictionRequest)
            decoded = DecodedMessage(
                parsed_topic=topics.parse(TOPIC), message=request, is_retained=False
            )
            assert retention.admit(
                Delivery(topic=TOPIC, payload=payload, is_retained=False), decoded
            )
        elif queue is side:
            retention.observe(TOPIC, payload, is_retained=has_flag)
        else:
            retained = payload if has_flag else retained
            side.append(message)
            if queue is sent:
                main.append(message)
        # Only a publisher's own retained message can be mistaken for a copy, and need a repair.
        if not (sent or copies or main or side or sequence.islower()):
            await asyncio.sleep(ECHO_SECONDS + 1)
    return retained


@pytest.mark.parametrize(
    "sequence", ["ewe", "ewew", "eewe", "ewewe", "ewE", "eeW", "Ewe", "eWe", "eEW", "eWEw"]
)
@pytest.mark.looptime
async def test_last_message_is_retained(sequence: str) -> None:
    last = PAYLOADS[sequence[-1].upper()]
    assert [seed for seed in range(200) if await find_retained(sequence, seed) != last] == []


@pytest.mark.parametrize("is_authoritative", [True, False])
async def test_request_in_a_snapshot_renews_a_withdrawal_only_if_no_data_was_lost(is_authoritative):
    context = Mock(node="edge", clock=SystemClock())
    active = json.decode(PAYLOADS["E"], type=EvictionRequest)
    retention = RequestRetention(context, Mock(), lambda _: active)

    def admit(payload, *, is_retained):
        request = json.decode(payload, type=EvictionRequest)
        decoded = DecodedMessage(
            parsed_topic=topics.parse(TOPIC), message=request, is_retained=is_retained
        )
        delivery = Delivery(topic=TOPIC, payload=payload, is_retained=is_retained)
        return retention.admit(delivery, decoded, is_broker_current=is_authoritative)

    for payload in PAYLOADS.values():
        assert admit(payload, is_retained=False)
        retention.observe(TOPIC, payload, is_retained=True)
    assert admit(PAYLOADS["E"], is_retained=True) == is_authoritative
    assert (TOPIC in retention.withdrawals) != is_authoritative

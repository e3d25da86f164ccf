"""The simulated responder of a demo node obeys holds, as the built-in one does."""

import pytest

from evictd.core import structs
from evictd_schemas import topics

pytestmark = pytest.mark.looptime

HOLDS_TOPIC = topics.HOLDS.at("edge")


async def hold(harness, **terms):
    harness.rules = structs.replace(
        harness.rules, simulated=True, hard_requesters=("acme.io/mover",)
    )
    await harness.begin()
    holds = {"acme.io/operator/backup": {"verb": "Hold", **terms}}
    await harness.publish(HOLDS_TOPIC, {"revision": 1, "holds": holds})


async def test_stop_waits_until_the_hold_expires(harness):
    await hold(harness, until=harness.time(3600))
    await harness.request()

    await harness.advance(3590)
    assert harness.names() == ["pod-1-web"]
    assert harness.eviction().status.responders[-1].message.startswith("held until")
    assert harness.reasons() == ["EvictionRequested", "ResponderActive"]

    await harness.advance(11)
    assert "Evicted" in harness.reasons()


async def test_stop_begins_when_the_hold_is_ended(harness):
    await hold(harness)
    await harness.request()
    assert "Evicted" not in harness.reasons()

    await harness.publish(HOLDS_TOPIC, {"revision": 2, "holds": {}})

    assert "Evicted" in harness.reasons()


@pytest.mark.parametrize(
    ("terms", "request_type", "is_evicted"),
    [
        ({"target": "shop/api"}, "Soft", True),
        ({}, "Hard", True),
        ({"includeHard": True}, "Hard", False),
    ],
)
async def test_hold_covers_only_its_target_and_kind(harness, terms, request_type, is_evicted):
    await hold(harness, **terms)
    await harness.request(type=request_type)

    assert ("Evicted" in harness.reasons()) == is_evicted

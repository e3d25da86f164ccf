"""A message leaves out what has become false while it waited."""

import asyncio

import pytest
from tests.unit.interfaces.gateway.notifications.events import (
    API,
    event,
    outage,
    receive,
    requested_restart,
    restore,
    stop,
    summarize,
)

from evictd_schemas.events.evictions import EvictionLoop
from lab.incidents.notifications import FixedSituation

pytestmark = pytest.mark.looptime


@pytest.mark.parametrize("events", [outage(0), [requested_restart(0)], [restore(0)]])
async def test_start_that_has_not_succeeded_is_no_good_news(events):
    situation = FixedSituation(running={API: "2"}, unready={API})
    (message,) = await receive(*events, situation=situation)
    assert summarize([message]) == [(45, f"{API} is not ready after its restart")]
    assert "running again" not in message.body


async def test_message_waits_for_a_slow_start():
    situation = FixedSituation(unready={API})
    asyncio.get_running_loop().call_later(19.5, situation.unready.clear)
    assert summarize(await receive(*outage(0), situation=situation)) == [(22, f"{API} restarted")]


async def test_loop_gives_no_advice_on_an_earlier_cause():
    loop = event(600, EvictionLoop(evictions=3, seconds=900))
    _, last = await receive(*outage(0, cause="shop/old"), loop, stop(600.5))
    assert "keeps being evicted" in last.title
    assert "shop/old" not in last.body

"""A node's clock differs from that of the host on which a command runs."""

import asyncio
from datetime import UTC, datetime, timedelta

from tests.unit.interfaces.views.bus import NODE, FakeBus

from evictd.client import Cache
from evictd.interfaces.operations.drain import explain_undrainable
from evictd.interfaces.operations.operator_commands import AddressedCommand, send_command
from evictd.interfaces.views.health.node_health import rule_out_clock_skew
from evictd.interfaces.views.resources.holds import summarize_holds
from evictd_schemas import OperatorCommand, topics


def observe(bus: FakeBus, sequence: int) -> None:
    time = datetime.now(UTC) - timedelta(seconds=60)
    message = {
        "node": NODE,
        "time": time,
        "sequence": sequence,
        "signals": {},
        "intervalSeconds": 1,
    }
    bus.publish(topics.OBSERVATION, message)


def answer_hold(bus: FakeBus, state: str, until: datetime) -> None:
    answer = {"wish": "evictd.io/cli/hold", "verb": "Hold", "until": until}
    bus.decide(wishes=[{**answer, "state": state, "message": state}])


async def test_live_observation_makes_a_node_with_a_late_clock_drainable() -> None:
    bus = FakeBus()
    observe(bus, 1)
    bus.router.attach(cache := Cache(bus.router))
    assert "clock is behind" in explain_undrainable(cache, NODE)
    asyncio.get_running_loop().call_soon(observe, bus, 2)
    await rule_out_clock_skew(cache, NODE)
    assert not explain_undrainable(cache, NODE)


async def test_hold_that_expires_early_names_the_clock_and_is_not_shown() -> None:
    bus, now = FakeBus(), datetime.now(UTC)
    until = now + timedelta(hours=1)
    command = AddressedCommand(
        node=NODE, name="hold", message=OperatorCommand(verb="Hold", until=until)
    )
    asyncio.get_running_loop().call_later(0.01, answer_hold, bus, "Expired", until)
    reply = await send_command(bus.cache, command, None, print)
    assert reply is not None
    assert "the node's clock is at least 59m" in reply.text
    assert not summarize_holds(bus.cache, NODE, now)


def test_hold_that_a_late_clock_keeps_in_force_is_shown() -> None:
    bus, now = FakeBus(), datetime.now(UTC)
    answer_hold(bus, "InForce", now - timedelta(seconds=30))
    assert list(map(str, summarize_holds(bus.cache, NODE, now))) == ["InForce, by evictd.io/cli"]

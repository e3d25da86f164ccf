"""Run `evictd demo` on virtual time."""

import pytest

from evictd.interfaces.simulation import demo
from evictd.system.clock import LoopClock
from evictd_schemas.events.definition import event_title

EXPECTED_EVENTS = (
    ("NodeHasInsufficientMemory", ""),
    ("EvictionThresholdMet", "soft threshold"),
    ("ResponderActive", f"{demo.DRAIN_RESPONDER} is now handling the eviction of shop/batch"),
    (
        "ResponderCompleted",
        f"{demo.DRAIN_RESPONDER} completed its part in the eviction of shop/batch",
    ),
    ("Evicted", "Evicted shop/batch"),
    ("NodeHasSufficientMemory", ""),
    ("EvictionThresholdMet", "hard threshold"),
    ("Evicted", "Evicted shop/cache"),
    ("NodeHasSufficientMemory", ""),
    ("Restored", "shop/batch was restored"),
)


@pytest.mark.looptime
async def test_demo_prints_events_in_order_within_a_minute() -> None:
    """The demo shows a soft eviction with a responder, a hard eviction and a restore."""
    output: list[str] = []
    clock = LoopClock()
    began_seconds = clock.now().boot_seconds
    await demo.run_demo(output.append, clock)
    assert clock.now().boot_seconds - began_seconds < 60
    rest = iter(output)
    for reason, text in EXPECTED_EVENTS:
        title = event_title(reason, is_restart=reason == "Restored")  # It returns within a minute.
        assert any(f" {title} " in line and text in line for line in rest), reason
    assert sum(" Restarted " in line for line in output) == 1

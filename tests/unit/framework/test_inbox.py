"""The worker inbox: coalescing, ordering, batching and timers."""

import asyncio

import pytest

from evictd.core.effects import Tick
from evictd.framework.inbox import BATCH_INPUTS_MAX, BATCH_SECONDS, TIMER_RECHECK_SECONDS, Inbox
from evictd.system.clock import LoopClock

pytestmark = pytest.mark.looptime


async def test_newer_input_replaces_one_with_the_same_key_and_type() -> None:
    inbox: Inbox[str] = Inbox(LoopClock())
    inbox.feed("a", "old")
    inbox.feed("b", "other")
    inbox.feed("a", "new")
    inbox.close()
    assert [batch async for batch in inbox] == [[("a", "new"), ("b", "other")]]


async def test_inputs_in_different_slots_are_both_kept() -> None:
    inbox: Inbox[str] = Inbox(LoopClock())
    inbox.feed("a", "one", slot=1)
    inbox.feed("a", "two", slot=2)
    inbox.close()
    assert [batch async for batch in inbox] == [[("a", "one"), ("a", "two")]]


async def test_state_replaces_only_one_that_no_other_input_has_followed():
    inbox = Inbox(LoopClock())
    inbox.feed_last("a", 1)
    inbox.append("a", "request")
    inbox.append("a", "request")
    inbox.feed_last("a", 2)
    inbox.feed_last("a", 3)
    inbox.close()

    (batch,) = [batch async for batch in inbox]
    assert [update for _, update in batch] == [1, "request", "request", 3]


async def test_long_backlog_stays_in_order_and_takes_turns_with_other_keys():
    inbox = Inbox(LoopClock())
    for number in range(BATCH_INPUTS_MAX + 1):
        inbox.append("busy", number)
    inbox.append("other", "input")
    inbox.close()

    first, second = [batch async for batch in inbox]
    assert first == [("busy", number) for number in range(BATCH_INPUTS_MAX)]
    assert second == [("other", "input"), ("busy", BATCH_INPUTS_MAX)]


async def test_flood_of_whole_states_leaves_no_backlog_before_the_next_observation():
    inbox = Inbox(LoopClock())
    commands = [f"command {number}" for number in range(3 * BATCH_INPUTS_MAX)]
    for command in commands:
        inbox.feed("node", command, slot=command)
    inbox.feed("node", "observation")
    inbox.append("node", "request")
    inbox.close()

    batches = [[update for _, update in batch] async for batch in inbox]
    assert batches == [[*commands, "observation"], ["request"]]


async def test_slow_inputs_get_small_batches():
    inbox = Inbox(LoopClock())
    for number in range(BATCH_INPUTS_MAX + 4):
        inbox.append("busy", number)
    inbox.close()

    sizes = []
    async for batch in inbox:
        sizes.append(len(batch))
        await asyncio.sleep(len(batch) * BATCH_SECONDS / 2)
    assert sizes == [BATCH_INPUTS_MAX, 2, 2]


async def test_priority_key_is_processed_first() -> None:
    inbox: Inbox[str] = Inbox(LoopClock())
    for number in range(2 * BATCH_INPUTS_MAX):
        inbox.feed(f"key {number}", "input")
    inbox.urgent_keys |= {"hurry", "idle"}
    inbox.feed("hurry", "input")
    inbox.close()
    batches = [batch async for batch in inbox]
    assert batches[0][0] == ("hurry", "input")
    assert [len(batch) for batch in batches] == [1, BATCH_INPUTS_MAX, BATCH_INPUTS_MAX]
    assert len({key for batch in batches for key, _ in batch}) == 2 * BATCH_INPUTS_MAX + 1


async def test_rescheduled_timer_ticks_only_at_the_new_time() -> None:
    clock = LoopClock()
    inbox: Inbox[str] = Inbox(clock)
    inbox.wake_at("a", clock.now().boot_seconds + 5)
    inbox.wake_at("a", clock.now().boot_seconds + 3 * TIMER_RECHECK_SECONDS)
    started = asyncio.get_running_loop().time()
    batch = await anext(aiter(inbox))
    assert batch == [("a", Tick())]
    assert asyncio.get_running_loop().time() - started == pytest.approx(3 * TIMER_RECHECK_SECONDS)


async def test_starting_a_thread_on_virtual_time_fails() -> None:
    """Checks the test suite's own guard against mixing threads with virtual time."""
    with pytest.raises(AssertionError, match="under looptime"):
        await asyncio.to_thread(int)

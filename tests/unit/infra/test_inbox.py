"""The worker inbox: coalescing, ordering, batching and timers."""

import asyncio

import pytest

from evictd.core.effects import Tick
from evictd.infra.clock import LoopClock
from evictd.infra.worker.inbox import BATCH_KEYS_MAX, TIMER_RECHECK_SECONDS, Inbox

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


async def test_batch_size_is_bounded_and_remaining_inputs_keep_coalescing() -> None:
    """Thousands of keys must not block the event loop. One key's inputs are never split."""
    inbox: Inbox[str] = Inbox(LoopClock())
    keys = [f"key {number}" for number in range(2 * BATCH_KEYS_MAX + 1)]
    for key in keys:
        inbox.feed(key, "old", slot=1)
        inbox.feed(key, "other", slot=2)
    batches = []
    async for batch in inbox:
        if not batches:
            inbox.feed(keys[0], "new", slot=1)
            inbox.feed(keys[-1], "new", slot=1)
            inbox.close()
        batches.append(batch)
    assert [len(batch) for batch in batches] == [2 * BATCH_KEYS_MAX, 2 * BATCH_KEYS_MAX, 3]
    assert batches[0][:2] == [(keys[0], "old"), (keys[0], "other")]
    assert batches[2] == [(keys[-1], "other"), (keys[-1], "new"), (keys[0], "new")]


async def test_priority_key_is_processed_first() -> None:
    inbox: Inbox[str] = Inbox(LoopClock())
    for number in range(2 * BATCH_KEYS_MAX):
        inbox.feed(f"key {number}", "input")
    inbox.urgent_keys |= {"hurry", "idle"}
    inbox.feed("hurry", "input")
    inbox.close()
    batches = [batch async for batch in inbox]
    assert batches[0][0] == ("hurry", "input")
    assert [len(batch) for batch in batches] == [1, BATCH_KEYS_MAX, BATCH_KEYS_MAX]
    assert len({key for batch in batches for key, _ in batch}) == 2 * BATCH_KEYS_MAX + 1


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

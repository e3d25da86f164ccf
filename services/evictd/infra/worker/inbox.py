"""Queue a worker's inputs by key.

Steps are level-triggered, so the inbox keeps only the newest input of each kind while the worker is
busy.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable
from itertools import islice
from typing import cast

import anyio

from evictd.core.effects import Tick
from evictd.infra.clock import Clock

ITEMS_MAX = 200_000
"""Inbox capacity. Keys are workloads and requests, so one host stays far below this."""
BATCH_KEYS_MAX = 20
"""Keys per inbox batch: about 10 ms of work, which an urgent input may have to wait for."""
GATHER_SECONDS = 0.05
"""The longest that `gather` delays an input which is not urgent."""
TIMER_RECHECK_SECONDS = 30.0
"""Long timers are recomputed at this interval, because the event loop's clock stops
during suspend.
"""


class Inbox[G]:
    """A coalescing queue with timers that yields batches of `(key, input)` to a worker.

    Inputs for one key stay in order. A new input replaces a queued one with the same key and slot.

    With `gathers_bursts`, a worker that has many keys calls `gather` between batches, so that their
    steps share one commit and one write to the broker. That worker must maintain `urgent_keys`.
    """

    def __init__(self, clock: Clock, *, gathers_bursts: bool = False) -> None:
        self.gathers_bursts = gathers_bursts
        self._clock = clock
        self._waiting: dict[str, dict[Hashable, G | Tick]] = {}
        self._size = 0
        self._ready = asyncio.Event()
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._closed = False
        self.urgent_keys: set[str] = set()
        """Keys that are processed before all others. Keep this small: every batch scans it."""
        self.busy_since: float | None = None
        """Boot time at which the worker took its current batch, or None while it is idle."""
        self.overflowed = 0
        """Number of inputs dropped because the inbox was full."""

    def feed(self, key: str, update: G | Tick, slot: Hashable = None) -> None:
        """Queue an input for the object `key`, replacing any queued input of the same type.

        If `slot` is given, it is compared instead of the type.
        """
        items = self._waiting.setdefault(key, {})
        effective_slot = cast("Hashable", type(update) if slot is None else slot)
        if items.pop(effective_slot, None) is None:
            if self._size >= ITEMS_MAX:
                self.overflowed += 1
                return
            self._size += 1
        items[effective_slot] = update
        self._ready.set()

    def wake_at(self, key: str, boot_seconds: float) -> None:
        """Set a timer that wakes the worker to process `key`, replacing any previous timer for it.

        The timer queues a `Tick` input at `boot_seconds`, measured from the host's boot.
        """
        self.forget_timer(key)
        if self._closed:
            return
        delay_seconds = max(0.0, boot_seconds - self._clock.now().boot_seconds)
        loop = asyncio.get_running_loop()
        if delay_seconds > TIMER_RECHECK_SECONDS:
            handle = loop.call_later(TIMER_RECHECK_SECONDS, self.wake_at, key, boot_seconds)
        else:
            handle = loop.call_later(delay_seconds, self._tick, key)
        self._timers[key] = handle

    def forget_timer(self, key: str) -> None:
        """Cancel the key's timer, if it has one."""
        if (handle := self._timers.pop(key, None)) is not None:
            handle.cancel()

    async def gather(self) -> None:
        """Wait briefly for a full batch. Return at once when a key is or becomes urgent."""
        with anyio.move_on_after(GATHER_SECONDS):
            while len(self._waiting) < BATCH_KEYS_MAX and not (self.urgent_keys or self._closed):
                self._ready.clear()
                await self._ready.wait()

    def close(self) -> None:
        """Cancel all timers and stop iterating once the queued inputs have been consumed."""
        for key in tuple(self._timers):
            self.forget_timer(key)
        self._closed = True
        self._ready.set()

    async def __aiter__(self) -> AsyncIterator[list[tuple[str, G | Tick]]]:
        while True:
            await self._ready.wait()
            self._ready.clear()
            batch = self._take_batch()
            if batch:
                self.busy_since = self._clock.now().boot_seconds
                yield batch
                self.busy_since = None
            if self._closed and not self._waiting:
                return
            if self._waiting:
                self._ready.set()
                await asyncio.sleep(0)  # Let urgent inputs arrive.

    def _take_batch(self) -> list[tuple[str, G | Tick]]:
        """Dequeue the inputs of urgent keys or, if there are none, of the longest waiting ones."""
        urgent = [key for key in self.urgent_keys if key in self._waiting]
        keys = tuple(islice(urgent or self._waiting, BATCH_KEYS_MAX))
        batch = [(key, item) for key in keys for item in self._waiting.pop(key).values()]
        self._size -= len(batch)
        return batch

    def _tick(self, key: str) -> None:
        self._timers.pop(key, None)
        self.feed(key, Tick())

"""Queue a worker's inputs by key, which names the node, workload or Eviction that they concern.

Most inputs are the complete current state of something, so a busy worker needs only the newest:
`feed` replaces a waiting one. `append` queues an input that must not be skipped, such as a request
or a report.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable
from itertools import islice, takewhile
from typing import cast

import structlog

from evictd.core.effects import Tick
from evictd.system.clock import Clock

ITEMS_MAX = 200_000
"""The capacity for `feed`. Keys are workloads and requests, so one host stays far below this."""
BATCH_INPUTS_MAX = 20
"""The usual limit of a batch, whose inputs share one journal commit."""
BATCH_SECONDS = 0.005
"""The time that a batch should take, since an urgent input or another worker has to wait for it."""
TIMER_RECHECK_SECONDS = 30.0
"""Long timers are recomputed at this interval, because the event loop's clock stops
during suspend.
"""

log = structlog.get_logger(__name__)


class _UniqueSlot:
    """The slot of an input that nothing replaces."""


def _is_replaceable(slot: Hashable) -> bool:
    return not isinstance(slot, _UniqueSlot)


class Inbox[G]:
    """A queue with timers that yields batches of `(key, input)` to a worker.

    The inputs of one key stay in order, and keys take turns.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._waiting: dict[str, dict[Hashable, G | Tick]] = {}
        self._size = 0
        self._batch_size = BATCH_INPUTS_MAX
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
        """Queue a whole state for the object `key`, replacing any queued input of the same type.

        If `slot` is given, it is compared instead of the type.
        """
        effective_slot = cast("Hashable", type(update) if slot is None else slot)
        if effective_slot in self._waiting.get(key, ()):
            del self._waiting[key][effective_slot]
            self._size -= 1
        elif self._size >= ITEMS_MAX:
            if not self.overflowed:
                log.error("a worker's queue is full, so it drops inputs", first_key=key)
            self.overflowed += 1
            return
        self._put(key, effective_slot, update)

    def append(self, key: str, update: G) -> None:
        """Queue an input that nothing replaces or drops. The caller must limit their number."""
        self._put(key, _UniqueSlot(), update)

    def feed_last(self, key: str, update: G) -> None:
        """Queue a whole state, and replace one of its type only if no other input has followed."""
        items = self._waiting.get(key)
        if items and type(next(reversed(items.values()))) is type(update):
            items.popitem()
            self._size -= 1
        self.append(key, update)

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
            if batch := self._take_batch():
                self.busy_since = start_seconds = self._clock.now().boot_seconds
                yield batch
                self.busy_since = None
                self._resize_batches(len(batch), self._clock.now().boot_seconds - start_seconds)
            if self._closed and not self._waiting:
                return
            if self._waiting:
                self._ready.set()
                await asyncio.sleep(0)  # Let urgent inputs arrive.

    def _put(self, key: str, slot: Hashable, update: G | Tick) -> None:
        self._waiting.setdefault(key, {})[slot] = update
        self._size += 1
        self._ready.set()

    def _take_batch(self) -> list[tuple[str, G | Tick]]:
        """Dequeue inputs of the urgent keys or, if there are none, of the longest waiting ones.

        A key's consecutive inputs from `feed` stay in one batch, even if that exceeds its size. A
        flood of them then waits in the bus's `ReceiveQueue`, where an observation can overtake it.
        """
        urgent = [key for key in self.urgent_keys if key in self._waiting]
        size = BATCH_INPUTS_MAX if urgent else self._batch_size

        batch: list[tuple[str, G | Tick]] = []
        for key in tuple(islice(urgent or self._waiting, size)):
            items = self._waiting.pop(key)
            slots = list(islice(items, size - len(batch)))
            slots += takewhile(_is_replaceable, islice(items, len(slots), None))
            batch += [(key, items.pop(slot)) for slot in slots]
            if items:
                self._waiting[key] = items
            if len(batch) >= size:
                break

        self._size -= len(batch)
        return batch

    def _resize_batches(self, count: int, seconds: float) -> None:
        """Size the next batch for `BATCH_SECONDS`, given that `count` inputs took `seconds`."""
        fitting = count * BATCH_SECONDS / seconds if seconds > 0 else BATCH_INPUTS_MAX
        self._batch_size = max(1, min(BATCH_INPUTS_MAX, round(fitting)))

    def _tick(self, key: str) -> None:
        self._timers.pop(key, None)
        self.feed(key, Tick())

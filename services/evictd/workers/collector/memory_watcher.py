"""Watch available memory between samples, because it can run out within a second.

The watcher only asks for samples. Whether a threshold is met remains the evaluator's decision.

A sample measures the whole host and every workload, whereas a poll reads only available memory. A
view is one definition of available memory: the kernel's `mem_available`, or the kubelet's
`working_set`. A breach is a fall below a threshold.
"""

import asyncio
import math
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core import structs
from evictd.core.errors import EvictdError, HostError
from evictd.core.signals.thresholds import CUTOFF_THRESHOLD_FRACTION
from evictd.runtimes.cgroup.mounts import locate
from evictd.system.clock import Clock, SystemClock
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.workers.collector import schedule
from evictd.workers.collector.level_watcher import LevelWatcher
from evictd.workers.collector.memcg_notifier import MemcgNotifier
from evictd.workers.collector.sources.memory import MEMORY
from evictd.workers.collector.sources.memory_gauge import MemoryGauge
from evictd_schemas import Pressure, SignalReading
from evictd_schemas.sources import Sources

TREND_SPACING_SECONDS = 0.05
"""Over a shorter time, a single allocation would look like a steep decline."""
TREND_POLLS = 4
NOTIFICATION_SPACING_SECONDS = 0.05
"""Limits polls while a cgroup full of page cache keeps reporting that it is at its limit."""
REARM_SECONDS = 1.0
"""The shortest time between two updates of the kernel's usage level."""


class MemoryWatcher:
    """Compares available memory with the last sample and with the thresholds in `Pressure`.

    `on_breach` is called while memory is below a threshold that the last sample was not below.
    `on_drop` is called after any other large decline, which keeps workload usage current as a
    threshold nears, and when one of the `levels` needs a sample.
    """

    def __init__(
        self,
        sources: Sources,
        clock: Clock,
        run_blocking: RunBlocking,
        *,
        on_breach: Callable[[], None],
        on_drop: Callable[[], None],
    ) -> None:
        self._sources = sources
        self._clock = clock
        self._run_blocking = run_blocking
        self._on_breach = on_breach
        self._on_drop = on_drop

        self.notifier = MemcgNotifier(run_blocking, self._on_notification)
        self.levels = LevelWatcher(Path(sources.proc_path))
        self.polls = 0
        self.breach_expected_seconds = math.inf
        """The boot time at which the current decline would reach the next threshold."""

        # What the evaluator compares, and the last sample's reading.
        self._thresholds: frozenset[int] = frozenset()
        self._views = frozenset({"mem_available", "working_set"})
        self._sampled: SignalReading | None = None
        self._sequence: int | None = None

        # The polls and their results.
        self._gauge: MemoryGauge | None = None
        self._gauge_lock = threading.Lock()
        self._is_gauge_outdated = False
        self._available = math.inf
        self._trend: deque[tuple[float, float]] = deque(maxlen=TREND_POLLS)

        self._notified_seconds = -math.inf
        self._poll_due = threading.Event()
        self._is_stopped = False
        self._rearm_due = asyncio.Event()

    @property
    def breached(self) -> int | None:
        """The threshold in bytes that memory has fallen below since the last sample, if any."""
        threshold = self._next_threshold()
        return threshold if self._available < threshold else None

    @property
    def is_memory_low(self) -> bool:
        """Whether the last sample was below any threshold."""
        highest = max(self._thresholds, default=0)
        return self._sampled is not None and self._next_threshold() < highest

    def on_sample(self, reading: SignalReading | None, sequence: int) -> None:
        """Note the `memory.available` that is published in observation `sequence`."""
        previous, self._sampled = self._sampled, reading
        self._sequence = sequence
        if previous is None or reading is None or previous.capacity != reading.capacity:
            self._is_gauge_outdated = True
        if self._is_gauge_outdated or self.breached is not None:
            self._poll_due.set()

    def on_pressure(self, pressure: Pressure) -> None:
        """Learn the thresholds, and which view of available memory the evaluator compares.

        Below a hard threshold, also watch the lower level at which the evictor ends its victim's
        grace period.
        """
        statuses = [status for status in pressure.thresholds if status.signal == MEMORY]
        thresholds = frozenset(status.quantity for status in statuses if status.quantity)
        thresholds |= {
            int(status.quantity * CUTOFF_THRESHOLD_FRACTION)
            for status in statuses
            if status.met and status.quantity and not status.grace_period_seconds
        }

        # The evaluator does not name its view, so find the one with the amount that it reports.
        views = self._views
        if statuses and self._sampled is not None and pressure.sequence == self._sequence:
            amounts = self._sampled.views.items()
            matching = frozenset(name for name, view in amounts if view == statuses[0].available)
            views = (matching & views) or matching or views  # Narrow down if several match.

        if (thresholds, views) != (self._thresholds, self._views):
            self._is_gauge_outdated |= views != self._views
            self._thresholds = thresholds
            self._views = views
            self._poll_due.set()
        self._rearm_due.set()

    async def run(self) -> None:
        """Poll until cancelled."""
        loop = asyncio.get_running_loop()
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._keep_notifier_armed)
                while isinstance(self._clock, SystemClock):
                    with suppress(HostError):  # Retry until a thread can be started.
                        await in_thread(partial(self._poll_until_stopped, loop))
                while True:  # A thread cannot sleep on a simulated clock.
                    delay_seconds = await self._run_blocking(partial(self._poll, loop))
                    await anyio.sleep(delay_seconds)
        finally:
            self._is_stopped = True
            self._poll_due.set()
            self.notifier.disarm()
            if self._gauge_lock.acquire(blocking=False):  # Otherwise the thread closes it.
                self._close_gauge()
                self._gauge_lock.release()

    def _poll_until_stopped(self, loop: asyncio.AbstractEventLoop) -> None:
        """Poll in one thread, since waking the event loop would triple the cost of a poll."""
        while not self._is_stopped:
            self._poll_due.wait(self._poll(loop))
            self._poll_due.clear()
        with self._gauge_lock:
            self._close_gauge()

    def _poll(self, loop: asyncio.AbstractEventLoop) -> float:
        """Read available memory, ask for a sample if needed, and return the next delay."""
        self.polls += 1
        try:
            polled = self._read()
        except EvictdError, OSError:  # The next sample reports the error.
            self._is_gauge_outdated = True
            self._available = self.breach_expected_seconds = math.inf
            return schedule.MEMORY_POLL_SECONDS_MAX

        now_seconds = self._clock.now().boot_seconds
        self._available = self._select_view(polled)
        rate = self._update_trend(now_seconds)
        headroom = self._available - self._threshold_below(self._available)
        self.breach_expected_seconds = now_seconds + headroom / rate if rate > 0 else math.inf

        sampled = self._sampled
        if self.breached is not None:
            loop.call_soon_threadsafe(self._on_breach)
        elif self._has_dropped(sampled, polled) or self.levels.poll(now_seconds):
            loop.call_soon_threadsafe(self._on_drop)
        return schedule.memory_poll_interval(headroom, rate)

    def _has_dropped(self, sampled: SignalReading | None, polled: SignalReading) -> bool:
        """Compare a poll with the last sample, in the views that the gauge reads exactly."""
        if sampled is None:
            return False
        if not polled.views.keys() <= self._views:
            exact = {name: view for name, view in polled.views.items() if name in self._views}
            polled = structs.replace(polled, views=exact)
        return schedule.has_memory_dropped(sampled, polled)

    def _update_trend(self, now_seconds: float) -> float:
        """Record the latest poll and return the steepest recent decline in bytes per second."""
        if not self._trend or now_seconds - self._trend[-1][0] >= TREND_SPACING_SECONDS:
            self._trend.append((now_seconds, self._available))
        return max(
            (available - self._available) / max(TREND_SPACING_SECONDS, now_seconds - seconds)
            for seconds, available in self._trend
        )

    def _select_view(self, reading: SignalReading) -> float:
        return min(reading.views.get(name, reading.available) for name in self._views)

    def _threshold_below(self, available: float) -> int:
        return max((amount for amount in self._thresholds if amount <= available), default=0)

    def _next_threshold(self) -> int:
        """Return the highest threshold that the last sample was not below, or 0 without one."""
        sampled = self._sampled
        return 0 if sampled is None else self._threshold_below(self._select_view(sampled))

    def _read(self) -> SignalReading:
        with self._gauge_lock:
            if self._gauge is None or self._is_gauge_outdated:
                self._is_gauge_outdated = False
                self._close_gauge()
                self._gauge = self._open_gauge()
            return self._gauge.read()

    def _open_gauge(self) -> MemoryGauge:
        sources = self._sources
        hierarchies = locate(Path(sources.cgroup_path))
        return MemoryGauge(Path(sources.proc_path), hierarchies, sources.memory.cgroup, self._views)

    def _close_gauge(self) -> None:
        if self._gauge is not None:
            self._gauge.close()

    async def _keep_notifier_armed(self) -> None:
        """Update the kernel's notification level as the thresholds and the page cache change.

        This runs in its own task, because registering a level is too slow to do between polls.
        """
        while True:
            await self._rearm_due.wait()
            self._rearm_due.clear()
            threshold = self._next_threshold()
            if self._gauge is None or self._gauge.cgroup is None or not threshold:
                self.notifier.disarm()
            else:
                await self.notifier.arm(self._gauge.cgroup, partial(self._read_headroom, threshold))
            await anyio.sleep(REARM_SECONDS)

    def _read_headroom(self, threshold: int) -> float:
        return self._select_view(self._read()) - threshold

    def _on_notification(self) -> None:
        now_seconds = self._clock.now().boot_seconds
        if now_seconds - self._notified_seconds >= NOTIFICATION_SPACING_SECONDS:
            self._notified_seconds = now_seconds
            self._poll_due.set()

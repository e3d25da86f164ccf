"""Decide when the collector takes its next sample: on a timer, a memory drop or a PSI trigger.

Durations are in seconds of boot time. A PSI wake-up only prompts a sample and is not itself a
measurement, because an unprivileged trigger can fire for a stall that predates it.

PSI is the kernel's pressure stall information. Between samples, a poll reads only available memory.
A view is one definition of that amount, such as the kernel's `MemAvailable`.
"""

import asyncio
import errno
import os
import select
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from evictd.messages.observations import gap_threshold_seconds
from evictd.system.concurrency import RunBlocking
from evictd_schemas import Pressure, SignalReading

AFTER_GAP_SECONDS = 0.25
"""Delay of the follow-up sample after a gap such as a suspend.

It is short because the first sample after a gap may not trigger an eviction.
"""
RUNTIME_CHANGE_DELAY_SECONDS = 1.0
"""Longest delay between a runtime event and the next sample; batches bursts of container starts."""
PAUSE_SECONDS_PER_WORKLOAD = 0.004
"""Spaces the samples that Evictions cause. Each measures every workload, so a fixed spacing would
make the cost of a drain quadratic.
"""
REREADING_INTERVAL_SECONDS = 1.0
"""The sampling interval while a workload rereads its pages, which may soon starve it."""
YIELD_RATIO = 4
"""While memory is low, the pause after a sample lasts this many times as long as the sample."""
YIELD_SECONDS_MAX = 0.5
DROP_FRACTION = 0.1
"""A drop of this fraction in available memory triggers an early sample."""
DROP_CAPACITY_FRACTION = 1 / 256
"""Drops below this fraction of memory capacity are ignored as noise, even on a nearly full host."""
FILL_BYTES_PER_SECOND = 3 << 30
"""The assumed rate at which processes can consume memory. Measured rates were 1 to 3 GiB/s."""
MEMORY_POLL_SECONDS_MIN = 0.002
STEADY_POLL_SECONDS_MIN = 0.1
"""Bounds the cost of polling on a host that stays just above a threshold."""
MEMORY_POLL_SECONDS_MAX = 1.0

STALL_MICROSECONDS = 150_000
"""The PSI trigger fires when tasks stall on memory for this long within one window."""
WINDOWS_MICROSECONDS = (1_000_000, 2_000_000)
"""PSI trigger windows to try in order. Without CAP_SYS_RESOURCE, only multiples of 2 s work."""
SYSTEM_PRESSURE = Path("/proc/pressure/memory")
"""Host-wide memory PSI. The fallback in a container, where the host's procfs is read-only."""


class SamplingIntervals(Struct, frozen=True, kw_only=True):
    """The normal and the minimum time between two samples."""

    interval_seconds: float = 10.0
    minimum_seconds: float = 0.1


def is_gap(elapsed: float | None, intervals: SamplingIntervals) -> bool:
    """Return whether so much time has passed that the previous sample is stale."""
    return elapsed is not None and elapsed > gap_threshold_seconds(intervals.interval_seconds)


def delay_after_sample(elapsed: float | None, intervals: SamplingIntervals) -> float:
    """Return the delay before the next sample.

    `elapsed` is the time between the last two samples, or None after the first one.
    """
    if is_gap(elapsed, intervals):
        return max(intervals.minimum_seconds, AFTER_GAP_SECONDS)
    return max(intervals.minimum_seconds, intervals.interval_seconds)


def delay_after_pressure(latest: Pressure, intervals: SamplingIntervals) -> float:
    """Return the sampling delay that the evaluator requests, clamped to the configured intervals.

    The evaluator requests shorter delays when a signal is near its threshold.
    """
    requested = latest.next_observation_seconds
    delay = (
        intervals.interval_seconds
        if requested is None
        else min(intervals.interval_seconds, requested)
    )
    return max(intervals.minimum_seconds, delay)


def pause_under_pressure(sample_seconds: float) -> float:
    """Return the pause after a sample that took this long and found memory low.

    On a host that is short of CPU, consecutive samples would slow down the eviction itself.
    """
    return min(YIELD_SECONDS_MAX, YIELD_RATIO * sample_seconds)


def memory_poll_interval(headroom_bytes: float, decline_per_second: float = 0.0) -> float:
    """Return the seconds until available memory is checked again.

    This is the time that a fast allocator needs to reach the next threshold, or half the time that
    the current decline needs if that is shorter.
    """
    seconds = max(STEADY_POLL_SECONDS_MIN, headroom_bytes / FILL_BYTES_PER_SECOND)
    if decline_per_second > 0:
        seconds = min(seconds, headroom_bytes / decline_per_second / 2)
    return min(MEMORY_POLL_SECONDS_MAX, max(MEMORY_POLL_SECONDS_MIN, seconds))


def has_memory_dropped(sampled: SignalReading, polled: SignalReading) -> bool:
    """Return whether any view of available memory has dropped enough for an early sample."""
    minimum = float(sampled.capacity) * DROP_CAPACITY_FRACTION
    drops = (
        (view, view - polled.views[name])
        for name, view in sampled.views.items()
        if name in polled.views
    )
    return any(drop >= max(minimum, view * DROP_FRACTION) for view, drop in drops)


class PsiTrigger(Protocol):
    """Wakes the collector when tasks stall on memory, if the kernel supports it."""

    @property
    def armed(self) -> bool:
        """Whether a PSI trigger is currently registered."""
        ...

    async def arm(self, path: Path, wake: Callable[[], None]) -> None:
        """Register a trigger on the PSI file `path`. Stays unarmed if the kernel refuses."""
        ...

    def disarm(self) -> None:
        """Unregister the PSI trigger."""
        ...


class KernelPsiTrigger:
    """A kernel PSI trigger connected to asyncio through a nested epoll instance.

    Triggers signal POLLPRI, which asyncio does not watch, so the loop watches the nested epoll
    descriptor instead. Polling clears the trigger's flag, so the callback itself is the event; it
    polls again only to detect errors.
    """

    def __init__(self, run_blocking: RunBlocking) -> None:
        self._run_blocking = run_blocking
        self._trigger: int | None = None
        self._epoll: select.epoll | None = None
        self._wake: Callable[[], None] | None = None

    @property
    def armed(self) -> bool:
        return self._trigger is not None

    async def arm(self, path: Path, wake: Callable[[], None]) -> None:
        if self.armed:
            return
        trigger = await self._run_blocking(lambda: register_trigger(path))
        if trigger is None:
            return

        self._trigger = trigger
        self._wake = wake
        self._epoll = select.epoll()
        try:
            self._epoll.register(trigger, select.EPOLLPRI)
        except OSError:  # Not a real PSI file, so it cannot be polled.
            self._epoll.close()
            self._epoll = None
            self.disarm()
            return
        asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._on_readable)

    def disarm(self) -> None:
        if self._epoll is not None:
            asyncio.get_running_loop().remove_reader(self._epoll.fileno())
            self._epoll.close()
            self._epoll = None
        if self._trigger is not None:
            os.close(self._trigger)
            self._trigger = None

    def _on_readable(self) -> None:
        """Handle a PSI notification by requesting a new sample of the host.

        If the cgroup was removed, unregister the trigger instead, because it would fire forever.
        """
        if self._epoll is None or self._wake is None:
            return
        if any(events & select.EPOLLERR for _, events in self._epoll.poll(0)):
            self.disarm()
        else:
            self._wake()


def register_trigger(path: Path) -> int | None:
    """Open a PSI file, register a trigger and return the file descriptor.

    Returns None on any failure, in which case the collector relies on polling.
    """
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        is_other_mount = path != SYSTEM_PRESSURE and path.match("pressure/memory")
        if error.errno == errno.EROFS and is_other_mount:
            return register_trigger(SYSTEM_PRESSURE)
        return None

    for window in WINDOWS_MICROSECONDS:
        try:
            os.write(descriptor, f"some {STALL_MICROSECONDS} {window}\0".encode())
        except OSError:
            continue
        return descriptor
    os.close(descriptor)
    return None

"""Clocks that provide boot time for durations and UTC for timestamps."""

import asyncio
import time
from datetime import UTC, datetime, timedelta
from typing import Protocol

from evictd.core.time import Now


class Clock(Protocol):
    """A source of the current time. Decision logic gets the result as its `now` argument."""

    def now(self) -> Now:
        """Return the current boot time and UTC time."""
        ...


class SystemClock:
    """The host's clock.

    Uses `CLOCK_BOOTTIME`, which advances during suspend, so a suspend shows up as a gap between
    samples.
    """

    def now(self) -> Now:
        return Now(
            boot_seconds=time.clock_gettime(time.CLOCK_BOOTTIME),
            utc=datetime.now(UTC),
        )


class LoopClock:
    """A clock driven by the asyncio event loop, for tests and simulations that use virtual time.

    `start` is the UTC time that corresponds to loop time zero.
    """

    def __init__(self, start: datetime = datetime(2026, 1, 1, tzinfo=UTC)) -> None:
        self._start = start

    def now(self) -> Now:
        seconds = asyncio.get_running_loop().time()
        return Now(boot_seconds=seconds, utc=self._start + timedelta(seconds=seconds))

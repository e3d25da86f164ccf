"""Read a data source in the background, so that a slow source cannot delay a sample.

A sample is one measurement of the host, and has one `Probe` for each source. It starts its probes,
waits briefly for them, and then consumes their results. A later sample picks up any late result. A
read that hangs in the kernel cannot be cancelled, so each probe runs at most one read at a time. A
read that is overdue is reported, but the last result stays in effect, because a thrashing host must
not seem to have no workloads.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import anyio
from anyio.abc import TaskGroup

from evictd.core.errors import EvictdError
from evictd.core.time import Now
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking

DEADLINE_SECONDS = 5.0
"""A source that takes longer than this counts as failed. Normal reads take milliseconds."""


def ignore_late_result(_name: str) -> None:
    """Do nothing when a data source responds late; the next scheduled sample uses its result."""


class Probe[T]:
    """Reads one data source and holds its latest result or error.

    `on_late_result` is called when a read finishes after its sample stopped waiting.
    """

    def __init__(
        self,
        name: str,
        read: Callable[[], Awaitable[T]],
        clock: Clock,
        on_late_result: Callable[[str], None] = ignore_late_result,
        deadline_seconds: float = DEADLINE_SECONDS,
    ) -> None:
        self.name = name
        self.value: T | None = None
        self.taken: Now | None = None
        """The time at which the read that produced `value` started."""
        self.failure: str | None = None
        """The read error, or None if the source is working."""
        self.duration_seconds = 0.0
        self.failures = 0
        self.has_unused_result = False

        self._read = read
        self._clock = clock
        self._on_late_result = on_late_result
        self._deadline_seconds = deadline_seconds
        self._started: Now | None = None
        self._late = False
        """Whether a sample has stopped waiting for the current read."""
        self._done = anyio.Event()

    @property
    def is_unread(self) -> bool:
        """Whether the source has neither answered nor failed yet."""
        return self.value is None and self.failure is None

    @property
    def waiting_seconds(self) -> float:
        """How long the current read has been running, or 0 if there is none."""
        started = self._started
        return 0.0 if started is None else self._clock.now().boot_seconds - started.boot_seconds

    def start(self, tasks: TaskGroup) -> None:
        """Read in the background, unless a read is running or its result is unused."""
        if self._started is None and not self.has_unused_result:
            self._started = self._clock.now()
            self._done = anyio.Event()
            self._late = False
            tasks.start_soon(self._run, self._started)

    async def wait(self) -> None:
        """Wait for the current read, unless an earlier sample already gave up waiting for it."""
        if self._started is not None and not self._late:
            await self._done.wait()

    async def refresh(self, tasks: TaskGroup) -> None:
        """Read the data source again and wait for the result, up to the read timeout.

        A read in progress finishes first. Does nothing if the source has failed.
        """
        if self.failure is not None:
            return
        with anyio.move_on_after(self._deadline_seconds - self.waiting_seconds):
            if self._started is not None:
                await self._done.wait()
            self.has_unused_result = False
            self.start(tasks)
            await self._done.wait()

    def consume(self) -> bool:
        """Mark the latest result as used, and return whether it is new and successful.

        A read that is still running is marked as late, or as failed once its deadline has passed.
        """
        if self._started is not None:
            self._late = True
            if self.waiting_seconds > self._deadline_seconds and self.failure is None:
                self._fail(f"no answer within {self._deadline_seconds:g} s")
        fresh, self.has_unused_result = self.has_unused_result, False
        return fresh and self.failure is None

    async def _run(self, started: Now) -> None:
        try:
            value = await self._read()
        except (EvictdError, OSError) as error:
            self.value = None
            self._fail(str(error) or type(error).__name__)
        else:
            self.value = value
            self.taken = started
            self.failure = None

        self.duration_seconds = self._clock.now().boot_seconds - started.boot_seconds
        self._started = None
        self.has_unused_result = True
        self._done.set()
        if self._late:
            self._on_late_result(self.name)

    def _fail(self, reason: str) -> None:
        self.failure = reason
        self.failures += 1


@dataclass(frozen=True)
class ProbeFactory:
    """Creates the probes of a sampler's blocking reads."""

    clock: Clock
    run_blocking: RunBlocking
    on_late_result: Callable[[str], None]

    def create[T](self, name: str, read: Callable[[], T]) -> Probe[T]:
        return Probe(name, lambda: self.run_blocking(read), self.clock, self.on_late_result)

"""Execute Reclaim orders, which free disk space or inodes without evicting workloads.

Steps run in order until the filesystem under pressure has the requested amount available. The
runtimes choose what to delete, and `statvfs` measures the result. A dry run only estimates what
each step would free.

Log truncation is last, because it loses data, but it does not wait for slow steps while the disk
is about to fill.

An order comes from the evictor or from image garbage collection, and lists the steps to run, such
as removing unused images. Its `signal`, such as `nodefs.available`, selects the filesystem.
"""

import os
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial

import anyio
from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.protocol.orders import TAKEN_NAMES_MAX
from evictd.core.signals.filesystems import filesystem_paths, path_for_signal
from evictd.core.signals.names import resource_of
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.core.text.reclaim_descriptions import drop_unhelpful_advice
from evictd.runtimes import Runtime, SpaceReclaimer
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.workers.responder.policy import orders
from evictd_schemas import Layout, Number, Order, StepOutcome
from evictd_schemas.sources import Sources
from evictd_schemas.values.orders import TRUNCATE_LOGS
from evictd_schemas.values.pressure import Resource

MEASURE_SECONDS = 2.0
"""Timeout for `statvfs`. After it, free space is unknown and the blocked thread is abandoned."""

ORDER_SECONDS = 60.0
"""Timeout for an order without a deadline. Deleting images frees tens of megabytes per second."""

INEFFECTIVE_DELETIONS_MAX = 10
"""A step ends after this many consecutive deletions free nothing. The data is then on another
filesystem, or shared with something still in use.
"""

SETTLE_SECONDS = 2.0
"""How long to wait for deleted data to appear as free space; some filesystems free it lazily."""

SETTLE_POLL_SECONDS = 0.1

FLOOD_POLL_SECONDS = 1.0
FLOOD_SECONDS = 30.0
"""Logs are truncated before the other steps end if the disk would be full within this time."""


class FreeSpace(Struct, frozen=True, kw_only=True):
    """The available bytes and inodes of a filesystem."""

    bytes: int
    inodes: int
    capacity: int = 0
    """The filesystem's size in bytes."""

    def available(self, signal: str | None) -> int:
        """Return available inodes for an inode signal, otherwise available bytes."""
        return self.inodes if resource_of(signal or "") is Resource.INODES else self.bytes

    def meets_target(self, signal: str | None, until_available: Number | None) -> bool:
        """Whether at least `until_available` is free. Always false if it is None."""
        return until_available is not None and self.available(signal) >= until_available


class Disks:
    """Measures free space on the disks that the collector watches. Without `sources`, on none."""

    def __init__(self, sources: Sources | None, run_blocking: RunBlocking = in_thread) -> None:
        self.layout = Layout()
        """The latest observed layout, which says where the images are."""
        self._sources = sources
        self._run_blocking = run_blocking
        self._in_progress: set[str] = set()
        """Paths with a `statvfs` call still in progress."""

    async def free_space(self, signal: str | None) -> FreeSpace | None:
        """Return the free space on the signal's filesystem, or None if it cannot be measured."""
        if self._sources is None:
            return None
        paths = filesystem_paths(self._sources, self.layout)
        path = path_for_signal(paths, signal or "", self._sources.root_path)
        if path is None or path in self._in_progress:
            return None
        with anyio.move_on_after(MEASURE_SECONDS), suppress(HostError):
            return await self._run_blocking(partial(self._measure, path))
        return None

    def _measure(self, path: str) -> FreeSpace | None:
        """Measure a path, marking it busy so that a hung filesystem blocks only one thread."""
        self._in_progress.add(path)
        try:
            return measure_free_space(path)
        finally:
            self._in_progress.discard(path)


def measure_free_space(path: str) -> FreeSpace | None:
    """Call `statvfs`, which may block.

    Return None on error or for an impossibly large filesystem.
    """
    try:
        stats = os.statvfs(path)
    except OSError:
        return None
    if max(stats.f_blocks * stats.f_frsize, stats.f_files) > AMOUNT_MAX:
        return None
    return FreeSpace(
        bytes=min(stats.f_bavail, stats.f_blocks) * stats.f_frsize,
        inodes=min(stats.f_ffree, stats.f_files),
        capacity=stats.f_blocks * stats.f_frsize,
    )


class ReclaimExecutor:
    """Frees disk space at the evictor's request by running cleanup steps such as image pruning.

    `stopped` returns the runtime IDs of workloads that evictd stopped, which must not be deleted,
    or None while they are unknown. `stopped_for_disk` returns those that were stopped for disk
    pressure, which are the only stopped workloads whose logs may be truncated.
    """

    def __init__(
        self,
        runtimes: Sequence[Runtime],
        disks: Disks,
        stopped: Callable[[], Collection[str] | None],
        stopped_for_disk: Callable[[], Collection[str]] | None = None,
    ) -> None:
        self._runtimes = tuple(runtimes)
        self._disks = disks
        self._stopped = stopped
        self._stopped_for_disk = stopped_for_disk or stopped
        self._lock = anyio.Lock()
        """Runs one order at a time, so that two do not select the same data for deletion."""

    def supports(self, step: str) -> bool:
        """Return whether a runtime supports a step and has it enabled."""
        return self._find_runtime(step) is not None

    async def track_usage(self) -> None:
        """Let each runtime record when its images are used, for disk cleanup, until cancelled."""
        async with anyio.create_task_group() as tasks:
            for runtime in self._runtimes:
                if isinstance(runtime, SpaceReclaimer):
                    tasks.start_soon(runtime.track_usage)

    async def execute(self, order: Order) -> tuple[StepOutcome, ...]:
        """Run the requested disk cleanup steps until enough space is free or the deadline passes.

        Return what each step freed.
        """
        seconds = order.deadline_seconds or ORDER_SECONDS
        deadline = anyio.current_time() + seconds
        outcomes: list[StepOutcome] = []
        truncations: list[StepOutcome] = []
        is_done = anyio.Event()

        async with anyio.create_task_group() as tasks:
            if TRUNCATE_LOGS in order.steps:
                tasks.start_soon(self._truncate_in_flood, order, deadline, truncations, is_done)
            async with self._lock:
                for step in order.steps:
                    before = await self._disks.free_space(order.signal)
                    if _has_enough(before, order) or anyio.current_time() >= deadline:
                        break
                    if step == TRUNCATE_LOGS:  # This step takes over from `_truncate_in_flood`.
                        is_done.set()

                    # Do not credit this step with what a truncation has freed in the meantime.
                    earlier = len(truncations)
                    outcome = await self._run_step(step, order, before, deadline)
                    overlap = sum(item.freed_bytes for item in truncations[earlier:])
                    freed = max(0, outcome.freed_bytes - overlap)
                    outcomes.append(structs.replace(outcome, freed_bytes=freed))
            is_done.set()
        return _merge_by_step((*outcomes, *truncations))

    async def _truncate_in_flood(
        self, order: Order, deadline: float, outcomes: list[StepOutcome], is_done: anyio.Event
    ) -> None:
        """Until `is_done`, truncate logs whenever the disk is about to fill. Adds to `outcomes`."""
        while anyio.current_time() < deadline:
            before = await self._disks.free_space(order.signal)
            with anyio.move_on_after(FLOOD_POLL_SECONDS):
                await is_done.wait()
                return

            free = await self._disks.free_space(order.signal)
            if before is None or free is None or _has_enough(free, order):
                continue
            bytes_per_second = (before.bytes - free.bytes) / FLOOD_POLL_SECONDS
            if bytes_per_second * FLOOD_SECONDS >= free.bytes:
                outcomes.append(await self._run_step(TRUNCATE_LOGS, order, free, deadline))

    async def estimate(self, order: Order) -> tuple[StepOutcome, ...]:
        """Estimate how much each disk cleanup step would free, without deleting anything."""
        deadline = anyio.current_time() + (order.deadline_seconds or ORDER_SECONDS)
        async with self._lock:
            outcomes = [await self._estimate_step(step, deadline) for step in order.steps]
        return tuple(drop_unhelpful_advice(order.signal or "", step) for step in outcomes)

    async def _run_step(
        self, step: str, order: Order, before: FreeSpace | None, deadline: float
    ) -> StepOutcome:
        """Run one disk cleanup step, such as image pruning, on the first runtime that supports it.

        Return the amount freed, or the error.
        """
        runtime = self._find_runtime(step)
        if runtime is None:
            return self._unsupported(step)

        progress = StepProgress(self._disks, order, before)
        outcome = StepOutcome(step=step, error="reclaim step timed out")
        with anyio.CancelScope(deadline=deadline):
            outcome = await runtime.reclaim(
                step, stopped=self._list_stopped(step), should_continue=progress.should_continue
            )
        outcome = drop_unhelpful_advice(order.signal or "", outcome)
        return await self._measure_freed(outcome, order, before)

    async def _estimate_step(self, step: str, deadline: float) -> StepOutcome:
        runtime = self._find_runtime(step)
        if runtime is None:
            return self._unsupported(step)
        with anyio.CancelScope(deadline=deadline):
            return await runtime.preview_reclaim(step, stopped=self._list_stopped(step))
        return StepOutcome(step=step, error="reclaim estimate timed out")

    async def _measure_freed(
        self, outcome: StepOutcome, order: Order, before: FreeSpace | None
    ) -> StepOutcome:
        """Measure how many bytes and inodes a disk cleanup step freed, and add that to its result.

        If the filesystem cannot be measured, use the size that the runtime reported.
        """
        after = await self._disks.free_space(order.signal)
        if before is None or after is None:
            return structs.replace(outcome, freed_bytes=outcome.listed_bytes)

        with anyio.move_on_after(SETTLE_SECONDS if outcome.listed_bytes else 0):
            while after.bytes <= before.bytes:
                await anyio.sleep(SETTLE_POLL_SECONDS)
                after = await self._disks.free_space(order.signal) or after
        return structs.replace(
            outcome,
            freed_bytes=max(0, after.bytes - before.bytes),
            freed_inodes=max(0, after.inodes - before.inodes),
        )

    def _list_stopped(self, step: str) -> Collection[str] | None:
        return self._stopped_for_disk() if step == TRUNCATE_LOGS else self._stopped()

    def _find_runtime(self, step: str) -> SpaceReclaimer | None:
        return next(
            (
                runtime
                for runtime in self._runtimes
                if isinstance(runtime, SpaceReclaimer) and step in runtime.reclaim_steps
            ),
            None,
        )

    def _unsupported(self, step: str) -> StepOutcome:
        return orders.unsupported_step(step, [runtime.name for runtime in self._runtimes])


class StepProgress:
    """Tracks free space during a reclaim step to decide whether to continue deleting."""

    def __init__(self, disks: Disks, order: Order, before: FreeSpace | None) -> None:
        self._disks = disks
        self._order = order
        self._peak_available = None if before is None else before.available(order.signal)
        self._ineffective_deletions = 0

    async def should_continue(self) -> bool:
        """Return False once enough space is free or recent deletions have freed nothing."""
        free = await self._disks.free_space(self._order.signal)
        if free is None or self._peak_available is None:
            return True
        if _has_enough(free, self._order):
            return False
        available = free.available(self._order.signal)
        self._ineffective_deletions = (
            0 if available > self._peak_available else self._ineffective_deletions + 1
        )
        self._peak_available = max(self._peak_available, available)
        return self._ineffective_deletions <= INEFFECTIVE_DELETIONS_MAX


def _has_enough(free: FreeSpace | None, order: Order) -> bool:
    return free is not None and free.meets_target(order.signal, order.until_available)


def _merge_by_step(outcomes: Sequence[StepOutcome]) -> tuple[StepOutcome, ...]:
    """Add up the outcomes of a step that ran several times."""
    merged: dict[str, StepOutcome] = {}
    for outcome in outcomes:
        first = merged.setdefault(outcome.step, outcome)
        if first is not outcome:
            added = [name for name in outcome.taken if name not in first.taken]
            merged[outcome.step] = structs.replace(
                first,
                freed_bytes=first.freed_bytes + outcome.freed_bytes,
                freed_inodes=first.freed_inodes + outcome.freed_inodes,
                listed_bytes=first.listed_bytes + outcome.listed_bytes,
                taken=(*first.taken, *added)[:TAKEN_NAMES_MAX],
                taken_total=first.taken_total + len(added),
            )
    return tuple(merged.values())

"""Remove images and build cache when the image file system reaches its high threshold.

This runs before there is pressure, so it involves neither the evictor nor any workload. Unless the
node's mode is `act`, it only reports what it would remove.

A hold, which is an operator's pause on evictions, also pauses this if it covers the whole node and
hard evictions.
"""

import asyncio
from collections.abc import Sequence
from typing import Any

import anyio

from evictd.core.backoff import doubled_seconds
from evictd.core.disk.image_gc import ImageGCPolicy, usage_percent
from evictd.core.signals.data_disks import describe_file_system, mount_point_of, signals_of
from evictd.core.signals.filesystems import find_image_disk
from evictd.core.text.reclaim_descriptions import describe_dry_run, describe_freed, describe_kept
from evictd.framework.context import WorkerContext
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.workers.responder.disk_reclaim import Disks, FreeSpace, ReclaimExecutor
from evictd.workers.responder.hold_file import WHOLE_NODE, Holds
from evictd_schemas import Order, StepOutcome
from evictd_schemas.events.cleanups import ImageGCFinished
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.orders import BUILD_CACHE, DANGLING_IMAGES, UNUSED_IMAGES, OrderKind

STEPS = (DANGLING_IMAGES, BUILD_CACHE, UNUSED_IMAGES)
POLL_SECONDS = 2.0
"""Interval between `statvfs` calls. A pull can take several percent of a small disk in seconds."""
RETRY_SECONDS = 10.0
RETRY_SECONDS_MAX = 300.0
"""While usage stays high without rising, the delay doubles up to the kubelet's period."""
GRACE_PERIOD = "GracePeriod"
"""The delay does not grow while images are kept for this reason, which soon ends."""


class ImageGarbageCollector:
    """Keeps disk usage between the thresholds of the node's `ImageGCPolicy`."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        reclaimer: ReclaimExecutor,
        disks: Disks,
        holds: Holds,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._reclaimer = reclaimer
        self._disks = disks
        self._holds = holds
        self._reported: list[tuple[str | None, set[str]]] | None = None
        """The last errors and reasons for keeping images, which are not reported again."""
        self._reloaded = asyncio.Event()

        # The back-off ends early if usage exceeds `_tried_percent`, where the last attempt left it.
        self._tried_percent = 0
        self._retry_at_seconds = 0.0
        self._delay_seconds = RETRY_SECONDS

    def on_reload(self) -> None:
        """Try the new settings without waiting for a back-off to end."""
        self._reloaded.set()

    async def run(self) -> None:
        """Serve until cancelled. While image removal is disabled or unsupported, nothing polls."""
        settings = None
        while True:
            if await self._wait_for_poll():
                self._tried_percent = 0
            rules = self._context.rules(self._context.node)  # a reload replaces them
            if rules is None:
                continue

            if settings != (rules.mode, rules.image_gc):
                settings = (rules.mode, rules.image_gc)
                self._forget_attempts()

            signal, _ = signals_of(find_image_disk(self._disks.layout))
            # Only a data disk's signal has a mount point, and such a disk must be enforced
            # explicitly.
            is_enforced = mount_point_of(signal) in (None, *rules.enforced_disks)
            if rules.image_gc is not None and is_enforced:
                await self._collect_if_due(signal, rules.image_gc, rules.mode)

    def _forget_attempts(self) -> None:
        self._tried_percent = 0
        self._reported = None

    async def _collect_if_due(self, signal: str, policy: ImageGCPolicy, mode: Mode) -> None:
        """Collect if usage is above the high threshold, except during a back-off or a hold."""
        free = await self._disks.free_space(signal)
        if free is None:
            return
        if not policy.is_due(free.bytes, free.capacity):
            self._forget_attempts()
            return

        has_risen = usage_percent(free.bytes, free.capacity) > self._tried_percent
        if not has_risen and anyio.current_time() < self._retry_at_seconds:
            return
        if await self._holds.hold_reason(WHOLE_NODE, hard=True) is not None:
            return

        after = await self._collect(signal, policy, mode, free)
        is_still_due = policy.is_due(after.bytes, after.capacity)
        self._tried_percent = usage_percent(after.bytes, after.capacity) if is_still_due else 0

        if has_risen or any(GRACE_PERIOD in kept for _, kept in self._reported or ()):
            self._delay_seconds = RETRY_SECONDS
        else:
            self._delay_seconds = doubled_seconds(self._delay_seconds, RETRY_SECONDS_MAX, 1)
        self._retry_at_seconds = anyio.current_time() + self._delay_seconds

    async def _wait_for_poll(self) -> bool:
        """Wait until the disk is to be measured, and return whether a reload has happened."""
        await anyio.sleep(POLL_SECONDS)
        while not self._reclaimer.supports(UNUSED_IMAGES):
            self._reloaded.clear()
            await self._reloaded.wait()
        was_reloaded = self._reloaded.is_set()
        self._reloaded.clear()
        return was_reloaded

    async def _collect(
        self, signal: str, policy: ImageGCPolicy, mode: Mode, before: FreeSpace
    ) -> FreeSpace:
        """Run or preview the steps, report the result, and return the free space afterwards."""
        order = Order(
            uid=ImageGCFinished.reason,
            kind=OrderKind.RECLAIM,
            signal=signal,
            steps=tuple(filter(self._reclaimer.supports, STEPS)),
            until_available=policy.target_available(before.capacity),
        )
        run = self._reclaimer.execute if mode is Mode.ACT else self._reclaimer.estimate
        steps = await run(order)
        after = await self._disks.free_space(signal) or before

        result = [(step.error, {item.reason for item in step.kept}) for step in steps]
        has_removed = mode is Mode.ACT and any(step.taken_total for step in steps)
        if has_removed or (steps and result != self._reported):
            self._report(signal, policy, mode, steps, before=before, after=after)
        self._reported = result
        return after

    def _report(
        self,
        signal: str,
        policy: ImageGCPolicy,
        mode: Mode,
        steps: Sequence[StepOutcome],
        *,
        before: FreeSpace,
        after: FreeSpace,
    ) -> None:
        percent = usage_percent(before.bytes, before.capacity)
        percent_after = usage_percent(after.bytes, before.capacity)
        is_enough = after.bytes >= policy.target_available(before.capacity)
        errors = tuple(f"{step.step}: {step.error}" for step in steps if step.error)

        parts = [describe_dry_run(steps), f"nothing was removed, mode is {mode}"]
        if mode is Mode.ACT:
            usage = f"usage is now {percent_after}%"
            if not is_enough:
                usage += f", above the low threshold of {policy.low_percent}%"
            parts = [describe_freed(signal, steps), usage, *errors]
        if not is_enough and (kept := describe_kept(steps)):
            parts.append(kept)

        disk = describe_file_system(signal)
        breach = f"{disk} usage was {percent}%, and the high threshold is {policy.high_percent}%"
        data = ImageGCFinished(
            message=f"{breach}: {'; '.join(parts)}",
            signal=signal,
            usage_percent=percent,
            usage_percent_after=percent_after,
            freed_bytes=sum(step.freed_bytes for step in steps),
            enough=is_enough,
            dry_run=mode is not Mode.ACT,
            errors=errors,
            steps=tuple(steps),
        )

        time = self._context.clock.now().utc
        effect = emit(
            data,
            node=self._context.node,
            worker=Role.RESPONDER,
            time=time,
            about=self._context.node,
            transition=time.isoformat(),
        )
        self._publisher.emit(effect.topic, effect.event)

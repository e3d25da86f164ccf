"""A disk, and a runtime that frees space on it."""

import asyncio
from collections.abc import Collection

from evictd.runtimes import ShouldContinue
from evictd.system.concurrency import inline
from evictd.testing.fake_runtime import FakeRuntime
from evictd.workers.responder.disk_reclaim import Disks, FreeSpace
from evictd_schemas import StepOutcome


class Disk(Disks):
    """A fake filesystem with adjustable free space."""

    def __init__(self, bytes_left: int, inodes_left: int = 0) -> None:
        super().__init__(None, inline)
        self.left = FreeSpace(bytes=bytes_left, inodes=inodes_left)
        self.hidden = False

    async def free_space(self, signal: str | None) -> FreeSpace | None:
        del signal
        return None if self.hidden else self.left

    def free(self, amount: int, inodes: int = 0) -> None:
        self.left = FreeSpace(bytes=self.left.bytes + amount, inodes=self.left.inodes + inodes)


class ReclaimingRuntime(FakeRuntime):
    """A runtime whose reclaim steps delete items of the given sizes, one per second."""

    def __init__(self, disk: Disk, late_seconds: float = 0, **steps: list[int]) -> None:
        super().__init__()
        self.disk = disk
        self.steps = steps
        self.late_seconds = late_seconds
        self.stopped: Collection[str] | None = None

    @property
    def reclaim_steps(self) -> frozenset[str]:
        return frozenset(self.steps)

    async def reclaim(
        self, step: str, *, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        self.stopped = stopped
        taken = 0
        for size in self.steps[step]:
            if not await should_continue():
                break
            await asyncio.sleep(1)
            if self.late_seconds:
                loop = asyncio.get_running_loop()
                loop.call_later(self.late_seconds, self.disk.free, size, size // 10)
            else:
                self.disk.free(size, size // 10)
            taken += 1
        return StepOutcome(step=step, listed_bytes=7 * taken, taken_total=taken)

    async def preview_reclaim(self, step: str, *, stopped: Collection[str] | None) -> StepOutcome:
        del stopped
        await asyncio.sleep(100)
        return StepOutcome(step=step)

    async def track_usage(self) -> None:
        """Do nothing: this fake needs no background tracking."""

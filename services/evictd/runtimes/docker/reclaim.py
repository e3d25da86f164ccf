"""Reclaim disk space through a container engine.

Dangling images and unused build cache can always be pruned. Removing unused images, removing dead
containers and truncating logs are opt-in. Volumes, images in use and running containers are never
removed. The caller chooses the steps and decides before each item whether to continue.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core.errors import EvictdError
from evictd.core.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TAKEN_NAMES_MAX,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)
from evictd.infra.concurrency import RunBlocking
from evictd.runtimes.docker.build_cache import BuildCacheStep
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.dead_containers import DeadContainersStep, ProtectionCheck
from evictd.runtimes.docker.image_removal import (
    DanglingImagesStep,
    TrackedDanglingImagesStep,
    UnusedImagesStep,
)
from evictd.runtimes.docker.image_usage import ImageUsageTracker
from evictd.runtimes.docker.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.image_uses import ImageUses
from evictd.runtimes.docker.log_truncation import TruncateLogsStep, list_untruncated
from evictd.runtimes.docker.models import ContainerDetails
from evictd.runtimes.docker.reclaim_step import ReclaimItem, ReclaimStep
from evictd.runtimes.interface import ShouldContinue
from evictd.runtimes.settings import ReclaimOptions
from evictd_schemas import Kept, StepOutcome

KEPT_SECONDS = 3.0
"""How long finding out what a step has kept may delay the next step or an eviction."""
DRY_RUN_KEPT_SECONDS = 20.0
SUMMARY_REUSE_SECONDS = 60.0
"""How long a slow summary of what a step keeps is reused. It only serves as advice."""


class EngineReclaimer:
    """Frees disk space on one container engine by removing images, cache, containers or logs."""

    def __init__(
        self,
        engine: Engine,
        options: ReclaimOptions,
        check_protection: ProtectionCheck,
        usage_store: ImageUsageStore,
        run_blocking: RunBlocking,
        *,
        host_root: Path = Path("/"),
    ) -> None:
        self._list_untruncated = partial(list_untruncated, engine, host_root, run_blocking)
        steps: dict[str, ReclaimStep] = {
            DANGLING_IMAGES: DanglingImagesStep(engine),
            BUILD_CACHE: BuildCacheStep(engine, options.build_cache_seconds),
        }
        self._tracker: ImageUsageTracker | None = None
        if (images := options.unused_images) is not None:
            self._tracker = ImageUsageTracker(engine, ImageUses(), usage_store, run_blocking)
            steps[DANGLING_IMAGES] = TrackedDanglingImagesStep(engine, images, self._tracker)
            steps[UNUSED_IMAGES] = UnusedImagesStep(engine, images, self._tracker)
        if (dead := options.dead_containers) is not None:
            steps[DEAD_CONTAINERS] = DeadContainersStep(engine, dead, check_protection)
        if (logs := options.long_logs) is not None:
            steps[TRUNCATE_LOGS] = TruncateLogsStep(engine, logs, run_blocking)
        self._steps = steps
        self._summaries: dict[str, tuple[float, Sequence[Kept]]] = {}

    @property
    def steps(self) -> tuple[str, ...]:
        """The names of the enabled disk cleanup steps, such as pruning dangling images."""
        return tuple(self._steps)

    async def track_usage(self) -> None:
        """Track image usage until cancelled. Returns immediately if `unusedImages` is disabled."""
        if self._tracker is not None:
            await self._tracker.track_usage()

    def reserve_image(self, runtime_id: str, container: ContainerDetails) -> None:
        """Keep a container's image while its workload is stopped, even if the container is gone."""
        if self._tracker is not None:
            self._tracker.reserve(runtime_id, (container.image, container.config.image))

    async def dry_run(self, step: str, stopped: Collection[str] | None) -> StepOutcome:
        """Report what a reclaim step would remove and keep. Errors are returned in the outcome."""
        if (handler := self._steps.get(step)) is None:
            return _unsupported_outcome(step)
        try:
            candidates = await handler.list_candidates(stopped)
        except EvictdError as error:
            return StepOutcome(step=step, error=str(error))
        kept = await self._list_kept(step, stopped, DRY_RUN_KEPT_SECONDS)
        return _build_outcome(step, candidates, kept=kept)

    async def reclaim(
        self, step: str, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        """Run a reclaim step, and return what it removed and kept, or its error."""
        if (handler := self._steps.get(step)) is None:
            return _unsupported_outcome(step)
        reclaimed: list[ReclaimItem] = []
        try:
            for item in await handler.plan(stopped):
                if not await should_continue():
                    break
                reclaimed += await handler.reclaim(item)
        except EvictdError as error:
            return _build_outcome(step, reclaimed, error=" ".join(str(error).split()))
        kept = await self._list_kept(step, stopped, KEPT_SECONDS)
        return _build_outcome(step, reclaimed, kept=kept)

    async def _list_kept(
        self, step: str, stopped: Collection[str] | None, seconds: float
    ) -> Sequence[Kept]:
        """Return what a step keeps, as far as the engine answers in time.

        A disabled step has no outcome, so the first step also reports the logs that stay.
        """
        kept: list[Kept] = []
        with suppress(EvictdError), anyio.move_on_after(seconds):
            if step == DANGLING_IMAGES and TRUNCATE_LOGS not in self._steps:
                kept += await self._list_untruncated(stopped)
            kept += await self._summarize(step, stopped)
        return kept

    async def _summarize(self, step: str, stopped: Collection[str] | None) -> Sequence[Kept]:
        handler, now = self._steps[step], anyio.current_time()
        expiry, kept = self._summaries.get(step, (now, ()))
        if now >= expiry or not handler.is_summary_slow:
            self._summaries[step] = (now + SUMMARY_REUSE_SECONDS, kept)  # in case of a timeout
            kept = await handler.list_kept(stopped)
            self._summaries[step] = (now + SUMMARY_REUSE_SECONDS, kept)
        return kept


def _build_outcome(
    step: str,
    reclaimed: Sequence[ReclaimItem],
    *,
    kept: Sequence[Kept] = (),
    error: str | None = None,
) -> StepOutcome:
    """Summarize what a disk cleanup step removed: item names, count and total size.

    Sizes come from the engine and may differ from the space actually freed.
    """
    listed = sum(item.listed_bytes for item in reclaimed)
    return StepOutcome(
        step=step,
        listed_bytes=listed,
        taken=tuple(item.name for item in reclaimed[:TAKEN_NAMES_MAX]),
        taken_total=len(reclaimed),
        error=error,
        kept=tuple(kept),
    )


def _unsupported_outcome(step: str) -> StepOutcome:
    return StepOutcome(step=step, error="not supported by docker")

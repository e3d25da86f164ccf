"""Reclaim disk space through a container engine.

Dangling images and unused build cache are removed by default. Removing unused images or dead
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
from evictd.runtimes.docker.dangling_images import DanglingImagesStep
from evictd.runtimes.docker.dead_containers import DeadContainersStep, ProtectionCheck
from evictd.runtimes.docker.image_activity import ImageActivity
from evictd.runtimes.docker.image_usage import ImageUsageTracker
from evictd.runtimes.docker.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.image_uses import ImageUses
from evictd.runtimes.docker.log_truncation import TruncateLogsStep, list_untruncated
from evictd.runtimes.docker.models import ContainerDetails
from evictd.runtimes.docker.reclaim_step import ReclaimItem, ReclaimStep
from evictd.runtimes.docker.unused_images import UnusedImagesStep
from evictd.runtimes.interface import ShouldContinue
from evictd.runtimes.settings import ReclaimOptions
from evictd_schemas import Kept, StepOutcome

KEPT_SECONDS = 3.0
"""How long finding out what a step has kept may delay the next step or an eviction."""
DRY_RUN_KEPT_SECONDS = 20.0
REPORT_SECONDS = 0.5
"""A step ends this long before the caller's deadline, so that its removals are still reported."""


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
        self._tracker: ImageUsageTracker | None = None
        self._activity = ImageActivity(engine, options.dangling_grace_seconds)
        unused = None
        if (images := options.unused_images) is not None:
            self._tracker = ImageUsageTracker(engine, ImageUses(), usage_store, run_blocking)
            unused = UnusedImagesStep(engine, images, self._tracker)
        steps: dict[str, ReclaimStep] = {}
        if options.dangling_images:
            steps[DANGLING_IMAGES] = DanglingImagesStep(engine, self._activity, unused)
        if options.build_cache:
            steps[BUILD_CACHE] = BuildCacheStep(engine, options.build_cache_seconds)
        if unused is not None:
            steps[UNUSED_IMAGES] = unused
        if (dead := options.dead_containers) is not None:
            steps[DEAD_CONTAINERS] = DeadContainersStep(engine, dead, check_protection)
        if (logs := options.long_logs) is not None:
            steps[TRUNCATE_LOGS] = TruncateLogsStep(engine, logs, run_blocking)
        self._steps = steps

    @property
    def steps(self) -> tuple[str, ...]:
        """The names of the enabled disk cleanup steps, such as pruning dangling images."""
        return tuple(self._steps)

    async def track_usage(self) -> None:
        """Follow the engine's events until cancelled, as far as the enabled steps need them."""
        async with anyio.create_task_group() as tasks:
            if DANGLING_IMAGES in self._steps:
                tasks.start_soon(self._activity.watch)
            if self._tracker is not None:
                tasks.start_soon(self._tracker.track_usage)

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
        return _build_outcome(step, candidates, handler.problems, kept)

    async def reclaim(
        self, step: str, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        """Run a reclaim step, and return what it removed and kept. A failed item is skipped."""
        if (handler := self._steps.get(step)) is None:
            return _unsupported_outcome(step)
        reclaimed: list[ReclaimItem] = []
        errors: list[str] = []
        with anyio.CancelScope(deadline=anyio.current_effective_deadline() - REPORT_SECONDS):
            try:
                items = await handler.plan(stopped)
            except EvictdError as error:
                return _build_outcome(step, (), [str(error)])
            errors += handler.problems
            for index, item in enumerate(items):
                if not ((index and handler.runs_to_completion) or await should_continue()):
                    break
                try:
                    reclaimed += await handler.reclaim(item)
                except EvictdError as error:
                    errors.append(str(error))
            kept = await self._list_kept(step, stopped, KEPT_SECONDS)
            return _build_outcome(step, reclaimed, errors, kept)
        return _build_outcome(step, reclaimed, ["reclaim step timed out", *errors])

    async def _list_kept(
        self, step: str, stopped: Collection[str] | None, seconds: float
    ) -> Sequence[Kept]:
        """Return what a step keeps, as far as the engine answers in time.

        A disabled step has no outcome, so the first step also reports the logs that stay.
        """
        kept: list[Kept] = []
        with suppress(EvictdError), anyio.move_on_after(seconds):
            if step == self.steps[0] and TRUNCATE_LOGS not in self._steps:
                kept += await self._list_untruncated(stopped)
            kept += await self._steps[step].list_kept(stopped)
        return kept


def _build_outcome(
    step: str,
    reclaimed: Sequence[ReclaimItem],
    errors: Sequence[str],
    kept: Sequence[Kept] = (),
) -> StepOutcome:
    """Summarize what a disk cleanup step removed: item names, count and total size.

    Sizes come from the engine and may differ from the space actually freed.
    """
    listed = sum(item.listed_bytes for item in reclaimed)
    more = f" (and {len(errors) - 1} more)" if len(errors) > 1 else ""
    return StepOutcome(
        step=step,
        listed_bytes=listed,
        taken=tuple(item.name for item in reclaimed[:TAKEN_NAMES_MAX]),
        taken_total=len(reclaimed),
        error=" ".join(errors[0].split()) + more if errors else None,
        kept=tuple(kept),
    )


def _unsupported_outcome(step: str) -> StepOutcome:
    return StepOutcome(step=step, error="not supported by docker")

"""Reclaim disk space through a container engine.

Dangling images and unused build cache are removed by default. Removing unused images or dead
containers and truncating logs are opt-in. Volumes, images in use and running containers are never
removed. The caller chooses the steps and decides before each item whether to continue.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import anyio
from anyio.lowlevel import checkpoint_if_cancelled

from evictd.core.disk.keep_entries import explain_suspension
from evictd.core.errors import EvictdError, PeerError
from evictd.core.protocol.orders import TAKEN_NAMES_MAX
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.reclaim.build_cache import BuildCacheStep
from evictd.runtimes.docker.reclaim.dangling_images import DanglingImagesStep
from evictd.runtimes.docker.reclaim.dead_containers import DeadContainersStep, ProtectionCheck
from evictd.runtimes.docker.reclaim.deliberate_images import DeliberateImages
from evictd.runtimes.docker.reclaim.image_activity import ImageActivity
from evictd.runtimes.docker.reclaim.image_usage import ImageUsageTracker
from evictd.runtimes.docker.reclaim.image_usage_file import ImageUsageStore
from evictd.runtimes.docker.reclaim.image_uses import ImageUses
from evictd.runtimes.docker.reclaim.log_truncation import TruncateLogsStep, list_untruncated
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep
from evictd.runtimes.docker.reclaim.unused_images import UnusedImagesStep
from evictd.runtimes.interface import ShouldContinue
from evictd.runtimes.settings import ReclaimOptions
from evictd.runtimes.storage import DeliberateImage
from evictd.system.concurrency import RunBlocking
from evictd_schemas import Kept, StepOutcome
from evictd_schemas.values.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)

KEPT_SECONDS = 3.0
"""How long finding out what a step has kept may delay the next step or an eviction."""
DRY_RUN_KEPT_SECONDS = 20.0
REPORT_SECONDS = 0.5
"""A step ends this long before the caller's deadline, so that its removals are still reported."""

Watcher = Callable[[], Coroutine[None, None, None]]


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
        pins_file: Path | None = None,
    ) -> None:
        self._engine = engine
        self._check_protection = check_protection
        self._usage_store = usage_store
        self._run_blocking = run_blocking
        self._list_untruncated = partial(list_untruncated, engine, host_root, run_blocking)
        self._tracker: ImageUsageTracker | None = None
        deliberate = DeliberateImages(engine, pins_file, run_blocking)
        self._activity = ImageActivity(engine, options.dangling_grace_seconds, deliberate)
        self._running: set[anyio.CancelScope] = set()
        self._reconfigured = asyncio.Event()
        self.options = options
        self._build_steps()

    def configure(self, options: ReclaimOptions) -> None:
        """Switch to other settings. A running step starts over, if it is still enabled."""
        if options == self.options:
            return
        self.options = options
        self._activity.set_grace_period(options.dangling_grace_seconds)
        self._build_steps()
        for scope in self._running:
            scope.cancel()
        self._reconfigured.set()
        self._reconfigured = asyncio.Event()

    def _build_steps(self) -> None:
        """Create the enabled steps. Image usage is kept for as long as a step needs it."""
        engine, options, run_blocking = self._engine, self.options, self._run_blocking
        unused = None
        if (images := options.unused_images) is None:
            self._tracker = None
        else:
            self._tracker = self._tracker or ImageUsageTracker(
                engine, ImageUses(), self._usage_store, run_blocking
            )
            unused = UnusedImagesStep(engine, images, self._tracker)
        steps: dict[str, ReclaimStep] = {}
        if options.dangling_images:
            steps[DANGLING_IMAGES] = DanglingImagesStep(engine, self._activity, unused)
        if options.build_cache:
            steps[BUILD_CACHE] = BuildCacheStep(engine, options.build_cache_seconds)
        if unused is not None:
            steps[UNUSED_IMAGES] = unused
        if (dead := options.dead_containers) is not None:
            steps[DEAD_CONTAINERS] = DeadContainersStep(engine, dead, self._check_protection)
        if (logs := options.long_logs) is not None:
            steps[TRUNCATE_LOGS] = TruncateLogsStep(engine, logs, run_blocking)
        self._steps = steps

    @property
    def steps(self) -> tuple[str, ...]:
        """The names of the enabled disk cleanup steps, such as pruning dangling images."""
        return tuple(self._steps)

    async def list_deliberate_images(self) -> tuple[DeliberateImage, ...] | None:
        """List the untagged images that `danglingImages` keeps for good; None if that fails."""
        step = self._steps.get(DANGLING_IMAGES)
        with suppress(PeerError), anyio.move_on_after(DRY_RUN_KEPT_SECONDS):
            return await step.list_deliberate() if isinstance(step, DanglingImagesStep) else ()
        return None

    async def track_usage(self) -> None:
        """Follow the engine's events until cancelled, as far as the enabled steps need them."""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(
                self._run_watcher,
                lambda: self._activity.watch if self.options.dangling_images else None,
            )
            await self._run_watcher(lambda: self._tracker.track_usage if self._tracker else None)

    async def _run_watcher(self, select: Callable[[], Watcher | None]) -> None:
        """Run the watcher that the settings select, and replace it when they select another."""
        while True:
            async with anyio.create_task_group() as tasks:
                if (watcher := select()) is not None:
                    tasks.start_soon(watcher)
                while select() == watcher:
                    await self._reconfigured.wait()
                tasks.cancel_scope.cancel()

    def reserve_image(self, runtime_id: str, container: ContainerDetails) -> None:
        """Keep a container's image while its workload is stopped, even if the container is gone."""
        if self._tracker is not None:
            self._tracker.reserve(runtime_id, (container.image, container.config.image))

    async def dry_run(self, step: str, stopped: Collection[str] | None) -> StepOutcome:
        """Report what a reclaim step would remove and keep. Errors are returned in the outcome."""
        if obstacle := self._explain_obstacle(step):
            return StepOutcome(step=step, error=obstacle)
        handler = self._steps[step]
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
        if obstacle := self._explain_obstacle(step):
            return StepOutcome(step=step, error=obstacle)
        reclaimed: list[ReclaimItem] = []
        errors: list[str] = []
        with anyio.CancelScope(deadline=anyio.current_effective_deadline() - REPORT_SECONDS):
            while not self._explain_obstacle(step):
                with self._cancel_on_reload():
                    handler = self._steps[step]
                    try:
                        items = await handler.plan(stopped)
                    except EvictdError as error:
                        return _build_outcome(step, reclaimed, [str(error)])
                    errors += handler.problems
                    await _remove(handler, items, should_continue, reclaimed, errors)
                    kept = await self._list_kept(step, stopped, KEPT_SECONDS)
                    return _build_outcome(step, reclaimed, errors, kept)
            return _build_outcome(step, reclaimed, errors)
        return _build_outcome(step, reclaimed, ["reclaim step timed out", *errors])

    @contextmanager
    def _cancel_on_reload(self) -> Iterator[None]:
        with anyio.CancelScope() as scope:
            self._running.add(scope)
            try:
                yield
            finally:
                self._running.remove(scope)

    def _explain_obstacle(self, step: str) -> str:
        """Return why a step cannot run, or an empty string if it can."""
        if step not in self._steps:
            return "not supported by docker"
        return explain_suspension(step, self.options.get_keep_list(step).patterns)

    async def _list_kept(
        self, step: str, stopped: Collection[str] | None, seconds: float
    ) -> Sequence[Kept]:
        """Return what a step keeps, as far as the engine answers in time.

        A disabled step has no outcome, so the first step also reports the logs that stay.
        """
        kept: list[Kept] = []
        steps = self._steps  # A reload may replace them meanwhile.
        with suppress(EvictdError), anyio.move_on_after(seconds):
            if step == next(iter(steps), None) and TRUNCATE_LOGS not in steps:
                kept += await self._list_untruncated(stopped)
            if step in steps:
                kept += await steps[step].list_kept(stopped)
        return kept


async def _remove(
    handler: ReclaimStep,
    items: Sequence[ReclaimItem],
    should_continue: ShouldContinue,
    reclaimed: list[ReclaimItem],
    errors: list[str],
) -> None:
    """Remove planned items. The results go into the caller's lists, which outlast cancellation."""
    for index, item in enumerate(items):
        # A step that runs to completion asks only before its first item.
        is_committed = index > 0 and handler.runs_to_completion
        if not (is_committed or await should_continue()):
            break
        await checkpoint_if_cancelled()  # An open connection sends a request without waiting.
        try:
            reclaimed += await handler.reclaim(item)
        except EvictdError as error:
            errors.append(str(error))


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

"""Publish the disk inventory after each scan, and run its slow measurements in the background.

No sample waits for any of this. It occupies at most two threads, and neither walks nor asks the
engine for sizes while memory is low, since both load the kernel's caches.

The inventory lists what uses each file system. A scan measures the files of the running workloads.
Everything else is "unscanned", and is measured more rarely, by walking directories or by asking the
container engine.
"""

import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import anyio
import structlog
from anyio.abc import TaskGroup

from evictd.core.errors import EvictdError, HostError
from evictd.core.usage import history as usage_history
from evictd.core.usage.history import UsageHistories
from evictd.runtimes import Runtime
from evictd.runtimes.storage import EngineStorage, EngineUsage, StorageLister, UsagePart
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking
from evictd.system.storage.snapshot_file import SnapshotFile
from evictd.workers.collector.disk_usage import SCAN_INTERVAL_SECONDS, Scan, has_changed
from evictd.workers.collector.inventory.accounting import Accountant
from evictd.workers.collector.inventory.consumers import Surveyor
from evictd.workers.collector.sources.disk import FileSystem
from evictd.workers.collector.tree_sizes import RepeatTimer, TreeSizes
from evictd_schemas import DiskInventory, Moment, Stopped

FILE_NAME = "disk-history"
SAVE_SECONDS = 3_600.0
SLICE_SECONDS = 0.05
PAUSE_SECONDS = 0.45
"""Background walks take a tenth of the time, including their waits for the disk."""
REBUILD_SECONDS = 1.0
"""The shortest time between two inventories."""
LISTING_SECONDS = 300.0
"""How often the engine's containers are listed while nothing changes."""
STORE_STEP_BYTES = 16 << 20
"""The build cache is measured again if the image store has changed by this much."""
ENGINE_COST_FACTOR = 5.0
"""Lengthens the pauses between the engine's measurements, which cannot be done in slices."""
WAITING = "large and unused items are not measured while memory is low"

log = structlog.get_logger(__name__)


class _Listing(NamedTuple):
    """Which workloads ran when the engine last listed all its containers, and the boot time."""

    uids: set[str]
    seconds: float


class _UsageQuery(NamedTuple):
    """The state of the disk when the engine was asked for sizes. See `Surveyor` for the fields."""

    wanted: frozenset[UsagePart] = frozenset()
    unreadable_layers: frozenset[str] = frozenset()
    store_bytes: int = 0

    def differs_from(self, last: _UsageQuery) -> bool:
        return (
            self.wanted != last.wanted
            or self.unreadable_layers != last.unreadable_layers
            or abs(self.store_bytes - last.store_bytes) >= STORE_STEP_BYTES
        )


class InventoryService:
    """Keeps one host's inventory. `history_path` stores its growth across restarts."""

    def __init__(
        self,
        *,
        runtimes: Sequence[Runtime],
        trees: TreeSizes,
        clock: Clock,
        run_blocking: RunBlocking,
        publish: Callable[[DiskInventory], None],
        is_memory_low: Callable[[], bool],
        history_path: Path | None = None,
    ) -> None:
        self._engine = next((one for one in runtimes if isinstance(one, StorageLister)), None)
        self._trees = trees
        self._clock = clock
        self._run_blocking = run_blocking
        self._publish = publish
        self._is_memory_low = is_memory_low
        self._history_path = history_path

        self._accountant = Accountant()
        self._saved: UsageHistories | None = None
        """The history from the file, until the next inventory takes it over."""
        self._scan: Scan | None = None
        self._stopped: dict[str, Stopped] = {}
        self._changed = anyio.Event()
        self._built = anyio.Event()
        self._unscanned: dict[str, FileSystem] = {}

        # The engine's answers, and what they were based on.
        self._storage: EngineStorage | None = None
        self._listing: _Listing | None = None
        self._usage: EngineUsage | None = None
        self._usage_timer = RepeatTimer()
        self._usage_query = _UsageQuery()
        self._is_measuring = False
        self._errors: dict[str, str] = {}

    def on_scan(self, scan: Scan) -> None:
        self._scan = scan
        self._changed.set()

    def on_stopped(self, name: str, record: Stopped | None) -> None:
        """Note that evictd has stopped the workload `namespace/name`; None once that has ended."""
        others = {key: value for key, value in self._stopped.items() if key != name}
        self._stopped = others if record is None else {**others, name: record}
        self._changed.set()

    async def run(self) -> None:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._walk)
            if self._history_path is not None:
                tasks.start_soon(self._keep_history, self._history_path)
            while True:
                await self._changed.wait()
                self._changed = anyio.Event()
                if self._scan is not None and self._scan.file_systems:
                    try:
                        await self._update(tasks, self._scan)
                    except Exception:  # The samples matter more. The next scan tries again.
                        log.exception("failed to build the disk inventory")
                    await anyio.sleep(REBUILD_SECONDS)

    async def _update(self, tasks: TaskGroup, scan: Scan) -> None:
        await self._list_storage(scan)
        if self._saved is not None:
            self._accountant.histories, self._saved = self._saved, None

        surveyor = Surveyor(scan, self._trees, self._storage, self._usage, self._stopped)
        is_waiting = self._is_memory_low() and not self._trees.find_delay_seconds()
        problems = [*self._errors.values(), *([WAITING] if is_waiting else [])]
        moment = Moment(time=scan.time)
        inventory = await self._run_blocking(
            lambda: self._accountant.build(surveyor.take(moment, problems))
        )

        self._publish(inventory)
        self._check_unscanned(surveyor)
        self._measure_if_due(tasks, surveyor)
        self._built.set()

    def _check_unscanned(self, surveyor: Surveyor) -> None:
        """Measure the unscanned items again if the scanned ones do not explain a disk's change."""
        before = self._unscanned
        now = self._accountant.unscanned
        if before.keys() != now.keys():
            self._unscanned = now
        elif has_changed(before, now):
            # Keep the old values of unchanged disks, so that their small changes add up.
            same = {name: old for name, old in before.items() if not has_changed({name: old}, now)}
            self._unscanned = now | same
            self._listing = None
            self._trees.mark_outdated({system.device for system in same.values()})
            # The build cache alone is asked for again only when the image store changes.
            self._usage_timer.is_outdated |= surveyor.wanted != {UsagePart.BUILD_CACHE}
            self._changed.set()

    async def _list_storage(self, scan: Scan) -> None:
        """List the containers if they may have changed. After an error, the last list stays."""
        uids = {item.pod.uid for item in scan.workloads}
        now = self._clock.now().boot_seconds
        last = self._listing
        is_current = last is not None and last.uids == uids and now - last.seconds < LISTING_SECONDS
        if self._engine is None or (is_current and not self._engine.is_storage_outdated):
            return

        try:
            self._storage = await self._engine.list_storage()
        except EvictdError as error:
            self._errors["list"] = f"the list of containers is missing or outdated: {error}"
            return

        self._errors.pop("list", None)
        if self._storage.is_complete:
            self._listing = _Listing(uids, now)
        else:
            self._errors["list"] = "some containers and the unused volumes are not listed"

    def _measure_if_due(self, tasks: TaskGroup, surveyor: Surveyor) -> None:
        """Ask the engine for the sizes that the survey could not read from the disk."""
        wanted = frozenset(surveyor.wanted)
        if self._engine is None or not wanted or self._is_measuring or self._is_memory_low():
            return

        query = _UsageQuery(wanted, frozenset(surveyor.unreadable_layers), surveyor.store_bytes)
        if query.differs_from(self._usage_query):
            self._usage_timer.is_outdated = True

        if time.monotonic() >= self._usage_timer.due_seconds:
            self._usage_query = query
            self._usage_timer.is_outdated = False
            self._is_measuring = True
            tasks.start_soon(self._measure, self._engine, wanted)

    async def _measure(self, engine: StorageLister, wanted: frozenset[UsagePart]) -> None:
        before = self._usage
        start_seconds = time.monotonic()
        try:
            self._usage = await engine.measure_storage(wanted)
        except EvictdError as error:
            self._errors["usage"] = f"the engine's sizes are missing or outdated: {error}"
            self._usage_timer.is_outdated = True
            self._usage = before or EngineUsage(
                time=self._clock.now().utc, sizes={part: {} for part in UsagePart}
            )
            is_new = False
        else:
            self._errors.pop("usage", None)
            is_new = before is None or before.sizes != self._usage.sizes

        end_seconds = time.monotonic()
        cost_seconds = ENGINE_COST_FACTOR * (end_seconds - start_seconds)
        self._usage_timer.record(end_seconds, cost_seconds, has_changed=is_new)
        self._is_measuring = False
        self._changed.set()

    async def _walk(self) -> None:
        """Run the background walks in slices, while one is due and memory is not low."""
        while True:
            self._built = anyio.Event()
            if delay_seconds := self._trees.find_delay_seconds():
                # Later walks start after a scan, which spares an idle host the wake-ups.
                is_soon = delay_seconds < SCAN_INTERVAL_SECONDS
                with anyio.move_on_after(delay_seconds if is_soon else None):
                    await self._built.wait()
            elif self._is_memory_low():
                await self._built.wait()
            else:
                await self._advance()
                await anyio.sleep(PAUSE_SECONDS)

    async def _advance(self) -> None:
        now = self._clock.now().utc
        try:
            has_result = await self._run_blocking(
                partial(self._trees.advance, now, SLICE_SECONDS, self._is_memory_low)
            )
        except HostError:  # No thread can be started.
            return
        if has_result:
            self._changed.set()

    async def _keep_history(self, path: Path) -> None:
        def restore(histories: UsageHistories) -> None:
            self._saved = histories

        file = SnapshotFile(path, usage_history.encode, usage_history.decode, self._run_blocking)
        await file.keep(
            restore, lambda: self._saved or self._accountant.histories or None, SAVE_SECONDS
        )

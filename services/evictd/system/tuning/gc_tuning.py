"""Schedule Python's cyclic garbage collector.

Worker states are immutable trees without cycles, so reference counting frees them. The garbage
collector still rescans them while they are loaded: with 10,000 Evictions, that took four times as
long as the rest of a restart. Its threshold is therefore high.

Cancelled tasks do leave cycles, which hold their frames' variables. Those few objects would take
hours to reach the threshold of the oldest generation, so collections also run on a timer.
"""

import asyncio
import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager

GC_THRESHOLD = 50_000
"""Allocations between garbage collections (default 2,000)."""
FREEZE_ROWS_MIN = 1_000
"""Journals with fewer rows than this are not worth a `gc.freeze`."""
COLLECTION_SECONDS = {1: 20.0, 2: 300.0}
"""The shortest interval between collections of the young generations, and of all three."""
STARTUP_SECONDS = 1.0
CPU_SHARE_MAX = 0.002
"""Lengthens an interval if its collection, which blocks the event loop, is slow."""


def raise_gc_threshold() -> None:
    """Make garbage collection less frequent. Call once per process, before starting the workers."""
    gc.set_threshold(GC_THRESHOLD)


@contextmanager
def collect_periodically() -> Iterator[None]:
    """Collect garbage in background tasks during the block."""
    tasks = [asyncio.create_task(_collect(*item)) for item in COLLECTION_SECONDS.items()]
    tasks.append(asyncio.create_task(_freeze_after_startup()))
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()


async def _freeze_after_startup() -> None:
    """Exclude modules, classes and the workers from later collections.

    They last as long as the process. Scanning them again would block the event loop for longer
    than a whole eviction takes.
    """
    await asyncio.sleep(STARTUP_SECONDS)
    gc.collect()
    gc.freeze()


async def _collect(generation: int, interval_seconds: float) -> None:
    cpu_seconds = 0.0
    while True:
        await asyncio.sleep(max(interval_seconds, cpu_seconds / CPU_SHARE_MAX))
        start = time.thread_time()
        gc.collect(generation)
        cpu_seconds = time.thread_time() - start


@contextmanager
def pause_gc(rows: int) -> Iterator[None]:
    """Pause garbage collection while loading `rows` journal rows.

    After a large journal, the loaded objects are also excluded from all later collections.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if rows >= FREEZE_ROWS_MIN:
            gc.freeze()
        if was_enabled:
            gc.enable()

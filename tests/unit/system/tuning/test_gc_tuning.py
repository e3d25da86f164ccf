"""Garbage collector tuning for process startup, journal loading and long runs."""

import asyncio
import gc
import weakref
from collections.abc import Iterator

import pytest

from evictd.system.tuning import gc_tuning
from evictd.system.tuning.gc_tuning import (
    FREEZE_ROWS_MIN,
    GC_THRESHOLD,
    pause_gc,
    raise_gc_threshold,
)


@pytest.fixture(autouse=True)
def restore_gc() -> Iterator[None]:
    """Restore the garbage collector's settings after each test."""
    threshold, was_enabled = gc.get_threshold(), gc.isenabled()
    yield
    gc.set_threshold(*threshold)
    gc.unfreeze()
    if was_enabled:
        gc.enable()


def test_gc_is_paused_and_resumes_even_after_an_error() -> None:
    gc.enable()
    with pause_gc(1):
        assert not gc.isenabled()
    assert gc.isenabled()
    with pytest.raises(ValueError, match="a row"), pause_gc(1):
        raise ValueError("a row that cannot be read")
    assert gc.isenabled()


def test_disabled_gc_stays_disabled() -> None:
    gc.disable()
    with pause_gc(1):
        pass
    assert not gc.isenabled()


@pytest.mark.parametrize(
    ("rows", "is_frozen"), [(FREEZE_ROWS_MIN - 1, False), (FREEZE_ROWS_MIN, True)]
)
def test_objects_are_frozen_only_for_large_journals(rows: int, is_frozen: bool) -> None:
    gc.unfreeze()
    with pause_gc(rows):
        pass
    assert (gc.get_freeze_count() > 0) is is_frozen


def test_gc_threshold_is_raised() -> None:
    raise_gc_threshold()
    assert gc.get_threshold()[0] == GC_THRESHOLD


class Cycle:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.looptime
@pytest.mark.parametrize("generation", [1, 2])
async def test_cycles_are_freed_below_the_threshold(generation: int) -> None:
    gc.disable()
    with gc_tuning.collect_periodically():
        await asyncio.sleep(gc_tuning.STARTUP_SECONDS + 1)
        cycle = Cycle()
        gc.collect(generation - 1)  # moves it to that generation
        reference = weakref.ref(cycle)
        del cycle
        await asyncio.sleep(gc_tuning.COLLECTION_SECONDS[generation])
    assert reference() is None


@pytest.mark.looptime
async def test_objects_from_startup_are_not_scanned_again() -> None:
    lasting = Cycle()
    with gc_tuning.collect_periodically():
        await asyncio.sleep(gc_tuning.STARTUP_SECONDS + 1)
    assert not any(item is lasting for item in gc.get_objects())

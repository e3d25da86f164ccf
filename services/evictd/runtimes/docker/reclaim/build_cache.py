"""The `buildCache` reclaim step, which frees disk space by pruning BuildKit's cache.

The engine prunes by age only. The step therefore plans one item per age in `AGES_SECONDS`, oldest
first, and the caller can stop as soon as enough space is free.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import pairwise
from math import inf

import anyio

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.models.images import CacheRecord
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep, SlowSummary, list_pruned
from evictd_schemas import Kept
from evictd_schemas.values.orders import KeepReason

SETTING = "reclaim.buildCache.unusedFor"
AGES_SECONDS = (604_800.0, 86_400.0, 3_600.0, 600.0, 60.0)
"""The cache is pruned down to each of these ages in turn, so that the newest part can stay."""
LIST_SECONDS = 3.0
"""How long a listing may delay the prune. Docker before 23 scans all storage for it."""
SLOW_LIST_PAUSE_SECONDS = 600.0
"""A listing that took longer is not attempted again for this long."""


class BuildCacheStep(ReclaimStep):
    """Prunes build cache that has been unused for `unused_seconds`, oldest first."""

    def __init__(self, engine: Engine, unused_seconds: float) -> None:
        self._engine = engine
        self._unused_seconds = unused_seconds
        self._recent = SlowSummary(self._summarize_recent)
        self._next_listing = -inf
        self._is_podman = False

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the build cache records that a prune would delete."""
        del stopped
        return tuple(
            ReclaimItem(name=record.id, key=record.id, listed_bytes=record.size)
            for record in await self._engine.build_cache()
            if _measure_age(record) >= self._unused_seconds
        )

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """Return one item per age that has records, or for every age if they cannot be listed."""
        del stopped
        ages = [*(age for age in AGES_SECONDS if age > self._unused_seconds), self._unused_seconds]
        if (records := await self._try_listing()) is not None:
            found = [_measure_age(record) for record in records]
            # Keep only the ages at which a prune would remove something more.
            ranges = pairwise((inf, *ages))
            ages = [low for high, low in ranges if any(low <= age <= high for age in found)]
        return [ReclaimItem(name="build cache", key=str(age)) for age in ages]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Prune all build cache of the item's age in one engine call."""
        return list_pruned(await self._engine.prune_build_cache(float(item.key)))

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the records that no build is using but that are too recent to prune."""
        del stopped
        return await self._recent.get() if self._unused_seconds else ()

    async def _try_listing(self) -> Sequence[CacheRecord] | None:
        if anyio.current_time() < self._next_listing:
            return None
        with suppress(PeerError):
            with anyio.move_on_after(LIST_SECONDS):
                self._is_podman = self._is_podman or (await self._engine.information()).is_podman
                return () if self._is_podman else await self._engine.build_cache()
            self._next_listing = anyio.current_time() + SLOW_LIST_PAUSE_SECONDS
        return None

    async def _summarize_recent(self) -> Sequence[Kept]:
        records = await self._engine.build_cache()
        sizes = [item.size for item in records if _measure_age(item) < self._unused_seconds]
        if not sum(sizes):
            return ()
        return (
            Kept(
                reason=KeepReason.RECENTLY_USED,
                count=len(sizes),
                listed_bytes=sum(sizes),
                message=f"recently used build cache (lower {SETTING})",
                setting=SETTING,
            ),
        )


def _measure_age(record: CacheRecord) -> float:
    """Return the seconds since the last use. The engine prunes a never used record at any age."""
    used = parse_timestamp(record.last_used_at or "")
    return inf if used is None else (datetime.now(UTC) - used).total_seconds()

"""The `buildCache` reclaim step."""

from collections.abc import Collection, Sequence
from datetime import UTC, datetime

from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models import CacheRecord, parse_timestamp
from evictd.runtimes.docker.reclaim_step import ReclaimItem, ReclaimStep, list_pruned
from evictd_schemas import Kept

SETTING = "reclaim.buildCache.unusedFor"
AGES_SECONDS = (604_800.0, 86_400.0, 3_600.0, 600.0, 60.0)
"""The cache is pruned down to each of these ages in turn, so that the newest part can stay."""


class BuildCacheStep(ReclaimStep):
    """Prunes build cache that has been unused for `unused_seconds`, oldest first."""

    is_summary_slow = True  # old engines scan all storage to list the cache

    def __init__(self, engine: Engine, unused_seconds: float) -> None:
        self._engine = engine
        self._unused_seconds = unused_seconds

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the build cache records that a prune would delete."""
        del stopped
        return tuple(
            ReclaimItem(name=record.id, key=record.id, listed_bytes=record.size)
            for record in await self._engine.build_cache()
            if self._is_old(record)
        )

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """Return one item per age, and leave the selection of records to the engine."""
        del stopped
        ages = (*(age for age in AGES_SECONDS if age > self._unused_seconds), self._unused_seconds)
        return [ReclaimItem(name="build cache", key=str(age)) for age in ages]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Prune all build cache of the item's age in one engine call."""
        return list_pruned(await self._engine.prune_build_cache(float(item.key)))

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the records that no build is using but that are too recent to prune."""
        del stopped
        records = await self._engine.build_cache() if self._unused_seconds else ()
        sizes = [item.size for item in records if not self._is_old(item)]
        if not sum(sizes):
            return ()
        return (
            Kept(
                reason="RecentlyUsed",
                count=len(sizes),
                listed_bytes=sum(sizes),
                message=f"recently used build cache (lower {SETTING})",
                setting=SETTING,
            ),
        )

    def _is_old(self, record: CacheRecord) -> bool:
        """Apply the engine's `until` filter, which also matches a record that was never used."""
        used = parse_timestamp(record.last_used_at or "")
        return used is None or (datetime.now(UTC) - used).total_seconds() >= self._unused_seconds

"""Query the engine's slow stats endpoint, for containers whose cgroups are not visible."""

from collections.abc import Mapping
from datetime import datetime

import anyio
from msgspec import Struct

from evictd.core.errors import PeerError
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models.engine import EngineInfo
from evictd.runtimes.docker.models.statistics import to_memory_statistics
from evictd_schemas import MemoryStatistics

CONCURRENT_STATS_CALLS = 4
"""Kept low because each stats call holds an engine connection for one to two seconds."""


class StatsReader(Struct, frozen=True, kw_only=True):
    """Reads container memory usage from the engine's stats endpoint."""

    engine: Engine

    async def usage(
        self, container_ids: Mapping[str, str], information: EngineInfo, time: datetime
    ) -> dict[str, MemoryStatistics]:
        """Return memory statistics under the keys of `container_ids`, omitting any without data."""
        if information.shares_groups:
            return {}
        limit = anyio.CapacityLimiter(CONCURRENT_STATS_CALLS)
        statistics: dict[str, MemoryStatistics] = {}

        async def fetch(key: str, container_id: str) -> None:
            async with limit:
                try:
                    stats = await self.engine.statistics(container_id)
                except PeerError:  # the workload is reported without statistics
                    return
            if stats is not None:
                memory = to_memory_statistics(stats, information, time)
                statistics.update({} if memory is None else {key: memory})

        async with anyio.create_task_group() as tasks:
            for key, container_id in container_ids.items():
                tasks.start_soon(fetch, key, container_id)
        return statistics

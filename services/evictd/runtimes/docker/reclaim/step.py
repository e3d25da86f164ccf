"""The interface that each way of reclaiming disk space through a container engine implements."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Sequence
from math import inf

import anyio
from msgspec import Struct

from evictd.runtimes.docker.models.images import PruneResult
from evictd_schemas import Kept

SUMMARY_REUSE_SECONDS = 60.0


class ReclaimItem(Struct, frozen=True, kw_only=True):
    """An image, container, cache record or log, with its display name and reported size."""

    name: str
    key: str
    listed_bytes: int = 0


class ReclaimStep(ABC):
    """One method of reclaiming disk space. Engine failures raise `PeerError`.

    `stopped` holds the runtime IDs of workloads stopped by evictd, or None if they are unknown.
    """

    runs_to_completion = False
    """Whether the step removes all of its items, however much space the first ones free."""
    problems: Sequence[str] = ()
    """Describes each item that the last listing had to skip."""

    @abstractmethod
    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the items that can be reclaimed now, in removal order."""

    @abstractmethod
    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Delete one item of `plan` unless it is in use, and return what was removed."""

    async def plan(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List the items to pass to `reclaim`."""
        return await self.list_candidates(stopped)

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize what the step does not remove, by reason."""
        del stopped
        return ()


class SlowSummary:
    """Caches an expensive summary of what a step keeps. It is only advice, so it may be stale."""

    def __init__(self, summarize: Callable[[], Awaitable[Sequence[Kept]]]) -> None:
        self._summarize = summarize
        self._kept: Sequence[Kept] = ()
        self._expiry = -inf

    async def get(self) -> Sequence[Kept]:
        """Return the summary. A failed or cancelled attempt also waits for the next period."""
        if (now := anyio.current_time()) >= self._expiry:
            self._expiry = now + SUMMARY_REUSE_SECONDS
            self._kept = await self._summarize()
        return self._kept


def list_pruned(pruned: PruneResult, names: Sequence[str] = ()) -> Sequence[ReclaimItem]:
    """Convert a prune result to items. The first carries the total size, as no other is known.

    `names` replaces the names in the result, unless it is empty.
    """
    names = names or pruned.names or (("everything",) if pruned.space_reclaimed else ())
    return tuple(
        ReclaimItem(name=name, key=name, listed_bytes=0 if index else pruned.space_reclaimed)
        for index, name in enumerate(names)
    )

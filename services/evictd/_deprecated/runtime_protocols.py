"""The capability protocols of release 0.1.0 whose methods have since been renamed.

evictd does not use them. Its runtimes still satisfy them, through `members.RENAMED`.
"""

from collections.abc import Collection
from typing import Protocol, runtime_checkable

from evictd.runtimes.interface import DetachedWorkloads, ShouldContinue
from evictd_schemas import StepOutcome


@runtime_checkable
class Keeper(Protocol):
    """Replaced by `StoppedLister`."""

    async def keeps(self, namespace: str, name: str, runtime_id: str) -> bool | None: ...


@runtime_checkable
class Lender(Protocol):
    """Replaced by `NetworkSharer`."""

    async def bereft(self, namespace: str, name: str, runtime_id: str) -> DetachedWorkloads: ...


@runtime_checkable
class Reclaimer(Protocol):
    """Replaced by `SpaceReclaimer`."""

    @property
    def reclaim_steps(self) -> frozenset[str]: ...

    async def reclaim(
        self, step: str, *, stopped: Collection[str] | None, go_on: ShouldContinue
    ) -> StepOutcome: ...

    async def rehearse(self, step: str, *, stopped: Collection[str] | None) -> StepOutcome: ...

    async def attend(self) -> None: ...

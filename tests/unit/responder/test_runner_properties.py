"""Run random event sequences against the real controller.

Handlers must not overlap for one workload, run while not Active, or complete twice.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from random import Random

import anyio
import pytest

from evictd.responder import CancelReason, Responder, Work
from evictd.testing import ResponderHarness, responder_harness

pytestmark = [pytest.mark.looptime, pytest.mark.slow]
NAMES = ("web", "db")
ACTIONS_MAX = 40
LATE_SECONDS = 1.0
"""How long a handler may outlive its activation while the update is being delivered."""


class RandomHandler:
    """A handler that randomly stalls, fails, passes its point of no return or exits slowly."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self.running: dict[str, Work] = {}
        self.committed: set[str] = set()
        """Evictions past their point of no return, which also binds a handler after a restart."""
        self.targets: Counter[str] = Counter()
        self.events: Counter[str] = Counter()
        self.violations: list[str] = []

    async def respond(self, work: Work) -> str:
        uid = work.eviction.metadata.uid
        self.events["begin"] += 1
        self._check(uid not in self.running, "twice at once")
        self._check(not self.targets[work.pod.uid], "two Evictions of one workload at once")
        self.running[uid] = work
        self.targets[work.pod.uid] += 1
        try:
            return await self._work(work, uid)
        finally:
            self.events[str(work.cancel_reason)] += 1
            with anyio.CancelScope(shield=True):
                await anyio.sleep(self._random.choice((0, 0, 0.3)))
            del self.running[uid]
            self.targets[work.pod.uid] -= 1

    async def restore(self, work: Work) -> None:
        self._check(work.cancel_reason is CancelReason.CANCELED, "restored without being canceled")
        self._check(not self.targets[work.pod.uid], "restored while work goes on")
        self.targets[work.pod.uid] += 1
        await anyio.sleep(self._random.uniform(0, 20))
        self.targets[work.pod.uid] -= 1

    def _check(self, holds: bool, rule: str) -> None:
        """Record a violation. An assertion would be caught by the runner as a handler failure."""
        if not holds:
            self.violations.append(rule)

    async def _work(self, work: Work, uid: str) -> str:
        for part in range(self._random.randint(0, 5)):
            await anyio.sleep(self._random.choice((0.1, 5, 300)))
            work.progress(f"part {part}")
            if self._random.random() < 0.2:
                await work.point_of_no_return()
                self.committed.add(uid)
            if self._random.random() < 0.1:
                raise OSError("it failed")
        return "done"


def possible_actions(
    harness: ResponderHarness, random: Random
) -> tuple[Callable[[], Awaitable[None]], ...]:
    """Return the actions to choose from, repeated to weight them."""

    async def request() -> None:
        await harness.evict(random.choice(NAMES))

    async def withdraw() -> None:
        await harness.withdraw(random.choice(NAMES))

    async def force() -> None:
        name = random.choice(NAMES)
        await harness.evict(name)
        await harness.force(name)

    async def replace_instance() -> None:
        await harness.add(random.choice(NAMES))

    async def wait() -> None:
        await harness.after(random.choice((0.1, 3, 30, 400)))

    return (
        *(request, request, withdraw, wait, wait, wait, force, replace_instance),
        *(harness.lose_contact, harness.find_contact, harness.find_contact, harness.restart),
    )


def is_active(harness: ResponderHarness, work: Work) -> bool:
    for item in harness.evictions():
        if item.metadata.uid == work.eviction.metadata.uid:
            chain = item.status.target_responders
            return any(
                entry.name == harness.responder.name and entry.state == "Active" for entry in chain
            )
    return False


@pytest.mark.parametrize("seed", range(40))
async def test_invariants_hold_for_random_event_order(seed: int) -> None:
    random = Random(seed)  # noqa: S311 - reproducible test input
    handler = RandomHandler(random)
    responder = Responder(name="acme.io/careless", respond=handler.respond, restore=handler.restore)
    async with responder_harness(responder) as harness:
        await harness.evict("web")
        for _ in range(ACTIONS_MAX):
            await random.choice(possible_actions(harness, random))()
            await harness.after(LATE_SECONDS)
            for uid, work in handler.running.items():
                assert is_active(harness, work) or uid in handler.committed, work.cancel_reason
        reports = [item for name in NAMES for item in harness.reports(name)]
        complete = Counter(
            item.eviction_uid for item in reports if item.completion_time is not None
        )
        assert set(complete.values()) <= {1}
        assert handler.violations == []
        assert handler.events["begin"] > 0

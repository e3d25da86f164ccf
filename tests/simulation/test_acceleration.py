"""A cause that grows clearly faster after a yield is reported once, and no decision changes."""

import pytest
from tests.simulation.reactive_host import MIB, ReactiveHost

pytestmark = pytest.mark.looptime
EVENT = "GrowthAccelerated"


class QueueHost(ReactiveHost):
    """`worker` does not fit again once it has yielded to `queue`."""

    def __init__(self, settings=""):
        super().__init__(settings)
        self.deploy("queue", 3_000, protected=True)
        self.deploy("db", 2_000, protected=True)
        self.deploy("worker", 2_000, priority=-1_000)

    def change_rate(self, per_second):
        self.sizes["queue"] += self.gained("queue")
        self.grow("queue", per_second)

    async def grow_until_yield(self, per_second, step):
        self.change_rate(per_second)
        await self.run_until(lambda: self.stops, within=7_200, step=step)


@pytest.mark.parametrize("settings", ["", "evictionPressureTransitionPeriod: 1m"])
@pytest.mark.parametrize(("rate", "step"), [(0.25, 60), (10, 2)])
async def test_backlog_is_reported_once_with_both_rates(settings, rate, step):
    async with QueueHost(settings).running() as host:
        await host.grow_until_yield(rate, step)
        host.change_rate(3 * rate)
        await host.run_until(lambda: host.events(EVENT), within=10 * step, step=step)
        await host.run(10 * step, step)
        assert not any(plan.cause_rate for plan in host.decision.restore_plans)
    (data,) = host.events(EVENT)
    assert data["beforePerSecond"] == pytest.approx(rate * MIB, rel=0.2)
    assert data["afterPerSecond"] == pytest.approx(3 * rate * MIB, rel=0.2)
    assert [pod["name"] for pod in (data["pod"], *data["victims"])] == ["queue", "worker"]
    assert "`evictd restore shop/worker`" in data["message"]
    assert (host.victims, host.starts) == (["worker"], [])


@pytest.mark.parametrize(("rate", "step"), [(0.25, 60), (10, 2), (60, 2)])
@pytest.mark.parametrize("factor", [1, 1.3])
async def test_steady_leak_is_not_reported(rate, step, factor):
    async with QueueHost().running() as host:
        await host.grow_until_yield(rate, step)
        host.change_rate(factor * rate)
        await host.run(10 * step, step)
    assert (host.victims, host.events(EVENT)) == (["worker"], [])


async def test_leak_that_became_faster_just_before_the_yield_is_not_reported():
    async with QueueHost().running() as host:
        host.change_rate(0.25)
        await host.run(2_520, 60)
        await host.grow_until_yield(20, 2)
        await host.run(60)
    assert (host.victims, host.events(EVENT)) == (["worker"], [])


async def test_single_allocation_is_not_reported():
    async with QueueHost().running() as host:
        await host.grow_until_yield(0.25, 60)
        await host.run(20)
        host.sizes["queue"] += 500
        await host.run(600, 20)
    assert (host.victims, host.events(EVENT)) == (["worker"], [])

"""A stop that did not help is not repeated, but every other stop is."""

from random import Random

import pytest
from msgspec import structs
from tests.simulation.reactive_host import ReactiveHost

pytestmark = pytest.mark.looptime
FUTILE = "EvictionDidNotHelp"


def shop(sizes=(600, 900, 500), **options):
    host = ReactiveHost(**options)
    host.deploy("db", 4_500, protected=True)
    for name, size, priority in zip(("worker", "app", "wiki"), sizes, (-1_000, 0, 0), strict=True):
        host.deploy(name, size, priority=priority)
    return host


async def run_fatal_query(host, per_second=100):
    count = len(host.kills)
    host.grow("db", per_second)
    await host.run_until(lambda: len(host.kills) > count)
    await host.run_until(host.is_running, within=6)


@pytest.mark.parametrize("seed", range(8))
async def test_at_most_two_workloads_stop_in_vain_in_six_hours(seed):
    random = Random(seed)  # noqa: S311
    sizes = [random.randint(650, 900) for _ in range(3)]
    host = shop(sizes, counts_kills=bool(seed & 1), survives_kills=bool(seed & 2))
    async with host.running():
        for number in range(4):
            await run_fatal_query(host, random.randint(60, 100))
            pause = random.choice((6, 360, 3_600))
            await host.run(pause, pause / 3)
            if number == 1 and seed & 4:
                await host.restart_evictor()
        assert (len(host.stops), len(host.events(FUTILE))) == (2, 1)
        await host.run(6 * 3_600, 3_600)
        await run_fatal_query(host)
        assert (len(host.stops), len(host.events(FUTILE))) == (4, 2)


@pytest.mark.parametrize("counts_kills", [True, False])
async def test_yield_that_helped_is_repeated_and_names_the_same_cause(counts_kills):
    async with shop(counts_kills=counts_kills).running() as host:
        for _ in range(3):
            host.grow("db", 100, 1_750)
            await host.run(30)
            host.keep_growth("db", 0)
            await host.run_until(host.is_running, within=2)
            await host.run(900, 300)
    assert (host.victims, host.events(FUTILE)) == (["worker"] * 3, [])
    assert all("shop/db grew from 4.4Gi" in data["message"] for data in host.events("Evicted"))


async def test_growth_that_ends_by_itself_below_the_threshold_was_helped():
    async with shop().running() as host:
        host.grow("db", 100)
        await host.run_until(lambda: host.events("NothingLeftToEvict"))
        host.keep_growth("db", 0)
        await host.run(70, 10)
        assert (host.is_running(), host.events(FUTILE), host.decision.beneficiaries) == (
            True,
            [],
            {},
        )


@pytest.mark.parametrize("is_job", [False, True])
async def test_restart_by_an_operator_does_not_bar_the_next_yield(is_job):
    async with shop().running() as host:
        host.fields["db"]["lacks_restart_policy"] = is_job
        for _ in range(2):
            host.grow("db", 100, 1_750)
            await host.run(60)
            host.restart("db")
            await host.run(4)
            await host.run(3_600, 600)
    assert (host.victims, host.kills, host.events(FUTILE)) == (["worker"] * 2, [], [])


@pytest.mark.parametrize(("after", "outcomes"), [(60, ["Ended"]), (660, [])])
async def test_service_that_soon_crashes_without_a_kill_was_not_helped(after, outcomes):
    async with shop().running() as host:
        host.grow("db", 100, 1_750)
        await host.run(20)
        await host.run(after, 60)
        host.crash("db")
        await host.run(4)
    assert (host.victims, [data["outcome"] for data in host.events(FUTILE)]) == (
        ["worker"],
        outcomes,
    )


async def test_causes_and_victims_of_a_full_host_are_still_stopped():
    async with shop().running() as host:
        await run_fatal_query(host)
        await host.run(90, 30)
        host.stops.clear()
        for _ in range(3):
            host.grow("wiki", 100)
            await host.run(24)
        await host.run(900, 300)
        host.memory_mib -= 1_400
        await host.run(4)
    assert host.victims == ["wiki", "wiki", "wiki", "worker"]


def starving_host(percent, **job):
    """Return a host on which `percent` gives the starvation of `db` for the growth of `job`."""
    host = ReactiveHost()
    host.deploy("db", 1_000, protected=True)
    host.deploy("job", 50, **job)
    host.starvation["db"] = lambda: percent(host.gained("job"))
    return host


@pytest.mark.parametrize("seed", range(3))
async def test_service_starts_beside_a_database_that_is_always_starved(seed):
    random = Random(seed)  # noqa: S311
    async with starving_host(lambda _: random.uniform(30, 50)).running() as host:
        host.grow("job", random.randint(50, 300), 2_000)
        await host.run(50)
    assert (host.victims, len(host.events("NothingLeftToEvict"))) == ([], 1)


async def test_growth_that_clearly_worsens_starvation_is_stopped():
    async with starving_host(lambda gained: 40 + gained / 40).running() as host:
        for _ in range(2):
            host.grow("job", 200, 2_000)
            await host.run(20)
            await host.run_until(host.is_running, within=130, step=20)
    assert (host.victims, host.events(FUTILE)) == (["job", "job"], [])


@pytest.mark.parametrize("action", ["stop", "restart"])
async def test_cause_of_starvation_returns_at_once_and_backs_off_if_that_recurs(action):
    host, downtimes = starving_host(lambda gained: 80 * (gained > 1_000), action=action), []
    async with host.running():
        for step in (2, 20, 20):
            host.grow("job", 100, 2_000)
            await host.run_until(lambda: not host.is_running())
            await host.run_until(host.is_running, step=step)
            downtimes.append(round(host.downtime("job")))
    assert (downtimes, host.events(FUTILE)) == ([2, 120, 240], [])


@pytest.mark.parametrize(("cache", "downtime"), [(0, 120), (500, 600)])
async def test_stop_after_which_the_workload_stays_starved_is_not_repeated(cache, downtime):
    async with starving_host(lambda gained: 80 * (gained > 1_000)).running() as host:
        host.grow("job", 100, 2_000)
        await host.run_until(lambda: host.stops)
        by_growth, host.starvation["db"], host.cache["db"] = (
            host.starvation["db"],
            lambda: 80,
            cache,
        )
        await host.run_until(host.is_running, within=700, step=30)
        assert round(host.downtime("job")) == downtime
        host.crash("db")
        host.starvation["db"] = by_growth
        host.grow("job", 100, 2_000)
        await host.run(40)
        assert "the last stop did not help" in host.decision.reason
    assert (host.victims, [data["outcome"] for data in host.events(FUTILE)]) == (
        ["job"],
        ["Starved"],
    )


async def test_brief_recovery_does_not_hide_that_a_workload_stays_starved():
    async with starving_host(lambda gained: 80 * (gained > 1_000)).running() as host:
        host.grow("job", 100, 2_000)
        await host.run_until(lambda: host.stops)
        host.starvation["db"] = lambda: 80 * (host.seconds - host.stops[-1][1] > 3)
        for _ in range(3):
            await host.run(10)
            await host.run_until(host.is_running, step=20)
            host.grow("job", 200, 2_000)
            await host.run(20)
    assert (host.victims, len(host.events(FUTILE))) == (["job", "job"], 1)


async def test_wait_for_recovery_ends_even_if_the_list_of_workloads_stays_incomplete():
    async with starving_host(lambda gained: 80 * (gained > 1_000)).running() as host:
        host.grow("job", 100, 2_000)
        await host.run_until(lambda: host.stops)
        host.starvation["db"], observe = lambda: 80, host.observe
        await host.run(4)
        host.observe = lambda *arguments: structs.replace(observe(*arguments), pods_complete=False)
        await host.run(540, 60)
        assert not host.is_running()
        await host.run_until(host.is_running, within=60, step=60)

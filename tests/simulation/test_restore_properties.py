"""Whatever fits returns, at its former address, and no priority of a neighbor delays it."""

from random import Random

import pytest
from tests.simulation.reactive_host import CAPACITY, STEP_SECONDS, THRESHOLD, ReactiveHost

pytestmark = pytest.mark.looptime
READY_SECONDS = 300


@pytest.fixture(params=range(8))
def random(request):
    return Random(request.param)  # noqa: S311


def fill(host, free=1_200):
    """Add the protected `db`, which leaves `free` Mi available."""
    host.deploy("db", CAPACITY - free - sum(host.sizes.values()), protected=True)
    return host.running()


async def make_yield(host, count):
    host.grow("db", 50)
    await host.run_until(lambda: len(host.stops) >= count)
    host.keep_growth("db")


async def test_workload_that_fits_returns_within_five_minutes_for_each_stopped_one(random):
    host, names = ReactiveHost(), ["a", "b", "c", "d", "e"]
    for index, name in enumerate(names):
        needs = tuple(f"shop/{other}" for other in names[:index] if random.random() < 0.4)
        host.deploy(
            name,
            random.randint(550, 900),
            priority=random.choice((-1_000, 0, 1_000)),
            ready=random.random() < 0.7,
            depends_on=needs,
            inferred_dependencies=random.choice((needs, needs, ())),
        )
    async with fill(host):
        for cause in random.sample(("db", random.choice(names), None), 3):
            count = len(host.stops)
            if cause is None:
                host.memory_mib -= 1_000
            else:
                host.grow(cause, 50, 1_100)
            await host.run(34)
            assert len(host.stops) > count
            host.fields[random.choice(names)]["ready"] = False
            host.memory_mib = CAPACITY
            host.keep_growth("db", 0)
            bound = 60 + (len(host.stops) - count) * (READY_SECONDS + 30)
            await host.run_until(host.is_running, within=bound, step=30)
            await host.run(900, 300)


async def test_lower_priority_of_a_neighbor_does_not_lengthen_the_outage_of_a_cause(random):
    size, rate, downtimes = random.randint(1_200, 2_000), random.uniform(0.5, 4), {}
    order = random.sample(("web", "batch"), 2)
    for priority in (1_000, -1_000):
        host = ReactiveHost()
        for name in order:
            is_web = name == "web"
            host.deploy(name, 200 if is_web else size, priority=1_000 if is_web else priority)
        async with fill(host, THRESHOLD + 500):
            addresses = dict(host.addresses)
            host.grow("web", rate)
            await host.run_until(lambda h=host: "web" in h.victims, within=6_000, step=100 / rate)
            (plan,) = (plan for plan in host.decision.restore_plans if plan.is_cause)
            await host.run_until(host.is_running, within=3 * STEP_SECONDS)
        assert (plan.wait_seconds, host.addresses) == (0, addresses)
        assert ("batch" in host.victims) == (priority < 0)
        downtimes[priority] = round(host.downtime("web"))
    overtaking_seconds = STEP_SECONDS * (order[0] == "batch")
    assert downtimes[-1_000] <= downtimes[1_000] + overtaking_seconds


async def test_workloads_that_yielded_return_at_once_with_their_addresses(random):
    host = ReactiveHost()
    host.deploy("proxy", 20, protected=True)
    for name, priority in random.sample((("web", 0), ("api", -1_000)), 2):
        host.deploy(name, random.randint(550, 1_500), priority=priority, ready=False)
    async with fill(host, THRESHOLD + 200):
        addresses = dict(host.addresses)
        await make_yield(host, 2)
        await host.run(6)
        host.keep_growth("db", random.choice((0, 0.24, 0.5)))
        await host.run(STEP_SECONDS)
        host.keep_growth("db", 0)
        await host.run_until(host.is_running, within=2 * STEP_SECONDS)
    assert host.addresses == addresses


@pytest.mark.parametrize("kept", [0.05, 0.2, 0.3])
@pytest.mark.parametrize("order", [("web", "api"), ("api", "web")], ids="-".join)
async def test_partial_release_keeps_the_addresses_of_all_that_yielded(order, kept):
    """A fifth of the cause's final growth is over a quarter of its growth at the first stop."""
    host = ReactiveHost()
    for name in order:
        host.deploy(name, 600, priority=-1_000 if name == "api" else 0)
    async with fill(host, THRESHOLD + 1_000):
        addresses = dict(host.addresses)
        await make_yield(host, 2)
        host.keep_growth("db", kept)
        await host.run_until(host.is_running, within=2 * STEP_SECONDS if kept < 0.25 else 20)
    assert host.addresses == addresses


@pytest.mark.parametrize(("returned", "starts"), [(1_500, ["api", "web"]), (500, ["web"])])
async def test_victim_of_a_full_host_is_overtaken_only_if_both_fit(returned, starts):
    host = ReactiveHost()
    host.deploy("api", 600, priority=-1_000)
    host.deploy("web", 600)
    async with fill(host):
        for lost in (900, 600):
            host.memory_mib -= lost
            await host.run(10)
        assert host.victims == ["api", "web"]
        host.memory_mib += returned
        await host.run(40)
    assert [name for name, _ in host.starts] == starts


@pytest.mark.parametrize(
    ("api", "starts"),
    [({"restore": "manual"}, ["web"]), ({"depends_on": ("shop/web",)}, ["web", "api"])],
)
async def test_lower_address_that_cannot_start_yet_delays_nothing(api, starts):
    host = ReactiveHost()
    host.deploy("api", 600, priority=-1_000, **api)
    host.deploy("web", 600)
    async with fill(host):
        await make_yield(host, 2)
        host.keep_growth("db", 0)
        await host.run_until(lambda: host.is_running("web"), within=STEP_SECONDS)
        await host.run(10)
    assert [name for name, _ in host.starts] == starts


@pytest.mark.parametrize("inferred", [(), ("shop/mail",)])
@pytest.mark.parametrize(("was_ready", "downtime"), [(False, 20), (True, 20 + READY_SECONDS)])
async def test_unhealthy_dependency_delays_a_restore_only_if_it_was_ready(
    inferred, was_ready, downtime
):
    host = ReactiveHost()
    host.deploy("mail", 50, ready=was_ready)
    host.deploy(
        "batch", 900, priority=-1, depends_on=("shop/mail",), inferred_dependencies=inferred
    )
    async with fill(host):
        await make_yield(host, 1)
        host.fields["mail"]["ready"] = False
        host.keep_growth("db", 0)
        await host.run_until(host.is_running, step=20)
    assert round(host.downtime("batch")) == downtime


@pytest.mark.parametrize(
    ("cause", "fields", "victims"),
    [
        ("api-1", {}, ["api-1"]),
        ("api-1", {"web": {"protected": True}}, ["api-1"]),
        ("api-1", {"api-2": {"ready": False}}, ["web", "api-1"]),
        ("api-1", {"web": {"attached_to": ("shop/api-1",)}}, ["web", "api-1"]),
        ("api-1", {"web": {"depends_on": ("shop/api-1",)}}, ["web", "api-1"]),
        ("api-1", {"api-1": {"group": "a"}, "api-2": {"group": "a"}}, ["web", "api-1", "api-2"]),
        ("queue", {}, ["web", "api-1", "api-2", "queue"]),
    ],
)
async def test_dependent_stops_only_with_the_last_replica_that_it_can_use(cause, fields, victims):
    host = ReactiveHost()
    host.deploy("queue", 100)
    for name, size in (("api-1", 200), ("api-2", 100)):
        host.deploy(name, size, service="api", depends_on=("shop/queue",))
    host.deploy("web", 100, priority=1_000, depends_on=("shop/api-1", "shop/api-2"))
    for name, own in fields.items():
        host.fields[name] |= own
    async with fill(host):
        host.grow(cause, 100, 900)
        await host.run(20)
        await host.run_until(host.is_running, within=30)
    assert host.victims == victims

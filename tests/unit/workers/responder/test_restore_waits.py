"""An automatic restore checks that it is still wanted."""

import asyncio
from datetime import timedelta

import pytest
from tests.unit.workers.responder.fake_node import NODE, START, WEB, FakeNode, evict_web, eviction
from tests.unit.workers.responder.proxied_node import Shop
from tests.unit.workers.responder.restore_orders import observation, order, run_order

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.core.workload_rules.restore_waits import Release, Surroundings
from evictd.testing.fake_runtime import FakeRuntime
from evictd_schemas import topics

pytestmark = pytest.mark.looptime

LATER = START + timedelta(seconds=1)
DEPLOYED = Surroundings(releases=(Release(name="web-v2", start_time=LATER, is_ready=True),))
UNHEALTHY = Surroundings(releases=(Release(name="web-v2", start_time=LATER, is_ready=False),))
OVERLAPPING = Surroundings(
    releases=(Release(name="web-v0", start_time=START - timedelta(days=3), is_ready=True),)
)
STOPPED = Surroundings(project_stop_time=LATER)


class ChangedRuntime(FakeRuntime):
    answer = Surroundings()

    async def read_surroundings(self, record, evicted):
        del record, evicted
        if self.answer == "hangs":
            await asyncio.Event().wait()
        if self.answer == "fails":
            raise PeerError("the engine is unreachable")
        return self.answer


def build_node(answer):
    node = FakeNode(runtime := ChangedRuntime())
    node.runtime, runtime.answer = runtime, answer
    return node


async def sample(node, sequence):
    node.publish(observation(sequence=sequence), topics.OBSERVATION.at(NODE))
    await asyncio.sleep(10)


@pytest.mark.parametrize("answer", [DEPLOYED, STOPPED])
async def test_only_an_automatic_start_is_checked(answer):
    node = build_node(answer)
    async with node.run_responder():
        web = await evict_web(node)
        status = await run_order(node, order(web, automatic=True))
        assert (status.deferred, status.message) == (True, node.stopped().wait.message)
        assert (node.runtime.starts, node.stopped().attempts) == ([], 0)
        assert (await run_order(node, order(web, "requested"))).state == "Finished"


@pytest.mark.parametrize("answer", ["hangs", "fails"])
async def test_workload_is_started_in_doubt(answer):
    node = build_node(answer)
    async with node.run_responder():
        await run_order(node, order(await evict_web(node), automatic=True))
    assert node.runtime.starts == [("shop", "web")]


async def test_wait_follows_the_host_without_an_order():
    node = build_node(STOPPED)
    async with node.run_responder():
        await evict_web(node)
        await sample(node, 1)
        assert node.stopped().wait.code == "ProjectStopped"
        node.runtime.answer = Surroundings()
        await sample(node, 2)
        assert node.stopped().wait is None
        assert node.stopped().wait_end_time > LATER


@pytest.mark.parametrize("answer", [DEPLOYED, OVERLAPPING, UNHEALTHY, STOPPED])
async def test_only_a_successful_deployment_ends_the_record(answer):
    node = build_node(answer)
    async with node.run_responder() as responder:
        await evict_web(node)
        for sequence in range(1, 70):
            await sample(node, sequence)
            assert responder.list_outages() == ()
            assert node.stopped() is not None or sequence > 55
        assert (node.stopped() is None) is (answer in (DEPLOYED, OVERLAPPING))


@pytest.mark.parametrize("answer", [DEPLOYED, STOPPED])
async def test_unwanted_restart_becomes_a_waiting_restore(answer):
    node = build_node(answer)
    async with node.run_responder():
        node.publish(eviction(node.runtime.begin(structs.replace(WEB, action="restart"))))
        await asyncio.sleep(5)
    record = node.stopped()
    assert record.wait is not None
    assert (node.runtime.starts, record.attempts, record.start_error) == ([], 0, "")


async def stop_api_above_ended_web(shop, **proxy):
    """Let `web` end by itself, and evict `api`, which has the higher address."""
    await shop.begin("web", 2)
    api = await shop.begin("api", 3)
    await shop.begin("proxy", 4, **{"image": "nginx", "depends_on": ("shop/web",)} | proxy)
    await shop.end("web")
    await shop.evict(api)
    return api


async def test_start_waits_for_the_address_of_a_crashed_dependency_of_the_proxy():
    shop = Shop()
    async with shop.run_responder():
        api = await stop_api_above_ended_web(shop)
        status = await run_order(shop, order(api, automatic=True))
        assert status.deferred
        assert status.message.endswith("the address that shop/proxy has for the stopped shop/web")
        assert shop.engine.starts == []

        await shop.begin("web", 2)
        await run_order(shop, order(api, "again", automatic=True))
    assert shop.engine.starts == [("shop", "api")]


@pytest.mark.parametrize(
    ("proxy", "automatic"),
    [({"depends_on": ()}, True), ({"resolves_names": True}, True), ({}, False)],
)
async def test_start_does_not_wait_without_such_a_proxy_or_on_command(proxy, automatic):
    shop = Shop()
    async with shop.run_responder():
        api = await stop_api_above_ended_web(shop, **proxy)
        await run_order(shop, order(api, automatic=automatic))
    assert shop.engine.starts == [("shop", "api")]

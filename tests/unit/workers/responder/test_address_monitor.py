"""The responder reports changed addresses, and reloads the proxies that they concern."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from tests.unit.workers.responder.fake_node import NODE
from tests.unit.workers.responder.proxied_node import Shop, addresses

from evictd.core.compiled_config import Rules
from evictd.workers.responder.address_monitor import OVERLAPPING_ATTEMPTS_MAX, RELOAD_SECONDS
from evictd.workers.responder.policy.addresses import TIMEOUTS_MAX
from evictd_schemas import AddressChange, Order, OrderStatus, Pod, topics
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime


@pytest.fixture(autouse=True)
def forbid_blocking_calls() -> None:
    """Allow them: on virtual time, the state file is accessed without a thread."""


@pytest.fixture
async def shop(tmp_path: Path) -> Shop:
    node = Shop()
    node.addresses_file = tmp_path / "addresses.json"
    return node


async def test_swap_names_both_owners_after_a_restart_of_evictd(shop: Shop) -> None:
    shop.engine.proxies = {}
    async with shop.run_responder():
        await shop.begin("nginx", 7)
        await shop.evict(await shop.begin("web", 2))
        await shop.move("api", 3, 2)
    async with shop.run_responder():
        await shop.begin("web", 3)
    first, second = (event["message"] for event in shop.events("AddressChanged"))
    assert first == (
        "shop/api moved from 10.0.0.3 to 10.0.0.2 (last used by shop/web) on front; "
        "reload any proxy that forwards to shop/api or shop/web"
    )
    assert second == (
        "shop/web moved from 10.0.0.2 (now used by shop/api) to 10.0.0.3 (last used by shop/api) "
        "on front; reload any proxy that forwards to shop/web or shop/api"
    )


async def test_same_address_and_unrelated_restart_cause_nothing(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.move("web", 2, 2)
        await shop.begin("web", 3)
    assert (shop.events("AddressChanged"), shop.engine.reloads) == ([], [])


async def test_restart_reloads_only_proxies_that_can_reach_it(shop: Shop) -> None:
    shop.engine.proxies = {"near": {"front", "back"}, "far": {"back"}, "host": set()}
    async with shop.run_responder():
        await shop.evict(await shop.begin("web", 2, action="restart"))
        await shop.begin("other", 2)
    assert sorted(shop.engine.reloads) == ["host", "near"]
    (event,) = shop.events("AddressChanged")
    assert event["message"].endswith("running the reloadCommand of shop/near and shop/host")


async def test_order_status_has_the_change_although_the_file_is_damaged(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.evict(await shop.begin("api", 9))
        await shop.evict(web := await shop.begin("web", 2))
    assert shop.addresses_file is not None
    shop.addresses_file.write_text('{"stops": 1')
    async with shop.run_responder():
        await shop.begin("job", 2)
        order = Order(uid="1", kind="Restore", target=web)
        shop.publish(order, topics.ORDER.at(NODE, name="restore"))
        await asyncio.sleep(1)
    status = shop.retained(topics.ORDER_STATUS.at(NODE, name="restore"), OrderStatus)
    change = AddressChange(
        network="front",
        former="10.0.0.2",
        new="10.0.0.9",
        taken_from="shop/api",
        lost_to="shop/job",
    )
    assert status.address_changes == (change,)


async def test_refused_reload_is_retried_after_each_start_until_it_succeeds(shop: Shop) -> None:
    shop.engine.problem = "host not found"
    async with shop.run_responder():
        await shop.move("web", 3, 2)
        await shop.observe()
        assert len(shop.engine.reloads) == 1
        await shop.begin("static", 0)
    shop.engine.problem = None
    async with shop.run_responder():
        await shop.begin("api", 3)
        await shop.begin("job", 4)
    failures = [(item["problem"], item["repeated"]) for item in shop.events("ProxyReloadFailed")]
    assert failures == [("host not found", False), ("host not found", True)]
    assert [item["recovered"] for item in shop.events("ProxyReloaded")] == [True]


async def test_replica_that_missed_a_reload_causes_another(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.evict(await shop.begin("web-2", 4))
        await shop.move("web-1", 3, 2)
        await shop.begin("web-2", 4)
    assert (len(shop.events("AddressChanged")), len(shop.engine.reloads)) == (1, 2)


async def test_slow_reload_delays_neither_a_stop_nor_the_next_attempt(shop: Shop) -> None:
    shop.engine.reload_seconds = 20
    async with shop.run_responder():
        api = await shop.begin("api", 4)
        await shop.move("web", 3, 2)
        await shop.evict(api)
        await shop.begin("api", 3)
        assert (len(shop.engine.stops), len(shop.engine.reloads)) == (2, 2)
        await shop.move("job", 5, 4)
        assert len(shop.engine.reloads) == OVERLAPPING_ATTEMPTS_MAX
        await asyncio.sleep(100)
    assert len(shop.events("ProxyReloaded")) == OVERLAPPING_ATTEMPTS_MAX + 1


async def test_command_that_hangs_is_given_up(shop: Shop) -> None:
    shop.engine.reload_seconds = 3_600
    async with shop.run_responder():
        await shop.move("web", 3, 2)
        for _ in range(2 * TIMEOUTS_MAX):
            await asyncio.sleep(RELOAD_SECONDS)
            await shop.begin("job", 4)
    assert len(shop.engine.reloads) == TIMEOUTS_MAX
    last = shop.events("ProxyReloadFailed")[-1]
    assert last["message"].endswith("it did not end within 30 s; reload it by hand")
    assert not last["repeated"]


async def test_reload_waits_for_the_engine(shop: Shop) -> None:
    async with shop.run_responder():
        shop.engine.is_reachable = False
        await shop.move("web", 3, 2)
        shop.engine.is_reachable = True
        await shop.observe()
    assert shop.engine.reloads == ["proxy"]


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
async def test_passive_modes_only_report(shop: Shop, mode: Mode) -> None:
    async with shop.run_responder():
        await shop.evict(await shop.begin("web", 3))
        shop.rules = Rules(node=NODE, mode=mode)
        await shop.begin("web", 2)
    assert (len(shop.events("AddressChanged")), shop.engine.reloads) == (1, [])


@pytest.mark.parametrize("is_seen_down", [False, True])
async def test_neighbor_takes_the_address_of_a_stopped_workload(
    shop: Shop, *, is_seen_down: bool
) -> None:
    async with shop.run_responder():
        await shop.begin("nginx", 7)
        await shop.begin("web", 3)
        await shop.evict(await shop.begin("batch", 2))
        if is_seen_down:
            await shop.end("web")
        await shop.begin("web", 2)
        await shop.begin("web", 2)
    async with shop.run_responder():
        await shop.observe()
    assert (shop.changes, shop.harmless) == ([("web", "3", "2", "shop/batch")], [False])
    assert shop.engine.reloads == ["proxy"]


async def test_neighbor_moves_while_evictd_is_down(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.begin("web", 3)
        await shop.evict(await shop.begin("batch", 2))
    async with shop.run_responder():
        await shop.begin("web", 2)
    assert shop.changes == [("web", "3", "2", "shop/batch")]


async def test_each_new_neighbor_is_reported_once_and_unnamed_jobs_count_as_one(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.evict(await shop.begin("web", 2))
        for name in ("sad_pike", "backup", "happy_bose", "backup"):
            await shop.begin(name, 2, runtime_name=name, lacks_restart_policy=True)
            await shop.end(name)
    assert shop.changes == [("sad_pike", "", "2", "shop/web"), ("backup", "", "2", "shop/web")]
    assert shop.events("AddressChanged")[1]["message"] == (
        "shop/backup took the address 10.0.0.2 (last used by shop/web) on front; "
        "running the reloadCommand of shop/proxy"
    )
    assert len(shop.engine.reloads) == 2


async def test_new_workload_at_the_address_of_a_forgotten_one_causes_nothing(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.evict(web := await shop.begin("web", 2))
        order = Order(uid="1", kind="Forget", target=web)
        shop.publish(order, topics.ORDER.at(NODE, name="forget"))
        await asyncio.sleep(1)
        await shop.begin("job", 2)
    assert shop.changes == []


async def test_neighbors_move_up_one_after_another(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.begin("web", 3)
        await shop.begin("api", 4)
        await shop.evict(await shop.begin("batch", 2))
        await shop.begin("web", 2)
        await shop.begin("api", 3)
    assert shop.changes == [("web", "3", "2", "shop/batch"), ("api", "4", "3", "shop/web")]


async def test_address_that_a_return_left_free_is_reported_once(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.begin("web", 4)
        await shop.move("batch", 3, 2)
        for number in (3, 4, 3):
            await shop.begin("web", number)
    assert shop.changes == [("batch", "3", "2", ""), ("web", "4", "3", "shop/batch")]


async def test_state_of_the_previous_release_is_continued(shop: Shop) -> None:
    assert shop.addresses_file is not None
    shop.addresses_file.write_text(
        '{"stops": {"shop/web": {"uid": "1", "addresses": {"front": "10.0.0.3"}, "changes": null,'
        ' "missedReload": false}}, "owners": {"front/10.0.0.3": "shop/web"}, "returns": [],'
        ' "reloads": {}}'
    )
    async with shop.run_responder():
        await shop.begin("nginx", 7)
        await shop.begin("web", 2)
    assert (shop.changes, shop.harmless) == ([("web", "3", "2", "")], [False])


async def test_changes_after_a_drain_and_a_restart_of_the_engine_are_harmless(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.begin("db", 5)
        await shop.begin("nginx", 4)
        await shop.evict(await shop.begin("web", 2))
        await shop.evict(await shop.begin("worker", 3))
    shop.start("db", 5)
    shop.start("nginx", 2)
    async with shop.run_responder():
        await shop.observe()
        await shop.begin("web", 3)
        await shop.begin("worker", 4)
    assert [change[0] for change in shop.changes] == ["nginx", "web", "worker"]
    assert shop.harmless == [True, True, True]
    assert shop.engine.reloads == ["proxy"] * 3


@pytest.mark.parametrize(
    ("peer", "is_harmless"),
    [
        ({"addresses": addresses(7)}, False),
        ({"addresses": {}}, False),
        ({"addresses": {"back": "10.1.0.7"}, "static_networks": ("front",)}, False),
        ({"addresses": {"back": "10.1.0.7"}}, True),
        ({"addresses": {}, "static_networks": ("back",)}, True),
        ({"addresses": {}, "managed_by": "evictd"}, True),
    ],
)
async def test_older_peer_matters_if_it_can_reach_the_network(
    shop: Shop, peer: dict[str, Any], *, is_harmless: bool
) -> None:
    async with shop.run_responder():
        await shop.begin("peer", 0, **peer)
        await shop.move("web", 3, 2)
    assert shop.harmless == [is_harmless]
    (event,) = shop.events("AddressChanged")
    assert event["proxies"] == ["shop/proxy"]


async def test_peer_that_started_after_the_stop_can_have_the_previous_owner(shop: Shop) -> None:
    async with shop.run_responder():
        api = await shop.begin("api", 2)
        await shop.evict(await shop.begin("web", 3))
        await shop.begin("nginx", 7)
        await shop.evict(api)
        await shop.begin("web", 2)
    assert shop.harmless == [False]


async def test_peer_that_is_missing_from_an_incomplete_list_still_counts(shop: Shop) -> None:
    async with shop.run_responder():
        await shop.begin("nginx", 7)
        await shop.evict(await shop.begin("web", 3))
        shop.start("web", 2)
        await shop.observe(omitted="nginx")
    assert shop.harmless == [False]


@pytest.mark.parametrize("ending", ["restarted", "stopped", "moved back", "forgotten"])
async def test_proxy_without_a_command_is_listed_as_stale(shop: Shop, ending: str) -> None:
    shop.engine.proxies = {}
    async with shop.run_responder():
        front = await shop.begin("front", 7, image="nginx:1.27", runtime_name="shop-front-1")
        await shop.begin("db", 8, image="postgres:17")
        await shop.begin("edge", 6, image="traefik:3")
        await shop.begin("other", 0, image="nginx", addresses={"back": "10.1.0.2"})
        await shop.move("web", 2, 3)
    async with shop.run_responder() as responder:
        await shop.observe(omitted="front")
        await shop.move("web", 3, 4)
        (stale,) = responder.list_stale_proxies()
        assert (stale.pod, stale.upstreams) == (front, ("shop/web",))
        assert shop.events("AddressChanged")[0]["staleProxies"] == ["shop/front"]
        assert stale.command == "docker exec shop-front-1 nginx -s reload"
        if ending == "restarted":
            await shop.begin("front", 7, image="nginx:1.27")
        elif ending == "stopped":
            await shop.end("front")
        elif ending == "moved back":
            await shop.move("web", 4, 2)
        else:
            shop.publish(
                Order(uid="1", kind="Forget", target=front), topics.ORDER.at(NODE, name="forget")
            )
        await shop.observe()
        assert responder.list_stale_proxies() == ()


@pytest.mark.parametrize("image", ["nginx", "acme/gate"])
async def test_proxy_with_a_command_is_stale_only_while_that_fails(shop: Shop, image: str) -> None:
    shop.engine.proxies = {"gate": {"front"}}
    gate = Pod(namespace="shop", name="gate", uid="", image=image, addresses=addresses(7))
    shop.engine.begin(gate, uid="gate")
    async with shop.run_responder() as responder:
        await shop.move("web", 2, 3)
        assert responder.list_stale_proxies() == ()
        shop.engine.problem = "exit code 1"
        await shop.move("web", 3, 4)
        await shop.observe()
        assert [item.reload_error for item in responder.list_stale_proxies()] == ["exit code 1"]
        shop.engine.problem = None
        await shop.begin("api", 5)
        assert responder.list_stale_proxies() == ()


@pytest.mark.parametrize(("number", "is_deferred"), [(2, True), (4, False)])
async def test_restart_waits_for_a_stopped_workload_with_a_lower_address(shop, number, is_deferred):
    async with shop.run_responder():
        await shop.begin("front", 7, image="nginx")
        await shop.evict(await shop.begin("web", number))
        await shop.evict(await shop.begin("api", 3, action="restart"))

    running = {item.pod.name for item in (await shop.engine.list()).workloads}
    records = [item.payload for item in shop.received if item.topic.endswith("/stopped/shop/api")]
    assert ("api" not in running) == is_deferred
    assert any(b'"restartPending":true' in payload for payload in records) == is_deferred

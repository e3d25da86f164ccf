"""The actions that the gateway offers, what it says will follow, and what it names as down."""

from typing import Any

import pytest
from tests.unit.interfaces.gateway.conftest import (
    BEARER,
    NO_TOKEN,
    NODE_URL,
    TOKEN,
    RunningGateway,
    StartGateway,
)
from tests.unit.interfaces.views.bus import FORECAST, MIB, NODE, WEB, ago, pod

from evictd_schemas import topics

WORKER = {"worker": "all", "status": "ready", "version": "0.7.0"}
RESTART = {"workload": "shop/web", "restart": True}
FAR_FUTURE = "2100-01-01T00:00:00Z"


def prepare(gateway: RunningGateway, worker: Any = WORKER, **fields: Any) -> None:
    gateway.bus.publish(topics.WORKER, worker, worker="all")
    gateway.bus.observe(pod("web", **fields), memory_available=(800 * MIB, 4096 * MIB))
    gateway.bus.decide(forecasts=[FORECAST])


def stop(gateway: RunningGateway, name: str, **fields: Any) -> None:
    record = {"uid": name, "time": ago(60), **fields}
    gateway.bus.publish(topics.STOPPED, record, namespace="shop", name=name)


def hold(gateway: RunningGateway, key: str, target: str | None) -> None:
    command = {"verb": "Hold", "target": target, "until": FAR_FUTURE}
    gateway.bus.publish(topics.OPERATOR_COMMAND, command, domain="evictd.io", key=key, name="hold")


async def get_offer(gateway: RunningGateway) -> tuple[list[str], str]:
    (offer,) = (await gateway.call(NODE_URL))[1]["forecastActions"]
    return offer["actions"], offer["restartRefusal"]


async def preview(gateway: RunningGateway, action: str, workload: str = "shop/web") -> str:
    query = {"action": action, **({"workload": workload} if workload else {})}
    status, body = await gateway.call(f"{NODE_URL}/preview", params=query)
    assert status == 200, body
    return body["refusal"] or " ".join(body["consequences"])


@pytest.mark.parametrize(
    ("fields", "actions", "refusal"),
    [
        ({}, ["Restart"], ""),
        ({"restore": "manual"}, ["Restart"], ""),
        ({"restore": "never"}, ["Evict", "Hold"], "restore: never"),
        ({"kind": "SwarmTask"}, ["Evict", "Hold"], "only Swarm"),
        ({"runtime": "kubernetes"}, ["Evict", "Hold"], "kubectl rollout restart"),
        ({"action": "webhook"}, ["Evict", "Hold"], "webhook"),
        ({"protected": True}, [], "protected"),
    ],
)
async def test_leak_offers_a_restart_where_the_controller_accepts_one(
    gateway: RunningGateway, fields: dict[str, Any], actions: list[str], refusal: str
) -> None:
    prepare(gateway, **fields)
    offered, reason = await get_offer(gateway)
    assert (offered, bool(reason)) == (actions, bool(refusal))
    assert refusal in reason
    assert (refusal or "starts it again at once") in await preview(gateway, "Restart")


async def test_passive_mode_and_disks_get_no_restart(gateway: RunningGateway) -> None:
    prepare(gateway)
    gateway.bus.decide(forecasts=[FORECAST], mode="observe", configuredMode="observe")
    assert await get_offer(gateway) == ([], "evictd stops and starts nothing in observe mode.")
    gateway.bus.decide(forecasts=[FORECAST], mode="observe", configuredMode="act")
    assert await get_offer(gateway) == (["Restart"], "")
    gateway.bus.decide(forecasts=[FORECAST | {"signal": "nodefs.available"}])
    assert await get_offer(gateway) == (["Evict", "Hold"], "")


async def test_node_without_own_workers_is_not_asked_to_restart(gateway: RunningGateway) -> None:
    prepare(gateway, WORKER | {"worker": "gateway"})
    assert (await get_offer(gateway))[0] == ["Evict", "Hold"]
    status, error = await gateway.call(f"{NODE_URL}/requests", "POST", json=RESTART, headers=BEARER)
    assert (status, error["field"]) == (409, "restart")
    assert not gateway.bus.cache.objects(topics.REQUEST)


@pytest.mark.parametrize(
    ("headers", "allow_writes", "expected"),
    [(NO_TOKEN, True, 401), (BEARER, False, 403), (BEARER, True, 202)],
)
async def test_restart_needs_the_rights_of_an_eviction(
    start_gateway: StartGateway, headers: dict[str, str], allow_writes: bool, expected: int
) -> None:
    gateway = await start_gateway(token=TOKEN, allow_writes=allow_writes)
    prepare(gateway)
    status, _ = await gateway.call(f"{NODE_URL}/requests", "POST", json=RESTART, headers=headers)
    sent = [entry.message.spec.restart for entry in gateway.bus.cache.objects(topics.REQUEST)]
    assert (status, sent) == (expected, [True] if expected == 202 else [])


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({}, "It stays stopped until you restore it."),
        ({"action": "restart"}, "It stays stopped until you restore it."),
        ({"restore": "never"}, "is removed instead, and cannot be restored"),
        ({"runtime": "cgroup"}, "cannot start it again"),
        ({"kind": "SwarmTask"}, "Swarm replaces the task"),
        ({"runtime": "kubernetes"}, "Nothing replaces it"),
        ({"evictionResponders": [{"name": "acme.io/save"}]}, "evictd waits for acme.io/save"),
    ],
)
async def test_eviction_says_whether_the_workload_returns(
    gateway: RunningGateway, fields: dict[str, Any], text: str
) -> None:
    prepare(gateway, **fields)
    assert text in await preview(gateway, "Evict")


async def test_holds_say_what_stays_stopped(gateway: RunningGateway) -> None:
    prepare(gateway)
    for name in ("db", "cache"):
        stop(gateway, name, signal="memory.available")
    assert "It then stays stopped until the hold ends." in await preview(gateway, "Hold")
    assert "delays the restore of shop/" in await preview(gateway, "Hold", "")
    assert "can bring the pressure back" in await preview(gateway, "Restore", "shop/db")

    hold(gateway, "gateway", None)
    hold(gateway, "cli", "shop/cache")
    assert 'press "End holds"' in await preview(gateway, "Restore", "shop/db")
    assert await preview(gateway, "EndHolds", "") == (
        "The hold on the whole node ends now. It starts shop/db again once there is room. "
        "Another hold on shop/cache stays in force."
    )


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({}, "A hard threshold still stops shop/web."),
        ({"action": "restart"}, "A hard threshold still restarts shop/web."),
        ({"protected": True}, "No threshold stops shop/web in any case."),
        ({"protected": True, "restartsAsCause": True}, "does not stop or restart shop/web, even"),
    ],
)
async def test_hold_says_what_becomes_of_hard_pressure(gateway, fields, text):
    prepare(gateway, **fields)
    assert text in await preview(gateway, "Hold")


@pytest.mark.parametrize(("key", "is_own"), [("gateway", True), ("cli", False)])
async def test_held_workload_keeps_its_actions_and_warns_first(gateway, key, is_own):
    prepare(gateway)
    stop(gateway, "db")
    hold(gateway, key, "shop/*")

    _, detail = await gateway.call(NODE_URL)
    (row,) = detail["ranking"]["items"]
    assert row["actions"] == ["Restart", "Evict"]
    assert row["holds"] == [{"target": "shop/*", "until": FAR_FUTURE, "isOwn": is_own}]
    assert detail["status"]["down"][0]["returns"].endswith("only after its hold has ended")
    for action in ("Evict", "Restart"):
        assert (await preview(gateway, action)).startswith("A hold delays the stop for another")


async def test_second_hold_says_that_it_replaces_the_first(gateway):
    prepare(gateway)
    assert "replaces" not in await preview(gateway, "Hold")
    hold(gateway, "gateway", "shop/web")
    assert (await preview(gateway, "Hold")).startswith("This replaces the present hold, which")
    assert (await preview(gateway, "EndHolds")).startswith("The hold on shop/web ends now.")


async def test_sample_without_pods_keeps_the_last_list(gateway):
    signals = {"memory.available": {"available": 7 * MIB, "capacity": 4096 * MIB}}
    gateway.bus.publish(topics.OBSERVATION, {"node": NODE, "time": ago(0), "signals": signals})

    _, detail = await gateway.call(NODE_URL)
    assert (detail["summary"]["workloads"], len(detail["ranking"]["items"])) == (1, 1)
    assert detail["signals"][0]["available"] == 7 * MIB
    assert len(gateway.bus.cache.get(topics.OBSERVATION, NODE).pods) == 1


@pytest.mark.parametrize(
    ("query", "status"),
    [("", 400), ("action=Stop", 400), ("action=Evict", 400), ("action=Restore&workload=web", 404)],
)
async def test_invalid_preview_is_an_error(
    gateway: RunningGateway, query: str, status: int
) -> None:
    assert (await gateway.call(f"{NODE_URL}/preview?{query}"))[0] == status


async def test_summary_names_what_is_down(gateway: RunningGateway) -> None:
    async def summarize() -> tuple[str, str]:
        summary = (await gateway.call(NODE_URL))[1]["summary"]
        return summary["displayedHealth"], summary["outage"]

    assert await summarize() == ("Healthy", "")

    restart = {"pod": pod("web", WEB), "time": ago(5)}
    gateway.bus.publish(topics.WORKER, WORKER | {"unreadyRestarts": [restart]}, worker="all")
    starting = "shop/web is not ready yet after its restart."
    assert await summarize() == ("Workload starting", starting)

    for name in "abcd":
        stop(gateway, name)
    stopped = "shop/a is stopped. shop/b is stopped."
    assert await summarize() == ("Workload stopped", f"{stopped} shop/c is stopped. And 2 more.")

    outage = restart | {"cause": "Start", "failure": "Exited", "since": ago(5)}
    gateway.bus.publish(topics.WORKER, WORKER | {"outages": [outage]}, worker="all")
    failed = "shop/web has exited after its restart."
    assert await summarize() == ("Restart failed", f"{failed} {stopped} And 2 more.")

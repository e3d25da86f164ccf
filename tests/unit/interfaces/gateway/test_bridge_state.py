"""The state of a node's bridge in the node list, the metrics and the reply to a request."""

import pytest
from tests.unit.interfaces.gateway.conftest import BEARER, NODE_URL, RunningGateway
from tests.unit.interfaces.views.bus import NODE
from tests.waiting import until

from evictd.core.network import bridge_topics
from evictd_schemas import topics


def publish(gateway: RunningGateway, path: str, payload: bytes) -> None:
    gateway.bus.router.publish(bridge_topics.build(NODE, path), payload, retain=True)


@pytest.mark.parametrize(
    ("state", "health"), [("1", "Healthy"), ("0", "Degraded"), ("", "Healthy")]
)
async def test_node_reports_its_own_bridge(
    gateway: RunningGateway, state: str, health: str
) -> None:
    publish(gateway, bridge_topics.LOCAL, b"1")
    publish(gateway, bridge_topics.STATE, state.encode())
    _, nodes = await gateway.call("/api/v1/nodes", headers=BEARER)
    assert nodes["items"][0]["health"] == health
    async with gateway.http.get("/metrics", headers=BEARER) as response:
        lines = (await response.text()).splitlines()
    values = [float(line.split()[1]) for line in lines if line.startswith("evictd_bridge_conn")]
    assert values == ([float(state)] if state else [])


async def test_request_for_a_disconnected_node_says_how_long_it_waits(
    gateway: RunningGateway,
) -> None:
    publish(gateway, bridge_topics.STATE, b"0")
    body = {"workload": "web", "expirationTime": "2999-01-01T00:00:00Z"}
    status, reply = await gateway.call(f"{NODE_URL}/requests", "POST", json=body, headers=BEARER)
    assert status == 202
    assert reply["message"].endswith("until it expires at 2999-01-01T00:00:00Z")
    (request,) = gateway.bus.cache.objects(topics.REQUEST)
    assert request.message.spec.expiration_time.year == 2999


@pytest.mark.parametrize(("is_connected", "cause"), [(True, "its bridge"), (False, "the gateway")])
async def test_unknown_node_names_the_connection_that_is_down(
    gateway: RunningGateway, monkeypatch: pytest.MonkeyPatch, is_connected: bool, cause: str
) -> None:
    publish(gateway, bridge_topics.STATE, b"0")
    monkeypatch.setattr(gateway.worker.state, "_is_connected", lambda: is_connected)
    _, nodes = await gateway.call("/api/v1/nodes", headers=BEARER)
    (problem,) = nodes["items"][0]["problems"]
    assert (problem["code"], problem["detail"].startswith(cause)) == ("NodeUnknown", True)


@pytest.mark.parametrize(("status", "values"), [("ready", []), ("lost", [0] * 5)])
async def test_no_worker_of_an_unknown_node_counts_as_up(gateway, status, values):
    gateway.bus.publish(topics.WORKER, {"worker": "all", "status": status}, worker="all")
    publish(gateway, bridge_topics.STATE, b"0")
    await until(lambda: gateway.worker.state.cache.is_bridge_down(NODE))

    async with gateway.http.get("/metrics", headers=BEARER) as response:
        lines = (await response.text()).splitlines()
    samples = [line for line in lines if line.startswith("evictd_worker_up")]
    assert [float(sample.split()[1]) for sample in samples] == values

"""Which nodes a worker serves, and how it handles other publishers on its topics."""

from typing import Any

import pytest
from tests.integration.contract.conftest import NodeClient, pod
from tests.integration.deployment import ROLES, Deployment, until

WEB = pod("web", usage_mib=512, request_mib=256)
MULTI_NODE_ROLES = ("evaluator", "evictor", "controller")
NODES_MAX = 100


def count_refused(deployment: Deployment, worker: str) -> float:
    """Return a worker's refusal counter, overwriting its status to force a fresh one."""
    topic = f"{deployment.root}/workers/{worker}"
    deployment.publish(topic, b"nonsense", retain=True)
    deployment.await_subscribed()  # Until then, the subscriber may still hold the old status.
    until(
        "the worker republishes its status",
        lambda: deployment.subscriber.state[topic] != b"nonsense",
    )
    return float(deployment.status(worker)["lag"].get(f"{worker} refused", 0))


def status_of(worker: str, status: str) -> dict[str, Any]:
    """Build the status message of a worker on another host."""
    return {"worker": worker, "status": status, "epoch": 5, "connection": 1}


def test_collector_and_responder_serve_only_the_local_node(deployment: Deployment) -> None:
    served = {role: deployment.status(role)["serves"] for role in ROLES}
    local, patterns = [deployment.node], [deployment.node, "demo-*", "remote-*"]
    assert served == {role: patterns if role in MULTI_NODE_ROLES else local for role in ROLES}


def test_node_matching_no_pattern_is_not_served(deployment: Deployment) -> None:
    other, served = (
        NodeClient(deployment=deployment, node="elsewhere-1"),
        NodeClient(deployment=deployment),
    )
    for node in (other, served):
        node.observe(WEB, available_mib=400)
        node.request("move-web")
    served.await_evictions(1)
    assert set(deployment.subscriber.below("evictd/v1/elsewhere-1/")) == {
        other.topic("observation"),
        other.request_topic("move-web"),
    }


@pytest.mark.parametrize("status", ["init", "ready"])
@pytest.mark.parametrize("worker", ["evaluator", "all"])
def test_remote_node_is_served_only_after_its_worker_is_lost(
    deployment: Deployment, worker: str, status: str
) -> None:
    client = NodeClient(deployment=deployment, node=f"remote-{worker}-{status}")
    topic = client.topic("workers", worker)
    client.deployment.publish(topic, status_of(worker, status), retain=True)
    served = NodeClient(deployment=client.deployment)
    for node in (client, served):
        node.observe(WEB)
    served.await_decision()
    assert client.deployment.subscriber.latest(client.topic("pressure")) is None
    client.deployment.publish(topic, status_of(worker, "lost"), retain=True)
    client.observe(WEB)
    client.await_decision()


def test_newer_revision_takes_over_remote_node(client: NodeClient) -> None:
    client.observe(WEB)
    client.await_decision()
    topic = client.topic("pressure")
    original = client.deployment.subscriber.latest(topic)
    foreign = {**original, "epoch": original["epoch"] + 10**6, "rev": 1}
    client.deployment.publish(topic, foreign, retain=True)
    client.observe(WEB, available_mib=400)
    served = NodeClient(deployment=client.deployment)
    served.observe(WEB)
    served.await_decision()
    assert client.deployment.subscriber.latest(topic) == foreign


@pytest.mark.parametrize("kind", ["pressure", "decision"])
def test_newer_revision_on_local_node_is_superseded(deployment: Deployment, kind: str) -> None:
    topic = f"{deployment.root}/{kind}"
    until("the worker publishes the topic", lambda: deployment.subscriber.latest(topic))
    original = deployment.subscriber.latest(topic)
    foreign = {**original, "epoch": original["epoch"] + 10**6}
    deployment.publish(topic, foreign, retain=True)
    until(
        "the worker publishes a higher epoch",
        lambda: deployment.subscriber.latest(topic)["epoch"] > foreign["epoch"],
    )
    assert deployment.subscriber.latest(topic)["sequence"] >= original["sequence"]


@pytest.mark.parametrize(
    "payload", [b"", b"nonsense", b'{"epoch": 1, "rev": 1}'], ids=["nothing", "nonsense", "old"]
)
@pytest.mark.parametrize("kind", ["pressure", "decision", "eviction", "status"])
def test_invalid_or_stale_message_is_overwritten(
    client: NodeClient, kind: str, payload: bytes
) -> None:
    client.observe(WEB)
    client.await_decision()
    client.request("move-web")
    client.await_eviction()
    topic = {
        "eviction": client.topic("evictions/shop/pod-1-web"),
        "status": f"{client.request_topic('move-web')}/status",
    }.get(kind, client.topic(kind))
    until("the worker publishes the topic", lambda: client.deployment.subscriber.state.get(topic))
    original = client.deployment.subscriber.state[topic]
    client.deployment.publish(topic, payload, retain=True)
    until(
        "the original message is restored",
        lambda: client.deployment.subscriber.state.get(topic) == original,
    )


@pytest.mark.timeout(180)  # starts more than a hundred processes
def test_more_than_a_hundred_nodes_are_refused_and_counted(fresh_deployment: Deployment) -> None:
    """Clearing a node's observation frees its slot for another node."""
    nodes = [NodeClient(deployment=fresh_deployment) for _ in range(NODES_MAX + 1)]
    for node in nodes:
        node.observe(WEB)
    for worker in MULTI_NODE_ROLES:
        until(
            f"the {worker} counts a refusal",
            lambda target=worker: count_refused(fresh_deployment, target) > 0,
        )

    def count_served() -> int:
        latest = fresh_deployment.subscriber.latest
        return sum(bool(latest(node.topic("decision"))) for node in nodes)

    # The local node also counts. A refusal can be reported before the queued Decisions.
    until("the accepted nodes have a Decision", lambda: count_served() >= NODES_MAX - 1)
    assert count_served() <= NODES_MAX
    for node in nodes[:2]:
        fresh_deployment.publish(node.topic("observation"), b"", retain=True)
        until(
            "the node's topics are cleared",
            lambda target=node: not fresh_deployment.subscriber.below(target.topic("")),
        )
    newcomer = NodeClient(deployment=fresh_deployment)
    newcomer.observe(WEB, available_mib=400)
    newcomer.await_eviction()

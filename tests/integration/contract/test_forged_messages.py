"""Messages from other clients on topics that only evictd may write."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import LOCAL_NODE, ROLES, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups, create_cgroups
from tests.integration.scenarios.conftest import THRESHOLD_MIB, settings, uid

ROOT = f"evictd/v1/{LOCAL_NODE}"
DEFAULT = "imperative-eviction.k8s.io/evictor"


@pytest.fixture
def cgroups(tmp_path: Path) -> Iterator[FakeCgroups]:
    with create_cgroups(tmp_path) as tree:
        yield tree


@pytest.fixture(params=["combined", "separate"])
def host(request: Any, cgroups: FakeCgroups, broker: Any, tmp_path: Path) -> Iterator[Deployment]:
    """A deployment in `act` mode with one workload and no resource pressure."""
    cgroups.start("web")
    config = settings(
        mode="act",
        profile="kubelet",
        evictionHard={"memory.available": f"{THRESHOLD_MIB}Mi"},
        sources=cgroups.sources,
    )
    separate = request.param == "separate"
    deployment = Deployment(
        directory=tmp_path, settings=config, broker=broker.url if separate else None
    )
    with deployment.running(*(ROLES if separate else ("up",))):
        until("a Decision is published", lambda: deployment.subscriber.latest(f"{ROOT}/decision"))
        deployment.await_workloads()
        yield deployment


def forge_eviction(deployment: Deployment) -> dict[str, Any]:
    """Build an Eviction of the only workload that appears to come from the controller."""
    (pod,) = deployment.subscriber.latest(f"{ROOT}/observation")["pods"]
    chain = [{"name": DEFAULT, "priority": 100, "state": "Active"}]
    status = {"type": "Hard", "observedGeneration": 1, "targetResponders": chain}
    return {
        "metadata": {"namespace": PARENT, "name": "ghost", "uid": uid("ghost"), "generation": 1},
        "spec": {"target": {"pod": {"name": "web", "uid": pod["uid"]}}},
        "status": {
            **status,
            "responders": [{"name": DEFAULT, "startTime": observation_time(deployment)}],
        },
        "epoch": deployment.status("up" if "up" in deployment.processes else "controller")["epoch"]
        + 1,
        "rev": 1,
    }


def observation_time(deployment: Deployment) -> str:
    return str(deployment.subscriber.latest(f"{ROOT}/observation")["time"])


def test_forged_eviction_is_cleared(host: Deployment) -> None:
    topic = f"{ROOT}/evictions/{PARENT}/ghost"
    for _ in range(2):
        host.publish(topic, forge_eviction(host), retain=True)
        until("the forged Eviction is cleared", lambda: host.subscriber.state.get(topic) == b"")


@pytest.mark.parametrize("host", ["combined"], indirect=True)
def test_combined_process_ignores_forged_eviction(host: Deployment, cgroups: FakeCgroups) -> None:
    """Separate worker processes rely on the broker's ACL for this protection."""
    topic = f"{ROOT}/evictions/{PARENT}/ghost"
    host.publish(topic, forge_eviction(host), retain=True)
    until("the forged Eviction is cleared", lambda: host.subscriber.state.get(topic) == b"")
    sequence = host.subscriber.latest(f"{ROOT}/observation")["sequence"]
    until(
        "two more samples are published",
        lambda: host.subscriber.latest(f"{ROOT}/observation")["sequence"] > sequence + 1,
    )
    assert cgroups.workloads["web"].sigterm_count == 0
    assert host.subscriber.below(f"{ROOT}/stopped/") == {}


@pytest.mark.parametrize("kind", ["orders/ghost", "orders/ghost/status", "stopped/shop/ghost"])
def test_forged_orders_and_records_are_cleared(host: Deployment, kind: str) -> None:
    topic = f"{ROOT}/{kind}"
    host.publish(topic, {"state": "Finished", "orderUid": uid("ghost")}, retain=True)
    until("the forged message is cleared", lambda: host.subscriber.state.get(topic) == b"")


@pytest.mark.parametrize(
    "epoch", [2**62 + 1, 2**63, 10**400], ids=["62 bits", "63 bits", "400 digits"]
)
@pytest.mark.parametrize("kind", ["pressure", "decision", "workers"])
def test_implausible_epoch_is_overwritten(deployment: Deployment, kind: str, epoch: int) -> None:
    topic = f"{ROOT}/{kind}" if kind != "workers" else f"{ROOT}/workers/evictor"
    until("the worker publishes the topic", lambda: deployment.subscriber.latest(topic))
    forged = {**deployment.subscriber.latest(topic), "epoch": epoch}
    deployment.publish(topic, forged, retain=True)
    until(
        "the implausible epoch is overwritten",
        lambda: deployment.subscriber.latest(topic)["epoch"] < 2**62,
    )
    assert all(process.poll() is None for process in deployment.processes.values())


def test_invalid_retained_messages_do_not_block_startup(fresh_deployment: Deployment) -> None:
    topics = [f"{ROOT}/{kind}" for kind in ("pressure", "decision", "workers/evictor")]
    until(
        "all topics are published",
        lambda: all(fresh_deployment.subscriber.latest(topic) for topic in topics),
    )
    for worker in ("evaluator", "evictor"):
        fresh_deployment.kill(worker)
    for topic in topics:
        forged = {**fresh_deployment.subscriber.latest(topic), "epoch": 10**30, "status": "lost"}
        fresh_deployment.publish(topic, forged, retain=True)
    fresh_deployment.await_subscribed()  # The old, plausible epochs would end the wait below.
    for worker in ("evaluator", "evictor"):
        fresh_deployment.start(worker)
    for topic in topics:
        until(
            "the implausible epoch is overwritten",
            lambda topic_name=topic: (
                fresh_deployment.subscriber.latest(topic_name)["epoch"] < 2**62
            ),
        )
    assert all(process.poll() is None for process in fresh_deployment.processes.values())

"""Three bridged nodes and a central Mosquitto in network namespaces."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.fleet import EVICTD, LONG_TIMEOUT, Client, Fleet, FleetNode, run_fleet, wait

from lab.node import request
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(240)

WORKLOADS = ("web", "hog", "before", "queued", "withdrawn")
CHANGING = ("observation", "pressure", "decision", "workers", "bridge")


@pytest.fixture
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with run_fleet(tmp_path_factory.mktemp("fleet"), workloads=WORKLOADS) as running:
        yield running


@contextmanager
def run_centrally(fleet: Fleet, *arguments: str, file: str = "operator.yaml") -> Iterator[None]:
    command = (*fleet.network.prefix, *EVICTD, *arguments)
    with subprocess.Popen(command, env=fleet.environment(file), cwd="/") as process:
        try:
            yield
        finally:
            process.terminate()


def request_centrally(fleet: Fleet, node: FleetNode, workload: str) -> str:
    (observation,) = fleet.login().retained(f"{node.root}/observation").values()
    path, message = request(next(pod for pod in observation["pods"] if pod["name"] == workload))
    assert fleet.login().publish(f"{node.root}/{path}", message)
    return f"{node.root}/{path}"


def await_stopped(node: FleetNode, name: str) -> None:
    until(f"{name} stops on {node.node}", lambda: not node.cgroups.workloads[name].is_running)


def list_objects(client: Client, node: FleetNode) -> dict[str, Any]:
    retained = client.retained(f"{node.root}/#")
    return {topic: item for topic, item in retained.items() if topic.split("/")[3] not in CHANGING}


def has_converged(fleet: Fleet, node: FleetNode) -> bool:
    return list_objects(fleet.login(), node) == list_objects(node.client, node)


def fetch_nodes(fleet: Fleet) -> str:
    token = fleet.evictd("sign-in", "--token").stdout.strip()
    curl = ("curl", "-s", "--noproxy", "*", "-H", f"Authorization: Bearer {token}")
    return fleet.network.run(*curl, "127.0.0.1:18880/api/v1/nodes").stdout


def test_central_requester_and_responder_evict_on_one_node(fleet: Fleet) -> None:
    add = ("fleet", "add-login", str(fleet.directory.path))
    fleet.evictd(*add, "deploy", "--role", "requester").check_returncode()
    fleet.evictd(*add, "saver", "--role", "responder", "--as", "acme.io/save").check_returncode()
    saved, node = fleet.directory.path / "saved", fleet.nodes["b"]
    respond = ("respond", "--name", "acme.io/save", "--every", "--", "touch", str(saved))
    topic = f"{node.root}/responders/acme.io/save"
    with run_centrally(fleet, *respond, file="logins/saver.yaml"):
        wait("it registers", lambda: "ready" in str(node.client.retained(topic)))
        result = fleet.evictd("request", "web", "--node", "b", "--wait", file="logins/deploy.yaml")
    assert result.returncode == 0, result.stderr
    assert saved.exists()
    counts = [node.cgroups.workloads["web"].sigterm_count for node in fleet.nodes.values()]
    assert counts == [0, 1, 0]


def test_partitioned_nodes_evict_locally_and_converge(fleet: Fleet) -> None:
    """During the outage the center restarts, b's broker is killed and c's evictd restarts."""
    operator, nodes = fleet.login(), fleet.nodes.values()
    stops = "evictd/v1/+/stopped/+/before"
    deleted = [request_centrally(fleet, node, "before") for node in nodes]
    with run_centrally(fleet, "run", "gateway"):
        for node in nodes:
            await_stopped(node, "before")
        wait("the center has the stops", lambda: len(operator.retained(stops)) == 3)
        until("the gateway sees the nodes", lambda: '"c"' in fetch_nodes(fleet), poll_seconds=0.3)
        assert "bridge" not in fetch_nodes(fleet)
        for node in nodes:
            fleet.partition(node.node)
            node.cgroups.workloads["hog"].set_usage(1000)
        for node in nodes:
            await_stopped(node, "hog")
            node.call("forget", "before")
        os.kill(fleet.nodes["b"].broker_pid, signal.SIGKILL)
        fleet.nodes["c"].end()
        fleet.nodes["c"].start("up")
        for node in nodes:
            fleet.await_bridge(node.node, connected=False)
        until("the gateway notices", lambda: "bridge" in fetch_nodes(fleet), poll_seconds=0.3)
    assert "a: Unknown" in fleet.evictd("status", *LONG_TIMEOUT).stdout
    assert "Unknown" in fleet.evictd("get", "nodes", *LONG_TIMEOUT).stdout
    status = fleet.nodes["b"].call("status", "-o", "json", *LONG_TIMEOUT)
    assert not json.loads(status.stdout).get("unreachable")
    forgotten = operator.retained(stops)
    assert len(forgotten) == 3

    withdrawn = [request_centrally(fleet, node, "withdrawn") for node in nodes]
    assert all(operator.publish(topic, None) for topic in deleted)
    fleet.stop_broker()
    fleet.start_broker()
    for node, topic in zip(nodes, withdrawn, strict=True):
        request_centrally(fleet, node, "queued")
        assert operator.publish(topic, None)
        fleet.heal(node.node)

    for node in nodes:
        await_stopped(node, "queued")
        wait(f"{node.node} converges", partial(has_converged, fleet, node))
        assert node.cgroups.workloads["withdrawn"].sigterm_count == 0
        log = node.log("up")
        assert "MessageRejected" not in log
        assert "MessageIgnored" not in log
    assert not operator.retained("evictd/v1/#").keys() & {*deleted, *withdrawn, *forgotten}
    assert "Unknown" not in fleet.evictd("status").stdout


def test_nodes_correct_a_center_that_crashed_with_an_outdated_database(fleet: Fleet) -> None:
    node, database = fleet.nodes["a"], fleet.directory.path / "broker/mosquitto.db"
    outdated = (
        "evictions/pods/old",
        "evictions/pods/old/responders/imperative-eviction.k8s.io/evictor",
        "evictionrequests/evictd.io/node-pressure/pods/old",
        "evictionrequests/evictd.io/node-pressure/pods/old/status",
        "evictions/pods/old/responders/acme.io/save",
        "orders/old",
        "orders/old/status",
        "stopped/pods/old",
    )
    node.processes["up"].send_signal(signal.SIGSTOP)
    try:
        assert all(fleet.login().publish(f"{node.root}/{path}", {}) for path in outdated)
        database.unlink(missing_ok=True)
        fleet.broker.send_signal(signal.SIGUSR1)
        until("the database is saved", database.exists)
    finally:
        node.processes["up"].send_signal(signal.SIGCONT)
    wait("the objects are deleted", partial(has_converged, fleet, node))
    fleet.stop_broker(signal.SIGKILL)
    fleet.start_broker()
    # A responder's report is bridged both ways, so the brokers can agree before it is deleted.
    wait(
        "they are deleted again",
        lambda: not any("/old" in topic for topic in list_objects(fleet.login(), node)),
    )
    wait("the brokers agree", partial(has_converged, fleet, node))
    for name in fleet.nodes:
        fleet.await_bridge(name)


def test_revoked_node_is_disconnected_until_it_has_a_new_password(fleet: Fleet) -> None:
    node, directory = fleet.nodes["c"], str(fleet.directory.path)
    old = fleet.login("nodes/c/evictd.yaml")
    fleet.evictd("fleet", "revoke", directory, "c").check_returncode()
    wait(
        "the bridge is down",
        lambda: node.client.retained("+/+/c/bridge") == {f"{node.root}/bridge": 0},
    )
    assert "Not authorized" in node.ends("doctor").stdout

    file = Path(fleet.evictd("fleet", "add-node", directory, "c").stdout.strip())
    assert not old.publish(f"{node.root}/probe", None)
    node.end()
    settings = node.settings | yaml.safe_load(file.read_text())
    (node.directory / "evictd.yaml").write_text(json.dumps(settings))
    node.start("up")
    # The center can still have a recent status from before the revocation.
    started, topic = datetime.now(UTC), f"{node.root}/observation"
    wait(
        "a new observation arrives",
        lambda: any(
            datetime.fromisoformat(observation["time"]) > started
            for observation in fleet.login().retained(topic).values()
        ),
    )
    until("it reports again", lambda: fleet.evictd("status", "--node", "c").returncode == 0)

"""`evictd up` against a real API server and disruption controller, with a mock kubelet."""

import asyncio
import json
import re
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests import waiting

from evictd.core.effects import PodEvictionOutcome, StopResult
from evictd.core.errors import PeerError
from evictd.runtimes.kubernetes import client, nodes
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.system.clock import SystemClock
from evictd.workers.collector.kubelet_collector import sample_node
from evictd_schemas import PodReference
from evictd_schemas.sources import KubernetesSource
from lab.kubernetes.control_plane import PERMISSIONS, ControlPlane, Namespace
from lab.kubernetes.mock_kubelet import MockKubelet, run_mock_kubelet
from lab.worker_processes import MosquittoSubscriber, WorkerProcesses, until

pytestmark = pytest.mark.timeout(400, func_only=True)

GIB = 1 << 30
TAINT = {"key": "evictd.io/pressure", "effect": "NoSchedule"}
DAEMON_SET = {
    "apiVersion": "apps/v1",
    "kind": "DaemonSet",
    "name": "a",
    "uid": "1",
    "controller": True,
}


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow blocking calls: the tests change the cluster synchronously."""


@pytest.fixture
def namespace(control_plane: ControlPlane) -> Namespace:
    return Namespace(control_plane)


@pytest.fixture
def kubelet(namespace: Namespace) -> Iterator[MockKubelet]:
    with run_mock_kubelet(namespace.cluster, namespace.name) as server:
        yield server


@pytest.fixture
async def runtime(namespace: Namespace) -> AsyncIterator[KubernetesRuntime]:
    settings = KubernetesSource(kubeconfig=str(namespace.create_account()))
    created = KubernetesRuntime(settings, namespace.name)
    yield created
    await created.close()


def create_target(namespace: Namespace, name: str, **spec: Any) -> PodReference:
    return PodReference(namespace=namespace.name, name=name, uid=namespace.create_pod(name, **spec))


def create_replica(namespace: Namespace, name: str) -> str:
    """Create a pod with a controller, without which node pressure would not evict it."""
    owner = DAEMON_SET | {"kind": "ReplicaSet", "name": name}
    return namespace.create_pod(name, {"ownerReferences": [owner]})


def count_requests(namespace: Namespace, verb: str) -> int:
    events = namespace.cluster.audit(namespace.name)
    return sum(item["verb"] == verb and item["objectRef"]["resource"] == "pods" for item in events)


@contextmanager
def run_evictd(
    directory: Path, namespace: Namespace, kubelet: MockKubelet, **settings: Any
) -> Iterator[tuple[WorkerProcesses, MosquittoSubscriber]]:
    sources = kubelet.build_sources(namespace.create_account(), intervalSeconds=0.5)
    workers = WorkerProcesses(
        directory=directory, node=namespace.name, settings={"sources": sources, **settings}
    )
    command = [*workers.subscribe_command, "-t", f"{workers.root}/#"]
    with workers.started("up"), closing(MosquittoSubscriber(command, workers.environment)) as bus:
        wait_for(bus, '"kubernetes"')
        yield workers, bus


def wait_for(bus: MosquittoSubscriber, text: str) -> None:
    until(text, lambda: any(text.encode() in item.payload for item in bus.messages), 120, 0.1)


async def test_eviction_is_graceful_and_can_be_shortened(
    namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    target = create_target(namespace, "web", terminationGracePeriodSeconds=300)

    def read_grace() -> int:
        return namespace.get_pod("web")["metadata"]["deletionGracePeriodSeconds"]

    assert (await runtime.stop(target, None)).result is StopResult.TERMINATING
    assert read_grace() == 300
    stop = asyncio.create_task(runtime.stop(target, 0))
    await waiting.until(lambda: read_grace() == 1)
    assert not stop.done()
    namespace.set_status("web", phase="Succeeded")
    assert (await stop).result is StopResult.GONE
    events = namespace.cluster.audit(namespace.name, "ResponseComplete")
    post = next(item for item in events if item["requestURI"].endswith("/eviction"))
    assert post["requestObject"]["deleteOptions"] == {"preconditions": {"uid": target.uid}}


async def test_no_eviction_is_posted_for_the_wrong_pod(
    namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    old = create_target(namespace, "web")
    namespace.remove_pod("web")
    assert (await runtime.stop(old, None)).result is StopResult.NOT_FOUND
    namespace.create_pod("web")
    assert (await runtime.stop(old, None)).result is StopResult.OTHER_UID
    for target in (
        create_target(namespace, "remote", nodeName="other"),
        create_target(namespace, "agent", metadata={"ownerReferences": [DAEMON_SET]}),
        create_target(namespace, "dns", metadata={"annotations": {"evictd.io/protect": "true"}}),
    ):
        assert (await runtime.stop(target, None)).result is StopResult.REFUSED
    assert count_requests(namespace, "create") == 0
    assert [item.pod.name for item in (await runtime.list()).workloads] == ["agent", "dns", "web"]


async def test_exhausted_and_overlapping_budgets_block(
    namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    target = create_target(namespace, "web")
    for code in (429, 500):
        namespace.create_budget("web", 1)
        outcome = await runtime.stop(target, 1)
        assert isinstance(outcome, PodEvictionOutcome)
        assert outcome.cause == "DisruptionBudget"
        assert outcome.why.startswith(f"cannot create pods/eviction: HTTP {code}")
    assert not namespace.is_terminating("web")


async def test_denied_permissions_are_named(
    namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    target = create_target(namespace, "web")
    namespace.grant({"events": ["get"]})
    with pytest.raises(PeerError, match="cannot list pods: HTTP 403"):
        await runtime.list()
    outcome = await runtime.stop(target, None)
    assert not outcome.ended
    assert outcome.why.startswith("cannot get pods: HTTP 403")

    namespace.grant({"pods": ["get", "list"]})
    await runtime.pods.wait_until(lambda: "cannot watch pods" in str(runtime.pods.error))
    listing = await runtime.list()
    assert (len(listing.workloads), listing.complete) == (1, False)
    assert (await runtime.stop(target, None)).why.startswith(
        "cannot create pods/eviction: HTTP 403"
    )

    namespace.grant(PERMISSIONS)
    await runtime.pods.wait_until(lambda: runtime.pods.error is None)
    assert (await runtime.list()).complete


async def test_in_cluster_credentials_and_kubelet_verification(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, namespace: Namespace, kubelet: MockKubelet
) -> None:
    shutil.copy(namespace.create_account().with_suffix(".token"), tmp_path / "token")
    shutil.copy(namespace.cluster.certificate, tmp_path / "ca.crt")
    (tmp_path / "namespace").write_text(namespace.name)
    monkeypatch.setattr(client, "SERVICE_ACCOUNT", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(namespace.cluster.port))
    namespace.create_pod("web")

    async def find_failure(url: str = kubelet.url, node: str = namespace.name, **tls: Any) -> str:
        runtime = KubernetesRuntime(KubernetesSource(kubelet_url=url, **tls), node)
        sample = await sample_node(runtime, SystemClock())
        await runtime.close()
        assert len(sample.readings.pods) == (node == namespace.name)
        return "".join(sample.failures.values())

    assert not await find_failure()
    assert "belongs to node" in await find_failure(node="misspelled")
    uncertified = kubelet.url.replace("127.0.0.1", "localhost")
    assert re.match(
        "cannot get nodes/stats: .*CERTIFICATE_VERIFY_FAILED", await find_failure(uncertified)
    )
    assert not await find_failure(uncertified, kubelet_insecure_skip_tls_verify=True)


def test_blocked_pod_gives_way_under_pressure(
    tmp_path: Path, namespace: Namespace, kubelet: MockKubelet
) -> None:
    kubelet.usage = {
        namespace.create_pod("agent", {"ownerReferences": [DAEMON_SET]}): 4 * GIB,
        create_replica(namespace, "database"): 3 * GIB,
        create_replica(namespace, "batch"): 2 * GIB,
        create_replica(namespace, "web"): GIB,
    }
    namespace.create_budget("database", 1)
    grace = {"memory.available": "1s"}
    with run_evictd(tmp_path, namespace, kubelet, mode="act", evictionSoftGracePeriod=grace) as (
        _,
        bus,
    ):
        kubelet.available_bytes = 5 * GIB
        wait_for(bus, "marked for deletion via the /eviction subresource")
        assert namespace.get_pod("batch")["metadata"]["deletionGracePeriodSeconds"] == 30
        wait_for(bus, "a PodDisruptionBudget blocked its eviction")
        wait_for(bus, "CanceledDueToNoRequesters")
        wait_for(bus, "remains; it was blocked: ")
        (canceled, *_) = (item for item in bus.messages if item.topic.endswith("/EvictionCanceled"))
        assert "disruption budget database" in canceled.content["data"]["message"]
        namespace.remove_pod("batch")
        wait_for(bus, "PodDeleted")
        wait_for(bus, "waiting for the last eviction to free its resources")
    assert not any(map(namespace.is_terminating, ("agent", "database", "web")))
    assert not any("/stopped/" in item.topic for item in bus.messages)
    assert count_requests(namespace, "list") == 1


def test_default_mode_only_observes(
    tmp_path: Path, namespace: Namespace, kubelet: MockKubelet
) -> None:
    kubelet.usage = {create_replica(namespace, "web"): GIB}
    kubelet.available_bytes = GIB // 2
    with run_evictd(tmp_path, namespace, kubelet, evictionHard={"memory.available": "1Gi"}) as (
        workers,
        bus,
    ):
        wait_for(bus, "mode is observe")
        namespace.grant({**PERMISSIONS, "pods/eviction": ["get"]})
        findings = json.loads(workers.ends("doctor", "-o", "json").stdout)
    assert count_requests(namespace, "create") == 0
    states = {item["text"]: item["state"] for item in findings if item["check"].startswith("kube")}
    assert states == {
        "cannot create pods/eviction": "note",
        "hard memory.available<1Gi is not above the kubelet's hard 1500Mi": "problem",
        "hard allocatableMemory.available<1Gi is not above the kubelet's hard 1500Mi": "problem",
        "soft memory.available<10% is above the kubelet's hard 1500Mi": "ok",
        "soft allocatableMemory.available<10% is above the kubelet's hard 1500Mi": "ok",
    }


def test_eviction_survives_an_outage_and_a_new_token(
    tmp_path: Path, namespace: Namespace, kubelet: MockKubelet
) -> None:
    cluster = namespace.cluster
    kubelet.usage = {namespace.create_pod("web"): GIB}
    with run_evictd(tmp_path, namespace, kubelet, mode="act") as (workers, bus):
        # Recreating the account revokes its tokens.
        cluster.call("DELETE", f"{namespace.path}/serviceaccounts/evictd")
        cluster.call("POST", f"{namespace.path}/serviceaccounts", {"metadata": {"name": "evictd"}})
        cluster.log_in(namespace.name, "evictd")
        with cluster.outage():
            wait_for(bus, "cannot watch pods")
            workers.call("request", f"{namespace.name}/web")
            wait_for(bus, "failed (attempts=1): cannot get pods")
        wait_for(bus, "marked for deletion via the /eviction subresource")
        assert not any(b"PodDeleted" in item.payload for item in bus.messages)
        namespace.remove_pod("web")
        wait_for(bus, "PodDeleted")


async def test_taint_update_keeps_a_concurrent_change(
    monkeypatch: pytest.MonkeyPatch, namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    cluster, path = namespace.cluster, f"/api/v1/nodes/{namespace.name}"
    cluster.call("POST", "/api/v1/nodes", {"metadata": {"name": namespace.name}})
    namespace.grant({"nodes": ["get", "patch"]})
    read_node, pending = nodes.read_node, []

    async def read_then_change(api: client.Client, name: str) -> nodes.Node:
        node = await read_node(api, name)
        if pending:
            cluster.call("PATCH", path, {"spec": {"taints": [*node.spec.taints, pending.pop()]}})
        return node

    monkeypatch.setattr(nodes, "read_node", read_then_change)
    expected = cluster.call("GET", path)["spec"]["taints"]
    for present in (True, False):
        expected.append({"key": f"acme.io/{present}", "value": "1", "effect": "NoExecute"})
        pending.append(expected[-1])
        key = TAINT["key"] if present else None
        assert await nodes.set_taint(runtime.client, namespace.name, key)
        assert cluster.call("GET", path)["spec"]["taints"] == expected + [TAINT] * present


async def test_taint_follows_its_key_and_leaves_other_taints(
    namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    cluster, path = namespace.cluster, f"/api/v1/nodes/{namespace.name}"
    cluster.call("POST", "/api/v1/nodes", {"metadata": {"name": namespace.name}})
    other = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}
    cluster.call("PATCH", path, {"spec": {"taints": [other, TAINT]}})
    namespace.grant({"nodes": ["get", "patch"]})

    async def set_taint(key: str | None) -> Any:
        assert await nodes.set_taint(runtime.client, namespace.name, key)
        assert not await nodes.set_taint(runtime.client, namespace.name, key)
        return cluster.call("GET", path)["spec"]["taints"]

    for key, replacement in (("acme.io/first", "dedicated"), ("second", None)):
        assert await set_taint(key) == [other, TAINT | {"key": key, "value": "evictd.io"}]
        assert await set_taint(replacement) == [other]


async def test_lost_response_to_an_eviction_is_not_a_failure(
    monkeypatch: pytest.MonkeyPatch, namespace: Namespace, runtime: KubernetesRuntime
) -> None:
    request = runtime.client.request

    async def lose_response(verb: str, resource: str, *arguments: Any, **options: Any) -> Any:
        response = await request(verb, resource, *arguments, **options)
        if verb == "create":
            raise client.ApiError(verb, resource, client.Status(message="no response"))
        return response

    monkeypatch.setattr(runtime.client, "request", lose_response)
    outcome = await runtime.stop(create_target(namespace, "web"), None)
    assert outcome.result is StopResult.TERMINATING

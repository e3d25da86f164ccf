"""Node pressure under the Helm chart, with a real scheduler, controllers and garbage collector.

A mock kubelet reports an 8 GiB node. The tests start and remove its pods whenever they poll.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from tests.lab.helm_release import WITH_RESPONDER, Release, wait

from lab.kubernetes.control_plane import CHART, ControlPlane
from lab.kubernetes.mock_kubelet import MockKubelet, run_mock_kubelet
from lab.ports import free_port
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(600, func_only=True)

MIB = 1 << 20
CAPACITY_MIB, SYSTEM_MIB = 8192, 600
TAINT = {"key": "evictd.io/pressure", "effect": "NoSchedule"}
OTHER_TAINT = {"key": "acme.io/spot", "value": "yes", "effect": "PreferNoSchedule"}


@pytest.fixture(scope="module")
def cluster(control_plane: ControlPlane) -> ControlPlane:
    """Add the custom resources, the scheduler and the workload controllers."""
    control_plane.run("kubectl", "apply", "-f", f"{CHART}/crds")
    # `kubectl wait` fails on a definition whose conditions are still null.
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    wait(
        "the definitions have conditions",
        lambda: all(
            item["status"].get("conditions") for item in control_plane.call("GET", path)["items"]
        ),
    )
    control_plane.run("kubectl", "wait", "--for=condition=Established", "crd", "--all")
    control_plane.start_scheduling()
    return control_plane


class Node:
    """The release's node. `usage_mib` has the working set of each of its pods, by label `app`."""

    def __init__(self, release: Release, kubelet: MockKubelet) -> None:
        self.release, self.kubelet, self.cluster = release, kubelet, release.cluster
        self.path = f"/api/v1/nodes/{release.name}"
        self.usage_mib: dict[str, int] = {}
        kubelet.capacity_bytes = CAPACITY_MIB * MIB
        self.register(release.name)
        self.sync_pods()

    def register(self, name: str) -> None:
        labels = {"kubernetes.io/os": "linux", "pool": self.release.name, "name": name}
        resources = {"cpu": "4", "memory": f"{CAPACITY_MIB}Mi", "pods": "110"}
        status = {"capacity": resources, "allocatable": resources}
        node = {"metadata": {"name": name, "labels": labels}, "status": status}
        self.cluster.call("POST", "/api/v1/nodes", node)
        # Admission adds the not-ready taint, which no controller here removes.
        self.cluster.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})

    def install(self, *, taint: bool = False, key: str | None = None, **config: Any) -> None:
        """Install and start evictd. Only its timings differ from the defaults."""
        timings = {
            "sources": {"intervalSeconds": 0.3},
            "evictionSoftGracePeriod": {"memory.available": "1s"},
            "evictionPressureTransitionPeriod": "1s",
            "settleSeconds": 1,
        }
        self.release.install(
            {
                "config": {"mode": "act", **timings, **config},
                "taint": taint,
                "taintKey": key,
                "tolerations": [],
                "nodeSelector": {"pool": self.release.name},
                "kubelet": {
                    "url": f"https://$(HOST_IP):{self.kubelet.server_port}",
                    "ca": self.cluster.certificate.read_text(),
                },
                "broker": {"port": free_port()},
            }
        )
        self.sync_pods()  # so that the first sample has every pod's usage
        self.release.start("broker", "evictd")

    def deploy(self, app: str, usage_mib: int, **spec: Any) -> None:
        """Create a Deployment with one replica, and wait until that runs on this node."""
        self.usage_mib[app] = usage_mib
        containers = [{"name": "main", "image": "app"}]
        template = {
            "metadata": {"labels": {"app": app}},
            "spec": {"containers": containers, "nodeSelector": {"pool": self.release.name}, **spec},
        }
        self.cluster.call(
            "POST",
            f"/apis/apps/v1/namespaces/{self.release.name}/deployments",
            {
                "metadata": {"name": app},
                "spec": {"selector": {"matchLabels": {"app": app}}, "template": template},
            },
        )
        self.wait(f"{app} runs", lambda: self.find_nodes(app) == [self.release.name])

    def list_pods(self, selector: str = "app") -> list[Any]:
        path = f"{self.release.path}/pods?labelSelector={selector}"
        return self.cluster.call("GET", path)["items"]

    def find_nodes(self, app: str) -> list[str]:
        pods = self.list_pods(f"app={app}")
        return [pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"]

    def sync_pods(self) -> None:
        """Start bound pods, report their usage, and then remove terminating ones.

        In the other order, a sample could show that a pod is gone but has freed nothing.
        """
        usage, terminating = {}, []
        for pod in self.list_pods():
            metadata, node = pod["metadata"], pod["spec"].get("nodeName")
            if "deletionTimestamp" in metadata:
                terminating.append(metadata["name"])
            elif node and pod["status"]["phase"] == "Pending":
                ready = [{"type": "Ready", "status": "True"}]
                self.release.set_status(metadata["name"], phase="Running", conditions=ready)
            elif node == self.release.name and metadata["labels"]["app"] in self.usage_mib:
                usage[metadata["uid"]] = self.usage_mib[metadata["labels"]["app"]] * MIB
        self.kubelet.usage = usage
        self.kubelet.available_bytes = (CAPACITY_MIB - SYSTEM_MIB) * MIB - sum(usage.values())
        for name in terminating:
            self.release.remove_pod(name)

    def wait(self, description: str, condition: Callable[[], object]) -> None:
        def poll() -> object:
            self.sync_pods()
            return condition()

        try:
            until(description, poll, 90, 0.1)
        except AssertionError as failure:
            failure.add_note(self.read_log()[-4000:])
            raise

    def read_log(self) -> str:
        path = self.release.directory / "evictd.log"
        return path.read_text() if path.exists() else ""

    def wait_for_log(self, text: str) -> None:
        self.wait(text, lambda: text in self.read_log())

    def read_taints(self) -> list[Any]:
        return self.cluster.call("GET", self.path)["spec"].get("taints", [])

    def wait_for_taints(self, *taints: Any) -> None:
        self.wait(f"the taints {taints}", lambda: self.read_taints() == [*taints])

    def list_evictions(self) -> list[Any]:
        return self.cluster.call("GET", f"{self.release.resources}/evictions")["items"]

    def list_evicted(self) -> list[str]:
        """Return the apps of the pods that the Eviction API has deleted for evictd."""
        return [
            item["objectRef"]["name"].partition("-")[0]
            for item in self.cluster.audit(self.release.name, "ResponseComplete")
            if item["requestURI"].endswith("/eviction") and item["responseStatus"]["code"] == 201
        ]

    def run_helm_with_hooks(self, *arguments: str) -> list[str]:
        """Run Helm, and meanwhile each of its Jobs that is scheduled. Return their commands."""
        commands = []
        with ThreadPoolExecutor() as pool:
            helm = pool.submit(self.cluster.run, "helm", *arguments, "-n", self.release.name)

            def run_scheduled() -> bool:
                for pod in self.list_pods("job-name"):
                    if "nodeName" in pod["spec"] and pod["status"]["phase"] == "Pending":
                        commands.extend(self.run_hook(pod))
                return helm.done()

            self.wait("Helm ends", run_scheduled)
            helm.result()
        return commands

    def run_hook(self, pod: Any) -> list[str]:
        arguments = pod["spec"]["containers"][0]["args"]
        kubeconfig = self.cluster.log_in(self.release.name, pod["spec"]["serviceAccountName"])
        command = [sys.executable, "-m", "evictd", *arguments]
        subprocess.run(command, env={"KUBECONFIG": str(kubeconfig)}, check=True)
        self.release.set_status(pod["metadata"]["name"], phase="Succeeded")
        return arguments


@pytest.fixture
def node(cluster: ControlPlane, tmp_path: Path) -> Iterator[Node]:
    release = Release(cluster, tmp_path)
    with run_mock_kubelet(cluster, release.name) as kubelet, ExitStack() as stack:
        for kind in ("clusterroles", "clusterrolebindings"):
            path = f"/apis/rbac.authorization.k8s.io/v1/{kind}/evictd"
            stack.callback(cluster.request, "DELETE", path)
        stack.callback(release.kill)
        created = Node(release, kubelet)
        yield created
    assert "crashed" not in created.read_log()


def test_nothing_is_evicted_if_only_a_blocked_pod_would_help(node: Node) -> None:
    release = node.release
    requests = {"name": "main", "image": "app", "resources": {"requests": {"memory": "7100Mi"}}}
    # Node pressure evicts only a pod with a controller. This owner exists, so the pod is kept.
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": release.name, "controller": True}
    owner["uid"] = node.cluster.call("GET", release.path)["metadata"]["uid"]
    release.create_pod("database", {"ownerReferences": [owner]}, containers=[requests])
    release.create_budget("database", 1)
    for name in ("one", "two", "three"):
        release.create_pod(name)
        node.usage_mib[name] = 12
    release.create_pod("starting")
    node.deploy("pinned", 11)
    node.usage_mib["database"] = 7000
    node.install()

    node.wait_for_log("NothingLeftToEvict")
    blocked = f"{release.name}/database uses 6.8Gi (a PodDisruptionBudget blocked its eviction"
    assert blocked in node.read_log()
    node.wait("the withdrawal", lambda: "CanceledDue" in json.dumps(node.list_evictions()))
    assert blocked in release.execute("evictd", "rank").stdout
    assert node.list_evicted() == []
    assert [item["spec"]["target"]["pod"]["name"] for item in node.list_evictions()] == ["database"]
    assert node.read_taints() == []
    token = (node.cluster.directory / f"{release.name}-evictd.token").read_text()
    assert not node.cluster.is_allowed(token, "patch", "nodes")

    # An Eviction outlives its request, but not its Node.
    release.request("silent", release.create_pod("silent", WITH_RESPONDER))
    path = release.wait_for_eviction("silent")
    uid = node.cluster.call("GET", f"{release.resources}/{path}")["metadata"]["uid"]
    release.kubectl("delete", "evreq/silent", "--cascade=foreground")
    release.wait_for(path, "CanceledDueToNoRequesters")
    assert node.cluster.call("GET", f"{release.resources}/{path}")["metadata"]["uid"] == uid

    # evictd learns of a point of no return and of the later withdrawal at the same time.
    release.request("committed", release.create_pod("committed", WITH_RESPONDER))
    path = release.wait_for_eviction("committed")
    with release.paused("evictd"):
        release.report(path, "heartbeatTime", pointOfNoReturn=True)
        release.kubectl("delete", "evreq/committed")
    release.wait_for(path, "Withdrawn")
    release.remove_pod("committed")
    release.wait_for(path, "PodDeleted")

    release.kill()
    node.cluster.call("DELETE", node.path)
    node.wait("the Evictions are collected", lambda: not node.list_evictions())


def test_pods_limit_and_silent_responder_then_back_off(node: Node) -> None:
    """With large reservations, the pods run out of memory while the node has 16% left."""
    node.kubelet.pods_limit_bytes = 6330 * MIB
    node.usage_mib["steady"] = 5280
    node.release.create_pod("steady", {"annotations": {"evictd.io/protect": "true"}})
    node.deploy("cache", 1000)
    (pod,) = node.list_pods("app=cache")
    path = f"{node.release.path}/pods/{pod['metadata']['name']}"
    node.cluster.call("PATCH", path, {"metadata": WITH_RESPONDER})
    node.install(evictionSoftDeadlineSeconds=1)

    node.wait_for_log("are in back-off")
    assert node.list_evicted() == ["cache"]
    assert node.find_nodes("cache") == [node.release.name]
    (eviction,) = node.list_evictions()
    assert eviction["status"]["reason"]["signal"] == "allocatableMemory.available"
    assert eviction["status"]["targetResponders"][0]["state"] == "Interrupted"


def test_taint_moves_a_leak_and_never_outlives_evictd(node: Node) -> None:
    release, other = node.release, f"{node.release.name}-other"
    term = {"matchExpressions": [{"key": "name", "operator": "In", "values": [release.name]}]}
    preferred = [{"weight": 100, "preference": term}]
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}
    node.deploy("web", 11)
    node.deploy("leak", 100, affinity=affinity)
    node.register(other)
    # With the same taint on both nodes, only evictd's can outweigh the affinity.
    for name in (release.name, other):
        node.cluster.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": [OTHER_TAINT]}})
    node.install(taint=True, evictionPressureTransitionPeriod="3s")
    assert {"key": TAINT["key"], "operator": "Exists"} in release.template["spec"]["tolerations"]

    node.usage_mib["leak"] = 7000
    node.sync_pods()
    # Until the next sync, the evicted pod keeps its memory, so the taint outlasts a slow scheduler.
    wait(
        "the replacement is bound elsewhere",
        lambda: other in [pod["spec"].get("nodeName") for pod in node.list_pods("app=leak")],
    )
    node.wait("the replacement runs elsewhere", lambda: node.find_nodes("leak") == [other])
    node.wait_for_taints(OTHER_TAINT)
    assert node.list_evicted() == ["leak"]

    node.usage_mib["steady"] = 7000
    release.create_pod("steady", {"annotations": {"evictd.io/protect": "true"}})
    node.wait_for_taints(OTHER_TAINT, TAINT)
    release.terminate()
    assert node.read_taints() == [OTHER_TAINT]
    release.start("broker", "evictd")
    node.wait_for_taints(OTHER_TAINT, TAINT)

    release.kill()
    node.usage_mib["steady"] = 100
    release.start("broker", "evictd")
    node.wait_for_taints(OTHER_TAINT)

    release.kill()
    leftover = {"spec": {"taints": [TAINT, OTHER_TAINT]}}
    node.cluster.call("PATCH", node.path, leftover)
    sources = json.loads(release.environment["EVICTD_SOURCES"])
    del sources["runtimes"]["kubernetes"]["taint"]
    release.environment["EVICTD_SOURCES"] = json.dumps(sources)
    release.start("broker", "evictd")
    node.wait_for_taints(OTHER_TAINT)

    release.kill()
    upgrade = ("upgrade", "evictd", CHART, "--reuse-values")
    node.cluster.call("PATCH", node.path, leftover)
    assert node.run_helm_with_hooks(*upgrade, "--set=taint=false") == ["untaint"]
    assert node.read_taints() == [OTHER_TAINT]

    node.cluster.run("helm", *upgrade, "--set=taint=true", "-n", release.name)
    node.wait("the first hook is gone", lambda: not node.list_pods("job-name"))
    for name in (release.name, other):
        node.cluster.call("PATCH", f"/api/v1/nodes/{name}", leftover)
    assert node.run_helm_with_hooks("uninstall", "evictd") == ["untaint", "withdraw-native"]
    assert TAINT["key"] not in release.kubectl("get", "nodes", "-ojson")
    assert "evictd" not in release.kubectl("get", "clusterroles,clusterrolebindings", "-oname")
    assert node.list_evicted() == ["leak"]


def test_configured_taint_key_is_added_tolerated_and_removed(node: Node) -> None:
    key = "status-taint.cluster-autoscaler.kubernetes.io/evictd"
    node.cluster.call("PATCH", node.path, {"spec": {"taints": [TAINT]}})
    node.usage_mib["steady"] = 7000
    node.release.create_pod("steady", {"annotations": {"evictd.io/protect": "true"}})
    node.install(taint=True, key=key)
    assert {"key": key, "operator": "Exists"} in node.release.template["spec"]["tolerations"]
    node.wait_for_taints(TAINT | {"key": key, "value": "evictd.io"})

    node.release.kill()
    upgrade = (
        "upgrade",
        "evictd",
        CHART,
        "--reuse-values",
        "--set=taint=false,config.mode=observe",
    )
    assert node.run_helm_with_hooks(*upgrade) == ["untaint", "withdraw-native"]
    assert node.read_taints() == []

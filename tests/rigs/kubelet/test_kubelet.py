"""evictd beside a real kubelet.

Only containerd and the kubelet run in the emulated guest. QEMU, the control plane and evictd share
a private network namespace, so the guest can reach nothing else.
"""

import ctypes
import json
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.guest.boots import PLAIN

from lab.guest.boot import Boot
from lab.guest.qemu import Guest, ensure_image
from lab.kubernetes.control_plane import (
    PERMISSIONS,
    PROGRAMS,
    Namespace,
    install,
    run_control_plane,
)
from lab.worker_processes import WorkerProcesses, until

HOST, NODE = "10.0.2.2", "10.0.2.15"
"""The fixed addresses of QEMU's user-mode network."""
CLONE_NEWNET = 0x40000000
STEP_SECONDS = 600
HARD_MIB, SOFT_MIB = 750, 1000
CRITICAL = "system-node-critical"
PODS = {
    # In eviction order: usage and request in MiB, and priority class.
    "leak": (300, 0, "low"),
    "low-over-request": (10, 1, "low"),
    "no-request": (40, 0, None),
    "slightly-over-request": (80, 70, None),
    "low-within-request": (50, 100, "low"),
}
INSTALL_ENV = "/busybox mkdir -p /usr/bin && /busybox ln -s /busybox /usr/bin/env"
RESPONDERS = [
    # The image has no `env` at first, so only the second command gets variables.
    {
        "name": f"acme.io/{name}",
        "priority": priority,
        "selector": {},
        "exec": ["/busybox", "sh", "-c", script],
    }
    for name, priority, script in (
        ("prepare", 3000, INSTALL_ENV),
        ("save", 2000, 'echo "cannot save $EVICTION_POD" >&2; exit 3'),
    )
]


@pytest.fixture
def private_network() -> Iterator[None]:
    install()
    ensure_image()
    libc = ctypes.CDLL(None)
    with Path("/proc/thread-self/ns/net").open() as original:
        assert libc.unshare(CLONE_NEWNET) == 0, "this rig needs root"
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            # The guest would drop forwarded connections that have its own address as their source.
            route = ("local", NODE, "dev", "lo", "src", "127.0.0.1")
            subprocess.run(["ip", "route", "add", *route], check=True)
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


@pytest.fixture
def namespace(
    private_network: None, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Namespace]:
    """Boot a node. The kubelet logs to the file `console` in `tmp_path`."""
    with run_control_plane(tmp_path_factory.mktemp("control-plane"), (HOST, NODE)) as cluster:
        created, files = Namespace(cluster), tmp_path / "node"
        files.mkdir()
        kubeconfig = cluster.write_kubeconfig("kubelet", cluster.token, HOST)
        for file in (
            kubeconfig,
            kubeconfig.with_suffix(".token"),
            cluster.certificate,
            cluster.key,
            "/bin/busybox",
        ):
            shutil.copy(file, files)
        config = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "tlsCertFile": "tls.crt",
            "tlsPrivateKeyFile": "tls.key",
            "authentication": {"x509": {"clientCAFile": "tls.crt"}},
            "makeIPTablesUtilChains": False,
            "resolvConf": "",
            "evictionHard": {"memory.available": f"{HARD_MIB}Mi"},
        }
        (files / "kubelet.json").write_text(json.dumps(config))
        boot = Boot(
            name="kubelet",
            init=PLAIN.init,
            memory_mib=2048,
            scenarios=(),
            seconds_max=STEP_SECONDS,
            extra_paths=(files, PROGRAMS / "kubelet"),
            script=f"bash tests/rigs/kubelet/node.sh {created.name}",
            qemu_options=(
                *("-smp", "1"),  # on a busy host, two virtual CPUs mostly wait for each other
                *("-netdev", f"user,id=lab,hostfwd=tcp:{NODE}:10250-{NODE}:10250"),
                *("-device", "virtio-net-pci,netdev=lab,romfile="),
            ),
        )
        guest = Guest(boot, (), tmp_path)
        try:
            wait("the kubelet serves statistics", lambda: read_summary(created))
            yield created
        finally:
            guest.end()
            print(guest.wait().end())  # noqa: T201 - shown if the test fails


def wait(description: str, condition: Callable[[], object]) -> None:
    until(description, condition, STEP_SECONDS, poll_seconds=3)


def read_summary(namespace: Namespace) -> Any:
    code, content = namespace.cluster.request(
        "GET", f"/api/v1/nodes/{namespace.name}/proxy/stats/summary"
    )
    return json.loads(content) if code == 200 else {}


def read_node_memory(namespace: Namespace) -> Any:
    return read_summary(namespace)["node"]["memory"]


def start_pod(
    namespace: Namespace, name: str, usage: int, request: int, priority: str | None
) -> None:
    """Start a pod that holds `usage` MiB and takes 5 s to exit cleanly after SIGTERM."""
    script = (
        "trap '/busybox sleep 5; exit 0' TERM; "
        f"/busybox dd if=/dev/zero bs={usage}M count=1 | /busybox sleep 1d & wait"
    )
    container = {
        "name": "main",
        "image": "localhost/busybox:lab",
        "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", script],
        "resources": {"requests": {"memory": f"{request}Mi"}},
    }
    spec = {
        "nodeName": namespace.name,
        "hostNetwork": True,
        "priorityClassName": priority,
        "containers": [container],
    }
    metadata = {"name": name, "finalizers": ["example.com/keep-final-status"]}
    namespace.cluster.call("POST", f"{namespace.path}/pods", {"metadata": metadata, "spec": spec})


def have_pods_grown(namespace: Namespace) -> bool:
    pods = read_summary(namespace).get("pods") or ()
    usage = {pod["podRef"]["name"]: pod.get("memory", {}).get("workingSetBytes", 0) for pod in pods}
    return all(usage.get(name, 0) >> 20 >= size for name, (size, _, _) in PODS.items())


def reduce_available_memory(namespace: Namespace, target_mib: int) -> None:
    """Start a critical pod that leaves about this much memory, going by a new measurement."""
    stale = read_node_memory(namespace)["time"]
    wait("a new sample", lambda: read_node_memory(namespace)["time"] != stale)
    available_mib = read_node_memory(namespace)["availableBytes"] >> 20
    assert available_mib > SOFT_MIB
    start_pod(namespace, f"balloon-{target_mib}", available_mib - target_mib, 0, CRITICAL)


@pytest.mark.timeout(5 * STEP_SECONDS, func_only=True)
def test_soft_eviction_precedes_the_kubelet_and_rankings_match(
    namespace: Namespace, tmp_path: Path
) -> None:
    cluster, console = namespace.cluster, tmp_path / "console"
    cluster.run("kubectl", "create", "priorityclass", "low", "--value=-10")
    for name, settings in PODS.items():
        start_pod(namespace, name, *settings)
    wait("the pods have allocated their memory", lambda: have_pods_grown(namespace))
    kubernetes = {
        "enabled": True,
        "kubeconfig": str(
            namespace.create_account({**PERMISSIONS, "pods/exec": ["get", "create"]})
        ),
        "allowExec": True,
        "kubeletUrl": f"https://{NODE}:10250",
    }
    evictd = WorkerProcesses(
        directory=tmp_path,
        node=namespace.name,
        settings={
            "mode": "act",
            "responders": RESPONDERS,
            "evictionSoft": {"memory.available": f"{SOFT_MIB}Mi"},
            "evictionSoftGracePeriod": {"memory.available": "5s"},
            "sources": {"runtimes": {"kubernetes": kubernetes}},
        },
    )
    with evictd.started("up"):
        assert f"is above the kubelet's hard {HARD_MIB}Mi" in evictd.ends("doctor").stdout
        reduce_available_memory(namespace, SOFT_MIB - 120)
        wait(
            "the leak has ended",
            lambda: namespace.get_pod("leak")["status"]["phase"] in ("Succeeded", "Failed"),
        )
        wait(
            "evictd reports it",
            lambda: f"Evicted {namespace.name}/leak" in evictd.log("up"),
        )
        wait(
            "the pressure has ended",
            lambda: read_node_memory(namespace)["availableBytes"] >> 20 > SOFT_MIB,
        )
    status = namespace.get_pod("leak")["status"]
    assert status["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 0
    assert "EvictionByEvictionAPI" in [item.get("reason") for item in status["conditions"]]
    assert [*filter(namespace.is_terminating, PODS)] == ["leak"]
    assert "ranked for eviction" not in console.read_text()

    # A request that the node cannot allocate must not change the pod's rank.
    resized = {"name": "main", "resources": {"requests": {"memory": "64Gi"}}}
    patch = ("--subresource=resize", "--patch", json.dumps({"spec": {"containers": [resized]}}))
    cluster.run("kubectl", "patch", "-n", namespace.name, "pod/low-over-request", *patch)
    wait(
        "the resize is pending",
        lambda: "PodResizePending" in json.dumps(namespace.get_pod("low-over-request")["status"]),
    )
    options = ("--node", namespace.name, "--kubeconfig", str(cluster.kubeconfig), "-o", "json")
    decision = json.loads(evictd.call("kubelet", "rank", *options).stdout)
    predicted = [row["pod"]["name"] for row in decision["ranking"]]
    reduce_available_memory(namespace, HARD_MIB - 100)
    pattern = re.compile(r'ranked for eviction" pods=(\[.*\])')
    wait("the kubelet ranks its pods", lambda: pattern.search(console.read_text()))
    ranked = [name.split("/")[1] for name in json.loads(pattern.findall(console.read_text())[0])]
    ranked.remove(f"balloon-{HARD_MIB - 100}")
    assert predicted == ranked
    assert [name for name in ranked if name in PODS] == [*PODS][1:]
    assert "/busybox exited with 3: cannot save leak" in evictd.log("up")

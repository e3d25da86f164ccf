"""Measure an idle evictd on a node with 110 pods: `python -m benchmarks.kubernetes`, as root.

The API server is real. The kubelet is a mock that repeats a real kubelet's entry for each pod.
"""

import argparse
import time
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.footprint import SETTLE_SECONDS
from benchmarks.process_usage import MEMORY_FIELDS, read_cpu_seconds, read_memory_mib
from lab.kubernetes.control_plane import CHART, Namespace, run_control_plane
from lab.kubernetes.mock_kubelet import run_mock_kubelet
from lab.worker_processes import WorkerProcesses

CONTAINER = {
    "name": "main",
    "image": "app",
    "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}},
}


def measure(evictd: WorkerProcesses, seconds: float) -> None:
    pid = evictd.processes["up"].pid
    time.sleep(SETTLE_SECONDS)
    before = read_cpu_seconds(pid)
    time.sleep(seconds)
    share, memory = (read_cpu_seconds(pid) - before) / seconds, read_memory_mib(pid)
    sizes = ", ".join(f"{field} {memory[field]:.1f}" for field in MEMORY_FIELDS)
    observed = evictd.call("get", "workloads", "-o", "name").stdout.splitlines()
    print(f"{len(observed)} pods: {share:.2%} of a core; MiB: {sizes}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=110, help="default 110")
    parser.add_argument("--seconds", type=float, default=180, help="duration (default 180)")
    options = parser.parse_args()
    with TemporaryDirectory() as directory, run_control_plane(Path(directory)) as cluster:
        namespace = Namespace(cluster)
        with run_mock_kubelet(cluster, namespace.name) as kubelet:
            for index in range(options.pods):
                uid = namespace.create_pod(f"app-{index}", containers=[CONTAINER])
                kubelet.usage[uid] = (32 + index) << 20
            cluster.run("helm", "install", "evictd", CHART, "-n", namespace.name)
            sources = kubelet.build_sources(cluster.log_in(namespace.name, "evictd"))
            sources["runtimes"]["kubernetes"]["customResources"] = True
            settings = {"mode": "act", "sources": sources}
            evictd = WorkerProcesses(
                directory=Path(directory), node=namespace.name, settings=settings
            )
            with evictd.started("up"):
                measure(evictd, options.seconds)
        requests = Counter(
            f"{item['verb']} {item['objectRef']['resource']}"
            for item in cluster.audit(namespace.name)
        )
        del requests["create selfsubjectaccessreviews"]  # sent by the fixtures
        print("API requests:", ", ".join(f"{name} {count}" for name, count in requests.items()))


if __name__ == "__main__":
    main()

"""Decisions that changed between the kubelets 1.36 and 1.38, and that no vector covers."""

import msgspec
import pytest

from evictd.core.workloads.kubernetes_pods import convert_pod
from evictd.core.workloads.pods import (
    STORAGE,
    container_request,
    effective_request,
    qos_class,
    storage_limit,
)
from evictd.rules.eviction_manager.storage_limits import CONTAINER_LIMIT, find_violations
from evictd_schemas import Layout, Pod
from evictd_schemas.pod_manifest import PodObject

GI = 1 << 30


def build_pod(**fields):
    return msgspec.convert({"namespace": "shop", "name": "web", "uid": "1", **fields}, Pod)


def list_violations(pod):
    return [item.signal for item in find_violations([pod], Layout(), bool)]


@pytest.mark.parametrize(("policy", "expected"), [("Always", [CONTAINER_LIMIT]), (None, [])])
def test_storage_limit_binds_a_sidecar_but_no_other_init_container(policy, expected):
    pod = build_pod(
        containers=[{"name": "main", "limits": {STORAGE: 10 * GI}}],
        initContainers=[{"name": "agent", "restartPolicy": policy, "limits": {STORAGE: GI}}],
        stats={"containers": [{"name": "agent", "rootfs": {"usedBytes": 2 * GI}}]},
    )
    assert list_violations(pod) == expected


@pytest.mark.parametrize(
    ("medium", "limit", "used", "is_evicted"),
    [
        ("", GI, GI + 1, True),
        ("", GI, GI, False),
        ("", 0, GI, False),
        ("", None, GI, False),
        ("Memory", GI, GI + 1, False),
        ("HugePages", GI, GI + 1, True),
    ],
)
def test_size_limit_of_an_empty_dir(medium, limit, used, is_evicted):
    pod = build_pod(
        volumes=[{"name": "scratch", "kind": "emptyDir", "medium": medium, "sizeLimit": limit}],
        stats={"volume": [{"name": "scratch", "usedBytes": used}]},
    )
    assert bool(list_violations(pod)) == is_evicted


@pytest.mark.parametrize(
    ("pod_level", "expected"),
    [({}, "Guaranteed"), ({"pids": 1024}, "Guaranteed"), ({"memory": GI}, "Burstable")],
)
def test_only_pod_level_cpu_or_memory_decides_the_qos_class(pod_level, expected):
    amounts = {"cpu": 1, "memory": GI}
    containers = [{"name": "app", "requests": amounts, "limits": amounts}]
    pod = build_pod(podResources={"limits": pod_level}, containers=containers)
    assert qos_class(pod) == expected


def convert_with_shared_claim(**spec):
    """Convert a pod whose two containers share a claim of 2Gi of memory and of storage."""
    claim = {"memory": "2Gi", STORAGE: "2Gi"}
    extras = [
        {"containerName": name, "requests": claim, "limits": claim} for name in ("", "one", "two")
    ]
    source = {
        "metadata": {"name": "web", "uid": "1"},
        "spec": {"containers": [{"name": "one"}, {"name": "two"}], **spec},
        "status": {"extraNodeAllocatableResources": extras},
    }
    return convert_pod(msgspec.convert(source, PodObject))


def test_shared_claim_raises_the_pods_request_and_limit_once():
    resources = {"requests": {"memory": "1Gi"}, "limits": {STORAGE: "1Gi"}}
    containers = [{"name": "one", "resources": resources}, {"name": "two"}]
    pod = convert_with_shared_claim(containers=containers, overhead={"memory": "1Gi"})

    assert effective_request(pod, "memory") == 4 * GI
    assert storage_limit(pod) == 3 * GI
    assert [container_request(pod, name, "memory") for name in ("one", "two")] == [3 * GI, 2 * GI]
    assert [item.limits for item in pod.containers] == [{STORAGE: 3 * GI}, {}]


def test_claim_creates_no_limit_and_leaves_a_pod_level_request():
    pod = convert_with_shared_claim(resources={"requests": {"memory": "1Gi"}})
    assert (effective_request(pod, "memory"), storage_limit(pod)) == (GI, None)

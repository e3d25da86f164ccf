"""Conversion of Kubernetes Pod objects."""

from typing import Any

import msgspec
import pytest

from evictd.core.workloads.kubernetes_pods import convert_pod
from evictd.core.workloads.pods import effective_request, is_critical, local_volumes
from evictd.runtimes.kubernetes.pods import ConfiguredPod, configure_pod
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas import DeclaredResponder
from evictd_schemas.pod_manifest import PodObject


def configure(
    annotations: dict[str, str],
    owner: str = "ReplicaSet",
    settings: WorkloadSettings | None = None,
    **spec: Any,
) -> ConfiguredPod:
    owners = [{"kind": owner, "controller": True}]
    metadata = {"name": "web", "uid": "1", "annotations": annotations, "ownerReferences": owners}
    source = msgspec.convert({"metadata": metadata, "spec": spec}, PodObject)
    return configure_pod(source, lambda *_: settings)


def test_requests_include_sidecars_and_overhead() -> None:
    resources = {"requests": {"memory": "0.5Gi", "cpu": "250m"}}
    pod = configure(
        {},
        containers=[{"resources": resources}],
        initContainers=[{"resources": resources, "restartPolicy": "Always"}],
        overhead={"memory": "1e3"},
        volumes=[
            {"name": "disk", "emptyDir": {"sizeLimit": "1Ki"}},
            {"name": "ram", "emptyDir": {"medium": "Memory"}},
        ],
    ).pod
    assert effective_request(pod, "memory") == (1 << 30) + 1000
    assert effective_request(pod, "cpu") == 0.5
    assert (local_volumes(pod), pod.volumes[0].size_limit) == (("disk",), 1024)


def test_mirror_pod_is_critical_and_has_its_static_pods_statistics() -> None:
    pod = configure({"kubernetes.io/config.mirror": "hash", "password": "secret"}).pod
    assert is_critical(pod)
    assert pod.runtime_id == "hash"
    assert "password" not in pod.annotations


def test_responders_of_the_field_and_of_the_annotation_are_merged() -> None:
    annotations = {"evictd.io/responders": "acme.io/drain:2000, drain"}
    annotated = configure(annotations)
    assert annotated.pod.eviction_responders == (
        DeclaredResponder(name="acme.io/drain", priority=2000),
    )
    assert "default/web: annotation evictd.io/responders: 'drain'" in annotated.problems[0]
    declared = configure(
        annotations, evictionResponders=[{"name": "acme.io/move", "priority": 3000}]
    )
    names = [item.name for item in declared.pod.eviction_responders]
    assert names == ["acme.io/move", "acme.io/drain"]
    assert declared.pod.native_responders == ("acme.io/move",)


def test_annotation_cannot_exceed_the_limit_of_responders() -> None:
    native = [{"name": f"acme.io/step{number}", "priority": 3000} for number in range(10)]
    annotations = {"evictd.io/responders": "acme.io/step0, acme.io/drain"}
    configured = configure(annotations, evictionResponders=native)
    assert {item.priority for item in configured.pod.eviction_responders} == {3000}
    assert "acme.io/drain will not run" in configured.problems[0]


@pytest.mark.parametrize(
    ("owner", "annotation", "setting", "protected"),
    [
        ("ReplicaSet", None, None, False),
        ("ReplicaSet", "true", None, True),
        ("ReplicaSet", "ture", None, True),
        ("ReplicaSet", "true", False, False),
        ("DaemonSet", None, None, True),
        ("DaemonSet", "false", None, False),
        ("DaemonSet", None, False, False),
    ],
)
def test_protection(
    owner: str, annotation: str | None, setting: bool | None, protected: bool
) -> None:
    annotations = {} if annotation is None else {"evictd.io/protect": annotation}
    assert (
        configure(annotations, owner, WorkloadSettings(protect=setting)).pod.protected is protected
    )


@pytest.mark.parametrize(
    ("label", "annotation", "protected"),
    [("true", None, True), ("false", None, False), ("true", "false", False)],
)
def test_protection_set_as_a_label_applies_with_a_warning(
    label: str, annotation: str | None, protected: bool
) -> None:
    key = "evictd.io/protect"
    annotations = {} if annotation is None else {key: annotation}
    metadata = {"name": "web", "uid": "1", "labels": {key: label}, "annotations": annotations}
    source = msgspec.convert({"metadata": metadata, "spec": {}}, PodObject)
    configured = configure_pod(source, lambda *_: None)
    assert configured.pod.protected is protected
    assert any("set as a label" in text for text in configured.problems) is protected


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (
            {"allocatedResources": {"memory": "100"}, "resources": {"requests": {"memory": "5"}}},
            100,
        ),
        ({"resources": {"requests": {"memory": "100"}}}, 100),
        ({"resources": {}}, 0),
        ({}, 7000),
    ],
)
@pytest.mark.parametrize("kind", ["container", "initContainer"])
def test_pending_resize_does_not_change_the_request(
    kind: str, status: dict[str, Any], expected: int
) -> None:
    container = {"name": "main", "resources": {"requests": {"memory": "7000"}}}
    source = {
        "metadata": {"name": "web", "uid": "1"},
        "spec": {f"{kind}s": [{**container, "restartPolicy": "Always"}]},
        "status": {f"{kind}Statuses": [{"name": "other"}, {"name": "main", **status}]},
    }
    assert effective_request(convert_pod(msgspec.convert(source, PodObject)), "memory") == expected


def test_pending_pod_level_resize_counts_the_overhead_once() -> None:
    source = {
        "metadata": {"name": "web", "uid": "1"},
        "spec": {"resources": {"requests": {"memory": "7000"}}, "overhead": {"memory": "10"}},
        "status": {
            "allocatedResources": {"memory": "110"},
            "conditions": [{"type": "PodResizePending", "status": "True"}],
        },
    }
    assert effective_request(convert_pod(msgspec.convert(source, PodObject)), "memory") == 110


@pytest.mark.parametrize(
    ("name", "value", "protected"),
    [
        ("evictd.io/protect", "flase", True),
        ("evictd.io/protected", "true", True),
        ("evictd.protect", "true", True),
        ("evictd.io/enable", "false", True),
        ("evictd.io/priority", "low", False),
        ("evictd.io/responders", "drain", False),
        ("evictd.io/responders", "acme.io/drain, flush", False),
    ],
)
def test_invalid_annotation_is_reported_and_opts_nothing_in(
    name: str, value: str, protected: bool
) -> None:
    pod = configure({name: value}).pod
    (problem,) = pod.label_problems
    assert (pod.labelled, pod.protected) == (False, protected)
    assert problem.startswith(f"annotation {name}")

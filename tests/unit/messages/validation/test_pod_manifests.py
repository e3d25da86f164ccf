"""Hand-written pods in the form of a Kubernetes Pod."""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.unit.messages.validation.documents import read

from evictd.core import structs
from evictd.core.workloads.kubernetes_pods import convert_pod
from evictd.core.workloads.pods import effective_request, is_critical
from evictd.messages.validation.decoding import Decoded, decode
from evictd_schemas import DeclaredResponder, Observation, Pod
from evictd_schemas.pod_manifest import PodObject

DUMP = Path(__file__).parents[3] / "fixtures/kubelet_dumps/pods.json"
SPEC = {
    "priority": 100,
    "terminationGracePeriodSeconds": 7,
    "evictionResponders": [{"name": "acme.io/drain", "priority": 5, "startDeadlineSeconds": 3}],
    "nodeSelector": {"protected": "true"},
    "containers": [
        {"name": "app", "resources": {"requests": {"memory": "1Gi", "cpu": "250m"}}},
        {"name": "log", "resources": {"requests": {"memory": 1024}, "limits": None}},
    ],
}


def read_manifest(**fields: Any) -> Decoded:
    return read(Observation, {"signals": {}, "pods": [{"metadata": {"name": "web"}} | fields]})


def read_pod(**fields: Any) -> Pod:
    """Return the pod as the workers read it from the evaluator's complete form."""
    decoded = read_manifest(**fields)
    assert (decoded.problems, decoded.unknown_fields) == ((), ())
    return decode(Observation, msgspec.json.encode(decoded.message), "a").message.pods[0]


def test_spec_applies_to_a_running_pod() -> None:
    pod = read_pod(spec=SPEC)
    assert (pod.namespace, pod.name, pod.phase, pod.ready) == ("default", "web", "Running", True)
    assert (pod.priority, pod.termination_grace_period_seconds) == (100, 7)
    assert effective_request(pod, "memory") == 2**30 + 1024
    assert effective_request(pod, "cpu") == 0.25
    assert pod.eviction_responders == (
        DeclaredResponder(name="acme.io/drain", priority=5, start_deadline_seconds=3),
    )


@pytest.mark.parametrize("manifest", json.loads(DUMP.read_text())["items"])
def test_real_pod_is_read_as_by_the_kubernetes_runtime(manifest: dict[str, Any]) -> None:
    expected = convert_pod(msgspec.convert(manifest, PodObject))
    assert read_pod(**manifest) == structs.replace(expected, runtime="", runtime_id="")
    assert read_manifest(**manifest).unknown_fields == ()


def test_explicit_fields_win() -> None:
    pod = read_pod(spec=SPEC, name="api", priority=0, evictionResponders=[], requests={"memory": 5})
    assert (pod.name, pod.priority, pod.eviction_responders) == ("api", 0, ())
    assert effective_request(pod, "memory") == 5
    assert read_pod(spec=SPEC, priority=None).priority == 100
    assert not is_critical(read_pod(spec={"priority": 2_000_000_000}, critical=False))
    metadata = {"name": "web", "labels": {"evictd.protect": "true", "app": "web"}}
    pod = read_pod(metadata=metadata, protected=False)
    assert (pod.protected, pod.labels["app"]) == (False, "web")


@pytest.mark.parametrize(
    ("fields", "path", "reason"),
    [
        ({"spec": {"priority": "high"}}, ".spec.priority", "Expected `int`"),
        ({"spec": {"evictionResponder": []}}, ".spec.evictionResponder", "misspelled"),
        ({"status": {"evictionResponders": []}}, ".status.evictionResponders", "misplaced"),
        ({"spec": {"critical": True}}, ".spec.critical", "misplaced"),
        ({"spec": {"overhead": {"memory": "1GB"}}}, ".spec.overhead[...]", "such as 400Mi"),
        ({"spec": {"containers": {}}}, ".spec.containers", "Expected `array`"),
        ({"spec": {"volumes": [{"emptyDir": {"sizeLimit": "x"}}]}}, "", "sizeLimit"),
        ({"metadata": {}}, "", "`name`"),
    ],
)
def test_error_names_the_written_path(fields: dict[str, Any], path: str, reason: str) -> None:
    (problem,) = read_manifest(**fields).problems
    assert (problem.field, reason in problem.reason) == (f"$.pods[0]{path}", True)


@pytest.mark.parametrize(
    ("spec", "remedy"),
    [
        ({"priorty": 1}, "did you mean priority?"),
        ({"containers": [{"requests": {}}]}, "did you mean resources.requests?"),
        ({"priorityClassName": "gold"}, "set priority"),
        ({"stats": {}}, "beside the pod's spec"),
    ],
)
def test_mistake_in_the_spec_is_reported(spec: dict[str, Any], remedy: str) -> None:
    decoded = read_manifest(spec=spec)
    (text,) = (*(item.notice for item in decoded.unknown_fields), *decoded.notes)
    assert remedy in text


def test_too_many_pods_are_rejected_before_they_are_read() -> None:
    (problem,) = read(Observation, {"signals": {}, "pods": [{"spec": {}}] * 10_001}).problems
    assert (problem.field, problem.reason) == ("pods", "10001 entries exceed the limit of 10000")

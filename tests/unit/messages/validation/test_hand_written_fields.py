"""Unknown fields, protection hints and other formats in hand-written messages."""

from typing import Any

import msgspec
import pytest
from tests.unit.messages.validation.documents import NOW, read, report, with_pod

from evictd.core.workloads.pods import is_critical
from evictd.framework.decode_cache import ObservationDecoder
from evictd.messages.validation.decoding import decode
from evictd.messages.validation.topic_advice import explain_unknown_topic
from evictd_schemas import EvictionRequest, Observation, Pod, Registration, Report, topics

UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
MARKS = {"evictd.protect": "true", "evictd.priority": "high"}
METADATA = {
    "name": "web",
    "resourceVersion": "81",
    "generateName": "web-",
    "finalizers": ["acme.io/keep"],
    "managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": {}}}],
    "ownerReferences": [{"kind": "Job", "controller": True, "blockOwnerDeletion": True}],
}


def read_pod(**fields: Any) -> Pod:
    decoded = read(Observation, with_pod(**fields))
    assert decoded.problems == ()
    return decoded.message.pods[0]


def encode_observation(**fields: Any) -> bytes:
    pod = Pod(namespace="shop", name="web", uid=UID, labels=MARKS)
    return msgspec.json.encode(Observation(node="a", time=NOW, signals={}, pods=(pod,), **fields))


@pytest.mark.parametrize(
    ("message_type", "document", "remedy"),
    [
        (Report, report(state="Completed"), "set completionTime"),
        (Report, report(status="done"), "set completionTime"),
        (Report, report(done=True), "set completionTime"),
        (EvictionRequest, {"spec": {"cancel": True}}, "spec.intent to Withdrawn"),
        (EvictionRequest, {"withdrawn": True}, "spec.intent to Withdrawn"),
        (EvictionRequest, {"spec": {"force": True}}, "spec.type to Hard"),
        (EvictionRequest, {"deleteOptions": {"gracePeriodSeconds": 3}}, "spec.gracePeriodSeconds"),
        (EvictionRequest, {"spec": {"colour": 1}}, "the fields here are target, requester"),
        (Registration, {"status": "ready", "timeout": 1}, "startDeadlineSeconds"),
        (Observation, with_pod(memoryUsage="2Gi"), "stats.memory.workingSetBytes"),
        (Observation, with_pod(stats={"memoryUsage": 1}), "stats.memory.workingSetBytes"),
        (Observation, with_pod(priorityClassName="gold"), "set priority"),
        (Observation, with_pod(labels={"evictd.protected": "true"}), "the field protected"),
        (Observation, with_pod(labels={"evictd.enable": "false"}), "the field protected"),
        (Observation, with_pod(annotations={"evictd.io/protect": "1"}), "the field protected"),
        (Observation, with_pod(labels={"evictd.priority": "top"}), "low, normal, high"),
        (Observation, with_pod(labels={"evictd.priority": "9" * 30}), "low, normal, high"),
    ],
)
def test_unknown_field_or_hint_gets_its_remedy(
    message_type: type, document: Any, remedy: str
) -> None:
    decoded = read(message_type, document)
    assert decoded.problems == ()
    (text,) = (*(item.advice for item in decoded.unknown_fields), *decoded.notes)
    assert remedy in text


@pytest.mark.parametrize(
    ("message_type", "document"),
    [
        (EvictionRequest, {"metadata": METADATA, "spec": {}, "status": {"conditions": []}}),
        (Report, report(name="acme.io/drain", startTime="2026-01-01T00:00:00Z")),
        (
            Observation,
            with_pod(
                apiVersion="v1",
                kind="Pod",
                metadata=METADATA,
                spec={"nodeName": "a", "priorityClassName": "gold", "priority": 7},
                status={"podIP": "10.0.0.1"},
                containers=[{"name": "web", "image": "nginx", "ports": [], "env": []}],
                volumes=[{"name": "data", "emptyDir": {}}],
                tolerations=[{"key": "a", "tolerationSeconds": 300}],
                stats={"podRef": {}, "cpu": {}, "memory": {"workingSetBytes": 1, "pageFaults": 1}},
            ),
        ),
    ],
)
def test_kubernetes_fields_are_not_reported(message_type: type, document: Any) -> None:
    decoded = read(message_type, document)
    assert (decoded.problems, decoded.unknown_fields) == ((), ())


@pytest.mark.parametrize("name", ["system-node-critical", "system-cluster-critical"])
def test_system_priority_class_makes_a_pod_critical(name: str) -> None:
    assert is_critical(read_pod(priorityClassName=name, labels={"evictd.priority": "low"}))
    assert is_critical(read_pod(spec={"priorityClassName": name}))
    assert not is_critical(read_pod(priorityClassName=name, critical=False))
    assert not is_critical(read_pod(priorityClassName=name, priority=5))


def test_labels_set_protection_and_priority() -> None:
    for pod in (read_pod(labels=MARKS), read_pod(metadata={"labels": MARKS})):
        assert (pod.protected, pod.priority) == (True, 1000)
    assert read_pod(labels={"evictd.protect": "ture"}).protected
    assert not read_pod(labels={"evictd.protect": "false"}).protected


def test_explicit_fields_override_labels_also_in_the_republished_form() -> None:
    first = read(Observation, with_pod(labels=MARKS, protected=False, priority=0)).message
    (pod,) = decode(Observation, msgspec.json.encode(first), "demo-7").message.pods
    assert (pod.protected, pod.priority) == (False, 0)


@pytest.mark.parametrize("collector", [{"boot_id": "b"}, {"interval_seconds": 1.5}])
def test_labels_count_only_without_a_collector(collector: dict[str, Any]) -> None:
    decoder = ObservationDecoder()
    for fields in ({}, {}, collector, collector, {}, collector):
        (pod,) = decoder.decode(encode_observation(**fields), "a", NOW).message.pods
        assert (pod.protected, pod.priority) == ((False, None) if fields else (True, 1000))


@pytest.mark.parametrize(
    ("payload", "remedy"),
    [
        (b"spec:\n  intent: Eviction\n", "is YAML; send JSON"),
        (b"# a request\r\n---\r\nspec: {}", "is YAML; send JSON"),
        (b'"spec":\n  "intent": Eviction', "is YAML; send JSON"),
        (b"examples/messages/request.json", "mosquitto_pub -f"),
        (b"{spec:{intent:Eviction}}", "double quotes"),
        (b"{'spec': {}}", "double quotes"),
        (b"// a request\n{}", "no comments"),
        (b'{"spec": {', "truncated"),
    ],
)
def test_other_format_is_named(payload: bytes, remedy: str) -> None:
    (problem,) = decode(EvictionRequest, payload, "a").problems
    assert remedy in problem.reason


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("conditions", topics.OBSERVATION),
        ("memory-pressure", topics.OBSERVATION),
        ("observations", topics.OBSERVATION),
        ("evict/shop/web", topics.REQUEST),
        ("evictions/web", topics.REQUEST),
        ("evictions/shop/pod-1-web/responders/drain", topics.REPORT),
        ("pods/web/eviction", topics.REQUEST),
        ("api/v1/namespaces/shop/pods/web/eviction", topics.REQUEST),
        ("pods/web/status", topics.OBSERVATION),
        ("evictionrequests/web/status", topics.REQUEST),
        ("hold", topics.OPERATOR_COMMAND),
    ],
)
def test_unknown_topic_suggests_the_intended_one(path: str, kind: topics.Topic[Any]) -> None:
    advice = explain_unknown_topic(f"{topics.ROOT}/demo-7/{path}")
    assert f"did you mean {topics.ROOT}/{{node}}/{kind.path}" in advice


@pytest.mark.parametrize(
    ("message_type", "document", "remedy"),
    [
        (Report, {"name": "acme.io/drain"}, "metadata.uid of the Eviction"),
        (Report, report(completionTime="2030-01-01T10:00:00"), "such as 2030-01-31T12:00:00Z"),
        (Report, report(heartbeatTime=1_900_000_000), "such as 2030-01-31T12:00:00Z"),
        (Observation, {"signals": {}, "pods": {"kind": "List", "items": []}}, "`items`"),
        (Observation, {"signals": {}, "pods": {"name": "web"}}, "in [ ]"),
        (Observation, {"pods": []}, "memory.available"),
        (Registration, {}, "use one of"),
    ],
)
def test_refusal_says_what_to_write(message_type: type, document: Any, remedy: str) -> None:
    (problem,) = read(message_type, document).problems
    assert remedy in problem.reason


@pytest.mark.parametrize(
    ("fields", "replaced"),
    [
        ({"spec": {"containers": [{"name": "b"}]}, "containers": [{"name": "a"}]}, ["containers"]),
        ({"spec": {"priority": 5}, "priority": 7}, ["priority"]),
        ({"spec": {"priority": 5}, "priority": 5}, []),
        ({"spec": {}, "priority": 5, "phase": "Pending"}, []),
        ({"metadata": {"labels": {"a": "1"}}, "labels": {"b": "2"}}, []),
    ],
)
def test_field_that_replaces_one_in_the_manifest_is_reported(
    fields: dict[str, Any], replaced: list[str]
) -> None:
    decoded = read(Observation, with_pod(**fields))
    assert decoded.problems == ()
    assert [note.split()[1] for note in decoded.notes] == replaced

"""The shipped schemas describe every message, accept the examples, and agree with evictd."""

import json
import re
from copy import deepcopy
from datetime import UTC, datetime

import jsonschema
import msgspec
import pytest
from tests.unit.schemas.shipped import (
    HAND_WRITTEN,
    SCHEMAS,
    list_asyncapi_errors,
    list_errors,
    list_schema_errors,
    load_asyncapi,
    load_schema,
)

from evictd.core.workloads.pods import pod_reference
from evictd.messages.events import emit
from evictd.messages.validation.decoding import decode
from evictd.rules.host.warnings.forecast.disk_outcomes import UNATTRIBUTED
from evictd_schemas import Event, Eviction, Observation, PodReference, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import DEFINITIONS, UnknownEvent
from evictd_schemas.events.evictions import Evicted, EvictionFailed
from evictd_schemas.events.warnings import DiskFilling
from evictd_schemas.values.decision import Boundary, Outcome
from evictd_schemas.values.eviction import ConditionReason, ResponderState
from evictd_schemas.values.pressure import NodeConditionReason
from lab.paths import ROOT

UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
NOW = datetime(2026, 11, 30, 8, tzinfo=UTC)
OBSERVATION_TOPIC = topics.OBSERVATION.at("edge-7")
REQUEST_TOPIC = "evictd/v1/edge-7/evictionrequests/acme.io/mover/shop/move-web"
EVICTED_TOPIC = "evictd/v1/edge-7/events/controller/Evicted"
SPEC = {
    "target": {"pod": {"name": "web", "uid": UID}},
    "requester": "acme.io/mover",
    "intent": "Eviction",
}
SIGNALS = {"memory.available": {"available": "400Mi", "capacity": "4Gi"}}
MESSAGE_FILES = sorted((ROOT / "examples/messages").glob("*.json"))
EXAMPLES = [
    (group, example)
    for file in sorted((SCHEMAS / "examples").glob("*.json"))
    for group, examples in json.loads(file.read_text()).items()
    for example in examples
    if "payload" in example
]
DELETED = object()


def select_examples(*groups):
    return [
        pytest.param(example, id=f"{example['topic'].split('/')[3]}: {example['about']}")
        for group, example in EXAMPLES
        if group in groups
    ]


def replace_at(document, path, value):
    """Return a copy of a document in which the value at a path of keys is replaced or deleted."""
    copy = parent = deepcopy(document)
    for key in path[:-1]:
        parent = parent[key]
    if value is DELETED:
        del parent[path[-1]]
    else:
        parent[path[-1]] = value
    return copy


def list_mistakes(document, value=None, path=()):
    """Yield copies of a document, each with one value removed, retyped or given a further key."""
    value = value if path else document
    if path:
        for wrong in (DELETED, None, True, 7, [], {}):
            yield replace_at(document, path, wrong)
    if isinstance(value, dict):
        yield replace_at(document, (*path, "colour"), 7)
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield from list_mistakes(document, value[key], (*path, key))


def is_refused_by_decoder(message_type, document):
    decoded = decode(message_type, json.dumps(document).encode(), "edge-7", NOW)
    return bool(decoded.problems or decoded.unknown_fields)


def build_event(data):
    effect = emit(
        data, node="edge-7", worker=topics.Role.CONTROLLER, time=NOW, about=UID, transition="1"
    )
    return json.loads(msgspec.json.encode(effect.event))


EVICTED = build_event(Evicted(pod=PodReference(namespace="shop", name="web", uid=UID)))


@pytest.mark.parametrize("file", sorted((SCHEMAS / "json").iterdir()), ids=lambda file: file.name)
def test_file_is_a_valid_schema(file):
    jsonschema.Draft202012Validator.check_schema(json.loads(file.read_text()))


@pytest.mark.parametrize("example", select_examples("takes"))
def test_example_is_valid_as_written_and_as_evictd_encodes_it(example):
    message = msgspec.convert(example["payload"], topics.parse(example["topic"]).kind.message)

    assert list_errors(example["topic"], example["payload"]) == []
    assert list_errors(example["topic"], json.loads(msgspec.json.encode(message))) == []


@pytest.mark.parametrize("example", select_examples("shorthand"))
def test_shorthand_matches_only_the_hand_written_schema(example):
    assert list_errors(example["topic"], example["payload"], HAND_WRITTEN) == []
    assert list_schema_errors("Observation", example["payload"])


@pytest.mark.parametrize("example", select_examples("refuses"))
def test_invalid_example_is_refused(example):
    name = topics.parse(example["topic"]).kind.message.__name__

    assert list_schema_errors(name, example["payload"])
    assert list_asyncapi_errors(example["topic"], example["payload"])


@pytest.mark.parametrize("file", MESSAGE_FILES, ids=lambda file: file.stem)
def test_message_of_the_walkthrough_is_valid(file):
    document = json.loads(file.read_text())
    if "spec" in document:
        assert list_errors(REQUEST_TOPIC, document) == []
    else:
        assert list_errors(OBSERVATION_TOPIC, document, HAND_WRITTEN) == []


def test_observations_in_the_manual_are_valid():
    pages = (ROOT / "README.md", ROOT / "docs/reference/mqtt-protocol.md")
    text = "".join(page.read_text() for page in pages)
    blocks = re.findall(r'```json\n(\{"signals".*?)```', text, re.DOTALL)

    assert len(blocks) >= 2
    for block in blocks:
        assert list_errors(OBSERVATION_TOPIC, json.loads(block), HAND_WRITTEN) == []


@pytest.mark.parametrize(
    ("path", "value"),
    [
        (("pod",), 42),
        (("pod",), None),
        (("pod",), "shop/web"),
        (("pod",), DELETED),
        (("pod", "uid"), DELETED),
        (("requesters",), "acme.io/mover"),
        (("restore",), "perhaps"),
        (("reason",), "Restored"),
        (("reason",), DELETED),
        ((), {}),
    ],
)
def test_wrong_event_data_is_refused(path, value):
    wrong = replace_at(EVICTED, ("data", *path), value)

    assert list_errors(EVICTED_TOPIC, EVICTED) == []
    assert list_schema_errors("Event", wrong)
    assert list_asyncapi_errors(EVICTED_TOPIC, wrong)


def test_every_reason_has_its_data_in_both_documents():
    for definitions in (load_schema("Event")["$defs"], load_asyncapi()["components"]["schemas"]):
        choices = definitions["Event"]["properties"]["data"]["oneOf"]
        names = [choice["$ref"].rpartition("/")[2] for choice in choices]
        reasons = [definitions[name]["properties"]["reason"]["const"] for name in names]
        assert sorted(reasons) == sorted(DEFINITIONS)


def test_failure_of_a_request_lacks_the_fields_of_an_eviction():
    event = build_event(EvictionFailed(requester="acme.io/mover", cause=ConditionReason.EXPIRED))

    assert "eviction" not in event["data"]
    assert list_errors(EVICTED_TOPIC, event) == []


def test_growth_that_no_workload_explains_is_valid():
    event = build_event(
        DiskFilling(pod=pod_reference(UNATTRIBUTED), boundary=Boundary.FULL, outcome=Outcome.NONE)
    )

    assert list_errors(EVICTED_TOPIC, event) == []


def test_values_of_a_later_release_still_decode():
    chain = [{"name": "acme.io/drain", "state": "Paused"}]
    payload = json.dumps({"status": {"targetResponders": chain}}).encode()
    decoded = decode(Eviction, payload, "edge-7")
    assert decoded.problems == ()
    assert decoded.message.status.target_responders[0].state == "Paused"

    later = msgspec.convert(replace_at(EVICTED, ("data", "reason"), "Teleported"), Event)
    assert read_data(later) == UnknownEvent(reason="Teleported")

    later = msgspec.convert(replace_at(EVICTED, ("data", "restore"), "elsewhere"), Event)
    assert read_data(later).pod.name == "web"


def test_states_and_reasons_list_their_values():
    definitions = load_schema("Eviction")["$defs"]
    assert definitions["ResponderState"]["enum"] == list(ResponderState)

    for status in (
        {"targetResponders": [{"name": "acme.io/drain", "state": "Paused"}]},
        {"conditions": [{"type": "Gone", "status": "True"}]},
        {"conditions": [{"type": "Failed", "status": "Yes"}]},
        {"conditions": [{"type": "Failed", "status": "True", "reason": "Boredom"}]},
    ):
        assert len(list_schema_errors("Eviction", {"status": status})) == 1, status


def test_reasons_of_node_conditions_include_those_that_are_events():
    events = {reason for reason in DEFINITIONS if reason.startswith(("NodeHas", "Observation"))}
    assert events <= set(NodeConditionReason)


@pytest.mark.parametrize(
    "changes",
    [
        {"target": {}},
        {"target": {"pod": None}},
        {"target": {"pod": {"name": "web"}}},
        {"target": {"pod": {"name": "web", "uid": "web"}}},
        {"requester": "mover"},
        {"intent": ""},
        {"intent": "Perhaps"},
        {"type": "Firm"},
        {"type": "SoftWithDeadline"},
        {"type": "SoftWithDeadline", "deadlineSeconds": None},
        {"dry_run": True},
    ],
    ids=str,
)
def test_invalid_request_is_refused(changes):
    assert list_errors(REQUEST_TOPIC, {"spec": SPEC}) == []
    assert list_schema_errors("EvictionRequest", {"spec": SPEC | changes})
    assert list_asyncapi_errors(REQUEST_TOPIC, {"spec": SPEC | changes})


@pytest.mark.parametrize(
    ("name", "document"),
    [
        *(("EvictionRequest", {"spec": replace_at(SPEC, (key,), DELETED)}) for key in SPEC),
        ("EvictionRequest", {}),
        ("EvictionRequest", {"spec": SPEC, "apiVersion": "v1"}),
        ("OperatorCommand", {"verb": "Forget"}),
        ("OperatorCommand", {"verb": "Hold", "target": "web"}),
        ("OperatorCommand", {"verb": "Pause"}),
        ("Registration", {"status": "up"}),
        ("Report", {"evictionUid": UID, "point_of_no_return": True}),
        (HAND_WRITTEN, {"signals": {"memory.available": {"available": "400MB", "capacity": 1}}}),
        (HAND_WRITTEN, {"signals": SIGNALS, "intervalSeconds": "10"}),
        (HAND_WRITTEN, {"signals": SIGNALS, "dryRun": True}),
    ],
    ids=str,
)
def test_invalid_input_is_refused(name, document):
    assert list_schema_errors(name, document)


def test_fields_of_kubernetes_objects_are_allowed():
    request = {"metadata": {"resourceVersion": "7"}, "spec": SPEC, "status": {}}
    statistics = {"podRef": {}, "cpu": {}, "memory": {"pageFaults": 3, "workingSetBytes": "1Mi"}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "stats": statistics}
    observation = {"signals": SIGNALS, "pods": [pod]}

    assert list_errors(REQUEST_TOPIC, request) == []
    assert not is_refused_by_decoder(Observation, observation)
    assert list_errors(OBSERVATION_TOPIC, observation, HAND_WRITTEN) == []


@pytest.mark.parametrize("name", ["a\tb", "a\x07b", "a\x00b", "a\x7fb", "a/b", "$a", "a b", ""])
def test_invalid_topic_level_is_refused(name):
    assert topics.segment_problem(name) is not None
    assert list_schema_errors("Observation", {"node": name, "time": NOW.isoformat(), "signals": {}})


@pytest.mark.parametrize(
    "name", ["ranking", "disk-pressure", "separate-imagefs-low", "pid-pressure"]
)
def test_schema_and_decoder_agree_on_mistakes_in_an_observation(name):
    document = json.loads((ROOT / f"examples/messages/{name}.json").read_text())
    verdicts = [
        (is_refused_by_decoder(Observation, wrong), list_schema_errors(HAND_WRITTEN, wrong), wrong)
        for wrong in list_mistakes(document)
    ]

    assert {is_refused for is_refused, _, _ in verdicts} == {True, False}
    assert [verdict for verdict in verdicts if verdict[0] != bool(verdict[1])] == []


@pytest.mark.parametrize("kind", ["evictionrequest", "report", "registration", "operatorcommand"])
def test_schema_refuses_every_mistake_that_the_decoder_finds(kind):
    for example in json.loads((SCHEMAS / f"examples/{kind}.json").read_text())["takes"]:
        message_type = topics.parse(example["topic"]).kind.message
        mistakes = list_mistakes(example["payload"])
        refused = [wrong for wrong in mistakes if is_refused_by_decoder(message_type, wrong)]

        assert refused
        name = message_type.__name__
        assert [wrong for wrong in refused if not list_schema_errors(name, wrong)] == []


def test_every_type_and_property_has_a_description():
    schemas = load_asyncapi()["components"]["schemas"]
    # A field without a docstring gets that of its type, which says too little for these types.
    generic = {None, *(schemas[name]["description"] for name in ("PodReference", "Moment"))}

    assert [name for name, schema in schemas.items() if not schema.get("description")] == []
    assert [
        f"{name}.{key}"
        for name, schema in schemas.items()
        for key, field in schema.get("properties", {}).items()
        if field.get("description") in generic
    ] == [], "give these fields a docstring"


def test_descriptions_use_the_words_of_json():
    text = json.dumps(load_asyncapi())

    assert "`waitSeconds`" in text
    assert re.findall(r"`[a-z]+_[a-z_]+`|\bor None\b", text) == []

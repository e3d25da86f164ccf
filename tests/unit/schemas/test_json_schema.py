"""The JSON Schemas state required fields and enum values, which the Structs do not enforce."""

import re
from typing import Any

import jsonschema
import pytest

from evictd_schemas import (
    EvictionRequest,
    Observation,
    OperatorCommand,
    Order,
    OrderStatus,
    Registration,
    WorkerStatus,
    export,
    topics,
)
from evictd_schemas.values.eviction import Intent, RequestType
from evictd_schemas.values.orders import CommandVerb, OrderKind, OrderState
from evictd_schemas.values.worker_status import PresenceStatus

UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
REQUEST: dict[str, Any] = {
    "spec": {
        "target": {"pod": {"name": "web", "uid": UID}},
        "requester": "acme.io/mover",
        "intent": "Eviction",
    }
}


def schema_error(message: type, payload: dict[str, Any]) -> str | None:
    """Return the first JSON Schema error of a payload, or None if it is valid."""
    validator = jsonschema.Draft202012Validator(export.json_schema(message))
    error = next(validator.iter_errors(payload), None)
    return None if error is None else str(error.message)


def without(path: str) -> dict[str, Any]:
    """Return the sample request without the field at `path`."""
    *parents, last = path.split(".")

    def remove(document: dict[str, Any], levels: list[str]) -> dict[str, Any]:
        if not levels:
            return {key: value for key, value in document.items() if key != last}
        return document | {levels[0]: remove(document[levels[0]], levels[1:])}

    return remove(REQUEST, parents)


@pytest.mark.parametrize(
    "path",
    [
        "spec",
        "spec.target",
        "spec.requester",
        "spec.intent",
        "spec.target.pod",
        "spec.target.pod.name",
        "spec.target.pod.uid",
    ],
)
def test_request_requires_target_requester_and_intent(path: str) -> None:
    assert schema_error(EvictionRequest, REQUEST) is None
    assert schema_error(EvictionRequest, without(path)) is not None


@pytest.mark.parametrize("name", ["a\tb", "a\x07b", "a\x00b", "a\x7fb", "a/b", "$a", "a b", ""])
def test_schema_rejects_invalid_topic_levels(name: str) -> None:
    assert topics.segment_problem(name) is not None
    observation = {"node": name, "time": "2026-11-30T08:00:00Z", "signals": {}}
    assert schema_error(Observation, observation) is not None


@pytest.mark.parametrize(
    ("message", "payload", "values"),
    [
        (EvictionRequest, lambda value: {"spec": REQUEST["spec"] | {"intent": value}}, Intent),
        (EvictionRequest, lambda value: {"spec": REQUEST["spec"] | {"type": value}}, RequestType),
        (Registration, lambda value: {"status": value}, PresenceStatus),
        (WorkerStatus, lambda value: {"worker": "collector", "status": value}, PresenceStatus),
        (Order, lambda value: {"uid": UID, "kind": value}, OrderKind),
        (OrderStatus, lambda value: {"orderUid": UID, "state": value}, OrderState),
        (OperatorCommand, lambda value: {"verb": value}, CommandVerb),
    ],
    ids=lambda item: item.__name__ if isinstance(item, type) else "",
)
def test_schema_enums_match_validation_enums(message: type, payload: Any, values: Any) -> None:
    assert [schema_error(message, payload(value)) for value in values] == [None for _ in values]
    assert "is not one of" in str(schema_error(message, payload("Perhaps")))


def test_descriptions_use_json_field_names() -> None:
    texts = "".join(text for _, text in export.documents())
    assert "`lastResortTime`" in texts
    assert re.findall(r"`[a-z]+_[a-z_]+`", texts) == []

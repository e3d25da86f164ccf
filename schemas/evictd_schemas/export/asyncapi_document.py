"""Build the AsyncAPI 3.0 document, which has every topic with its message and MQTT bindings."""

from collections.abc import Iterator
from copy import deepcopy
from typing import Any

from evictd_schemas.export.definitions import REFERENCE_PREFIX, Schema, walk
from evictd_schemas.export.inputs import HAND_WRITTEN_OBSERVATION
from evictd_schemas.observation import Observation
from evictd_schemas.topics import PAYLOAD_BYTES_MAX, ROOT, TOPICS, Role, Topic

VERSION = "1.0.0"
"""The protocol version. Its major number is the `v1` in topic names."""
ASYNCAPI = "3.0.0"
MQTT_BINDING = "0.2.0"
SCHEMA_PREFIX = "#/components/schemas/"


def asyncapi(definitions: dict[str, Schema]) -> dict[str, Any]:
    """Return the document, given the definitions of all messages."""
    messages = tuple(dict.fromkeys(topic.message for topic in TOPICS))
    schemas = deepcopy(definitions)
    for part in walk(schemas):
        if "$ref" in part:
            part["$ref"] = part["$ref"].replace(REFERENCE_PREFIX, SCHEMA_PREFIX)

    return {
        "asyncapi": ASYNCAPI,
        "info": {
            "title": "evictd",
            "version": VERSION,
            "description": "The MQTT topics and messages of evictd.",
        },
        "defaultContentType": "application/json",
        "servers": {
            "local": {
                "host": "127.0.0.1:18830",
                "protocol": "mqtt",
                "protocolVersion": "5.0",
                "bindings": {"mqtt": {"cleanSession": True, "bindingVersion": MQTT_BINDING}},
            }
        },
        "channels": {_channel_name(topic): _channel(topic) for topic in TOPICS},
        "operations": dict(_operations()),
        "components": {
            "messages": {message.__name__: _message(message) for message in messages},
            "schemas": schemas,
        },
    }


def _channel_name(topic: Topic[Any]) -> str:
    first, *rest = (word for word in topic.path.split("/") if not word.startswith("{"))
    return first + "".join(word.capitalize() for word in rest)


def _describe_role(role: Role | None) -> str:
    if role is None:
        return "no worker"
    return "operator" if role is Role.PERSON else role.value


def _channel(topic: Topic[Any]) -> dict[str, Any]:
    parameters = ["node", *(level[1:-1] for level in topic.levels if level.startswith("{"))]
    name = topic.message.__name__
    return {
        "address": f"{ROOT}/{{node}}/{topic.path}",
        "messages": {name: {"$ref": f"#/components/messages/{name}"}},
        "parameters": {
            parameter: {"description": _PARAMETERS[parameter]} for parameter in parameters
        },
        "description": (
            f"Published by: {_describe_role(topic.writer)}. Invalid messages are reported by: "
            f"{_describe_role(topic.validator)}."
        ),
    }


_PARAMETERS = {
    "node": "The name of the node in evictd.",
    "domain": "The domain of a domain-prefixed name, the part before its slash.",
    "key": "The part of a domain-prefixed name after its slash.",
    "namespace": "The namespace of the workload or object.",
    "name": "The name of the workload or object.",
    "worker": "collector, evaluator, evictor, controller, responder, gateway, or all.",
    "reason": "The event's reason, such as Evicted.",
}


def _operations() -> Iterator[tuple[str, dict[str, Any]]]:
    for topic in TOPICS:
        name = _channel_name(topic)
        title = name[0].upper() + name[1:]
        binding = {"qos": 1, "retain": topic.retained, "bindingVersion": MQTT_BINDING}
        for action in ("send", "receive"):
            yield (
                f"{action}{title}",
                {
                    "action": action,
                    "channel": {"$ref": f"#/channels/{name}"},
                    "bindings": {"mqtt": binding if action == "send" else _receive_binding()},
                },
            )


def _receive_binding() -> dict[str, Any]:
    return {"qos": 1, "bindingVersion": MQTT_BINDING}


def _message(message: type) -> dict[str, Any]:
    payload: Schema = {"$ref": SCHEMA_PREFIX + message.__name__}
    if message is Observation:
        # The forms overlap, and a payload may match only one of a channel's messages.
        payload = {"anyOf": [payload, {"$ref": SCHEMA_PREFIX + HAND_WRITTEN_OBSERVATION}]}
    return {
        "name": message.__name__,
        "contentType": "application/json",
        "payload": payload,
        "description": f"One UTF-8 JSON object of at most {PAYLOAD_BYTES_MAX} bytes.",
    }

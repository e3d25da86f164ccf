"""Publish the example messages of the dashboard's "Try it" panel.

This needs no write access, so the caller chooses only among fixed messages for one demo node. They
repeat the files in `examples/messages`, which are not installed with the package.
"""

import shlex
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from http import HTTPStatus

import msgspec

from evictd.client import Cache
from evictd.core.demo_node_detection import TRY_IT_NODE
from evictd.core.protocol.constants import Intent
from evictd.core.protocol.responders import active_responder
from evictd.gateway.models import Input, Output
from evictd.gateway.routing import ApiError, Call, Route
from evictd_schemas import topics

REQUESTER = "example.com/admin"
WEB_UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
RESPONDER_PRIORITIES = {"example.com/drain": 20_000, "example.com/backup": 10_000}
OBSERVATION_TOPIC = topics.OBSERVATION.at(TRY_IT_NODE)
REQUEST_TOPIC = topics.REQUEST.at(
    TRY_IT_NODE, **topics.levels(REQUESTER), namespace="shop", name="maintenance"
)


class Example(StrEnum):
    """An example message. `heartbeat` and `complete` are reports of the active responder."""

    MEMORY_PRESSURE = "memory-pressure"
    MEMORY_RECOVERED = "memory-recovered"
    WORKLOAD_WITH_RESPONDERS = "workload-with-responders"
    REQUEST = "request"
    REQUEST_WITHDRAWN = "request-withdrawn"
    HEARTBEAT = "heartbeat"
    COMPLETE = "complete"
    REMOVE = "remove"


class NewExample(Input, frozen=True, kw_only=True):
    """The example to publish. `remove` deletes the demo node."""

    example: Example


class PublishedExample(Output, frozen=True, kw_only=True):
    """The demo node, and a POSIX shell command that publishes the same messages."""

    node: str
    command: str


@dataclass(frozen=True)
class Message:
    """An MQTT message. An empty retained payload clears the topic."""

    topic: str
    payload: bytes = b""
    retain: bool = False

    def format_command(self) -> str:
        flags = ["-r"] if self.retain else []
        body = ["-m", self.payload.decode()] if self.payload else ["-n"]
        return shlex.join(["mosquitto_pub", "-t", self.topic, *flags, *body])


async def publish_example(call: Call) -> PublishedExample:
    """Publish an example message to the demo node `demo-try`."""
    state = call.state
    if not state.is_demo(TRY_IT_NODE):
        raise ApiError(
            HTTPStatus.CONFLICT,
            f"{TRY_IT_NODE} is not a demo node here; it must not be a real host's name, and needs "
            'an entry under `nodes` with `match: "demo-*"` and `demo: true`',
        )
    messages = build_messages(call.body.example, state.cache)
    for message in messages:
        state.bus.relay(message.topic, message.payload, retain=message.retain)
    command = "\n".join(message.format_command() for message in messages)
    return PublishedExample(node=TRY_IT_NODE, command=command)


def build_messages(example: Example, cache: Cache) -> list[Message]:
    """Return an example's messages. Raise `ApiError` for a report if no responder is active."""
    web = _build_pod("web", request="256Mi", usage="512Mi")
    db = _build_pod("db", request="256Mi", usage="2Gi") | {"critical": True}
    cache_pod = _build_pod("cache", request="512Mi", usage="128Mi")
    match example:
        case Example.MEMORY_PRESSURE:
            message = _build_observation("400Mi", web, db, cache_pod)
        case Example.MEMORY_RECOVERED:
            message = _build_observation("912Mi", db, cache_pod)
        case Example.WORKLOAD_WITH_RESPONDERS:
            chain = [
                {"name": name, "priority": value} for name, value in RESPONDER_PRIORITIES.items()
            ]
            message = _build_observation("2Gi", web | {"uid": WEB_UID, "evictionResponders": chain})
        case Example.REQUEST:
            message = _build_request(Intent.EVICTION)
        case Example.REQUEST_WITHDRAWN:
            message = _build_request(Intent.WITHDRAWN)
        case Example.HEARTBEAT:
            message = _build_report(cache, message="closing connections")
        case Example.COMPLETE:
            message = _build_report(cache, completionTime=datetime.now(UTC).replace(microsecond=0))
        case Example.REMOVE:
            return [Message(topic, retain=True) for topic in (REQUEST_TOPIC, OBSERVATION_TOPIC)]
    return [message]


def _build_pod(name: str, *, request: str, usage: str) -> dict[str, object]:
    return {
        "namespace": "shop",
        "name": name,
        "requests": {"memory": request},
        "stats": {"memory": {"workingSetBytes": usage}},
    }


def _build_observation(available: str, *pods: dict[str, object]) -> Message:
    signals = {"memory.available": {"available": available, "capacity": "4Gi"}}
    return Message(OBSERVATION_TOPIC, _encode(signals=signals, pods=pods))


def _build_request(intent: Intent) -> Message:
    target = {"pod": {"name": "web", "uid": WEB_UID}}
    spec = {"target": target, "requester": REQUESTER, "intent": intent}
    return Message(REQUEST_TOPIC, _encode(spec=spec), retain=True)


def _build_report(cache: Cache, **fields: object) -> Message:
    for cached in cache.objects(topics.EVICTION, TRY_IT_NODE):
        responder = active_responder(cached.message.status.target_responders)
        if responder is not None and responder.name in RESPONDER_PRIORITIES:
            topic = topics.REPORT.at(
                TRY_IT_NODE, **cached.place.names, **topics.levels(responder.name)
            )
            return Message(topic, _encode(evictionUid=cached.message.metadata.uid, **fields))
    raise ApiError(
        HTTPStatus.CONFLICT,
        "no responder is active; start the workload and request its eviction first",
        "example",
    )


def _encode(**fields: object) -> bytes:
    """Encode a JSON object on one line, with spaces at which the displayed command can wrap."""
    return msgspec.json.format(msgspec.json.encode(fields), indent=0)


ROUTES = (Route("POST", "/api/v1/demo", publish_example, PublishedExample, body=NewExample),)

"""Publish the example messages of the dashboard's "Try it" panel.

This needs no write access, so the caller chooses only among fixed messages for one demo node. They
are the files in `examples/messages`, of which an installed package has a copy.
"""

import shlex
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from http import HTTPStatus
from pathlib import Path

import msgspec

from evictd.client import Cache
from evictd.interfaces.gateway.models import Input, Output
from evictd.interfaces.gateway.routing import ApiError, Call, Route
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.views.predictions.admission import decide_admission
from evictd.messages.demo_detection import TRY_IT_NODE
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_requests.responders import active_responder
from evictd.system.concurrency import in_thread
from evictd_schemas import topics

INSTALLED_MESSAGES = Path(__file__).with_name("messages")
RESPONDERS = ("example.com/drain", "example.com/backup")
OBSERVATION_TOPIC = topics.OBSERVATION.at(TRY_IT_NODE)
REQUEST_TOPIC, SECOND_REQUEST_TOPIC = (
    topics.REQUEST.at(TRY_IT_NODE, domain="example.com", key=key, namespace="shop", name=name)
    for key, name in (("admin", "maintenance"), ("autoscaler", "scale-down"))
)
JOB_REQUEST_MIB = 256


class Example(StrEnum):
    """A step of a scenario. Most publish the file of that name."""

    MEMORY_LOW = "memory-low"
    MEMORY_PLENTIFUL = "memory-plentiful"
    MEMORY_PRESSURE = "memory-pressure"
    MEMORY_RECOVERED = "memory-recovered"
    MEMORY_SOFT_PRESSURE = "memory-soft-pressure"
    MINIMUM_RECLAIM = "minimum-reclaim"
    MINIMUM_RECLAIM_MISSED = "minimum-reclaim-missed"
    MINIMUM_RECLAIM_REACHED = "minimum-reclaim-reached"
    RANKING = "ranking"
    RECLAIM_ENOUGH = "reclaim-enough"
    RECLAIM_NOT_ENOUGH = "reclaim-not-enough"
    REQUEST = "request"
    REQUEST_WITHDRAWN = "request-withdrawn"
    SECOND_REQUEST = "second-request"
    SECOND_REQUEST_WITHDRAWN = "second-request-withdrawn"
    SEPARATE_IMAGEFS_LOW = "separate-imagefs-low"
    SEPARATE_NODEFS_LOW = "separate-nodefs-low"
    WORKLOAD = "workload"
    WORKLOAD_WITH_DEADLINE = "workload-with-deadline"
    WORKLOAD_WITH_RESPONDERS = "workload-with-responders"
    # These have no file.
    HEARTBEAT = "heartbeat"
    COMPLETE = "complete"
    DELETE_REQUEST = "delete-request"
    REMOVE = "remove"
    # These only read the node's state.
    ADMIT = "admit"
    ADMIT_WITH_REQUEST = "admit-with-request"
    LIST_EVICTIONS = "list-evictions"


class NewExample(Input, frozen=True, kw_only=True):
    """The example to publish. `remove` deletes the demo node."""

    example: Example


class PublishedExample(Output, frozen=True, kw_only=True):
    """The demo node, and a POSIX shell command with the same effect.

    `result` is the answer of a step that only reads.
    """

    node: str
    command: str
    result: str = ""


@dataclass(frozen=True)
class Message:
    """An MQTT message. An empty retained payload clears the topic."""

    topic: str
    payload: bytes = b""
    retain: bool = False

    def format_command(self) -> str:
        flags = ["-r"] if self.retain else []
        body = ["-m", self.payload.decode()] if self.payload else ["-n"]
        return shlex.join(["./pub", "-t", self.topic, *flags, *body])


async def publish_example(call: Call) -> PublishedExample:
    """Publish an example message to the demo node `demo-try`."""
    state = call.state
    if not state.is_demo(TRY_IT_NODE):
        raise ApiError(
            HTTPStatus.CONFLICT,
            f"{TRY_IT_NODE} is not a demo node here; it must not be a real host's name, and any "
            "entry under `nodes` that matches it needs `demo: true`",
        )
    match call.body.example:
        case Example.ADMIT:
            return _check_admission(state, 0)
        case Example.ADMIT_WITH_REQUEST:
            return _check_admission(state, JOB_REQUEST_MIB)
        case Example.LIST_EVICTIONS:
            return _list_evictions(state.cache)
    messages = await build_messages(call.body.example, state.cache)
    for message in messages:
        state.bus.relay(message.topic, message.payload, retain=message.retain)
    command = "\n".join(message.format_command() for message in messages)
    return PublishedExample(node=TRY_IT_NODE, command=command)


async def build_messages(example: Example, cache: Cache) -> list[Message]:
    """Return an example's messages. Raise `ApiError` for a report if no responder is active."""
    now = datetime.now(UTC)
    match example:
        case Example.HEARTBEAT:
            return [_build_report(cache, heartbeatTime=now, message="closing connections")]
        case Example.COMPLETE:
            return [_build_report(cache, completionTime=now)]
        case Example.DELETE_REQUEST:
            return [Message(REQUEST_TOPIC, retain=True)]
        case Example.REMOVE:
            retained = (REQUEST_TOPIC, SECOND_REQUEST_TOPIC, OBSERVATION_TOPIC)
            return [Message(topic, retain=True) for topic in retained]
        case Example.REQUEST | Example.REQUEST_WITHDRAWN:
            topic = REQUEST_TOPIC
        case Example.SECOND_REQUEST | Example.SECOND_REQUEST_WITHDRAWN:
            topic = SECOND_REQUEST_TOPIC
        case _:
            topic = OBSERVATION_TOPIC
    payload = await in_thread(lambda: _read_file(example))
    return [Message(topic, _format(payload), retain=topic != OBSERVATION_TOPIC)]


def _read_file(example: Example) -> bytes:
    directory = INSTALLED_MESSAGES
    if not directory.is_dir():  # evictd runs from a checkout
        directory = Path(__file__).parents[4] / "examples/messages"
    return (directory / f"{example}.json").read_bytes()


def _check_admission(state: GatewayState, request_mib: int) -> PublishedExample:
    observation = state.cache.get(topics.OBSERVATION, TRY_IT_NODE)
    pressure = state.cache.get(topics.PRESSURE, TRY_IT_NODE)
    if observation is None or pressure is None:
        raise ApiError(HTTPStatus.CONFLICT, "the node does not exist; run step 1 first", "example")
    update = PressureUpdate(pressure=pressure, observation=observation)
    admission = decide_admission(state.get_rules(TRY_IT_NODE), update, request_mib << 20, "bus")
    option = f" --memory {request_mib}Mi" if request_mib else ""
    return PublishedExample(
        node=TRY_IT_NODE,
        command=f"evictd admit --node {TRY_IT_NODE}{option}",
        result=admission.message if admission.admitted else f"not admitted: {admission.message}",
    )


def _list_evictions(cache: Cache) -> PublishedExample:
    names = [
        item.parsed_topic.names["name"] for item in cache.objects(topics.EVICTION, TRY_IT_NODE)
    ]
    topic = topics.EVICTION.everywhere(TRY_IT_NODE)
    return PublishedExample(
        node=TRY_IT_NODE,
        command=shlex.join(["./sub", "-t", topic, "-F", "%t", "-W", "1"]),
        result=f"Evictions of this scenario: {', '.join(names) or 'none'}",
    )


def _build_report(cache: Cache, **fields: object) -> Message:
    for cached in cache.objects(topics.EVICTION, TRY_IT_NODE):
        responder = active_responder(cached.message.status.target_responders)
        if responder is not None and responder.name in RESPONDERS:
            topic = topics.REPORT.at(
                TRY_IT_NODE, **cached.parsed_topic.names, **topics.levels(responder.name)
            )
            report = {"evictionUid": cached.message.metadata.uid, **fields}
            return Message(topic, _format(msgspec.json.encode(report)))
    raise ApiError(
        HTTPStatus.CONFLICT,
        "no responder is active; start the workload and request its eviction first",
        "example",
    )


def _format(payload: bytes) -> bytes:
    """Put JSON on one line, with spaces at which the displayed command can wrap."""
    return msgspec.json.format(payload, indent=0)


ROUTES = (Route("POST", "/api/v1/demo", publish_example, PublishedExample, body=NewExample),)

"""Tell hand-written messages from those of evictd's own programs, of any version.

An unknown field is a mistake in a hand-written message, but may be an addition of a later version
in a program's message. Workers number their messages with `epoch` and `rev`, which people omit.
"""

import re
from typing import Any

from evictd.core.protocol.constants import CLI_PARTICIPANT, KUBERNETES_REQUEST_PREFIX, OWN_DOMAIN
from evictd_schemas import Observation, topics
from evictd_schemas.topics import ParsedTopic, Topic

INPUT_TOPICS = (
    topics.OBSERVATION,
    topics.REQUEST,
    topics.REPORT,
    topics.REGISTRATION,
    topics.OPERATOR_COMMAND,
)
"""The topics on which other clients publish, and which a worker validates."""
OUTPUT_TOPICS = (
    topics.PRESSURE,
    topics.DECISION,
    topics.REQUEST_STATUS,
    topics.EVICTION,
    topics.ORDER,
    topics.ORDER_STATUS,
    topics.STOPPED,
)
"""Topics that only evictd's workers write, and whose messages carry `epoch` and `rev`."""

_MARKERS: dict[Topic[Any], bytes] = {topics.HOLDS: b'"holds"', topics.DISK: b'"fileSystems"'}
"""A field that workers always write, for their messages without `epoch`."""
_EPOCH = re.compile(rb'"epoch"\s*:\s*[1-9]')


def is_hand_published(observation: Observation) -> bool:
    """Whether the observation lacks the fields that collectors set."""
    return observation.boot_id is None and observation.interval_seconds is None


def is_hand_written(parsed: ParsedTopic[Any], message: Any) -> bool:
    """Whether a message is an input that no collector, worker, command or responder library wrote.

    evictd's CLI sets no `epoch`, so it is recognized by the domain in its topic.
    """
    if parsed.kind is topics.OBSERVATION:
        return is_hand_published(message)
    if parsed.kind not in INPUT_TOPICS or getattr(message, "epoch", 0) != 0:
        return False
    is_forwarded = parsed.names.get("name", "").startswith(KUBERNETES_REQUEST_PREFIX)
    return parsed.names["domain"] != OWN_DOMAIN and not is_forwarded


def is_from_command_line(parsed: ParsedTopic[Any]) -> bool:
    """Whether the `evictd` command uses a topic, which people may copy for their own messages."""
    is_operator_input = parsed.kind in (topics.REQUEST, topics.OPERATOR_COMMAND)
    return is_operator_input and parsed.participant == CLI_PARTICIPANT


def needs_retain_flag(parsed: ParsedTopic[Any], payload: bytes) -> bool:
    """Whether a payload sets or deletes a registration by hand.

    A restart would undo that unless the message is retained. Requests and operator commands need no
    such flag, because evictd retains them itself.
    """
    is_registration = parsed.kind is topics.REGISTRATION
    return is_registration and is_hand_written(parsed, None) and _EPOCH.search(payload) is None


def is_hand_written_output(parsed: ParsedTopic[Any], payload: bytes) -> bool:
    """Whether a payload is on a worker's topic although no worker can have written it."""
    if parsed.kind in _MARKERS:
        return bool(payload) and _MARKERS[parsed.kind] not in payload
    return parsed.kind in OUTPUT_TOPICS and bool(payload) and _EPOCH.search(payload) is None

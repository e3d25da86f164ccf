"""Reorder a recording so that each message follows the messages that it was computed from.

MQTT keeps the order only within a topic. On a busy host, the recorder can receive a Pressure or a
Decision before the observation with the same `sequence`, or a Decision before the `stopped` record
of a workload whose restore it lists as pending. A message's inputs are called its *causes* here.
"""

from collections.abc import Hashable, Iterable, Iterator

import msgspec
from msgspec import field

from evictd.interfaces.simulation.recording import RecordedMessage
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import PendingRestore, topics

NumberedMessage = tuple[int, RecordedMessage]

STAGES = (topics.OBSERVATION, topics.PRESSURE, topics.DECISION)
"""Each kind is computed from the previous ones and repeats their `sequence`."""
LATE_MESSAGES_MAX = 1_000
"""How far ahead in the recording to look for a cause."""


class _Outline(msgspec.Struct):
    """The fields that link a message to its causes."""

    sequence: int | None = None
    uid: str = ""
    pending_restores: tuple[PendingRestore, ...] = field(name="absent", default=())


class _Links(msgspec.Struct, frozen=True):
    """The key by which others refer to a message, and the keys of its own causes."""

    key: Hashable = None
    causes: tuple[Hashable, ...] = ()


def restore_causal_order(messages: Iterable[NumberedMessage]) -> Iterator[NumberedMessage]:
    """Yield every message once, moving late causes ahead. Each topic keeps its own order."""
    entries = list(messages)
    links = [_find_links(message) for _, message in entries]
    first: dict[Hashable, int] = {}  # the index of the first message with each key
    for index, link in enumerate(links):
        first.setdefault(link.key, index)
    moved: set[int] = set()
    for index, link in enumerate(links):
        if index in moved:
            continue
        for key in () if entries[index][1].is_retained else link.causes:
            cause = first.get(key, index)
            if cause - index > LATE_MESSAGES_MAX:
                continue
            # If the cause comes later, yield it now, after the earlier messages on its topic.
            for late in range(index + 1, cause + 1):
                if late not in moved and entries[late][1].topic == entries[cause][1].topic:
                    moved.add(late)
                    yield entries[late]
        yield entries[index]


def _find_links(message: RecordedMessage) -> _Links:
    parsed = topics.parse(message.topic)
    if parsed is None or parsed.kind not in (*STAGES, topics.STOPPED):
        return _Links()
    try:
        outline = msgspec.json.decode(message.content, type=_Outline)
    except DECODE_ERRORS:
        return _Links()
    if parsed.kind is topics.STOPPED:
        return _Links((parsed.node, outline.uid))

    # The message's own stage is its key, and the earlier stages of its sequence are its causes.
    stages = range(STAGES.index(parsed.kind) + 1)
    *samples, key = ((parsed.node, stage, outline.sequence) for stage in stages)
    return _Links(
        key, (*samples, *((parsed.node, item.pod.uid) for item in outline.pending_restores))
    )

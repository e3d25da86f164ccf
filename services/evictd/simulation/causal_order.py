"""Reorder a recording so that each message follows the messages that it was computed from.

MQTT keeps the order only within a topic. On a busy host, the recorder can receive a Pressure or a
Decision before the observation with the same `sequence`.
"""

from collections.abc import Iterable, Iterator

import msgspec

from evictd.infra.concurrency import DECODE_ERRORS
from evictd.simulation.recording import RecordedMessage
from evictd_schemas import topics

NumberedMessage = tuple[int, RecordedMessage]

STAGES = (topics.OBSERVATION, topics.PRESSURE, topics.DECISION)
"""Each kind is computed from the previous ones and repeats their `sequence`."""
LATE_MESSAGES_MAX = 1_000
"""How far ahead in the recording to look for a cause."""


class _Sequenced(msgspec.Struct):
    sequence: int


class _Sample(msgspec.Struct, frozen=True):
    """A message's node, its index in `STAGES` and its `sequence`."""

    node: str
    stage: int
    sequence: int


def restore_causal_order(messages: Iterable[NumberedMessage]) -> Iterator[NumberedMessage]:
    """Yield every message once, moving late causes ahead. Each topic keeps its own order."""
    entries = list(messages)
    samples = [_identify(message) for _, message in entries]
    first: dict[_Sample, int] = {}
    for index, sample in enumerate(samples):
        if sample is not None:
            first.setdefault(sample, index)
    moved: set[int] = set()
    for index, sample in enumerate(samples):
        if index in moved:
            continue
        if sample is not None and not entries[index][1].listed:
            for stage in range(sample.stage):
                cause = first.get(_Sample(sample.node, stage, sample.sequence), index)
                if cause - index > LATE_MESSAGES_MAX:
                    continue
                for late in range(index + 1, cause + 1):
                    if late not in moved and entries[late][1].topic == entries[cause][1].topic:
                        moved.add(late)
                        yield entries[late]
        yield entries[index]


def _identify(message: RecordedMessage) -> _Sample | None:
    parsed = topics.parse(message.topic)
    if parsed is None or parsed.kind not in STAGES:
        return None
    try:
        sequence = msgspec.json.decode(message.content, type=_Sequenced).sequence
    except DECODE_ERRORS:
        return None
    return _Sample(parsed.node, STAGES.index(parsed.kind), sequence)

"""The journal protocol, an in-memory implementation and the JSON encoding of rows.

A journal has one row per key, holding its state and the effects of its last step. A row is
committed before its effects run, so they can be replayed after a crash. Rows are JSON so that
operators can read them. Effects are decoded by tag; published messages have no tag and are decoded
by topic.

A step handles one input, and its effects are the actions that follow, such as publishing a message.
A key names the object that a step concerns, and is finished once that has no state left. A record
is a retained message that the journal keeps apart from the rows.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, Protocol, Union, get_args, get_origin

import msgspec
from msgspec import Raw, Struct

from evictd.core.effects import OwnedMessage, Publish, without_revision
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import topics

FINISHED_KEYS_MAX = 1_000
"""Number of finished keys whose last effects `MemoryJournal` keeps."""


RECORDED_TOPICS = frozenset({topics.STOPPED})
"""Topics whose messages are journaled until cleared.

They cannot be derived from worker state if the broker loses its data.
"""

ROW_DECODE_ERRORS = (*DECODE_ERRORS, ValueError)
"""Exceptions raised when decoding a row that is damaged or from another evictd version."""


@dataclass(frozen=True, kw_only=True)
class Row[S, E]:
    """The saved state of one object, such as a node or an Eviction, and its pending actions.

    `effects` are the actions, such as MQTT publishes, to replay after a crash. `state` is None if
    the object is no longer tracked and only those actions remain.
    """

    key: str
    state: S | None
    effects: Sequence[E]


def is_recorded(topic: str) -> bool:
    """Return whether the journal keeps this retained message, in case the broker loses it."""
    parsed_topic = topics.parse(topic)
    return parsed_topic is not None and parsed_topic.kind in RECORDED_TOPICS


def split_records[S, E](row: Row[S, E]) -> tuple[Row[S, E], dict[str, OwnedMessage]]:
    """Split off a journal row's messages about stopped workloads, which are stored separately.

    Returns the remaining row and those messages by topic. They must survive the row's deletion.
    """
    records: dict[str, OwnedMessage] = {}
    rest: list[E] = []
    for effect in row.effects:
        if isinstance(effect, Publish) and is_recorded(effect.topic):
            records[effect.topic] = without_revision(effect.message)
        else:
            rest.append(effect)
    return (replace(row, effects=tuple(rest)) if records else row), records


class Journal[S, E](Protocol):
    """Storage for worker state and selected retained messages that survives a crash."""

    was_complete: bool
    """False if an earlier run went on after its commits had failed, as on a full disk."""
    synced_connection: str
    """In that case, the last broker connection that received that run's whole state, if any."""

    def mark_recovered(self) -> None:
        """Let the journal count as complete again, once the commits up to the next are written."""
        ...

    async def rows(self) -> Sequence[Row[S, E]]:
        """Load each object's saved state and pending actions at startup, oldest commit first."""
        ...

    async def records(self) -> Mapping[str, OwnedMessage]:
        """Return the saved retained messages by topic. Called once at startup."""
        ...

    async def commit(self, rows: Sequence[Row[S, E]]) -> None:
        """Write rows in one transaction, waiting only a bounded time for the disk.

        Messages that the rows publish on `RECORDED_TOPICS` are saved separately, for `records`.
        """
        ...

    def hold(self, topic: str, message: OwnedMessage | None) -> None:
        """Save a retained message, or delete it if None, without waiting for the write."""
        ...


class MemoryJournal[S, E]:
    """A non-persistent journal, for tests, simulations and workers that recover from the broker."""

    def __init__(self) -> None:
        self.kept: dict[str, Row[S, E]] = {}
        self._finished: dict[str, None] = {}
        self._records: dict[str, OwnedMessage] = {}
        self.was_complete = True
        self.synced_connection = ""

    def mark_recovered(self) -> None:
        """Do nothing, since a commit to memory cannot fail."""

    async def rows(self) -> Sequence[Row[S, E]]:
        return tuple(self.kept.values())

    async def records(self) -> Mapping[str, OwnedMessage]:
        return dict(self._records)

    def hold(self, topic: str, message: OwnedMessage | None) -> None:
        self._records.pop(topic, None)
        if message is not None:
            self._records[topic] = without_revision(message)

    async def commit(self, rows: Sequence[Row[S, E]]) -> None:
        for original in rows:
            row, records = split_records(original)
            self._records |= records
            self._forget(row.key)
            if row.state is not None or row.effects:
                self.kept[row.key] = row
            if row.state is None and row.effects:
                self._finished[row.key] = None
        while len(self._finished) > FINISHED_KEYS_MAX:
            self._forget(next(iter(self._finished)))

    def _forget(self, key: str) -> None:
        self.kept.pop(key, None)
        self._finished.pop(key, None)


class _Tag(Struct, frozen=True, kw_only=True):
    type: str


class _Published(Struct, frozen=True, kw_only=True):
    topic: str
    message: Raw
    type: Literal["Publish"] = "Publish"


class Codec[S, E]:
    """Converts a worker's saved state and pending actions (effects) to and from JSON.

    `effects` is the union of the worker's effect types, or a tuple type of that union. It is read
    at run time, so define it with an assignment: a `type` statement would hide its members.
    """

    def __init__(self, state: type[S], effects: Any) -> None:
        union = get_args(effects)[0] if get_origin(effects) is tuple else effects
        kinds = [kind for kind in get_args(union) or (union,) if kind is not Publish]
        self._state: msgspec.json.Decoder[S] = msgspec.json.Decoder(state)
        self._effect: msgspec.json.Decoder[Any] = msgspec.json.Decoder(Union[tuple(kinds)])  # noqa: UP007 - built at run time
        self._list = msgspec.json.Decoder(list[Raw])
        self._tag = msgspec.json.Decoder(_Tag)
        self._published = msgspec.json.Decoder(_Published)

    def write(self, state: S | None, effects: Sequence[E]) -> tuple[bytes | None, bytes]:
        """Encode a worker's state and pending actions as JSON for storage.

        A None state stays None.
        """
        return None if state is None else msgspec.json.encode(state), msgspec.json.encode(effects)

    def read(self, state: bytes | None, effects: bytes) -> tuple[S | None, tuple[E, ...]]:
        """Decode a worker's saved state and pending actions. Raises one of `ROW_DECODE_ERRORS`."""
        return (
            None if state is None else self._state.decode(state),
            tuple(self._read_effect(raw) for raw in self._list.decode(effects)),
        )

    def _read_effect(self, raw: Raw) -> Any:
        if self._tag.decode(raw).type != "Publish":
            return self._effect.decode(raw)
        published = self._published.decode(raw)
        message = read_message(published.topic, published.message)
        return Publish(topic=published.topic, message=message)


def read_message(topic: str, text: bytes | Raw) -> Any:
    """Decode a stored message using its topic's schema. Raises one of `ROW_DECODE_ERRORS`."""
    parsed_topic = topics.parse(topic)
    if parsed_topic is None:
        raise ValueError(f"{topic!r} is not an evictd topic")
    return msgspec.json.decode(text, type=parsed_topic.kind.message)

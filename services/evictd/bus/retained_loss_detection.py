"""Read message revisions, and use them to detect that a broker has lost retained messages.

A broker that crashes returns to its last saved database. `RevisionLedger` remembers what the broker
has acknowledged, and compares that with the retained messages after a reconnect. If nothing is
missing, they are authoritative: a topic that the broker lacks was really deleted. To clear a topic
is to delete its retained message.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from evictd.bus.revision_counter import EPOCH_MAX
from evictd.bus.tombstones import Tombstones
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import topics

REVISION_MAX = EPOCH_MAX
"""Larger `epoch` or `rev` values are invalid."""


class Revision(Struct, frozen=True, kw_only=True, order=True):
    """The version number of a retained message, used to tell which of two messages is newer.

    `epoch` increases when the publisher restarts, and `rev` with each publish. Status messages use
    their `connection` field as `rev`, and observations use `sequence`. Unnumbered messages have (0,
    0).
    """

    epoch: int = 0
    rev: int = 0


class _RevisionFields(Struct, frozen=True, kw_only=True):
    epoch: int = 0
    rev: int = 0
    connection: int = 0
    sequence: int | None = 0


def read_revision(parsed_topic: topics.ParsedTopic[Any], payload: bytes) -> Revision | None:
    """Return a payload's revision, or None if it has no valid revision fields."""
    try:
        fields = msgspec.json.decode(payload, type=_RevisionFields)
    except DECODE_ERRORS:
        return None
    if parsed_topic.kind is topics.OBSERVATION:
        revision = Revision(rev=fields.sequence or 0)
    elif parsed_topic.kind in (topics.WORKER, topics.REGISTRATION):
        revision = Revision(epoch=fields.epoch, rev=fields.connection)
    else:
        revision = Revision(epoch=fields.epoch, rev=fields.rev)
    return (
        revision
        if 0 <= revision.epoch <= REVISION_MAX and 0 <= revision.rev <= REVISION_MAX
        else None
    )


def is_outside_request(topic: str) -> bool:
    """Return whether a topic is that of a request from anyone but the evictor."""
    parsed = topics.parse(topic)
    if parsed is None or parsed.kind is not topics.REQUEST:
        return False
    return parsed.participant not in PRESSURE_REQUESTERS


class RevisionLedger:
    """Detects broker data loss by comparing acknowledged and currently retained message versions.

    `known` holds the versions that were acknowledged before this process restarted.
    """

    def __init__(self, known: Mapping[str, Revision] | None = None) -> None:
        self._confirmed: dict[str, Revision] = dict(known or {})
        self._cleared: Tombstones[Revision | None] = Tombstones()
        """The topics that this process has cleared, each with its entry in `_received` then."""
        self._changes: dict[str, Revision | None] = {}
        self._received: dict[str, Revision | None] = {}

    @property
    def received(self) -> Mapping[str, Revision | None]:
        """The revision of each retained topic received on the current connection."""
        return self._received

    def connect(self) -> None:
        """Forget which retained messages were delivered, as a new connection starts."""
        self._received.clear()

    def record_received(self, topic: str, payload: bytes) -> None:
        """Record a retained message, or its deletion, received from the broker."""
        parsed_topic = topics.parse(topic)
        if parsed_topic is None or not parsed_topic.kind.retained:
            return
        if payload:
            self._received[topic] = read_revision(parsed_topic, payload)
        else:
            self._received.pop(topic, None)

    def discard_received(self, topic: str) -> None:
        """Forget a received message, unless this process has written to its topic."""
        if topic not in self._confirmed and topic not in self._cleared:
            self._received.pop(topic, None)

    def confirm(self, topic: str, payload: bytes) -> None:
        """Record that the broker acknowledged a retained message from this process."""
        parsed_topic = topics.parse(topic)
        # A broker with an older access list acknowledges the disk inventory, but discards it.
        if parsed_topic is None or parsed_topic.kind is topics.DISK:
            return
        revision = read_revision(parsed_topic, payload) if payload else None
        self._changes[topic] = revision
        if revision is None:
            self._clear(topic)
        else:
            self._confirmed[topic] = revision
            self._cleared.discard(topic)

    def take_changes(self) -> Mapping[str, Revision | None]:
        """Return, by topic, the message versions that the broker acknowledged since the last call.

        None marks a cleared topic.
        """
        changes, self._changes = self._changes, {}
        return changes

    def is_authoritative(self, filters: Sequence[str], owned: Iterable[str] = ()) -> bool:
        """Return whether the broker's retained messages reflect every write that it acknowledged.

        `owned` lists the topics on which this process currently retains a message.
        """
        if any(map(self._is_request_lost, owned)):
            return False
        has_kept_deletions = self._received.keys().isdisjoint(self._cleared)
        return has_kept_deletions and all(
            self._has(topic, revision)
            for topic, revision in self._confirmed.items()
            if any(topics.matches(topic_filter, topic) for topic_filter in filters)
        )

    def is_request_deleted(self, topic: str) -> bool:
        """Return whether a topic that the broker lacks is that of a request which was deleted.

        Its status proves that, since the controller always publishes a request before its status.
        """
        return is_outside_request(topic) and f"{topic}/status" in self._received

    def is_request_unanswered(self, topic: str) -> bool:
        """Return whether a topic is that of a request whose status has not reached the broker."""
        return is_outside_request(topic) and f"{topic}/status" not in self._confirmed

    def _is_request_lost(self, topic: str) -> bool:
        """Return whether `topic` is a request's status, and the broker has neither of the two.

        A deleted request leaves its status behind. Acknowledgements cannot reveal this loss, since
        a crash forgets the latest ones. The evictor repeats its own requests if they are needed.
        """
        if topic in self._received or topic.removesuffix("/status") in self._received:
            return False
        return topic.endswith("/status") and is_outside_request(topic.removesuffix("/status"))

    def _has(self, topic: str, revision: Revision) -> bool:
        received = self._received.get(topic)
        return received is not None and received >= revision

    def _clear(self, topic: str) -> None:
        self._confirmed.pop(topic, None)
        # The broker does not echo this process's deletion of another client's message, so that
        # message stays in `_received`. Drop it with its tombstone, unless a newer one has arrived.
        for expired, revision in self._cleared.add(topic, self._received.get(topic)).items():
            if self._received.get(expired) is revision:
                self._received.pop(expired, None)

"""Bring the controller's state up to date from a snapshot of the broker's retained messages.

At a start, each target stays paused until the first snapshot is complete. `PreviousRun` then says
whether the journal or the broker has its later state, and these rules decide about its requests:

| Journal | Broker | Result |
|---|---|---|
| Complete | Has the request, or only its status | The request applies, or has been deleted. |
| Complete | Has neither | The broker has lost the request, which is published again. |
| Complete | Never had the status | The request may have been deleted, and fails as `Unconfirmed`. |
| Incomplete | Saw the previous run end | The broker's requests apply, and no others. |
| Incomplete | Did not | Each request fails as `Unconfirmed`, until it is published again. |

A target that does not depend on the broker resumes at once, and later adopts any progress that the
journal has missed. A target gets all changes of a snapshot as one input, because their order is
unknown.

A target is the workload instance that a request asks to evict. The journal is incomplete if the
previous run went on after its commits had failed, as on a full disk. A snapshot is authoritative if
the broker has lost no message that it acknowledged. A message is live if it was published after the
controller had subscribed.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec import json

from evictd.bus import Delivery, RetainedSnapshot
from evictd.core import structs
from evictd.core.effects import ControllerEffect, Retract, without_revision
from evictd.framework.context import WorkerContext
from evictd.framework.journal.interface import Row
from evictd.framework.journal.migrations import list_unrecorded_withdrawals
from evictd.framework.publisher import Publisher
from evictd.rules.eviction_requests.conditions import (
    has_eviction_intent,
    is_eviction_finished,
    is_pressure_request,
)
from evictd.rules.eviction_requests.events import request_topic
from evictd.rules.eviction_requests.metadata import eviction_topic
from evictd.rules.eviction_requests.responders import is_further_along, is_past_point_of_no_return
from evictd.rules.eviction_requests.state import (
    EvictionsRecovered,
    ReceivedRequest,
    RequestChange,
    RequestDeleted,
    RequestUpdate,
    TargetState,
    find_running,
    with_eviction_intent,
)
from evictd.system.concurrency import DECODE_ERRORS
from evictd.workers.controller.message_routing import InboxEntry, MessageRouter
from evictd.workers.controller.previous_run import PreviousRun
from evictd.workers.controller.rejected_requests import RejectedRequests
from evictd.workers.controller.request_intake import RequestIntake
from evictd.workers.controller.request_retention import RequestRetention
from evictd.workers.controller.target_index import parse_key
from evictd.workers.controller.target_queue import TargetQueue
from evictd_schemas import Eviction, RequestStatus, topics


def is_independent_of_broker(state: TargetState) -> bool:
    """Return whether a target's eviction continues even if the snapshot has a withdrawal.

    That is so past the point of no return, and for as long as the evictor requests the eviction.
    """
    running = find_running(state.evictions)
    is_committed = running is not None and is_past_point_of_no_return(running.status)
    requests = with_eviction_intent(state.requests)
    return is_committed or any(is_pressure_request(tracked.request) for tracked in requests)


class Recovery:
    """Queues the inputs with which targets resume after a start or a reconnect.

    `states` is the controller's own mapping, from which an outdated target is removed.
    """

    def __init__(
        self,
        context: WorkerContext[TargetState, Any, Any],
        states: dict[str, TargetState],
        *,
        publisher: Publisher,
        router: MessageRouter,
        queue: TargetQueue,
        intake: RequestIntake,
        retention: RequestRetention,
        rejected: RejectedRequests,
    ) -> None:
        self._context = context
        self._states = states
        self._publisher = publisher
        self._router = router
        self._queue = queue
        self._intake = intake
        self._retention = retention
        self._rejected = rejected

        self.previous = PreviousRun({})
        self.has_snapshot = False
        self._is_saved = False
        self._collected: set[tuple[str, str]] = set()
        """The target and topic of each deletion that may not have reached the broker."""
        self._leftovers: list[str] = []
        """The topics of the previous run's objects, to delete unless they are still in use."""
        self._unsaved_keys: set[str] = set()
        """The targets whose recovered state has not been passed to the journal yet."""

    def load(self, rows: Sequence[Row[TargetState, ControllerEffect]]) -> None:
        """Adopt the journal's targets, and pause those that depend on the broker."""
        states = {row.key: row.state for row in rows if row.state is not None}
        self._collected = {
            (row.key, effect.topic)
            for row in rows
            for effect in row.effects
            if isinstance(effect, Retract)
        }
        self.previous = PreviousRun(states)
        for key, state in states.items():
            self._states[key] = state
            self._router.index.restore(key, state)
            self._queue.pause(key)

            requests = [(topic, item.request) for topic, item in self._list_requests(key)]
            for withdrawal in list_unrecorded_withdrawals(requests, self._retention.withdrawals):
                self._retention.record_end(*withdrawal)
            for topic, _ in requests:
                self._context.bus.expect(topic)
                self._context.bus.expect(f"{topic}/status")

        if self._context.journal.was_complete:
            for key, state in states.items():
                if is_independent_of_broker(state):
                    self._queue.update_priority(key, state)
                    self._resume(key, ())

    def apply_early(self, delivery: Delivery) -> None:
        """Apply a message of the evictor before the first snapshot, with what is known so far."""
        self.previous.repeated_topics.add(delivery.topic)
        for entry in self._route(delivery, is_authoritative=False):
            update = entry.update
            is_request = isinstance(update, RequestUpdate) and has_eviction_intent(update.request)
            if is_request or self._queue.is_paused(entry.key):
                self._resume(entry.key, [entry])
            else:
                self._queue.add([entry])

    def apply_first_snapshot(
        self, snapshot: RetainedSnapshot, requests: Mapping[str, Delivery], live: Collection[str]
    ) -> list[str]:
        """Resume all targets. Return the topics of the broker's objects that no longer exist.

        `requests` are the retained requests. `live` has the topics with a newer, live message.
        """
        previous = self.previous
        journal = self._context.journal
        previous.statuses |= _decode_statuses(snapshot)
        self._catch_up(snapshot)
        is_broker_trusted = journal.synced_connection in snapshot.ended_connections
        is_broker_newer = not journal.was_complete and is_broker_trusted

        # 1. Drop the journal's state of each target for which the broker has a later one.
        keys = previous.keys
        if is_broker_newer:
            self._retention.withdrawals.clear()
        for key in filter(self._queue.is_paused, keys):
            if previous.is_outdated(key) or (is_broker_newer and not previous.is_on_broker(key)):
                self._forget(key)

        # 2. Find out what has become of the journal's requests.
        present = {topic: delivery for topic, delivery in requests.items() if delivery.payload}
        entries = [*self._route_deleted(snapshot, present, is_broker_newer=is_broker_newer)]
        journaled = {topic for topic, _ in self._router.index.request_topics()}

        # 3. Apply the broker's requests, and republish the requests that the broker has lost.
        for delivery in present.values():
            entries += self._route(delivery, is_authoritative=snapshot.authoritative)
        lost = journaled.difference(present) | snapshot.unconfirmed
        still_lost = lost.difference(live)
        for topic in still_lost:
            self._retention.republish(topic)

        # 4. A withdrawal may be missing from both the journal and the broker.
        if not journal.was_complete and not is_broker_trusted:
            entries += self._router.route_unconfirmed({*journaled, *previous.statuses})
        else:
            unanswered = still_lost.intersection(self._list_unanswered(snapshot))
            entries += self._router.route_unconfirmed(unanswered)

        self.has_snapshot = self._retention.knows_all_withdrawals = True
        self._unsaved_keys = self._resume_all(keys, entries)
        self.record_step("")  # Matches no target, but finishes the recovery if there are none.
        self._leftovers += (
            f"{topic}/status" for topic in previous.statuses if topic not in self._rejected
        )
        return [topic for topic in self._leftovers if not self._router.index.is_in_use(topic)]

    def apply_snapshot(
        self, snapshot: RetainedSnapshot, requests: Mapping[str, Delivery], live: Collection[str]
    ) -> None:
        """Apply what has changed while the controller was disconnected, and repair the broker."""
        statuses = _decode_statuses(snapshot)
        entries: list[InboxEntry] = []
        for topic, delivery in requests.items():
            entries += self._intake.route_retained(
                delivery, statuses.get(topic), is_authoritative=snapshot.authoritative
            )

        for topic in snapshot.unconfirmed.difference(live):
            self._retention.republish(topic)

        # Without a status on the broker, a deletion looks the same as a loss.
        entries += self._router.route_unconfirmed(snapshot.unanswered.difference(live))
        self._resume_all((), entries)

    def record_step(self, key: str) -> None:
        """Note a target's step, and mark the journal as recovered once every target has had one.

        A step passes the target's recovered state to the journal.
        """
        self._unsaved_keys.discard(key)
        if self.has_snapshot and not self._unsaved_keys and not self._is_saved:
            self._is_saved = True
            self._context.journal.mark_recovered()
            self.previous = PreviousRun({})

    def _catch_up(self, snapshot: RetainedSnapshot) -> None:
        """Adopt the broker's progress of each Eviction that has resumed from the journal alone."""
        for topic, eviction in _decode_superseded(snapshot, topics.EVICTION).items():
            own = self._publisher.published.get(topic)
            if not isinstance(own, Eviction) or own.metadata.uid != eviction.metadata.uid:
                continue

            parsed = topics.parse(topic)
            key = parsed and self._router.index.key_of_eviction(parsed.node, **parsed.names)
            if key and is_further_along(eviction, own):
                later = without_revision(eviction)
                self._publisher.publish(topic, later)  # The bus is about to send the older one.
                self._queue.add(
                    [InboxEntry(key=key, update=EvictionsRecovered(evictions=(later,)))]
                )

    def _route_deleted(
        self, snapshot: RetainedSnapshot, present: Collection[str], *, is_broker_newer: bool
    ) -> Iterator[InboxEntry]:
        """Yield a deletion for each of the journal's requests that no longer exists."""
        for key in self.previous.states:
            for topic, tracked in self._list_requests(key):
                if topic in self.previous.repeated_topics:
                    continue
                is_deleted = is_broker_newer or self._was_deleted(snapshot, topic, tracked)
                if (is_deleted and topic not in present) or self._has_ended(key, topic, tracked):
                    yield self._delete(key, topic, tracked)

    def _list_unanswered(self, snapshot: RetainedSnapshot) -> Iterator[str]:
        """Yield the journal's requests whose status the previous run had not published yet.

        Only runs whose end the broker has recorded count. That broker has lost nothing from the
        run, so if it lacks such a request, the requester has probably deleted it.
        """
        for key, state in self.previous.states.items():
            if state.revision is not None and snapshot.has_end_of(state.revision[0]):
                requests = (topic for topic, _ in self._list_requests(key))
                yield from (topic for topic in requests if topic not in self.previous.statuses)

    def _resume_all(self, keys: Iterable[str], entries: Iterable[InboxEntry]) -> set[str]:
        """Resume these targets and those of the entries, and return them all."""
        by_key: dict[str, list[InboxEntry]] = {key: [] for key in keys}
        for entry in entries:
            by_key.setdefault(entry.key, []).append(entry)

        for key, of_target in by_key.items():
            self._resume(key, of_target)
        return set(by_key)

    def _resume(self, key: str, entries: Iterable[InboxEntry]) -> None:
        """Queue one input with a target's Evictions on the broker and all of its `entries`."""
        recovered: list[RequestUpdate] = []
        changes: list[RequestChange] = []
        for entry in entries:
            if isinstance(entry.update, RequestUpdate) and entry.update.status is not None:
                recovered.append(entry.update)
            elif isinstance(entry.update, RequestChange):
                changes.append(entry.update)

        update = EvictionsRecovered(
            evictions=self._take_evictions(key),
            requests=tuple(recovered),
            changes=tuple(changes),
            observed=self._router.observations.snapshot(key),
        )
        self._queue.resume(InboxEntry(key=key, update=update))

    def _take_evictions(self, key: str) -> tuple[Eviction, ...]:
        """Return the broker's Evictions of a target, unless the controller has later ones."""
        has_later_ones = bool(self._states.get(key, TargetState()).evictions)
        evictions = []
        for eviction in self.previous.take_evictions(key):
            topic = eviction_topic(parse_key(key).node, eviction)
            is_finished = is_eviction_finished(eviction.status.conditions)
            is_collected = is_finished and (key, topic) in self._collected
            if has_later_ones or is_collected or self._router.index.is_in_use(topic):
                self._leftovers.append(topic)
            else:
                evictions.append(eviction)
        return tuple(evictions)

    def _route(self, delivery: Delivery, *, is_authoritative: bool) -> list[InboxEntry]:
        """Return a request's inputs. One that the journal lacks keeps the broker's status."""
        topic = delivery.topic
        is_journaled = self._router.index.request(topic) is not None
        entries = [
            *self._intake.route_retained(
                delivery, self.previous.statuses.get(topic), is_authoritative=is_authoritative
            )
        ]
        match entries:
            case [InboxEntry(key=key, update=RequestUpdate() as update)] if not is_journaled:
                update = structs.replace(update, status=self.previous.find_status(topic, key))
                return [InboxEntry(key=key, update=update)]
        return entries

    def _forget(self, key: str) -> None:
        """Drop a target's journaled state, so that it is recovered from the broker alone."""
        for topic, _ in self._list_requests(key):
            if self._router.index.key_of_request(topic) == key:
                self._router.index.drop_request(topic)
                self._retention.withdrawals.discard(topic)
        self._router.index.update(key, self._states.pop(key), TargetState())
        del self.previous.states[key]

    def _has_ended(self, key: str, topic: str, tracked: ReceivedRequest) -> bool:
        """Return whether a journaled request was deleted or withdrawn just before a crash.

        The journal then has the withdrawal, or a new request on the topic, but the target's state
        does not reflect that yet.
        """
        request = tracked.request
        is_withdrawn = self._retention.withdrawals.covers(topic, request.spec.target)
        is_topic_reused = self._router.index.key_of_request(topic) != key
        return is_topic_reused or (is_withdrawn and has_eviction_intent(request))

    def _was_deleted(
        self, snapshot: RetainedSnapshot, topic: str, tracked: ReceivedRequest
    ) -> bool:
        """Return whether the requester has deleted a request that the broker lacks."""
        if is_pressure_request(tracked.request):  # The evictor repeats one that it still needs.
            return snapshot.authoritative or not self._context.journal.was_complete

        status = self.previous.statuses.get(topic)
        if status is None or tracked.unconfirmed:
            return False
        return snapshot.authoritative or status.uid == tracked.status.uid

    def _delete(self, key: str, topic: str, tracked: ReceivedRequest) -> InboxEntry:
        if self._router.index.key_of_request(topic) == key:
            self._retention.record_deletion(topic)
            self._router.index.drop_request(topic)

        requester, namespace, name = tracked.topic_levels
        update = RequestDeleted(requester=requester, namespace=namespace, name=name)
        return InboxEntry(key=key, update=update)

    def _list_requests(self, key: str) -> Iterator[tuple[str, ReceivedRequest]]:
        """Yield the journal's requests for a target, with their topics."""
        node = parse_key(key).node
        for tracked in self.previous.states.get(key, TargetState()).requests:
            yield request_topic(node, tracked), tracked


def _decode_statuses(snapshot: RetainedSnapshot) -> dict[str, RequestStatus]:
    """Return, by request topic, the broker's statuses that this run has already replaced."""
    statuses = _decode_superseded(snapshot, topics.REQUEST_STATUS)
    return {topic.removesuffix("/status"): status for topic, status in statuses.items()}


def _decode_superseded[M](snapshot: RetainedSnapshot, kind: topics.Topic[M]) -> dict[str, M]:
    messages = {}
    for topic, payload in snapshot.select_superseded(kind).items():
        with suppress(*DECODE_ERRORS):
            messages[topic] = json.decode(payload, type=kind.message)
    return messages

"""Follow a run, and collect everything that the protocol does not allow."""

import asyncio
from dataclasses import dataclass
from math import inf

from msgspec import json
from tests.simulation.protocol.sequential_model import SequentialModel

from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.rules.eviction_requests.conditions import (
    failure_reason,
    has_eviction_intent,
    is_eviction_finished,
    is_request_finished,
)
from evictd.workers.controller.rejected_requests import is_rejection
from evictd_schemas import Eviction, EvictionRequest, Report, RequestStatus, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

DELAY_SECONDS = 1.0
"""The time within which a connected worker has applied and stored a message."""


@dataclass(kw_only=True)
class Request:
    """What a requester has last published on one topic for one pod.

    - `end_seconds`: when it was withdrawn or deleted.
    - `known_seconds`: from when the controller could have known of that.
    - `is_applied`: the controller has had time to apply the last message.
    - `is_journaled`: it has also been able to write its journal since.
    - `may_be_lost`: a failure that evictd cannot prevent has lost that message, or may do so.
    - `is_refused`: its requester has been told that it does not apply.
    """

    end_seconds: float = inf
    known_seconds: float = inf
    sent_seconds: float
    is_applied: bool = False
    is_journaled: bool = False
    may_be_lost: bool = False
    is_refused: bool = False


@dataclass(kw_only=True)
class Hold:
    target: str
    includes_hard: bool
    start_seconds: float = inf
    end_seconds: float


def now():
    return asyncio.get_running_loop().time()


def decode(payload, kind):
    return json.decode(payload, type=kind) if payload else None


def list_activated(eviction):
    return [entry.name for entry in eviction.status.responders if entry.start_time is not None]


def list_states(eviction):
    return [item.state for item in eviction.status.target_responders]


class Monitor:
    """Sees the broker's messages in `observe_broker`, and the controller's bus in `deliver`."""

    def __init__(self, node, chains):
        self.filters = tuple(
            kind.everywhere(node) for kind in (topics.REQUEST, topics.REPORT, topics.EVICTION)
        )
        self.violations = []
        self.requests = {}
        """By topic and pod UID."""
        self.holds = {}
        self.models = {uid: SequentialModel(responders) for uid, responders in chains.items()}
        """By pod UID, for as long as nothing has happened that the model does not cover."""
        self.has_lost_data = False
        self.has_crashed = False
        self.statuses = {}
        """By topic, the last request status that the broker has received."""

        self._pressured = set()
        self._targets = {}
        self._evictions = {}
        self._published = {}
        self._committed = set()
        self._once_committed = set()
        self._signalled = set()

    def record_request(self, topic, uid, *, is_standing, may_be_lost=False):
        earlier = self.requests.get((topic, uid))
        if is_standing or earlier is None or earlier.end_seconds == inf or earlier.may_be_lost:
            self.requests[topic, uid] = Request(
                sent_seconds=now(),
                end_seconds=inf if is_standing else now(),
                may_be_lost=may_be_lost,
            )

    def record_progress(self, *, is_cut_off, connected_seconds, writable_seconds):
        """Note which requests the controller can know of by now, and which it has stored."""
        for request in self.requests.values():
            if request.end_seconds < inf and not is_cut_off:
                request.known_seconds = min(request.known_seconds, now())

            since = max(request.sent_seconds, connected_seconds)
            request.is_applied |= now() - since > DELAY_SECONDS
            request.is_journaled |= now() - max(since, writable_seconds) > 2 * DELAY_SECONDS

    def record_broker_loss(self):
        """A request can be lost until it is in the journal, but a withdrawal only until applied."""
        self.has_lost_data = True
        for request in self.requests.values():
            is_safe = request.is_journaled if request.end_seconds == inf else request.is_applied
            request.may_be_lost |= not is_safe

    def observe_broker(self, topic, payload):
        parsed = topics.parse(topic)
        if parsed.kind is topics.EVICTION and payload:
            self._check_progress(decode(payload, Eviction))
        elif topic.endswith("/MessageIgnored"):
            self._record_notice(json.decode(payload)["data"])
        elif parsed.kind is topics.REQUEST_STATUS and payload:
            self.statuses[topic] = payload
            if is_rejection(decode(payload, RequestStatus)):
                self._record_rejection(topic.removesuffix("/status"))
        elif parsed.kind is topics.HOLDS and payload:
            for name in json.decode(payload)["holds"].keys() & self.holds:
                self.holds[name].start_seconds = min(self.holds[name].start_seconds, now())

    def deliver(self, delivery):
        parsed = topics.parse(delivery.topic)
        if parsed.kind is topics.EVICTION and delivery.payload and not delivery.is_retained:
            self._record_eviction(decode(delivery.payload, Eviction))
        elif parsed.kind is topics.REQUEST:
            self._apply_request(parsed, delivery.topic, decode(delivery.payload, EvictionRequest))
        elif parsed.kind is topics.REPORT and delivery.payload:
            self._apply_report(parsed.participant, decode(delivery.payload, Report))

    def on_snapshot(self, _snapshot):
        """Do nothing, since only single messages matter here."""

    def check_stop(self, pod):
        """Check the first signal to a pod."""
        if pod.uid in self._signalled:
            return
        self._signalled.add(pod.uid)

        evictions = self._list_evictions(pod.uid)
        is_committed = any(item.metadata.uid in self._committed for item in evictions)
        if not (is_committed or self._is_requested(pod.uid)):
            self._fail(f"{pod.name} was stopped without a request or a point of no return")

        is_hard = any(item.status.forced for item in evictions)
        for hold in self.holds.values():
            is_in_force = hold.start_seconds + DELAY_SECONDS < now() < hold.end_seconds
            applies = hold.target in (None, f"shop/{pod.name}") and (
                hold.includes_hard or not is_hard
            )
            if is_in_force and applies:
                self._fail(f"{pod.name} was stopped under {hold}")

    def list_unfinished(self, retained):
        """Describe what should no longer be on the broker once all work is done."""
        unfinished = [
            f"{topic} has not ended"
            for topic, payload in retained.items()
            if topics.parse(topic).kind is topics.EVICTION
            and not is_eviction_finished(decode(payload, Eviction).status.conditions)
        ]
        for (topic, uid), request in self.requests.items():
            if request.end_seconds == inf and not (request.may_be_lost or request.is_refused):
                unfinished += self._check_answer(topic, uid, retained)
        return unfinished

    def compare_with_models(self):
        """Check that the Evictions are those that a slow pace would have given."""
        for uid, model in self.models.items():
            expected = [(item.activated, item.is_canceled) for item in model.evictions]
            actual = [
                (list_activated(item), failure_reason(item.status.conditions) is not None)
                for item in self._list_evictions(uid)
            ]
            if actual != expected:
                self._fail(f"the Evictions of {uid} are {actual}, but should be {expected}")

    def _record_notice(self, notice):
        """Excuse a request that was taken for an old copy, since its requester has been told."""
        for (topic, _), request in self.requests.items():
            if topic == notice["topic"] and request.end_seconds == inf and not request.is_journaled:
                request.is_refused |= notice["cause"] in ("WithdrawnRequest", "OutdatedRequest")

    def _record_rejection(self, rejected_topic):
        """A valid request may be rejected only after a crash of the broker or the controller."""
        if not self.has_crashed:
            self._fail(f"{rejected_topic} was rejected")
        for (topic, _), request in self.requests.items():
            request.is_refused |= topic == rejected_topic and not request.is_applied

    def _check_answer(self, topic, uid, retained):
        request = decode(retained.get(topic), EvictionRequest)
        status = decode(retained.get(f"{topic}/status"), RequestStatus)
        if request is None or status is None:
            return [f"{topic} or its status is missing"]

        # A broker's old copy of a withdrawal looks like a new one, and the status says so.
        if self.has_lost_data and not has_eviction_intent(request):
            return []
        if not is_request_finished(status.conditions):
            return [f"{topic} has no result"]

        eviction = status.eviction and self._evictions.get(status.eviction.uid)
        if eviction and eviction.spec.target.pod.uid != uid and not self.has_lost_data:
            return [f"{topic} has the status of another pod's request"]
        return []

    def _is_requested(self, uid):
        return uid in self._pressured or any(
            request.may_be_lost or now() < request.known_seconds + DELAY_SECONDS
            for (_, target), request in self.requests.items()
            if target == uid
        )

    def _list_evictions(self, uid):
        return [item for item in self._evictions.values() if item.spec.target.pod.uid == uid]

    def _record_eviction(self, eviction):
        """Note a point of no return, which counts only if a request stood at the time."""
        uid, status = eviction.metadata.uid, eviction.status
        self._evictions[uid] = eviction
        is_committed = any(entry.point_of_no_return for entry in status.responders)
        if not is_committed or failure_reason(status.conditions) is not None:
            self._committed.discard(uid)
        elif self._is_requested(eviction.spec.target.pod.uid):
            self._committed.add(uid)
            self._once_committed.add(uid)
        elif self.has_lost_data and uid in self._once_committed:  # Its cancellation was lost.
            self._committed.add(uid)

    def _check_progress(self, eviction):
        """Check that responders are activated in order, and that nothing is taken back."""
        name, uid = eviction.metadata.name, eviction.metadata.uid
        previous, self._published[uid] = self._published.get(uid), eviction
        states = list_states(eviction)
        started = [state for state in states if state != "Inactive"]
        if states[: len(started)] != started or "Active" in started[:-1]:
            self._fail(f"{name} has the responder states {states}")
        if previous is None or self.has_lost_data:
            return

        ended = [state for state in list_states(previous) if state not in ("Inactive", "Active")]
        was_finished = is_eviction_finished(previous.status.conditions)
        is_reopened = was_finished and not is_eviction_finished(eviction.status.conditions)
        if is_reopened or "Active" in states[: len(ended)]:
            self._fail(f"{name} went from {list_states(previous)} back to {states}")

    def _apply_request(self, parsed, topic, request):
        uid = self._targets.get(topic) if request is None else request.spec.target.pod.uid
        self._targets[topic] = uid
        if parsed.participant in PRESSURE_REQUESTERS:
            self._pressured.add(uid)
        if request is not None and (uid in self._pressured or request.spec.type != "Soft"):
            self.models.pop(uid, None)

        if (model := self.models.get(uid)) is None:
            return
        if request is not None and has_eviction_intent(request):
            model.request(topic)
        else:
            model.withdraw(topic)

    def _apply_report(self, responder, report):
        eviction = self._evictions.get(report.eviction_uid)
        uid = eviction and eviction.spec.target.pod.uid
        if uid not in self.models:
            return
        if responder == DEFAULT_RESPONDER:  # The model ends where the stop begins.
            del self.models[uid]
            return

        self.models[uid].report(
            self._list_evictions(uid).index(eviction),
            responder,
            completes=report.completion_time is not None,
            commits=report.point_of_no_return,
        )

    def _fail(self, message):
        self.violations.append(f"{now():.3f} s: {message}")

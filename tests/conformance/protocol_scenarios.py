"""Run multi-step EvictionRequest scenarios against the controller's reconcile step.

A fake API server stores the objects, rejects invalid writes and advances a virtual clock. The
controller uses the `UPSTREAM` policy. The default responder does not run.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import msgspec
from tests.conformance.api_server import status_problems
from tests.conformance.protocol_objects import (
    NAMESPACE,
    decode,
    parse_pod,
    to_optional_time,
    to_seconds,
    to_time,
)

from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import Publish, Tick, WakeAt
from evictd.core.protocol.constants import UPSTREAM
from evictd.core.time import Now
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.metadata import next_number
from evictd.rules.eviction_requests.progress_report_merging import (
    ReportDisposition,
    classify_report,
)
from evictd.rules.eviction_requests.reconcile import reconcile
from evictd.rules.eviction_requests.responders import responder_status
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    PodObserved,
    ReportUpdate,
    RequestDeleted,
    RequestUpdate,
    TargetState,
    with_eviction,
)
from evictd.rules.eviction_requests.state_updates import apply_input, target_of
from evictd.rules.eviction_requests.validation import request_problems
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionStatus,
    Metadata,
    Moment,
    Pod,
    Report,
    ResponderStatus,
)
from evictd_schemas.values.decision import Mode

Action = Mapping[str, Any]


class FakeCluster:
    """The pods, requests and per-target controller state of one scenario.

    Methods with camelCase names implement the vector actions of the same name.
    """

    def __init__(self, pods: list[Any] | None) -> None:
        self.pods = {item["metadata"]["name"]: item for item in pods or ()}
        self.requests: dict[str, EvictionRequest] = {}
        self.cases: dict[str, TargetState] = {}
        self.wake_times: dict[str, float] = {}
        self.seconds = 0.0

    def run(self, step: Mapping[str, Any]) -> None:
        """Fire due timers, apply the step's actions, then reconcile every target."""
        while due := [uid for uid, wake_time in self.wake_times.items() if wake_time <= step["at"]]:
            uid = min(due, key=lambda item: self.wake_times[item])
            self.seconds = self.wake_times[uid]
            self.reconcile(uid)
        self.seconds = step["at"]
        for action in step["do"] or ():
            getattr(self, action["action"])(action)
        for uid in tuple(self.cases):
            self.reconcile(uid)

    @property
    def now(self) -> Now:
        return Now(boot_seconds=self.seconds, utc=to_time(self.seconds))

    def rules(self, uid: str) -> ControllerRules:
        """Build the controller's settings, numbering Evictions by pod name across the namespace."""
        names = [item.metadata.name for case in self.cases.values() for item in case.evictions]
        target = target_of(self.cases.get(uid, TargetState())).pod
        number = 1 if target is None else next_number(target.name, names)
        return ControllerRules(node="node", mode=Mode.ACT, policy=UPSTREAM, next_number=number)

    def reconcile(self, uid: str) -> None:
        """Reconcile one target until it is idle, and record the wake-up time it requests."""
        self.assert_valid_writes(uid)
        case, effects = reconcile(self.rules(uid), self.cases[uid], Tick(), self.now)
        self.wake_times.pop(uid, None)
        for effect in effects:
            if isinstance(effect, WakeAt):
                self.wake_times[uid] = effect.boot_seconds
        self.cases[uid] = case
        if case == TargetState():
            del self.cases[uid]

    def assert_valid_writes(self, uid: str) -> None:
        """Check that every status the controller is about to write passes API validation."""
        before = self.cases[uid]
        for after in writes(self.rules(uid), before, self.now):
            stored = {item.metadata.uid: item.status for item in before.evictions}
            for item in after.evictions:
                old = stored.get(item.metadata.uid, EvictionStatus())
                assert not [*status_problems(old, item.status, self.now.utc)]
            before = after

    def deliver(self, uid: str, given: ControllerInput) -> None:
        """Record an input in a target's state without reconciling it."""
        self.cases[uid] = apply_input(
            self.rules(uid), self.cases.get(uid, TargetState()), given, self.now
        )

    def observe_pod(self, name: str) -> PodObserved:
        pod: Pod | None = parse_pod(self.pods.get(name))
        return PodObserved(pod=pod, moment=Moment(time=self.now.utc), live=True, complete=True)

    def notify_pod_change(self, name: str) -> None:
        """Deliver the pod's current state to every target with that pod name."""
        for uid, case in tuple(self.cases.items()):
            targets = [stored.request.spec.target for stored in case.requests]
            targets += [item.spec.target for item in case.evictions]
            if any(item.pod is not None and item.pod.name == name for item in targets):
                self.deliver(uid, self.observe_pod(name))

    def send(self, request: EvictionRequest) -> None:
        pod = request.spec.target.pod
        given = RequestUpdate(
            requester=request.spec.requester,
            namespace=NAMESPACE,
            name=request.metadata.name,
            request=request,
            observed=None if pod is None else self.observe_pod(pod.name),
        )
        self.requests[request.metadata.name] = request
        self.deliver("" if pod is None else pod.uid, given)

    def submit_request(self, request: EvictionRequest, action: Action) -> None:
        """Validate a request and store it only if it is accepted."""
        stored = self.requests.get(request.metadata.name)
        result = {item.field for item in request_problems(UPSTREAM, request, stored)}
        refused = bool(result - {"spec.target.pod.uid"})  # scenario UIDs are not UUIDs
        assert refused == action.get("refused", False), result
        if not refused:
            self.send(request)

    def createRequest(self, action: Action) -> None:
        spec = {key: action.get(key) for key in ("requester", "intent", "target")}
        metadata = {"name": action["name"], "namespace": NAMESPACE}
        self.submit_request(decode({"metadata": metadata, "spec": spec}, EvictionRequest), action)

    def setIntent(self, action: Action) -> None:
        request = self.requests[action["name"]]
        spec = msgspec.structs.replace(request.spec, intent=action["intent"])
        self.submit_request(msgspec.structs.replace(request, spec=spec), action)

    def touchRequest(self, action: Action) -> None:
        self.send(self.requests[action["name"]])

    def markRequestDeleting(self, action: Action) -> None:
        request = self.requests[action["name"]]
        metadata = msgspec.structs.replace(request.metadata, deletion_timestamp=self.now.utc)
        self.send(msgspec.structs.replace(request, metadata=metadata))

    def deleteRequest(self, action: Action) -> None:
        request = self.requests.pop(action["name"])
        pod = request.spec.target.pod
        self.deliver(
            "" if pod is None else pod.uid,
            RequestDeleted(
                requester=request.spec.requester, namespace=NAMESPACE, name=request.metadata.name
            ),
        )

    def createPod(self, action: Action) -> None:
        name = action["pod"]["metadata"]["name"]
        self.pods[name] = action["pod"]
        self.notify_pod_change(name)

    replacePod = createPod

    def removePod(self, action: Action) -> None:
        self.pods.pop(action["name"])
        self.notify_pod_change(action["name"])

    def markPodDeleting(self, action: Action) -> None:
        time = action.get("deletionTimestamp", self.seconds)
        self.pods[action["name"]]["metadata"]["deletionTimestamp"] = time
        self.notify_pod_change(action["name"])

    def setPodPhase(self, action: Action) -> None:
        self.pods[action["name"]].setdefault("status", {})["phase"] = action["phase"]
        self.notify_pod_change(action["name"])

    def createEviction(self, action: Action) -> None:
        eviction = decode({"spec": {"target": action["target"]}}, Eviction)
        metadata = Metadata(
            name=action["name"],
            namespace=NAMESPACE,
            uid=f"uid of {action['name']}",
            generation=1,
            creation_timestamp=self.now.utc,
        )
        eviction = msgspec.structs.replace(eviction, metadata=metadata)
        pod = eviction.spec.target.pod
        observed = None if pod is None else self.observe_pod(pod.name)
        self.deliver(
            "" if pod is None else pod.uid,
            EvictionsRecovered(evictions=(eviction,), observed=observed),
        )

    def deleteEviction(self, action: Action) -> None:
        for uid, case in self.cases.items():
            kept = tuple(item for item in case.evictions if item.metadata.name != action["name"])
            self.cases[uid] = msgspec.structs.replace(case, evictions=kept)

    def wait(self, action: Action) -> None:
        """Do nothing; the step has already advanced the clock."""

    def respond(self, action: Action) -> None:
        """Submit a responder's status update.

        An invalid update from the active responder is dropped, as an API server would reject it.
        One from an inactive responder is delivered, to check that the controller ignores it.
        """
        uid, eviction = next(
            (uid, item)
            for uid, case in self.cases.items()
            for item in case.evictions
            if item.metadata.name == action["eviction"]
        )
        given = self.build_report(eviction, action)
        refused = bool(self.validate_response(eviction, action))
        assert refused == action.get("refused", False)
        before, disposition = self.cases[uid], classify_report(self.cases[uid], given, self.now)
        if refused and disposition is ReportDisposition.ACCEPTED:
            return
        self.deliver(uid, given)
        assert not refused or self.cases[uid] == before

    def build_report(self, eviction: Eviction, action: Action) -> ReportUpdate:
        """Build a report in which an omitted message or estimate keeps its previous value.

        The heartbeat time is set only if the action includes one.
        """
        entry = (
            responder_status(eviction.status.responders, action["responder"]) or ResponderStatus()
        )
        expected = action.get("expectedCompletionTime")
        report = Report(
            eviction_uid=eviction.metadata.uid,
            heartbeat_time=to_optional_time(action.get("heartbeatTime")),
            expected_completion_time=(
                entry.expected_completion_time if expected is None else to_time(expected)
            ),
            completion_time=to_optional_time(action.get("completionTime")),
            message=action.get("message", entry.message),
        )
        return ReportUpdate(
            namespace=NAMESPACE,
            name=action["eviction"],
            responder=action["responder"],
            report=report,
            is_retained=True,
        )

    def validate_response(self, eviction: Eviction, action: Action) -> list[Problem]:
        """Return the API validation errors for a responder's status update."""
        written = {key: action[key] for key in action if key.endswith("Time") or key == "message"}
        entries = tuple(
            msgspec.structs.replace(
                entry, **{to_snake_case(key): parse_field(value) for key, value in written.items()}
            )
            if entry.name == action["responder"]
            else entry
            for entry in eviction.status.responders
        )
        status = msgspec.structs.replace(eviction.status, responders=entries)
        return [*status_problems(eviction.status, status, self.now.utc)]

    def take_snapshot(self) -> dict[str, Any]:
        """Return the current Evictions and requests in vector format."""
        return {
            "evictions": {
                item.metadata.name: _encode_eviction(case, item)
                for case in self.cases.values()
                for item in case.evictions
            },
            "requests": {
                stored.request.metadata.name: {
                    "conditions": _encode_conditions(stored.status.conditions),
                    "observedGeneration": stored.status.observed_generation,
                }
                for case in self.cases.values()
                for stored in case.requests
            },
        }


def run_scenario(given: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Run a scenario and return a snapshot of the stored objects after each step."""
    cluster, snapshots = FakeCluster(given["pods"]), []
    for step in given["steps"] or ():
        cluster.run(step)
        snapshots.append(cluster.take_snapshot())
    return snapshots


def assert_same_steps(expected: Mapping[str, Any], actual: list[dict[str, Any]]) -> None:
    """Compare only the objects, fields and responder states that each expected step lists.

    An empty map asserts that no objects of that kind exist.
    """
    assert len(expected["steps"]) == len(actual)
    for number, (step, snapshot) in enumerate(zip(expected["steps"], actual, strict=True)):
        for kind, objects in step.items():
            assert objects or not snapshot[kind], f"step {number}: {kind} {snapshot[kind]}"
            for name, expected_fields in objects.items():
                assert name in snapshot[kind], f"step {number}: no {kind} {name}"
                result = _select_fields(expected_fields, snapshot[kind][name])
                assert result == expected_fields, (
                    f"step {number}: {name} is {result}, not {expected_fields}"
                )


def _select_fields(
    expected_fields: Mapping[str, Any], snapshot: Mapping[str, Any]
) -> dict[str, Any]:
    selected = {key: snapshot[key] for key in expected_fields}
    if "states" in expected_fields:
        selected["states"] = {
            name: snapshot["states"].get(name) for name in expected_fields["states"]
        }
    return selected


def _encode_eviction(case: TargetState, eviction: Eviction) -> dict[str, Any]:
    status, target = eviction.status, eviction.spec.target.pod
    owners = {owner.name for owner in eviction.metadata.owner_references}
    return {
        "uid": None if target is None else target.uid,
        "states": {item.name: item.state for item in status.target_responders},
        "startTimes": _encode_times(status.responders, lambda entry: entry.start_time),
        "heartbeatTimes": _encode_times(status.responders, lambda entry: entry.heartbeat_time),
        "expectedCompletionTimes": _encode_times(
            status.responders, lambda entry: entry.expected_completion_time
        ),
        "completionTimes": _encode_times(status.responders, lambda entry: entry.completion_time),
        "messages": {item.name: item.message for item in status.responders if item.message},
        "conditions": _encode_conditions(status.conditions),
        "requesters": [[item.name, item.intent] for item in status.requesters],
        "labels": dict(eviction.metadata.labels),
        "owners": sorted(owners),
        "observedGeneration": status.observed_generation,
    }


def to_snake_case(key: str) -> str:
    return "".join(f"_{letter.lower()}" if letter.isupper() else letter for letter in key)


def parse_field(value: float | str) -> Any:
    """Convert seconds to a timestamp, and leave strings unchanged."""
    return value if isinstance(value, str) else to_time(value)


def _encode_times(entries: Any, get_time: Callable[[Any], Any]) -> dict[str, float | None]:
    return {item.name: to_seconds(get_time(item)) for item in entries if get_time(item) is not None}


def _encode_conditions(conditions: tuple[Condition, ...]) -> dict[str, list[str]]:
    return {str(item.type): [str(item.status), str(item.reason)] for item in conditions}


def writes(rules: ControllerRules, state: TargetState, now: Now) -> Iterator[TargetState]:
    """Yield the state with each Eviction that `reconcile` publishes applied in turn."""
    for effect in reconcile(rules, state, Tick(), now)[1]:
        if isinstance(effect, Publish) and isinstance(effect.message, Eviction):
            state = with_eviction(state, effect.message)
            yield state

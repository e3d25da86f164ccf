"""The double gives the answers that were recorded on Kubernetes 1.38.0.

A recording describes its calls in prose, so each has a function here that repeats them.
"""

import json
from collections.abc import Callable
from datetime import timedelta, timezone
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from tests.integration.native_api import controllers
from tests.integration.native_api.clients import (
    BACKUP,
    DRAIN,
    EVICTIONS,
    PODS,
    REQUESTS,
    build_intent,
    build_pod,
    build_report,
    build_request,
    send,
    settle,
)
from tests.integration.native_api.cluster import (
    APPLY,
    JSON_PATCH,
    MERGE,
    NATIVE,
    Answer,
    Call,
    Cluster,
    Switches,
)
from tests.integration.native_api.controllers import BUILT_IN, read_conditions, read_states

VECTORS = Path(__file__).parents[2] / "vectors/evictionrequest-participants/participants.json"
RECORDINGS = json.loads(VECTORS.read_text())
NOT_MODELED = {
    *("groupIsListed", "versionDiscovery", "shortNames", "controllersClusterRoleExists"),
    *("podConditions", "events"),
}
"""The double has no discovery API, roles, pod conditions or Events, and evictd reads none."""
STRATEGIC = "application/strategic-merge-patch+json"
EVICTION = "pod-1-web"
STATUS = f"{EVICTIONS}/{EVICTION}/status"
READ = ["list", "watch"]
WRITE = {"evictionrequests": [*READ, "create", "patch", "delete"], "evictions": READ}
ROLES = {"view": {"evictionrequests": READ, "evictions": READ}, "edit": WRITE, "admin": WRITE}


class Replay:
    """A cluster with the pod `web`, and what a recording can say about the last call."""

    def __init__(self, pod: Call | None = None, switches: Switches | None = None) -> None:
        self.cluster = Cluster(switches or Switches())
        self.facts: dict[str, Any] = {}
        self.pod = self.send(pod or build_pod(DRAIN, BACKUP)).body
        self.at = self.cluster.timestamp
        # The clock stands still, so that no case depends on the turn of a second.
        start = self.cluster.now()
        self.cluster.now = lambda: start + self.cluster.clock_offset

    def send(self, call: Call) -> Answer:
        self.answer = send(self.cluster, call)
        return self.answer

    def request(self, **options: Any) -> Replay:
        self.send(build_request(self.pod, **options))
        return self

    def write(self, responder: str = DRAIN, manager: str = "", **entry: Any) -> Replay:
        """Apply a status entry. A number stands for the time that many seconds from now."""
        times = {key: self.at(value) for key, value in entry.items() if type(value) is int}
        self.send(build_report(EVICTION, responder, manager, **entry | times))
        return self

    def force(self, manager: str, **entry: Any) -> None:
        call = build_report(EVICTION, **entry)
        self.send(call._replace(query={"fieldManager": manager, "force": "true"}))

    def patch(self, media_type: str, **entry: Any) -> None:
        entry |= {"name": DRAIN}
        self.send(Call("PATCH", STATUS, {"status": {"responders": [entry]}}, {}, media_type))

    def apply(self, **status: Any) -> None:
        self.send(build_report(EVICTION)._replace(body={"metadata": {}, "status": status}))

    def complete(self, uid: str) -> None:
        call = build_report(EVICTION, completionTime=self.at())
        self.send(call._replace(body=call.body | {"metadata": {"uid": uid}}))

    def wait(self, seconds: float) -> Replay:
        self.cluster.clock_offset += timedelta(seconds=seconds)
        settle(self.cluster)
        return self

    def then(self, method: str, path: str, body: Any = None) -> Replay:
        """Make a call whose answer is not recorded."""
        assert send(self.cluster, Call(method, path, body)).code < 300
        return self

    def recreate(self) -> Replay:
        return self.then("DELETE", f"{REQUESTS}/admin").request()

    @property
    def eviction(self) -> Any:
        return self.cluster.objects.get(("evictions", "shop", EVICTION))

    def describe_eviction(self) -> Any:
        return {"states": read_states(self.eviction), "conditions": read_conditions(self.eviction)}

    def describe(self) -> dict[str, Any]:
        code, body, has_warning = self.answer
        facts = {"code": code, "warning": has_warning}
        if code >= 400:
            facts |= {"reason": body["reason"], "causes": body["details"]["causes"]}
        if self.eviction:
            entry = self.eviction["status"]["responders"][0]
            facts |= {"then": self.describe_eviction(), "fieldsLeft": sorted(entry)}
            facts["storedInWholeSeconds"] = entry.get("heartbeatTime") == self.at()
        if requests := self.cluster.list("evictionrequests"):
            facts["observedGeneration"] = requests[0]["status"].get("observedGeneration")
            facts["conditions"] = read_conditions(requests[0])

        metadata = self.pod.get("metadata", {})
        return facts | {
            "podIsEvicted": "deletionTimestamp" in metadata,
            "gracePeriodSeconds": metadata.get("deletionGracePeriodSeconds"),
            "requestExists": bool(requests),
            "evictionExists": bool(self.eviction),
            "evictions": len(self.cluster.list("evictions")),
            **self.facts,
        }


def write_fractional_time(replay: Replay) -> None:
    time = replay.cluster.now().replace(microsecond=123456)
    replay.write(heartbeatTime=time.astimezone(timezone(timedelta(hours=2))).isoformat())


def complete_with_old_uid(replay: Replay) -> None:
    uid = replay.eviction["metadata"]["uid"]
    replay.recreate().complete(uid)


def write_after_withdrawal(replay: Replay) -> None:
    replay.send(build_intent("Withdrawn"))
    replay.write(heartbeatTime=0)


def add_condition(replay: Replay) -> None:
    condition = {"type": "acme.io/Failed", "status": "True", "reason": "ExitCode"}
    replay.apply(conditions=[condition | {"lastTransitionTime": replay.at()}])


def add_by_index(replay: Replay) -> None:
    operation = {"op": "add", "path": "/status/responders/0/heartbeatTime", "value": replay.at()}
    replay.send(Call("PATCH", STATUS, [operation], {}, JSON_PATCH))


WRITES: dict[str, Callable[[Replay], object]] = {
    "heartbeat": lambda r: r.write(heartbeatTime=0, message="draining"),
    "completion-alone": lambda r: r.write(completionTime=0),
    "completion-omits-heartbeat": lambda r: r.write(heartbeatTime=0).write(completionTime=0),
    "heartbeat-omits-message": lambda r: r.write(
        heartbeatTime=0, message="draining", expectedCompletionTime=60
    ).write(heartbeatTime=0),
    "heartbeat-25s-ahead": lambda r: r.write(heartbeatTime=25),
    "heartbeat-25s-behind": lambda r: r.wait(40).write(heartbeatTime=-25),
    "heartbeat-35s-ahead": lambda r: r.write(heartbeatTime=35),
    "heartbeat-35s-behind": lambda r: r.wait(40).write(heartbeatTime=-35),
    "heartbeat-before-start": lambda r: r.write(heartbeatTime=-5),
    "heartbeat-equals-start": lambda r: r.write(heartbeatTime=0, completionTime=0),
    "heartbeat-decreases": lambda r: r.write(heartbeatTime=5).write(heartbeatTime=2),
    "old-heartbeat-repeated": lambda r: (
        r.write(heartbeatTime=0).wait(35).write(heartbeatTime=-35, completionTime=0)
    ),
    "completion-35s-ahead": lambda r: r.write(completionTime=35),
    "completion-35s-behind": lambda r: r.wait(40).write(completionTime=-35),
    "completion-before-start": lambda r: r.write(completionTime=-3),
    "completion-repeated": lambda r: r.write(completionTime=0).write(completionTime=0),
    "completion-changed": lambda r: r.write(completionTime=0).write(completionTime=2),
    "fractional-time": write_fractional_time,
    "expected-in-the-past": lambda r: r.wait(40).write(expectedCompletionTime=-35),
    "expected-in-11-years": lambda r: r.write(expectedCompletionTime=11 * 365 * 86_400),
    "message-4000": lambda r: r.write(message="é" * 4000),
    "message-4001": lambda r: r.write(message="x" * 4001),
    "evictd-field": lambda r: r.write(completionTime=0, failed=True),
    "start-time-repeated": lambda r: r.write(startTime=0),
    "start-time-changed": lambda r: r.write(startTime=2),
    "start-time-forced": lambda r: r.force(DRAIN, startTime=r.at(2)),
    "inactive": lambda r: r.write(BACKUP, heartbeatTime=0),
    "canceled": write_after_withdrawal,
    "undeclared": lambda r: r.write("acme.io/other", heartbeatTime=0),
    "anothers-entry": lambda r: r.write(manager="other", completionTime=0),
    "anothers-field": lambda r: r.write(heartbeatTime=0).write(manager="other", heartbeatTime=2),
    "anothers-field-forced": lambda r: r.write(heartbeatTime=0).force(
        "other", heartbeatTime=r.at(2)
    ),
    "one-manager-for-two-responders": lambda r: r.write(completionTime=0).write(
        BACKUP, DRAIN, heartbeatTime=0
    ),
    "one-manager-for-each-responder": lambda r: r.write(completionTime=0).write(
        BACKUP, heartbeatTime=0
    ),
    "own-state": lambda r: r.apply(targetResponders=[{"name": DRAIN, "state": "Completed"}]),
    "own-condition": add_condition,
    "merge-patch": lambda r: r.patch(MERGE, message="draining"),
    "strategic-merge-patch": lambda r: r.patch(STRATEGIC, heartbeatTime=r.at()),
    "json-patch": add_by_index,
    "name-reused-without-uid": lambda r: r.recreate().write(completionTime=0),
    "name-reused-with-uid": complete_with_old_uid,
    "current-uid": lambda r: r.complete(r.eviction["metadata"]["uid"]),
    "eviction-collected": lambda r: r.then("DELETE", f"{REQUESTS}/admin").write(heartbeatTime=0),
    "pod-gone-2s": lambda r: r.then("DELETE", f"{PODS}/web").wait(2).write(completionTime=0),
    "pod-gone-8s": lambda r: r.then("DELETE", f"{PODS}/web").wait(8).write(completionTime=0),
    "evictd-field-in-a-patch": lambda r: r.patch(
        STRATEGIC, heartbeatTime=r.at(), pointOfNoReturn=True
    ),
}


def request_with(query: dict[str, str], **spec: Any) -> Replay:
    replay = Replay(build_pod())
    replay.send(build_request(replay.pod, **spec)._replace(query=query))
    return replay


def change_request(**spec: Any) -> Replay:
    replay = Replay().request()
    replay.send(Call("PATCH", f"{REQUESTS}/admin", {"spec": spec}))
    return replay


def own_by(plural: str, namespace: str, *, removes_owner: bool) -> Replay:
    replay = Replay()
    owner = replay.cluster.objects.get((plural, namespace, "web")) or replay.cluster.add(
        plural, {"metadata": {"namespace": namespace, "name": "owner"}}
    )
    replay.request(metadata={"ownerReferences": [{"uid": owner["metadata"]["uid"]}]})
    replay.facts["requestExistsWithNode"] = replay.describe()["requestExists"]
    if removes_owner:
        replay.cluster.remove(plural, owner)
    replay.facts["requestExistsWithoutNode"] = replay.wait(0).wait(10).describe()["requestExists"]
    return replay


def watch_after(call: Call) -> Replay:
    """Record what a watch sees. The double merges consecutive updates that show the same state."""
    replay = Replay().request()
    eviction, seen = replay.eviction, []
    replay.cluster.answer(call)
    for _ in range(3):
        controllers.step(replay.cluster)
        seen.append(("MODIFIED" if replay.eviction else "DELETED", read_states(eviction)[DRAIN]))
    replay.facts["responderSees"] = list(dict.fromkeys(seen))
    return replay


def evict_directly() -> Replay:
    replay = Replay().request()
    replay.send(Call("POST", f"{PODS}/web/eviction", {}))
    replay.facts["whileTerminating"] = replay.describe_eviction()
    return replay.then("DELETE", f"{PODS}/web").wait(10)


def end_before_removal() -> Replay:
    replay = Replay(build_pod(terminationGracePeriodSeconds=3600)).request()
    replay.pod["status"]["phase"] = "Failed"
    return replay.wait(1).then("DELETE", f"{PODS}/web")


def annotate(name: str, value: str) -> Replay:
    return Replay(build_pod(metadata={"annotations": {name: value}})).request()


NO_POD = {"pod": {"name": "none", "uid": str(uuid4())}}
REQUEST_CASES: dict[str, Callable[[], Replay]] = {
    "requester-evictd": lambda: Replay().request(requester="evictd.io/node-pressure"),
    **{
        f"requester-{name}": lambda name=name: Replay().request(requester=name)
        for name in ("x.k8s.io/a", "k8s.io/a", "kubernetes.io/a", "admin")
    },
    "uid-not-a-uuid": lambda: Replay().request(target={"pod": {"name": "web", "uid": "1"}}),
    "dry-run-field": lambda: request_with({}, dryRun=True),
    "dry-run-field-strict": lambda: request_with({"fieldValidation": "Strict"}, dryRun=True),
    "dry-run-parameter": lambda: request_with({"dryRun": "All"}),
    "same-name": lambda: Replay().request().request(),
    "target-changed": lambda: change_request(target={"pod": {"uid": str(uuid4())}}),
    "requester-changed": lambda: change_request(requester="acme.io/other"),
    "created-withdrawn": lambda: Replay().request(intent="Withdrawn"),
    "created-withdrawn-for-no-pod": lambda: Replay().request(intent="Withdrawn", target=NO_POD),
    "owned-by-node": lambda: own_by("nodes", "", removes_owner=True),
    "owned-by-pod": lambda: own_by("pods", "shop", removes_owner=True),
    "owned-by-pod-elsewhere": lambda: own_by("pods", "kube-system", removes_owner=False),
    "deleted-while-active": lambda: watch_after(Call("DELETE", f"{REQUESTS}/admin")),
    "withdrawn-while-active": lambda: watch_after(build_intent("Withdrawn")),
    "pods-eviction-while-active": evict_directly,
    "terminal-before-removal": end_before_removal,
    "protected-pod": lambda: annotate("evictd.io/protect", "true"),
    "critical-pod": lambda: Replay(build_pod(priorityClassName="system-node-critical")).request(),
    "annotated-responder": lambda: annotate("evictd.io/responders", DRAIN),
}
DECLARATIONS = {
    "priority-999": [{"name": DRAIN, "priority": 999}],
    "priority-1000": [{"name": DRAIN, "priority": 1000}],
    "priority-100001": [{"name": DRAIN, "priority": 100_001}],
    "no-priority": [{"name": DRAIN}],
    "eleven": [{"name": f"{DRAIN}{number}", "priority": 1000} for number in range(11)],
    "duplicate": [{"name": DRAIN, "priority": 1000}] * 2,
    "built-in": [{"name": BUILT_IN, "priority": 100}],
    "evictd-domain": [{"name": "evictd.io/hook", "priority": 1000}],
    "added-later": [],
}
SWITCHES = {
    "all-off": Switches(server_gate=False, runtime_config=False, controller_gate=False),
    "gate-without-runtime-config": Switches(runtime_config=False),
    "runtime-config-without-gate": Switches(server_gate=False, controller_gate=False),
    "controller-manager-without-gate": Switches(controller_gate=False),
    "built-in-responder-off": Switches(built_in_responder=False),
    "all-on": Switches(),
}


def replay_write(name: str, _: Any) -> dict[str, Any]:
    replay = Replay().request()
    WRITES[name](replay)
    return replay.describe()


def replay_pod(name: str, _: Any) -> dict[str, Any]:
    replay = Replay(build_pod(evictionResponders=DECLARATIONS[name]))
    if name == "added-later":
        replay.send(Call("PATCH", f"{PODS}/web", build_pod(DRAIN).body))
    return replay.describe()


def replay_selectors(_: str, recorded: Any) -> dict[str, Any]:
    replay = Replay().request(requester=DRAIN, metadata={"labels": {"node": "n1"}})
    answers = {}
    for text in recorded["answers"]:
        plural, query = text.split("?")
        query = dict([query.split("=", 1)])
        code, body, _ = replay.send(Call("GET", f"{NATIVE}/{plural}", query=query))
        answers[text] = {"code": code} | ({"items": len(body["items"])} if code == 200 else {})
    return {"labels": replay.eviction["metadata"]["labels"], "answers": answers}


def replay_rights(_: str, recorded: Any) -> dict[str, Any]:
    replay = Replay().request()
    replay.cluster.rules = recorded.get("rules") or ROLES[recorded["clusterRole"]]
    applied = build_request(replay.pod, "applied").body
    calls = {
        "create request": build_request(replay.pod, "created"),
        "apply new request": Call("PATCH", f"{REQUESTS}/applied", applied, {}, APPLY),
        "list requests": Call("GET", REQUESTS),
        "watch requests": Call("GET", REQUESTS, query={"watch": "true"}),
        "list evictions": Call("GET", EVICTIONS),
        "watch evictions": Call("GET", EVICTIONS, query={"watch": "true"}),
        "apply status": build_report(EVICTION, heartbeatTime=replay.at()),
        "withdraw": build_intent("Withdrawn"),
        "delete request": Call("DELETE", f"{REQUESTS}/admin"),
    }
    codes = {name: send(replay.cluster, call, is_admin=False).code for name, call in calls.items()}
    return recorded | {"codes": codes}


def replay_switches(name: str, recorded: Any) -> dict[str, Any]:
    declaring = Replay(switches=SWITCHES[name])
    pod = {"code": declaring.answer.code, "warning": declaring.answer.has_warning}
    pod["fieldIsKept"] = "evictionResponders" in declaring.pod["spec"]

    replay = Replay(build_pod(), SWITCHES[name]).request()
    facts = {"podWithResponders": pod, "createRequest": replay.answer.code}
    if "after12s" not in recorded:
        return facts

    replay.request(name="probe", intent="Withdrawn", target=NO_POD).wait(12)
    request, probe = replay.cluster.list("evictionrequests")
    later = {key: replay.describe()[key] for key in ("evictions", "podIsEvicted")}
    later["requestStatus"] = sorted(request["status"])
    later["withdrawnProbeHasObservedGeneration"] = "observedGeneration" in probe["status"]
    if replay.eviction:
        later["builtInState"] = read_states(replay.eviction)[BUILT_IN]
        later["builtInHasHeartbeat"] = "heartbeatTime" in replay.eviction["status"]["responders"][0]
    return facts | {"after12s": later}


GROUPS = {
    "responderWrites": replay_write,
    "requests": lambda name, _: REQUEST_CASES[name]().describe(),
    "pods": replay_pod,
    "selectors": replay_selectors,
    "rbac": replay_rights,
    "switches": replay_switches,
}
CASES = [
    pytest.param(group, case, id=f"{group}::{case['name']}")
    for group in sorted(RECORDINGS.keys() - {"kubernetes"})
    for case in RECORDINGS[group]
]


@pytest.mark.parametrize(("group", "case"), CASES)
def test_double_answers_as_recorded(group: str, case: Any) -> None:
    recorded = {key: value for key, value in case["answer"].items() if key not in NOT_MODELED}
    if "responderSees" in recorded:
        recorded["responderSees"] = list(dict.fromkeys(map(tuple, recorded["responderSees"])))

    facts = GROUPS[group](case["name"], recorded)

    if "causes" in recorded:
        for causes in (recorded["causes"], facts.get("causes", [])):
            causes.sort(key=lambda cause: (cause["field"], cause["reason"]))
    assert {key: facts.get(key) for key in recorded} == recorded

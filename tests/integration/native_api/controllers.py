"""The double's eviction controller, default responder and garbage collector."""

from contextlib import suppress
from datetime import datetime, timedelta
from itertools import count
from typing import Any

from tests.integration.native_api.cluster import Cluster, RefusalError, find_entry

BUILT_IN = "imperative-eviction.k8s.io/evictor"
FINAL_REPORT = timedelta(seconds=5)
RUNNING = {"Failed": ["False", "AwaitingEviction"], "TargetEvicted": ["False", "AwaitingEviction"]}


def step(cluster: Cluster) -> None:
    """Let each controller act once."""
    collect_garbage(cluster)
    if not cluster.switches.controller_gate:
        return
    for request in cluster.list("evictionrequests"):
        sync_request(cluster, request)
    for eviction in cluster.list("evictions"):
        if is_running(eviction):
            sync_eviction(cluster, eviction)


def read_conditions(resource: Any) -> dict[str, list[str]]:
    conditions = resource["status"].get("conditions", ())
    return {item["type"]: [item["status"], item["reason"]] for item in conditions}


def read_states(eviction: Any) -> dict[str, str]:
    return {item["name"]: item["state"] for item in eviction["status"]["targetResponders"]}


def is_running(eviction: Any) -> bool:
    return RUNNING.items() <= read_conditions(eviction).items()


def collect_garbage(cluster: Cluster) -> None:
    for request in cluster.list("evictionrequests"):
        scopes = ("", request["metadata"]["namespace"])
        uids = {x["metadata"]["uid"] for key, x in cluster.objects.items() if key[1] in scopes}
        owners = {item["uid"] for item in request["metadata"].get("ownerReferences", ())}
        if owners and owners.isdisjoint(uids):
            cluster.remove("evictionrequests", request)
    for eviction in cluster.list("evictions"):
        # With a controller, an Eviction is canceled before it goes.
        is_ended = not is_running(eviction) or not cluster.switches.controller_gate
        if not find_peers(cluster, "evictionrequests", eviction) and is_ended:
            cluster.remove("evictions", eviction)


def find_peers(cluster: Cluster, plural: str, resource: Any) -> list[Any]:
    return [x for x in cluster.list(plural) if x["spec"]["target"] == resource["spec"]["target"]]


def find_pod(cluster: Cluster, resource: Any) -> Any:
    uid = resource["spec"]["target"]["pod"]["uid"]
    return next((pod for pod in cluster.list("pods") if pod["metadata"]["uid"] == uid), None)


def set_conditions(cluster: Cluster, resource: Any, conditions: dict[str, list[str]]) -> None:
    if conditions != read_conditions(resource):
        resource["status"]["conditions"] = [
            {
                "type": kind,
                "status": status,
                "reason": reason,
                "lastTransitionTime": cluster.timestamp(),
            }
            for kind, (status, reason) in conditions.items()
        ]


def fail(reason: str) -> dict[str, list[str]]:
    return {"Failed": ["True", reason], "TargetEvicted": ["False", "EvictionFailed"]}


def sync_request(cluster: Cluster, request: Any) -> None:
    request["status"]["observedGeneration"] = request["metadata"]["generation"]
    pod, evictions = find_pod(cluster, request), find_peers(cluster, "evictions", request)
    is_wanted = pod and pod["status"]["phase"] == "Running"
    if (
        is_wanted
        and request["spec"]["intent"] == "Eviction"
        and not any(map(is_running, evictions))
    ):
        evictions.append(create_eviction(cluster, request, pod))

    idle = RUNNING if pod else fail("EvictionInvalid")
    set_conditions(cluster, request, read_conditions(evictions[-1]) if evictions else idle)


def create_eviction(cluster: Cluster, request: Any, pod: Any) -> Any:
    namespace = request["metadata"]["namespace"]
    names = (f"pod-{number}-{pod['metadata']['name']}" for number in count(1))
    name = next(name for name in names if ("evictions", namespace, name) not in cluster.objects)

    declared = [*pod["spec"].get("evictionResponders", ()), {"name": BUILT_IN, "priority": 100}]
    chain = [item | {"state": "Inactive"} for item in declared]
    chain.sort(key=lambda item: -item["priority"])
    eviction = {
        "metadata": {"namespace": namespace, "name": name},
        "spec": {"target": request["spec"]["target"]},
        "status": {
            "observedGeneration": 1,
            "targetResponders": chain,
            "responders": [{"name": item["name"]} for item in chain],
        },
    }
    activate(cluster, eviction, 0)
    set_conditions(cluster, eviction, RUNNING)
    return cluster.add("evictions", eviction)


def activate(cluster: Cluster, eviction: Any, index: int) -> None:
    eviction["status"]["targetResponders"][index]["state"] = "Active"
    eviction["status"]["responders"][index]["startTime"] = cluster.timestamp()


def sync_eviction(cluster: Cluster, eviction: Any) -> None:
    status, pod = eviction["status"], find_pod(cluster, eviction)
    specs = [item["spec"] for item in find_peers(cluster, "evictionrequests", eviction)]
    labels = dict.fromkeys(read_states(eviction), "responder")
    for name in {spec["requester"] for spec in specs}:
        labels[name] = "requester-responder" if name in labels else "requester"
    eviction["metadata"]["labels"] = labels

    index = list(read_states(eviction).values()).index("Active")
    active = status["targetResponders"][index]
    entry = find_entry(status["responders"], active["name"])
    has_ended = pod is None or pod["status"]["phase"] != "Running"
    if active["name"] == BUILT_IN and cluster.switches.built_in_responder:
        entry.setdefault("heartbeatTime", cluster.timestamp())
        if has_ended:
            entry["completionTime"] = cluster.timestamp()
        elif any(spec["intent"] == "Eviction" for spec in specs):
            with suppress(RefusalError):
                cluster.evict(pod)

    if has_ended:
        annotations = eviction["metadata"].setdefault("annotations", {})
        ended = datetime.fromisoformat(annotations.setdefault("ended", cluster.timestamp()))
        if "completionTime" in entry or cluster.now() >= ended + FINAL_REPORT:
            active["state"] = "Completed" if "completionTime" in entry else "Interrupted"
            evicted = ["True", "PodTerminal" if pod else "PodDeleted"]
            outcome = {"Failed": ["False", "Succeeded"], "TargetEvicted": evicted}
            set_conditions(cluster, eviction, outcome)
    elif all(spec["intent"] == "Withdrawn" for spec in specs):
        active["state"] = "Canceled"
        set_conditions(cluster, eviction, fail("CanceledDueToNoRequesters"))
    elif "completionTime" in entry:
        active["state"] = "Completed"
        activate(cluster, eviction, index + 1)

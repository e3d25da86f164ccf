"""The calls with which a user and another responder take part in the double's evictions."""

from typing import Any

from tests.integration.native_api import controllers
from tests.integration.native_api.cluster import APPLY, NATIVE, Answer, Call, Cluster

NODE = "n1"
DRAIN, BACKUP = "acme.io/drain", "acme.io/backup"
PODS = "/api/v1/namespaces/shop/pods"
REQUESTS = f"{NATIVE}/namespaces/shop/evictionrequests"
EVICTIONS = f"{NATIVE}/namespaces/shop/evictions"


def build_pod(*responders: str, name: str = "web", metadata: Any = None, **spec: Any) -> Call:
    """Create a pod whose responders run in the given order."""
    declared = [{"name": item, "priority": 9000 - at} for at, item in enumerate(responders)]
    pod = {
        "metadata": {"name": name, "labels": {"app": name}, **(metadata or {})},
        "spec": {"nodeName": NODE, "evictionResponders": declared, **spec},
    }
    return Call("POST", PODS, pod)


def build_request(pod: Any, name: str = "admin", metadata: Any = None, **spec: Any) -> Call:
    target = {"pod": {key: pod["metadata"][key] for key in ("name", "uid")}}
    request = {
        "metadata": {"name": name, **(metadata or {})},
        "spec": {"target": target, "requester": "acme.io/admin", "intent": "Eviction", **spec},
    }
    return Call("POST", REQUESTS, request)


def build_intent(intent: str, name: str = "admin") -> Call:
    return Call("PATCH", f"{REQUESTS}/{name}", {"spec": {"intent": intent}})


def build_report(eviction: str, responder: str = DRAIN, manager: str = "", **entry: Any) -> Call:
    body = {"metadata": {}, "status": {"responders": [{"name": responder, **entry}]}}
    query = {"fieldManager": manager or responder}
    return Call("PATCH", f"{EVICTIONS}/{eviction}/status", body, query, APPLY)


def send(cluster: Cluster, call: Call, *, is_admin: bool = True) -> Answer:
    """Make a call, and let the controllers settle."""
    answer = cluster.answer(call, is_admin=is_admin)
    settle(cluster)
    return answer


def settle(cluster: Cluster) -> None:
    for _ in range(3):
        controllers.step(cluster)

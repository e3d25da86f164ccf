"""Translate between custom resources and bus messages.

Resources stay plain JSON, so that one invalid object cannot break a watch and an update keeps the
fields of other writers.

A `Resource` is an EvictionRequest or Eviction in the cluster's API server. The types of those names
are the messages on the node's MQTT bus. A responder can report its progress in either place.
"""

from collections.abc import Iterable
from typing import Any

import msgspec

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.annotations import read_annotations
from evictd.core.protocol.constants import KUBERNETES_REQUEST_PREFIX
from evictd.core.signals.names import PSI_STARVED
from evictd.core.time import Now
from evictd.rules.eviction_requests.conditions import (
    failure_reason,
    is_condition_true,
    is_request_finished,
)
from evictd.rules.eviction_requests.responders import active_responder
from evictd.rules.eviction_requests.validation import published_request_problems, report_problems
from evictd.runtimes.kubernetes.nodes import NODE_LABEL, node_label
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    Metadata,
    ObjectReference,
    Reason,
    Report,
)
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, Intent, RequestConditionType

Resource = dict[str, Any]

GROUP = "evictd.io"
API_VERSION = f"{GROUP}/v1alpha1"
PROGRESS_FIELDS = (
    "heartbeatTime",
    "expectedCompletionTime",
    "completionTime",
    "message",
    "pointOfNoReturn",
    "failed",
)
"""The fields of an entry in `status.responders` that its responder writes."""
FROM_BUS = "reportedOverMqtt"
"""Marks progress that was copied from the bus, so that it is not sent back as a new report."""


def parse_resource(content: bytes) -> Resource:
    resource: Resource = msgspec.json.decode(content)
    resource["metadata"].pop("managedFields", None)
    resource.setdefault("status", {})
    return resource


def unique_name(metadata: Metadata | ObjectReference) -> str:
    """Name an object's copy. The UID separates recreated objects, and those of different nodes."""
    return f"{metadata.name[:230].rstrip('.-')}-{metadata.uid[:8]}"


def request_name(resource: Resource) -> str:
    """Return the name of an EvictionRequest on the bus."""
    metadata = resource["metadata"]
    return KUBERNETES_REQUEST_PREFIX + unique_name(
        Metadata(name=metadata["name"], uid=metadata["uid"])
    )


def read_conditions(resource: Resource) -> tuple[Condition, ...]:
    try:
        return msgspec.convert(resource["status"].get("conditions", ()), tuple[Condition, ...])
    except msgspec.ValidationError:
        return ()


def is_settled(request: Resource) -> bool:
    """Whether a request has its final status. Editing a failed one reopens it."""
    conditions = read_conditions(request)
    is_current = request["status"].get("observedGeneration") == request["metadata"]["generation"]
    return is_condition_true(conditions, RequestConditionType.TARGET_EVICTED) or (
        is_current and is_request_finished(conditions)
    )


def is_canceled(request: Resource) -> bool:
    """Whether a request is withdrawn, and its Eviction has ended without evicting the pod."""
    has_failed = failure_reason(read_conditions(request)) is not None
    return has_failed and request["spec"]["intent"] == Intent.WITHDRAWN


def to_request(resource: Resource, rules: ControllerRules) -> EvictionRequest:
    """Build the bus message, always for the resource's own namespace.

    Raises `ValueError` for a request that the controller would reject without giving it a status.
    """
    namespace = resource["metadata"]["namespace"]
    name = request_name(resource)
    try:
        spec = msgspec.convert(resource["spec"], EvictionRequestSpec)
    except msgspec.ValidationError as error:
        raise ValueError(f"spec: {error}") from error
    if f".{spec.requester.partition('/')[0]}".endswith(f".{GROUP}"):
        raise ValueError(f"spec.requester: {GROUP} is reserved; use your own domain")

    metadata = Metadata(namespace=namespace, name=name)
    request = EvictionRequest(metadata=metadata, spec=spec)
    topic_names = (spec.requester, namespace, name)
    problems = published_request_problems(rules, topic_names, request, None)
    if (problem := next(iter(problems), None)) is not None:
        raise ValueError(f"{problem.field}: {problem.reason}")
    return request


def build_request_status(
    resource: Resource, conditions: Iterable[Condition], eviction: ObjectReference | None = None
) -> Resource:
    return {
        **resource["status"],
        **({} if eviction is None else {"eviction": unique_name(eviction)}),
        "observedGeneration": resource["metadata"]["generation"],
        "conditions": _merge_conditions(resource, conditions),
    }


def find_node_owner(resource: Resource) -> str | None:
    """Return the UID of the Node that owns a resource, if one does."""
    owners = resource["metadata"].get("ownerReferences", ())
    return next((owner["uid"] for owner in owners if owner["kind"] == "Node"), None)


def confine_reason(eviction: Eviction) -> Eviction:
    """Reduce a reason to its signal if it could name a pod of another namespace.

    With `profile: host`, a reason can name the pod that caused the pressure, a pod that suffers
    from it, and the pods that stop with the target. Readers of the Eviction's resource and Events
    may have no access to those pods.
    """
    reason = eviction.status.reason
    if reason is None or not reason.message_kind:
        return eviction

    annotations = read_annotations(reason)
    has_foreign_cause = annotations.cause.partition("/")[0] not in ("", eviction.metadata.namespace)
    has_related_pods = annotations.note or annotations.following or reason.signal == PSI_STARVED
    if not (has_foreign_cause or has_related_pods):
        return eviction

    confined = Reason(signal=reason.signal, message=f"The node met a threshold of {reason.signal}.")
    return structs.replace(eviction, status=structs.replace(eviction.status, reason=confined))


def build_eviction(
    eviction: Eviction, node: str, node_uid: str | None, requests: Iterable[Resource]
) -> Resource:
    """Return an Eviction's resource without its status. Its Node and its requests own it.

    Because the Node is an owner, the resource outlasts its last request, so that responders see
    how it ends. Kubernetes deletes it with the Node, when no evictd is left to do so.
    """
    spec = _to_json(eviction.spec)
    namespace = eviction.metadata.namespace
    owners = [
        {
            "apiVersion": API_VERSION,
            "kind": "EvictionRequest",
            "name": item["metadata"]["name"],
            "uid": item["metadata"]["uid"],
        }
        for item in requests
        if (item["metadata"]["namespace"], item["spec"]["target"]) == (namespace, spec["target"])
    ]

    if node_uid is not None:
        owners.append({"apiVersion": "v1", "kind": "Node", "name": node, "uid": node_uid})
    metadata = {
        "namespace": namespace,
        "name": unique_name(eviction.metadata),
        "labels": {**eviction.metadata.labels, NODE_LABEL: node_label(node)},
        "ownerReferences": owners or None,
    }
    return {"apiVersion": API_VERSION, "kind": "Eviction", "metadata": metadata, "spec": spec}


def build_eviction_status(resource: Resource, eviction: Eviction) -> Resource:
    """Return the controller's status, keeping what the Active responder wrote to the resource."""
    status: Resource = _to_json(eviction.status)
    status["conditions"] = _merge_conditions(resource, eviction.status.conditions)

    name = _find_active_name(eviction)
    written = _read_progress(resource, eviction)
    active = active_responder(eviction.status.target_responders)
    for entry in status.get("responders", ()):
        if active is None or entry["name"] != active.name:
            entry.pop("setback", None)  # kubectl's BLOCKED column cannot filter by state

        if entry["name"] == name and written:
            for field in PROGRESS_FIELDS:
                entry.pop(field, None)
            entry.update(written)
        elif entry["name"] == name and entry.keys() & PROGRESS_FIELDS:
            entry[FROM_BUS] = True
    return status


def to_report(resource: Resource, eviction: Eviction, now: Now) -> tuple[str, Report] | None:
    """Return the Active responder and its report, if it wrote one to the resource.

    Raises `ValueError` for a report that the controller would reject, since a responder that uses
    the resource would not see a rejection on the bus.
    """
    name = _find_active_name(eviction)
    written = _read_progress(resource, eviction)
    if name is None or not written:
        return None

    try:
        report = msgspec.convert({**written, "evictionUid": eviction.metadata.uid}, Report)
    except msgspec.ValidationError as error:
        raise ValueError(f"{name}: {error}") from error
    if problems := [f"{item.field}: {item.reason}" for item in report_problems(report, now)]:
        raise ValueError(f"{name}: {'; '.join(problems)}")
    return name, report


def _find_active_name(eviction: Eviction) -> str | None:
    """Return the Active responder unless it is the built-in one, for which only evictd reports."""
    active = active_responder(eviction.status.target_responders)
    return None if active is None or active.name == DEFAULT_RESPONDER else active.name


def _read_progress(resource: Resource, eviction: Eviction) -> Resource:
    """Return the fields that the Active responder has written to the resource, if any."""
    name = _find_active_name(eviction)
    for entry in resource["status"].get("responders", ()):
        if entry["name"] == name and "startTime" in entry and not entry.get(FROM_BUS):
            return {field: entry[field] for field in PROGRESS_FIELDS if field in entry}
    return {}


def _merge_conditions(resource: Resource, conditions: Iterable[Condition]) -> list[Resource]:
    """Return the resource's conditions, with those of the same type replaced by `conditions`."""
    merged = (*resource["status"].get("conditions", ()), *map(_to_json, conditions))
    return list({item["type"]: item for item in merged}.values())


def _to_json(message: object) -> Any:
    return msgspec.json.decode(msgspec.json.encode(message))

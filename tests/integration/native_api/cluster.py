"""A double of a Kubernetes 1.38 API server with the EvictionRequest API.

It serves pods, native requests and Evictions from memory. `controllers` advances them, and `server`
puts both on a socket. `test_recordings` compares their answers with those of the real programs.
"""

import copy
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple
from uuid import uuid4

import msgspec
from tests.conformance.api_server import status_problems

from evictd.core.protocol.constants import UPSTREAM
from evictd.messages.validation.declared_responders import declared_responder_problems
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.validation import request_problems
from evictd_schemas import DeclaredResponder, EvictionRequest, EvictionStatus

NATIVE = "/apis/lifecycle.k8s.io/v1alpha1"
APPLY = "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
ROUTE = re.compile(
    rf"(?P<api>/api/v1|{NATIVE})(/namespaces/(?P<namespace>[^/]+))?"
    r"/(?P<plural>\w+)(/(?P<name>[^/]+))?(/(?P<part>.+))?"
)
VERBS = {"POST": "create", "PATCH": "patch", "DELETE": "delete"}
REQUEST_FIELDS = {"target", "requester", "intent"}
TIMES = {"startTime", "heartbeatTime", "expectedCompletionTime", "completionTime"}
ENTRY_FIELDS = {"name", "message", *TIMES}
CONTROLLER = "controller"
"""The field manager of everything that the controllers write."""


class Answer(NamedTuple):
    code: int
    body: Any = None
    has_warning: bool = False


class RefusalError(Exception):
    def __init__(self, code: int, reason: str = "", causes: Iterable[Any] = (), kind: str = ""):
        details = {"causes": list(causes), "kind": kind}
        self.status = {"code": code, "reason": reason, "message": reason, "details": details}


class Call(NamedTuple):
    method: str
    path: str
    body: Any = None
    query: dict[str, str] = {}  # noqa: RUF012 - never changed
    media_type: str = MERGE


@dataclass
class Switches:
    server_gate: bool = True
    runtime_config: bool = True
    controller_gate: bool = True
    built_in_responder: bool = True


@dataclass
class Cluster:
    """`rules` has the verbs on native resources that a client has; None allows everything."""

    switches: Switches = field(default_factory=Switches)
    rules: dict[str, list[str]] | None = None
    clock_offset: timedelta = timedelta()
    guarded: set[str] = field(default_factory=set)
    """The names of the pods whose eviction a disruption budget refuses."""
    objects: dict[tuple[str, str, str], Any] = field(default_factory=dict)
    """By plural, namespace and name."""
    managers: dict[tuple[str, str, str], set[str]] = field(default_factory=dict)
    """The owners of a status field, by Eviction UID, responder and field."""

    def now(self) -> datetime:
        return (datetime.now(UTC) + self.clock_offset).replace(microsecond=0)

    def timestamp(self, seconds: float = 0) -> str:
        return f"{self.now() + timedelta(seconds=seconds):%FT%TZ}"

    def list(self, plural: str) -> list[Any]:
        return [item for key, item in self.objects.items() if key[0] == plural]

    def add(self, plural: str, resource: Any) -> Any:
        metadata = resource["metadata"]
        metadata.update(uid=str(uuid4()), generation=1, creationTimestamp=self.timestamp())
        resource.setdefault("status", {})
        self.objects[plural, metadata.get("namespace", ""), metadata["name"]] = resource
        return resource

    def remove(self, plural: str, resource: Any) -> None:
        metadata = resource["metadata"]
        del self.objects[plural, metadata.get("namespace", ""), metadata["name"]]

    def answer(self, call: Call, *, is_admin: bool = False) -> Answer:
        try:
            return self._dispatch(copy.deepcopy(call), is_admin=is_admin)
        except RefusalError as refusal:
            return Answer(refusal.status["code"], refusal.status)

    def allows(self, verb: str, resource: str) -> bool:
        return self.rules is None or verb in self.rules.get(resource, ())

    def evict(self, pod: Any, grace_seconds: int | None = None) -> None:
        """Do what `pods/eviction` does."""
        metadata = pod["metadata"]
        if "deletionTimestamp" not in metadata and metadata["name"] in self.guarded:
            raise RefusalError(429, "TooManyRequests", [{"reason": "DisruptionBudget"}])
        grace = grace_seconds or pod["spec"].get("terminationGracePeriodSeconds", 30)
        metadata.update(deletionTimestamp=self.timestamp(grace), deletionGracePeriodSeconds=grace)

    def _dispatch(self, call: Call, *, is_admin: bool) -> Answer:
        route = ROUTE.fullmatch(call.path)
        assert route, call.path
        plural, part = route["plural"], route["part"]
        resource = f"{plural}/{part}" if part else plural
        read = "watch" if "watch" in call.query else "get" if route["name"] else "list"
        verb = VERBS.get(call.method, read)
        key = (plural, route["namespace"], route["name"])

        is_new = resource == "evictionrequests" and call.media_type == APPLY
        is_new &= key not in self.objects
        if route["api"] == NATIVE:
            verbs = (verb, "create") if is_new else (verb,)
            if not is_admin and not all(self.allows(item, resource) for item in verbs):
                raise RefusalError(403, "Forbidden")
            if not (self.switches.server_gate and self.switches.runtime_config):
                raise RefusalError(404, "NotFound")

        if verb in ("list", "watch"):
            return Answer(200, {"items": self._select(plural, call.query)})
        if is_new or (verb == "create" and not part):
            call.body["metadata"]["namespace"] = route["namespace"]
            return self._create_pod(call.body) if plural == "pods" else self._create_request(call)
        if key not in self.objects:
            raise RefusalError(404, "NotFound", kind=plural)
        return self._use(verb, resource, self.objects[key], call)

    def _use(self, verb: str, resource: str, stored: Any, call: Call) -> Answer:
        match verb, resource:
            case "get", _:
                pass
            case "delete", _:
                self.remove(resource, stored)
            case "create", "pods/eviction":
                self.evict(stored, call.body.get("deleteOptions", {}).get("gracePeriodSeconds"))
                return Answer(201, {})
            case "patch", "pods":
                refuse_invalid([Problem(field="spec", reason="", code="Forbidden")])
            case "patch", "evictionrequests":
                spec = merge(stored["spec"], call.body["spec"])
                check_request({**stored, "spec": spec}, stored)
                stored["metadata"]["generation"] += spec != stored["spec"]
                stored["spec"] = spec
            case "patch", "evictions/status":
                return self._write_status(stored, call)
            case _:
                raise AssertionError(f"the double cannot {verb} {resource}")
        return Answer(200, stored)

    def _select(self, plural: str, query: dict[str, str]) -> list[Any]:
        items = self.list(plural)
        if selector := query.get("labelSelector"):
            label, *values = re.split(r"=| in \(|,|\)", selector)
            labeled = [item for item in items if label in item["metadata"].get("labels", {})]
            items = [x for x in labeled if not values or x["metadata"]["labels"][label] in values]
        if selector := query.get("fieldSelector"):
            path, value = selector.split("=")
            if path != ("spec.nodeName" if plural == "pods" else "metadata.name"):
                raise RefusalError(400, "BadRequest")
            section, name = path.split(".")
            items = [item for item in items if item[section][name] == value]
        return items

    def _create_pod(self, pod: Any) -> Answer:
        if not self.switches.server_gate:
            pod["spec"].pop("evictionResponders", None)
        declared = pod["spec"].get("evictionResponders", [])
        responders = msgspec.convert(declared, list[DeclaredResponder])
        refuse_invalid(declared_responder_problems(responders, None))
        return Answer(201, self.add("pods", {**pod, "status": {"phase": "Running"}}))

    def _create_request(self, call: Call) -> Answer:
        request, metadata = call.body, call.body["metadata"]
        has_warning = drop_unknown(request["spec"], REQUEST_FIELDS, call)
        check_request(request, None)
        if ("evictionrequests", metadata["namespace"], metadata["name"]) in self.objects:
            raise RefusalError(409, "AlreadyExists")
        if "dryRun" not in call.query:
            self.add("evictionrequests", request)
        return Answer(201, request, has_warning)

    def _write_status(self, eviction: Any, call: Call) -> Answer:
        old, uid = eviction["status"], eviction["metadata"]["uid"]
        new, managers, has_warning = copy.deepcopy(old), self.managers, False
        if call.media_type == JSON_PATCH:
            for operation in call.body:
                _, _, section, index, name = operation["path"].split("/")
                new[section][int(index)][name] = operation["value"]
        elif call.media_type == MERGE:
            new = merge(old, call.body["status"])
        elif call.media_type == APPLY:
            managers = self._apply(uid, new, call)
        else:  # a strategic merge patch
            for written in call.body["status"]["responders"]:
                has_warning = drop_unknown(written, ENTRY_FIELDS, call)
                find_entry(new["responders"], written["name"]).update(written)

        if call.media_type == APPLY and call.body["metadata"].get("uid", uid) != uid:
            refuse_invalid([Problem(field="metadata.uid", reason="", code="Invalid")])
        before, after = (msgspec.convert(item, EvictionStatus) for item in (old, new))
        refuse_invalid([*status_problems(before, after, self.now()), *recheck(before, after)])
        eviction["status"], self.managers = new, managers
        return Answer(200, eviction, has_warning)

    def _apply(self, uid: str, status: Any, call: Call) -> dict[tuple[str, str, str], set[str]]:
        """Change `status` by server-side apply, and return the new owners of the fields."""
        manager, written = call.query["fieldManager"], call.body["status"]
        entries = written.get("responders", ())
        if any(entry.keys() - ENTRY_FIELDS for entry in entries):
            raise RefusalError(500)
        for item in written.get("targetResponders", ()):
            refuse_conflict(f'.status.targetResponders[name="{item["name"]}"]')
        status["conditions"] += written.get("conditions", ())

        applied = {
            (uid, entry["name"], name): in_whole_seconds(value) if name in TIMES else value
            for entry in entries
            for name, value in entry.items()
            if name != "name"
        }
        managers = {key: owners - {manager} for key, owners in self.managers.items()}
        for key, owners in self.managers.items():
            if key[0] == uid and owners == {manager} and key not in applied:
                find_entry(status["responders"], key[1]).pop(key[2], None)

        for key, value in applied.items():
            _, responder, name = key
            entry = find_entry(status["responders"], responder)
            others = managers.get(key, {CONTROLLER} if name in entry else set())
            if entry.get(name, value) != value and others:
                if "force" not in call.query:
                    refuse_conflict(f'.status.responders[name="{responder}"].{name}')
                others = set()
            entry[name], managers[key] = value, others | {manager}
        return managers


def recheck(before: EvictionStatus, after: EvictionStatus) -> Iterable[Problem]:
    """Refuse a write that takes the completion away from a Completed responder."""
    for index, item in enumerate(before.target_responders):
        if item.state == "Completed" and after.responders[index].completion_time is None:
            for code in ("Forbidden", "Invalid"):
                yield Problem(field=f"status.targetResponders[{index}].state", reason="", code=code)


def find_entry(entries: list[Any], name: str) -> Any:
    """Return the entry with this name, which is added if it is missing."""
    if not any(entry["name"] == name for entry in entries):
        entries.append({"name": name})
    return next(entry for entry in entries if entry["name"] == name)


def in_whole_seconds(time: str) -> str:
    return f"{datetime.fromisoformat(time).astimezone(UTC):%FT%TZ}"


def merge(stored: Any, patch: Any) -> Any:
    if not (isinstance(stored, dict) and isinstance(patch, dict)):
        return patch
    return stored | {key: merge(stored.get(key), value) for key, value in patch.items()}


def drop_unknown(section: Any, known: set[str], call: Call) -> bool:
    """Remove unknown fields, or refuse them if the call is strict. Return whether to warn."""
    unknown = section.keys() - known
    if unknown and call.query.get("fieldValidation") == "Strict":
        raise RefusalError(400, "BadRequest")
    for name in unknown:
        del section[name]
    return bool(unknown)


def check_request(new: Any, old: Any) -> None:
    requests = msgspec.json.decode(json.dumps([new, old]), type=list[EvictionRequest | None])
    refuse_invalid(request_problems(UPSTREAM, *requests))


def refuse_invalid(problems: Iterable[Problem]) -> None:
    causes = [{"field": item.field, "reason": f"FieldValue{item.code}"} for item in problems]
    if causes:
        raise RefusalError(422, "Invalid", causes)


def refuse_conflict(path: str) -> None:
    raise RefusalError(409, "Conflict", [{"field": path, "reason": "FieldManagerConflict"}])

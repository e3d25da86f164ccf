"""Validation of requests, reports and registrations returns every error's kind and field."""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
import pytest

from evictd.core.compiled_config import ControllerRules
from evictd.core.time import Now
from evictd.messages.validation.problem import Problem
from evictd.rules.eviction_requests.validation import (
    published_request_problems,
    registration_problems,
    report_problems,
)
from evictd_schemas import EvictionRequest, Registration, Report, RetryableFailure

RULES = ControllerRules(node="edge", hard_requesters=("evictd.io/node-pressure",))
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
LEVELS = ("acme.io/mover", "shop", "move")
UTC_NOW = datetime(2026, 1, 1, tzinfo=UTC)
NOW = Now(boot_seconds=0.0, utc=UTC_NOW)
SPEC: dict[str, Any] = {
    "target": {"pod": {"name": "web", "uid": UID}},
    "requester": "acme.io/mover",
    "intent": "Eviction",
}


def request(**document: Any) -> EvictionRequest:
    spec = {**SPEC, **document.pop("spec", {})}
    return msgspec.convert({"spec": spec, **document}, EvictionRequest)


def codes_and_fields(problems: Iterable[Problem]) -> set[tuple[str, str]]:
    return {(item.code, item.field) for item in problems}


def test_minimal_request_is_accepted() -> None:
    assert codes_and_fields(published_request_problems(RULES, LEVELS, request(), None)) == set()


def test_container_names_need_not_be_dns_names() -> None:
    spec = {"target": {"pod": {"name": "Shop_Web.1", "uid": UID}}}
    assert (
        codes_and_fields(published_request_problems(RULES, LEVELS, request(spec=spec), None))
        == set()
    )


@pytest.mark.parametrize(
    ("document", "problem"),
    [
        ({"apiVersion": "v1"}, ("Invalid", "apiVersion")),
        ({"kind": "Pod"}, ("Invalid", "kind")),
        ({"metadata": {"namespace": "bank"}}, ("Invalid", "metadata.namespace")),
        ({"metadata": {"name": "other"}}, ("Invalid", "metadata.name")),
        ({"spec": {"requester": "acme.io/else"}}, ("Invalid", "spec.requester")),
        ({"spec": {"requester": ""}}, ("Required", "spec.requester")),
        ({"spec": {"intent": ""}}, ("Required", "spec.intent")),
        ({"spec": {"intent": "Please"}}, ("NotSupported", "spec.intent")),
        ({"spec": {"type": "Harder"}}, ("NotSupported", "spec.type")),
        ({"spec": {"type": "Hard"}}, ("Forbidden", "spec.type")),
        ({"spec": {"type": "SoftWithDeadline"}}, ("Required", "spec.deadlineSeconds")),
        ({"spec": {"deadlineSeconds": -1}}, ("Invalid", "spec.deadlineSeconds")),
        ({"spec": {"gracePeriodSeconds": -1}}, ("Invalid", "spec.gracePeriodSeconds")),
        ({"spec": {"target": {}}}, ("Invalid", "spec.target")),
        (
            {"spec": {"target": {"pod": {"name": "w/b", "uid": UID}}}},
            ("Invalid", "spec.target.pod.name"),
        ),
    ],
)
def test_each_request_error_names_its_field(
    document: dict[str, Any], problem: tuple[str, str]
) -> None:
    assert codes_and_fields(
        published_request_problems(RULES, LEVELS, request(**document), None)
    ) == {problem}


def test_all_errors_are_reported_together() -> None:
    spec = {"intent": "", "type": "Hard", "target": {"pod": {"name": "", "uid": "no uid"}}}
    problems = published_request_problems(RULES, LEVELS, request(spec=spec, kind="Pod"), None)
    assert codes_and_fields(problems) == {
        ("Invalid", "kind"),
        ("Required", "spec.intent"),
        ("Forbidden", "spec.type"),
        ("Required", "spec.target.pod.name"),
        ("Invalid", "spec.target.pod.uid"),
    }


@pytest.mark.parametrize("text", ["x" * 1000, "\x01" * 1000, "\N{SNOWMAN}" * 1000])
def test_reason_size_is_limited(text: str) -> None:
    """The limit applies to the JSON encoding, in which a character can take six bytes."""
    annotations = {f"acme.io/{number}": text for number in range(600)}
    small = request(spec={"reason": {"message": text, "annotations": {"acme.io/0": text}}})
    large = request(spec={"reason": {"message": text, "annotations": annotations}})
    assert codes_and_fields(published_request_problems(RULES, LEVELS, small, None)) == set()
    assert codes_and_fields(published_request_problems(RULES, LEVELS, large, None)) == {
        ("TooLong", "spec.reason")
    }


def test_pressure_requester_may_use_hard_type() -> None:
    levels = ("evictd.io/node-pressure", "shop", "move")
    hard = request(spec={"type": "Hard", "requester": "evictd.io/node-pressure"})
    assert codes_and_fields(published_request_problems(RULES, levels, hard, None)) == set()


@pytest.mark.parametrize(
    ("held", "new", "allowed"),
    [
        ("Soft", "SoftWithDeadline", True),
        ("SoftWithDeadline", "Soft", False),
        ("Hard", "SoftWithDeadline", False),
        ("Soft", "Soft", True),
    ],
)
def test_request_type_can_only_become_stricter(held: str, new: str, *, allowed: bool) -> None:
    before = request(spec={"type": held, "deadlineSeconds": 60})
    after = request(spec={"type": new, "deadlineSeconds": 60})
    problems = codes_and_fields(published_request_problems(RULES, LEVELS, after, before))
    assert problems == (set() if allowed else {("Forbidden", "spec.type")})


def test_request_target_is_immutable() -> None:
    other = request(spec={"target": {"pod": {"name": "db", "uid": UID}}})
    problems = codes_and_fields(published_request_problems(RULES, LEVELS, other, request()))
    assert problems == {("Invalid", "spec.target")}


@pytest.mark.parametrize("field", ["heartbeat_time", "completion_time"])
def test_report_times_may_be_at_most_thirty_seconds_ahead(field: str) -> None:
    name = {"heartbeat_time": "heartbeatTime", "completion_time": "completionTime"}[field]
    inside = Report(eviction_uid=UID, **{field: UTC_NOW + timedelta(seconds=30)})
    beyond = Report(eviction_uid=UID, **{field: UTC_NOW + timedelta(seconds=30.5)})
    past = Report(eviction_uid=UID, **{field: UTC_NOW - timedelta(days=400)})
    assert codes_and_fields(report_problems(inside, NOW)) == set()
    assert codes_and_fields(report_problems(past, NOW)) == set()
    assert codes_and_fields(report_problems(beyond, NOW)) == {("Invalid", name)}


def test_report_uid_message_and_expected_completion_are_validated() -> None:
    report = Report(
        eviction_uid="x",
        message="y" * 4001,
        retryable_failure=RetryableFailure(cause="Failed", cause_detail="y" * 501),
        expected_completion_time=UTC_NOW + timedelta(days=4000),
    )
    assert codes_and_fields(report_problems(report, NOW)) == {
        ("Invalid", "evictionUid"),
        ("TooLong", "message"),
        ("TooLong", "setback.causeDetail"),
        ("Invalid", "expectedCompletionTime"),
    }


def test_registration_name_and_values_are_validated() -> None:
    good = Registration(status="ready", priority=10000, heartbeat_seconds=180)
    assert codes_and_fields(registration_problems("acme.io/drain", good)) == set()
    bad = Registration(
        status="asleep", priority=100, namespaces=("n",) * 101, start_deadline_seconds=0
    )
    assert codes_and_fields(registration_problems("foo.k8s.io/drain", bad)) == {
        ("Invalid", "topic"),
        ("NotSupported", "status"),
        ("Invalid", "priority"),
        ("TooMany", "namespaces"),
        ("Invalid", "startDeadlineSeconds"),
    }

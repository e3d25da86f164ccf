"""Validate requests, Evictions, reports and registrations.

This is the admission that the API server performs upstream. Each function yields every problem that
it finds, with its error kind and field path. The responders that a pod declares are checked with
its observation, in `messages.validation.declared_responders`.

Unlike upstream, a name may be any valid topic level, because container and unit names need not be
DNS names. No status is validated, because only the controller writes one.
"""

from collections.abc import Iterator
from datetime import timedelta

import msgspec

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import (
    CAUSE_DETAIL_LENGTH_MAX,
    EXPECTED_MAX,
    MESSAGE_LENGTH_MAX,
    Policy,
)
from evictd.core.time import Now
from evictd.messages.validation import fields
from evictd.messages.validation.declared_responders import (
    DEADLINE_SECONDS_MAX,
    PRIORITY_MIN,
    duration_problems,
    priority_problems,
)
from evictd.messages.validation.fields import (
    enum_problems,
    forbidden,
    immutable,
    invalid,
    not_supported,
    required,
    too_long,
    too_many,
)
from evictd.messages.validation.problem import Problem
from evictd_schemas import (
    API_VERSION,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    Metadata,
    Reason,
    Registration,
    Report,
    RetryableFailure,
    Target,
    topics,
)
from evictd_schemas.values.eviction import Intent, RequestType
from evictd_schemas.values.worker_status import PresenceStatus

REASON_BYTES_MAX = 1 << 19
"""The size limit of `spec.reason` as JSON: half a message, since the Eviction also embeds it."""
GRACE_SECONDS_MAX = 2**31 - 1
"""Container engines store the grace period as a 32-bit integer."""

NAMESPACES_MAX = 100
"""The most namespaces, and the most selector labels, in one responder registration."""
CAUSE_LENGTH_MAX = 100
"""The longest `setback.cause` in a responder's report, in characters."""
CLOCK_SKEW_SECONDS_MAX = 30.0
"""How far in the future a report's heartbeat or completion time may be."""

_RESEND_REQUEST = "send the whole request again; to withdraw it, change only its intent"


def request_problems(
    policy: Policy, new: EvictionRequest, old: EvictionRequest | None
) -> Iterator[Problem]:
    """Validate an EvictionRequest. `old` is its previous version, or None if it is new."""
    yield from _metadata_problems(policy, new.metadata)
    yield from _target_problems(policy, new.spec.target, None if old is None else old.spec.target)
    yield from fields.participant_problems("spec.requester", new.spec.requester, outsider=True)
    if old is not None and new.spec.requester != old.spec.requester:
        yield immutable("spec.requester")
    yield from enum_problems("spec.intent", new.spec.intent, Intent)
    yield from _extension_problems(new.spec, None if old is None else old.spec)


def is_other_request(new: EvictionRequest, old: EvictionRequest) -> bool:
    """Return whether `new` is well-formed, but has another target or a less strict type.

    No update may make those changes, so it cannot be a later version of `old`.
    """
    pod = new.spec.target.pod
    if pod is None or not (pod.name and pod.uid) or new.spec.type not in set(RequestType):
        return False
    is_less_strict = RequestType(new.spec.type).strictness < RequestType(old.spec.type).strictness
    return is_less_strict or new.spec.target != old.spec.target


def eviction_problems(policy: Policy, new: Eviction, old: Eviction | None) -> Iterator[Problem]:
    """Validate an Eviction's metadata and spec, but not its status."""
    yield from _metadata_problems(policy, new.metadata)
    yield from _target_problems(policy, new.spec.target, None if old is None else old.spec.target)


def _metadata_problems(policy: Policy, metadata: Metadata) -> Iterator[Problem]:
    yield from fields.name_problems("metadata.name", metadata.name, dns=policy.requires_dns_names)
    yield from fields.name_problems(
        "metadata.namespace", metadata.namespace, dns=policy.requires_dns_names
    )


def _target_problems(policy: Policy, new: Target, old: Target | None) -> Iterator[Problem]:
    if old is not None and new != old:
        yield immutable("spec.target")
    if new.pod is None:
        yield invalid("spec.target", "must have exactly one member: pod")
        return
    yield from fields.name_problems(
        "spec.target.pod.name", new.pod.name, dns=policy.requires_dns_names
    )
    yield from fields.uid_problems("spec.target.pod.uid", new.pod.uid)


def _extension_problems(
    new: EvictionRequestSpec, old: EvictionRequestSpec | None
) -> Iterator[Problem]:
    """Validate evictd's extensions to a request: type, deadline, reason and grace period."""
    yield from enum_problems("spec.type", new.type, RequestType)
    if new.type not in set(RequestType):
        return

    kind = RequestType(new.type)
    if old is not None and kind.strictness < RequestType(old.type).strictness:
        change = f"cannot change from {old.type} to the less strict type {new.type}"
        yield forbidden("spec.type", f"{change}; {fields.REPLACE_REQUEST}")

    if new.deadline_seconds is None:
        if kind is RequestType.SOFT_WITH_DEADLINE:
            yield required("spec.deadlineSeconds")
    elif not 0 < new.deadline_seconds <= DEADLINE_SECONDS_MAX:
        yield invalid(
            "spec.deadlineSeconds",
            f"must be greater than 0 and at most {DEADLINE_SECONDS_MAX} seconds",
        )

    yield from _reason_problems(new.reason)
    grace = new.grace_period_seconds
    if grace is not None and not 0 <= grace <= GRACE_SECONDS_MAX:
        yield invalid(
            "spec.gracePeriodSeconds", f"must be between 0 and {GRACE_SECONDS_MAX} seconds"
        )


def _reason_problems(reason: Reason | None) -> Iterator[Problem]:
    length = 0 if reason is None else len(msgspec.json.encode(reason))
    if length > REASON_BYTES_MAX:
        yield too_long("spec.reason", length, REASON_BYTES_MAX, "bytes")


def published_request_problems(
    rules: ControllerRules,
    levels: tuple[str, str, str],
    request: EvictionRequest,
    previous: EvictionRequest | None,
) -> Iterator[Problem]:
    """Validate a request against its topic and the previous request on that topic.

    `levels` is the topic's requester, namespace and name.
    """
    requester, namespace, name = levels
    if request.api_version != API_VERSION:
        yield invalid("apiVersion", f"must be {API_VERSION}")
    if request.kind != "EvictionRequest":
        yield invalid("kind", "must be EvictionRequest")

    # The broker authorizes by topic, so a payload may not claim another identity.
    yield from _topic_mismatch_problems("metadata.namespace", request.metadata.namespace, namespace)
    yield from _topic_mismatch_problems("metadata.name", request.metadata.name, name)
    yield from _topic_mismatch_problems("spec.requester", request.spec.requester, requester)

    named = structs.replace(request, metadata=Metadata(namespace=namespace, name=name))
    yield from _problems_with_remedies(rules, named, previous)
    if request.spec.type == RequestType.HARD and requester not in rules.hard_requesters:
        yield forbidden(
            "spec.type", f"{requester} may not request a Hard eviction; it is not in hardRequesters"
        )


def _problems_with_remedies(
    rules: ControllerRules, request: EvictionRequest, previous: EvictionRequest | None
) -> Iterator[Problem]:
    """Validate a request, and say how to complete it or to withdraw the previous one."""
    spec = request.spec
    pod = spec.target.pod
    is_withdrawal = spec.intent == Intent.WITHDRAWN
    # A requester may have sent only the changed fields, but MQTT replaces the whole message.
    is_partial = pod is None or not (pod.name and pod.uid and spec.requester)
    is_patch = is_partial and (is_withdrawal or previous is not None)

    problems = request_problems(rules.policy, request, None if is_partial else previous)
    for index, problem in enumerate(problems):
        reason = problem.reason
        if is_withdrawal:  # Another request name would not withdraw the previous request.
            reason = reason.replace(fields.REPLACE_REQUEST, _RESEND_REQUEST)
        if is_patch and index == 0:
            reason = f"{reason}; {_RESEND_REQUEST}"
        if problem.field == "spec.target.pod.uid" and pod is not None:
            reason = f"{reason}; {_locate_uid(rules, request.metadata.namespace, pod.name)}"
        yield structs.replace(problem, reason=reason)


def _locate_uid(rules: ControllerRules, namespace: str, name: str) -> str:
    pod = None if rules.pod_list is None else rules.pod_list.pods.get((namespace, name))
    current = "" if pod is None else f", where it is now {pod.uid}"
    return f"copy it from pods[].uid in {topics.OBSERVATION.at(rules.node)}{current}"


def report_problems(
    report: Report, now: Now, eviction: Eviction | None = None
) -> Iterator[Problem]:
    """Validate a responder's report. Its timestamps may be ahead only by plausible clock skew."""
    for problem in fields.uid_problems("evictionUid", report.eviction_uid):
        yield structs.replace(problem, reason=f"{problem.reason}; {fields.EVICTION_UID_LOCATION}")
    pod = None if eviction is None else eviction.spec.target.pod
    if eviction is not None and pod is not None and report.eviction_uid == pod.uid:
        reason = f"this is the pod's UID; use the Eviction's metadata.uid, {eviction.metadata.uid}"
        yield invalid("evictionUid", reason)

    for field in future_time_fields(report, now):
        yield invalid(field, f"must not be more than {CLOCK_SKEW_SECONDS_MAX:g} s in the future")
    expected = report.expected_completion_time
    if expected is not None and expected - now.utc > EXPECTED_MAX:
        yield invalid("expectedCompletionTime", "must not be more than ten years in the future")

    if len(report.message) > MESSAGE_LENGTH_MAX:
        yield too_long("message", len(report.message), MESSAGE_LENGTH_MAX)
    if report.retryable_failure is not None:
        yield from _retry_status_problems(report.retryable_failure)


def registration_problems(responder: str, registration: Registration) -> Iterator[Problem]:
    """Validate a responder's name and registration."""
    yield from fields.participant_problems("topic", responder, outsider=True)
    if registration.status not in set(PresenceStatus):
        yield not_supported("status", registration.status, PresenceStatus)
    if registration.priority is not None:
        yield from priority_problems("priority", registration.priority, PRIORITY_MIN)

    if len(registration.namespaces) > NAMESPACES_MAX:
        yield too_many("namespaces", len(registration.namespaces), NAMESPACES_MAX)
    labels = registration.selector.match_labels if registration.selector is not None else {}
    if len(labels) > NAMESPACES_MAX:
        yield too_many("selector.matchLabels", len(labels), NAMESPACES_MAX)

    yield from duration_problems("startDeadlineSeconds", registration.start_deadline_seconds)
    yield from duration_problems(
        "heartbeatDeadlineSeconds", registration.heartbeat_deadline_seconds
    )
    yield from duration_problems("heartbeatSeconds", registration.heartbeat_seconds)
    yield from duration_problems("restoreDeadlineSeconds", registration.restore_deadline_seconds)


def _retry_status_problems(failure: RetryableFailure) -> Iterator[Problem]:
    if len(failure.cause) > CAUSE_LENGTH_MAX:
        yield too_long("setback.cause", len(failure.cause), CAUSE_LENGTH_MAX)
    if len(failure.cause_detail) > CAUSE_DETAIL_LENGTH_MAX:
        yield too_long("setback.causeDetail", len(failure.cause_detail), CAUSE_DETAIL_LENGTH_MAX)
    if failure.attempts < 0:
        yield invalid("setback.attempts", "must not be negative")


def _topic_mismatch_problems(field: str, value: str, topic: str) -> Iterator[Problem]:
    if value and value != topic:
        yield invalid(field, f"{value[:80]!r} does not match {topic!r} in the topic")


def future_time_fields(report: Report, now: Now) -> tuple[str, ...]:
    """Return the names of the report's timestamps that are too far in the future."""
    latest = now.utc + timedelta(seconds=CLOCK_SKEW_SECONDS_MAX)
    times = {"heartbeatTime": report.heartbeat_time, "completionTime": report.completion_time}
    return tuple(name for name, time in times.items() if time is not None and time > latest)

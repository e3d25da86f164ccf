"""Boundary cases for report times, owner references, grace periods and event messages."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec import structs

from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import Emit
from evictd.core.protocol.constants import EVICTD
from evictd.core.time import Now
from evictd.rules.eviction_requests.events import effects_of_change
from evictd.rules.eviction_requests.metadata import merge_owner_references, owner_reference
from evictd.rules.eviction_requests.progress_report_merging import (
    LATE_REPORT_SECONDS,
    ReportDisposition,
    apply_report,
    classify_report,
)
from evictd.rules.eviction_requests.request_sync import _check_protection
from evictd.rules.eviction_requests.state import (
    ChainState,
    ReceivedRequest,
    ReportUpdate,
    TargetState,
)
from evictd.rules.eviction_requests.targets import TerminalTimes
from evictd.rules.eviction_requests.validation import CLOCK_SKEW_SECONDS_MAX, future_time_fields
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    EvictionStatus,
    Metadata,
    Pod,
    PodTarget,
    Reason,
    Report,
    RequestStatus,
    ResponderStatus,
    Target,
    TargetResponder,
)

UTC_NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
NOW = Now(boot_seconds=1000.0, utc=UTC_NOW)
MOVER, OTHER = "acme.io/mover", "acme.io/other"


def seconds(number: float) -> timedelta:
    return timedelta(seconds=number)


def request(name: str) -> EvictionRequest:
    return EvictionRequest(
        metadata=Metadata(namespace="shop", name=name, uid=f"uid-{name}"),
        spec=EvictionRequestSpec(requester="acme.io/x", intent="Eviction"),
    )


def eviction(*conditions: Condition, active: str = OTHER) -> Eviction:
    """Build an Eviction with two responders, of which `mover` was activated first."""
    return Eviction(
        metadata=Metadata(namespace="shop", name="web", uid="uid-1"),
        status=EvictionStatus(
            conditions=conditions,
            target_responders=(
                TargetResponder(
                    name=MOVER,
                    priority=10,
                    state="Active" if active == MOVER else "Interrupted",
                ),
                TargetResponder(
                    name=OTHER, priority=5, state="Active" if active == OTHER else "Inactive"
                ),
            ),
            responders=(
                ResponderStatus(name=MOVER, start_time=UTC_NOW - seconds(500)),
                ResponderStatus(name=OTHER),
            ),
        ),
    )


def reported(
    report: Report | None = None, *, is_retained: bool = False, by: str = MOVER
) -> ReportUpdate:
    return ReportUpdate(
        namespace="shop",
        name="web",
        responder=by,
        report=report or Report(eviction_uid="uid-1"),
        is_retained=is_retained,
    )


def test_report_times_beyond_allowed_clock_skew_are_flagged() -> None:
    latest = UTC_NOW + seconds(CLOCK_SKEW_SECONDS_MAX)
    assert future_time_fields(Report(eviction_uid="uid-1", heartbeat_time=latest), NOW) == ()
    too_far = Report(
        eviction_uid="uid-1",
        heartbeat_time=latest + seconds(1),
        completion_time=latest + seconds(1),
    )
    assert future_time_fields(too_far, NOW) == ("heartbeatTime", "completionTime")


@pytest.mark.parametrize(
    ("report", "start"),
    [
        (Report(eviction_uid="uid-1", heartbeat_time=UTC_NOW + seconds(1e6)), True),
        (Report(eviction_uid="uid-1"), False),
    ],
    ids=["ahead", "not started"],
)
def test_report_from_future_or_unstarted_responder_changes_nothing(
    report: Report, *, start: bool
) -> None:
    by = MOVER if start else OTHER
    state = TargetState(evictions=(eviction(active=by),), run=ChainState(eviction_uid="uid-1"))
    assert apply_report(EVICTD, state, reported(report, by=by), NOW) is state


def test_active_responders_report_is_applied() -> None:
    state = TargetState(evictions=(eviction(active=MOVER),), run=ChainState(eviction_uid="uid-1"))
    after = apply_report(EVICTD, state, reported(), NOW)
    assert MOVER in after.run.reports


def deactivated(ago: float, *, uid: str = "uid-1") -> ChainState:
    return ChainState(eviction_uid=uid, left_times={MOVER: UTC_NOW - seconds(ago)})


DISPOSITIONS: dict[str, tuple[TargetState, ReportDisposition]] = {
    "recently deactivated": (
        TargetState(evictions=(eviction(),), run=deactivated(LATE_REPORT_SECONDS)),
        ReportDisposition.IGNORED,
    ),
    "deactivated long ago": (
        TargetState(evictions=(eviction(),), run=deactivated(LATE_REPORT_SECONDS + 1)),
        ReportDisposition.REJECTED,
    ),
    "deactivated in another Eviction": (
        TargetState(evictions=(eviction(),), run=deactivated(1, uid="other")),
        ReportDisposition.REJECTED,
    ),
    "no recorded deactivation": (
        TargetState(evictions=(eviction(),), run=ChainState(eviction_uid="uid-1")),
        ReportDisposition.REJECTED,
    ),
}


@pytest.mark.parametrize("name", DISPOSITIONS)
def test_inactive_responders_report_is_ignored_only_if_slightly_late(name: str) -> None:
    state, expected = DISPOSITIONS[name]
    assert classify_report(state, reported(), NOW) is expected


@pytest.mark.parametrize(
    ("ago", "expected"),
    [
        (LATE_REPORT_SECONDS, ReportDisposition.IGNORED),
        (LATE_REPORT_SECONDS + 1, ReportDisposition.REJECTED),
    ],
)
def test_reports_after_eviction_ends_are_ignored_then_rejected(
    ago: float, expected: ReportDisposition
) -> None:
    ended = Condition(
        type="Failed",
        status="True",
        reason="NoFurtherResponder",
        last_transition_time=UTC_NOW - seconds(ago),
    )
    state = TargetState(evictions=(eviction(ended),))
    assert classify_report(state, reported(), NOW) is expected
    assert classify_report(state, reported(by=OTHER), NOW) in (
        ReportDisposition.ACCEPTED,
        ReportDisposition.REJECTED,
    )


def test_clearing_one_terminal_time_keeps_others() -> None:
    times = TerminalTimes().put("a", UTC_NOW).put("b", UTC_NOW)
    assert times.clear("a").moments == {"b": UTC_NOW}
    assert times.clear("c") == times


def test_deleted_owners_are_removed_while_another_remains() -> None:
    one, two = request("one"), request("two")
    owners = (owner_reference(one), owner_reference(two))
    assert merge_owner_references(owners, (two,), keep=False) == (owner_reference(two),)
    assert merge_owner_references(owners, (two,), keep=True) == owners
    assert merge_owner_references(owners, (), keep=False) == owners


@pytest.mark.parametrize(
    ("asked", "refused"), [(29, True), (30, False), (31, False), (None, False)]
)
def test_requested_grace_period_may_not_be_shorter_than_workloads(
    asked: int | None, *, refused: bool
) -> None:
    pod = Pod(namespace="shop", name="web", uid="u", termination_grace_period_seconds=30)
    spec = EvictionRequestSpec(requester="acme.io/x", grace_period_seconds=asked)
    refusal = _check_protection(EVICTD, pod, spec, ("acme.io/hard",))
    assert (refusal is not None) is refused


@pytest.mark.parametrize(
    ("target", "subject"),
    [(Target(pod=PodTarget(name="web", uid="u")), "shop/web"), (Target(), "shop/")],
)
def test_requested_event_names_target(target: Target, subject: str) -> None:
    asked = structs.replace(
        request("one"),
        spec=EvictionRequestSpec(requester="acme.io/x", intent="Eviction", target=target),
    )
    held = ReceivedRequest(
        request=asked,
        status=RequestStatus(uid="uid-one", generation=1, creation_timestamp=UTC_NOW),
        received_boot_seconds=1.0,
    )
    rules = ControllerRules(node="edge")
    effects = effects_of_change(rules, TargetState(), TargetState(requests=(held,)), NOW)
    events = [effect.event for effect in effects if isinstance(effect, Emit)]
    assert [event.data["reason"] for event in events] == ["EvictionRequested"]
    assert events[0].data["message"] == f"acme.io/x requested the eviction of {subject}"


@pytest.mark.parametrize(
    ("message", "suffix"), [("moving house. ", ": moving house."), ("x" * 5000, ": " + "x" * 1000)]
)
def test_requested_event_quotes_requesters_reason(message: str, suffix: str) -> None:
    asked = request("one")
    spec = structs.replace(asked.spec, reason=Reason(message=message))
    held = ReceivedRequest(
        request=structs.replace(asked, spec=spec),
        status=RequestStatus(uid="uid-one", generation=1, creation_timestamp=UTC_NOW),
        received_boot_seconds=1.0,
    )
    effects = effects_of_change(
        ControllerRules(node="edge"), TargetState(), TargetState(requests=(held,)), NOW
    )
    (event,) = (effect.event for effect in effects if isinstance(effect, Emit))
    assert event.data["message"].endswith(f" requested the eviction of shop/{suffix}")

"""A withdrawal cannot cancel an eviction past a point of no return, or of a terminating pod."""

import pytest
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import COPY, WEB, TargetHarness

from evictd_schemas import RetryableFailure
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

CANCELED = "CanceledDueToNoRequesters"


@pytest.mark.parametrize("is_committed", [False, True])
def test_terminating_pod_is_reported_as_evicted(is_committed: bool) -> None:
    harness = TargetHarness()
    harness.request()
    harness.report(point_of_no_return=is_committed)
    terminating = structs.replace(WEB, deletion_time=harness.time(300))
    harness.observe(terminating)
    harness.request(intent="Withdrawn")
    harness.report(point_of_no_return=is_committed, completion_time=harness.time())
    harness.advance(100)
    harness.observe(terminating)
    assert harness.request_result()[0] == "AwaitingEviction"
    assert harness.states()[1:] == ("Active" if is_committed else "Inactive", "Inactive")
    harness.observe(None)
    harness.advance(6)  # the time for an Active responder's final report
    assert harness.request_result()[0] == "Succeeded"
    assert "EvictionCanceled" not in harness.reasons


def withdraw_after_commit(**spec: object) -> TargetHarness:
    """Return a target whose first responder passed its point of no return before a withdrawal."""
    harness = TargetHarness()
    harness.request(**spec)
    harness.report(point_of_no_return=True)
    harness.request(**spec, intent="Withdrawn")
    return harness


@pytest.mark.parametrize("ending", ["completed", "failed", "silent"])
@pytest.mark.parametrize("then", ["nothing", "deletion", "journal loss"])
def test_eviction_finishes_after_a_point_of_no_return(ending: str, then: str) -> None:
    harness = withdraw_after_commit()
    if ending == "silent":
        harness.advance(1201)
    else:
        harness.report(completion_time=harness.time(), failed=ending == "failed")
    if then == "deletion":
        harness.withdraw()
    elif then == "journal loss":
        harness.lose_journal()
    harness.advance(100)
    harness.report(COPY, completion_time=harness.time())
    harness.report(DEFAULT_RESPONDER, completion_time=harness.time(), target_gone=True)
    assert harness.reasons[-1] == "Evicted"
    assert [item.intent for item in harness.eviction().status.requesters] == ["Withdrawn"]


def test_withdrawal_after_the_committed_responder_has_completed_cancels_nothing() -> None:
    harness = TargetHarness()
    harness.request()
    harness.report(point_of_no_return=True, completion_time=harness.time())
    harness.withdraw()
    assert harness.states() == ("Completed", "Active", "Inactive")


@pytest.mark.parametrize("obstacle", ["expiration", "mode", "refusal"])
def test_point_of_no_return_overrides_no_safeguard(obstacle: str) -> None:
    harness = withdraw_after_commit(expiration_time=TargetHarness().time(60))
    harness.report(completion_time=harness.time())
    harness.report(COPY, completion_time=harness.time())
    assert harness.states()[2] == "Active"
    if obstacle == "expiration":
        harness.advance(65)
    elif obstacle == "mode":
        harness.configure(mode=Mode.OBSERVE)
    else:
        harness.report(
            DEFAULT_RESPONDER, retryable_failure=RetryableFailure(cause="Budget", attempts=1)
        )
    assert harness.eviction_result()[0] == CANCELED


@pytest.mark.parametrize("is_blocked", [False, True])
def test_cancellation_names_what_blocked_the_eviction(*, is_blocked: bool) -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    failure = RetryableFailure(cause="DisruptionBudget", attempts=1) if is_blocked else None
    harness.report(
        DEFAULT_RESPONDER, message="The disruption budget web needs 1", retryable_failure=failure
    )
    harness.withdraw()
    harness.advance(60)
    assert ("budget web" in harness.messages["EvictionCanceled"]) == is_blocked

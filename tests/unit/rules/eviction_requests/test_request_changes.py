"""Requests that are changed or withdrawn, and mode changes during an Eviction."""

import pytest
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import FIRST, SECOND, UID, WEB, TargetHarness

from evictd.rules.eviction_requests.state import EvictionsRecovered, TargetState
from evictd_schemas import Eviction, EvictionSpec, Metadata, PodTarget, Target
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

CANCELED = ("CanceledDueToNoRequesters", "No active requesters with eviction intent.")
DRY_RUN_FINISHED = ("DryRun", "the dry run finished; mode is act")


def test_changing_request_to_dry_run_cancels_its_eviction_and_starts_dry_run() -> None:
    """The request's own Eviction does not count as a real one that blocks the dry run."""
    harness = TargetHarness()
    harness.request()
    harness.advance(5)
    harness.request(dry_run=True)
    assert harness.eviction_result() == CANCELED
    assert harness.eviction(SECOND).status.dry_run
    harness.advance(31)
    assert harness.request_result() == DRY_RUN_FINISHED


def test_leaving_act_mode_turns_request_into_dry_run() -> None:
    harness = TargetHarness()
    harness.request()
    harness.configure(mode=Mode.OBSERVE)
    assert harness.eviction_result() == CANCELED
    harness.advance(31)
    assert harness.request_result() == ("DryRun", "the dry run finished; mode is observe")


def test_dry_run_is_refused_during_another_requesters_eviction() -> None:
    harness = TargetHarness()
    harness.request()
    harness.request("other", "acme.io/other")
    harness.request(dry_run=True)
    assert harness.request_result() == ("DryRun", "a real Eviction is running")
    assert harness.states() == ("Active", "Inactive", "Inactive")


def test_dry_run_is_refused_past_point_of_no_return() -> None:
    harness = TargetHarness()
    harness.request()
    harness.report(point_of_no_return=True)
    harness.request(dry_run=True)
    assert harness.request_result() == ("DryRun", "a real Eviction is running")
    assert harness.states() == ("Active", "Inactive", "Inactive")


def test_dry_run_waits_while_real_eviction_awaits_confirmation() -> None:
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    harness.report(DEFAULT_RESPONDER, completion_time=harness.time())
    harness.request(dry_run=True)
    assert harness.request_result() == ("AwaitingEviction", "")
    harness.advance(31)
    assert harness.eviction(SECOND).status.dry_run
    assert harness.eviction_result() == CANCELED


def test_successful_request_stays_successful_after_spec_change() -> None:
    """This holds even after both the Eviction and the workload are gone."""
    harness = TargetHarness(pod=structs.replace(WEB, eviction_responders=()))
    harness.request()
    harness.observe(None)
    harness.advance(90_000)
    assert harness.state.evictions == ()
    harness.request(grace_period_seconds=70)
    harness.observe(None)
    assert harness.request_result() == ("Succeeded", "")
    (tracked,) = harness.state.requests
    assert tracked.status.generation == tracked.status.observed_generation == 2
    assert tracked.status.final_time is not None


@pytest.mark.parametrize("observed", [False, True])
def test_unstarted_eviction_without_requests_is_canceled(*, observed: bool) -> None:
    """Cancellation does not need a responder chain."""
    harness = TargetHarness(pod=WEB if observed else None)
    metadata = Metadata(
        namespace="shop",
        name=FIRST,
        uid="uid-1",
        generation=1,
        creation_timestamp=harness.time(),
    )
    target = Target(pod=PodTarget(name="web", uid=UID))
    harness.feed(
        EvictionsRecovered(
            evictions=(Eviction(metadata=metadata, spec=EvictionSpec(target=target)),)
        )
    )
    assert harness.eviction_result() == CANCELED
    harness.advance(61)
    assert harness.state == TargetState()


def test_new_eviction_after_journal_loss_waits_for_observation() -> None:
    """Only an observation shows whether the pod exists and which responders it declares."""
    harness = TargetHarness()
    harness.request()
    harness.withdraw()
    harness.pod = None
    harness.lose_journal(observed=False)
    harness.request(observed=False)
    assert [item.metadata.name for item in harness.state.evictions] == [FIRST]
    assert harness.request_result() == ("AwaitingEviction", "no observation of node edge yet")
    harness.observe(WEB)
    assert harness.states(SECOND) == ("Active", "Inactive", "Inactive")

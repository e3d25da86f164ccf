"""Targeting, following and withdrawing eviction requests."""

import asyncio
from functools import partial
from typing import Any

import pytest
from tests.unit.interfaces.views.bus import (
    DRAIN,
    EVICTED,
    NODE,
    NOW,
    REFERENCE,
    WEB,
    FakeBus,
    condition,
    failed,
    pod,
)

from evictd.core.errors import InputError, NotFoundError
from evictd.interfaces.cli.request_progress import print_progress
from evictd.interfaces.operations import eviction_requests, withdrawals
from evictd.interfaces.operations.eviction_requests import (
    CLEAR_TIMEOUT_SECONDS,
    RequestHandle,
    RequestWatcher,
    clear_previous_request,
    format_progress,
    wait_for_outcome,
)
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.views.text.formatting import Output
from evictd_schemas import topics

OTHER = "5b0e3a56-9a51-4c7e-8f2b-0f3f6f7d2b10"
PENDING = (condition("Failed", "False"), condition("TargetEvicted", "False"))


@pytest.mark.parametrize(
    "name", ["move", "shop/move", "shop/web", "web", "evictd.io/cli/shop/move"]
)
def test_own_request_is_found_by_name_or_target(name: str) -> None:
    bus = FakeBus()
    bus.request()
    assert withdrawals.find_own_request(bus.cache, name).parsed_topic.names["name"] == "move"


def test_request_of_another_requester_cannot_be_withdrawn() -> None:
    bus = FakeBus()
    bus.request(requester="acme.io/mover")
    with pytest.raises(InputError, match=r"can only be withdrawn by its requester, acme.io/mover"):
        withdrawals.find_own_request(bus.cache, "shop/move")
    with pytest.raises(NotFoundError):
        withdrawals.find_own_request(bus.cache, "nothing")


def test_finished_requests_are_listed() -> None:
    bus = FakeBus()
    for name in ("one", "two", "three"):
        bus.request(name)
    bus.publish_status(*EVICTED, name="two")
    bus.publish_status(*PENDING, name="three")
    assert [
        found.parsed_topic.names["name"] for found in withdrawals.list_finished_requests(bus.cache)
    ] == ["two"]


def test_pending_request_is_preferred_to_finished_one() -> None:
    """A finished request stays on the bus until its requester clears it."""
    bus = FakeBus()
    for name in ("one", "two"):
        bus.request(name)
    bus.publish_status(*EVICTED, name="one")
    assert withdrawals.find_own_request(bus.cache, "shop/web").parsed_topic.names["name"] == "two"
    bus.publish_status(*PENDING, name="one")
    with pytest.raises(NotFoundError, match="use the full name"):
        withdrawals.find_own_request(bus.cache, "shop/web")


def request_options(pod_name: str, uid: str | None = None) -> eviction_requests.RequestOptions:
    return eviction_requests.RequestOptions(
        pod=pod_name, uid=uid, kind="Soft", deadline=None, grace=None, reason=None, dry_run=False
    )


def test_target_is_the_observed_instance() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    node, found = eviction_requests.resolve_target(bus.cache, request_options("shop/web"))
    assert (node, found.uid) == (NODE, WEB)


def test_target_comes_from_the_decision_without_an_observation() -> None:
    bus = FakeBus()
    bus.decide({"pod": pod("web"), "verdict": "Candidate", "why": "uses most"})
    node, found = eviction_requests.resolve_target(bus.cache, request_options("web"))
    assert (node, found.uid) == (NODE, WEB)


def test_unobserved_target_needs_full_name_and_uid() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    node, found = eviction_requests.resolve_target(bus.cache, request_options("shop/web", OTHER))
    assert (node, found.uid) == (None, OTHER)
    with pytest.raises(NotFoundError):
        eviction_requests.resolve_target(bus.cache, request_options("web", OTHER))


def handle(*, dry_run: bool = False) -> RequestHandle:
    """Return the handle of a request to evict shop/web."""
    return RequestHandle(
        node=NODE,
        requester="evictd.io/cli",
        namespace="shop",
        name="move",
        pod="web",
        dry_run=dry_run,
    )


async def outcome_for(
    *answer: dict[str, Any], dry_run: bool = False
) -> tuple[str, int, bool] | None:
    """Return `(text, exit code, final)` for these status conditions, or None if pending."""
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle(dry_run=dry_run))
    bus.request()
    bus.publish_status(*answer, eviction=REFERENCE)
    bus.evict(conditions=EVICTED)
    outcome = watcher.outcome()
    await watcher.close()
    return None if outcome is None else (outcome.text, outcome.exit_code, outcome.final)


@pytest.mark.looptime
@pytest.mark.parametrize(("seconds", "expected"), [(1.9, 0), (2.1, 1), (31.0, 1), (33.0, 2)])
async def test_missing_status_is_reported_after_a_delay(
    seconds: float, expected: int, capsys: pytest.CaptureFixture[str]
) -> None:
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle())
    with pytest.raises(TimedOutError):
        await wait_for_outcome(
            bus.cache,
            handle(),
            watcher,
            seconds,
            partial(print_progress, bus.cache, handle(), Output.TABLE),
        )
    await watcher.close()
    assert capsys.readouterr().err.count("no controller has answered yet") == expected


@pytest.mark.looptime
async def test_status_is_reported_immediately(capsys: pytest.CaptureFixture[str]) -> None:
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle())
    bus.publish_status(*PENDING)
    with pytest.raises(TimedOutError):
        await wait_for_outcome(
            bus.cache,
            handle(),
            watcher,
            0.1,
            partial(print_progress, bus.cache, handle(), Output.TABLE),
        )
    await watcher.close()
    assert capsys.readouterr().err == "no Eviction yet\n"


async def test_eviction_succeeds_and_reports_its_duration() -> None:
    assert await outcome_for(*EVICTED) == ("shop/web was evicted after 40s", 0, True)


async def test_refused_is_failure() -> None:
    refusal = failed("EvictionInvalid", "shop/db is critical and is never evicted.")
    assert await outcome_for(*refusal) == (
        "refused: shop/db is critical and is never evicted.",
        1,
        True,
    )


@pytest.mark.parametrize(("dry_run", "exit_code"), [(True, 0), (False, 1)])
async def test_dry_run_succeeds_only_if_requested(dry_run: bool, exit_code: int) -> None:
    expected = "would have stopped shop/web; mode is observe"
    outcome = await outcome_for(*failed("DryRun", expected), dry_run=dry_run)
    assert outcome == (expected, exit_code, True)


async def test_exhausted_chain_is_not_final() -> None:
    assert await outcome_for(*failed("NoFurtherResponder", "no responders remain")) is None


async def test_request_is_pending_while_a_responder_is_active() -> None:
    assert await outcome_for(*PENDING) is None


async def test_rejected_message_fails_with_the_reason() -> None:
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle())
    bus.request()
    for topic in ("evictd/v1/edge-7/pressure", handle().topic):
        data = {
            "reason": "MessageRejected",
            "message": "…",
            "topic": topic,
            "problems": [{"field": "spec.type", "reason": "none of the hardRequesters"}],
        }
        event = {"id": topic, "source": "s", "type": "t", "time": NOW.isoformat(), "data": data}
        assert watcher.outcome() is None
        bus.publish(topics.EVENT, event, worker="controller", reason="MessageRejected")
        while await watcher.wait_for_change(0.05):
            pass
    outcome = watcher.outcome()
    await watcher.close()
    assert outcome is not None
    assert (outcome.text, outcome.exit_code) == (
        "rejected: spec.type: none of the hardRequesters",
        1,
    )


async def test_withdrawal_by_another_process_ends_the_wait() -> None:
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle())
    bus.publish_status(*PENDING)
    assert watcher.outcome() is None
    levels = {"domain": "evictd.io", "key": "cli", "namespace": "shop", "name": "move"}
    bus.publish(topics.REQUEST_STATUS, None, **levels)
    outcome = watcher.outcome()
    await watcher.close()
    assert outcome is not None
    assert (outcome.text, outcome.exit_code, outcome.final) == (
        "the request was withdrawn",
        1,
        False,
    )


@pytest.mark.looptime
async def test_watcher_can_wait_again_after_a_timeout() -> None:
    bus = FakeBus()
    watcher = RequestWatcher(bus.cache, handle())
    assert not await watcher.wait_for_change(30)
    asyncio.get_running_loop().call_later(10, bus.publish_status, *PENDING)
    assert await watcher.wait_for_change(30)
    assert watcher.answered
    await watcher.close()


@pytest.mark.parametrize(
    ("state", "failed", "text"),
    [
        ("Completed", "False", "waiting for the workload to terminate"),
        ("Canceled", "False", "no responder is active"),
        ("Canceled", "True", "the Eviction has ended without evicting the workload"),
    ],
)
def test_progress_awaits_termination_only_after_a_stop(state: str, failed: str, text: str) -> None:
    bus = FakeBus()
    bus.publish_status(*PENDING, eviction=REFERENCE)
    bus.evict(
        targetResponders=[{"name": DRAIN, "priority": 100, "state": state}],
        conditions=[condition("Failed", failed, "CanceledDueToNoRequesters")],
    )
    assert format_progress(handle().status(bus.cache), handle().eviction(bus.cache), NOW) == text


def test_progress_shows_responder_heartbeat_and_deadlines() -> None:
    bus = FakeBus()
    assert format_progress(None, None, NOW) == "no controller has answered yet"
    bus.publish_status(*PENDING, eviction=REFERENCE)
    status = handle().status(bus.cache)
    assert format_progress(status, None, NOW) == "no Eviction yet"
    bus.evict()
    assert format_progress(status, handle().eviction(bus.cache), NOW) == (
        f"{DRAIN} is active: copied 3 of 7 volumes; heartbeat 5s ago; "
        "interrupted in 115s unless it reports"
    )
    bus.evict(type="SoftWithDeadline", deadlineTime="2026-11-30T08:10:30Z")
    text = format_progress(status, handle().eviction(bus.cache), NOW)
    assert text.endswith("eviction deadline in 30s")


@pytest.mark.looptime
async def test_finished_request_is_cleared_before_republishing() -> None:
    bus = FakeBus()
    bus.request()
    bus.publish_status(*failed("DryRun", "would have stopped shop/web"))
    watcher = RequestWatcher(bus.cache, handle())
    levels = handle().levels
    asyncio.get_running_loop().call_later(
        1, lambda: bus.publish(topics.REQUEST_STATUS, None, **levels)
    )
    await clear_previous_request(bus.cache, handle(), watcher)
    assert asyncio.get_running_loop().time() == 1
    assert bus.cache.objects(topics.REQUEST) == []
    await watcher.close()


@pytest.mark.looptime
async def test_clearing_times_out_without_a_controller() -> None:
    bus = FakeBus()
    bus.publish_status(*EVICTED)
    watcher = RequestWatcher(bus.cache, handle())
    await clear_previous_request(bus.cache, handle(), watcher)
    assert asyncio.get_running_loop().time() == CLEAR_TIMEOUT_SECONDS
    await watcher.close()


async def test_pending_request_is_not_cleared() -> None:
    bus = FakeBus()
    bus.request()
    bus.publish_status(*PENDING)
    watcher = RequestWatcher(bus.cache, handle())
    await clear_previous_request(bus.cache, handle(), watcher)
    assert len(bus.cache.objects(topics.REQUEST)) == 1
    await watcher.close()


def test_progress_says_that_a_dry_run_stops_nothing() -> None:
    bus = FakeBus()
    bus.request()
    bus.publish_status(*PENDING)
    bus.evict(dryRun=True)
    (status,) = bus.cache.objects(topics.REQUEST_STATUS)
    (eviction,) = bus.cache.objects(topics.EVICTION)
    assert "nothing will be stopped" in format_progress(status.message, eviction.message, NOW)

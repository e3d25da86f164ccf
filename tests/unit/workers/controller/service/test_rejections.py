"""What becomes of an invalid request, and of messages that find the queue full."""

import pytest
from msgspec import json
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    DRAIN,
    OTHER,
    request_topic,
    web_with_drain,
)

from evictd.framework.journal.interface import MemoryJournal
from evictd.workers.controller import rejected_requests, service

pytestmark = pytest.mark.looptime

TOPIC = request_topic("move", "acme.io/mover")
REJECTED = ("True", "EvictionInvalid")


@pytest.mark.parametrize("field", ["simulate", "preview", "noop", "whatIf", "expiresAt"])
async def test_request_with_an_unknown_field_is_rejected_also_after_a_restart(harness, field):
    await harness.begin()
    await harness.request(**{field: True})
    await harness.kill()
    await harness.start()

    assert harness.names() == []
    assert harness.request_result() == REJECTED
    assert f"spec.{field}: unknown field; " in harness.status().conditions[0].message


async def test_withdrawal_and_report_apply_despite_an_unknown_field(harness):
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, completionTime=harness.time(), ticket=7)
    await harness.request(intent="Withdrawn", ticket=7)

    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Canceled"}
    assert harness.reasons().count("MessageIgnored") == 2


async def test_observation_with_an_unknown_field_is_not_applied(harness):
    await harness.start()
    await harness.observe(web_with_drain() | {"protect": True})
    await harness.request()

    assert harness.names() == []


@pytest.mark.parametrize("has_journal", [True, False])
async def test_accepted_request_with_an_unknown_field_stays_in_force(harness, has_journal):
    """An earlier release accepted such a request."""
    await harness.begin()
    await harness.request()
    await harness.kill()
    await harness.request(ticket=7)
    if not has_journal:
        harness.journal = MemoryJournal()
    await harness.start()

    assert harness.states() == {DEFAULT: "Active"}
    assert harness.request_result() == ("False", "AwaitingEviction")


@pytest.mark.parametrize("change", [{"uid": OTHER}, {"simulate": True}, {"intent": "Cancel"}])
async def test_rejected_update_leaves_the_standing_request_as_it_is(harness, change):
    await harness.begin()
    await harness.request()
    status = harness.status()
    await harness.request(**change)
    assert harness.status() == status

    await harness.kill()
    await harness.start()
    assert (harness.status().uid, harness.status().conditions) == (status.uid, status.conditions)
    assert json.decode(harness.router.retained[TOPIC])["spec"]["intent"] == "Eviction"


async def test_rejection_ends_with_a_correction_or_a_deletion(harness):
    await harness.begin()
    for name in ("corrected", "deleted"):
        await harness.request(name, type="Hard")
    await harness.request("corrected")
    await harness.withdraw("deleted")

    assert harness.request_result("corrected") == ("False", "AwaitingEviction")
    assert harness.status("deleted") is None


async def test_statuses_of_rejected_requests_are_bounded(harness, monkeypatch):
    monkeypatch.setattr(rejected_requests, "STATUSES_MAX", 1)
    await harness.begin()
    await harness.request("first", type="Hard")
    await harness.advance(rejected_requests.KEPT_SECONDS)
    await harness.request("second", type="Hard")

    assert (harness.status("first"), harness.request_result("second")) == (None, REJECTED)


async def test_full_queue_rejects_a_request_for_good_but_admits_a_withdrawal(harness, monkeypatch):
    monkeypatch.setattr(service, "BACKLOG_BYTES_MAX", 1_200)  # enough for one request
    await harness.begin()
    with harness.in_one_read():
        await harness.request()
        await harness.request("late")
        await harness.request(intent="Withdrawn")
    await harness.settle()
    assert "too many messages are waiting" in harness.event("MessageRejected")["data"]["message"]

    monkeypatch.undo()
    await harness.kill()
    await harness.start()
    assert harness.request_result("late") == REJECTED
    assert (harness.names(), harness.states()) == (["pod-1-web"], {DEFAULT: "Canceled"})


@pytest.mark.parametrize("size_bytes", [2_000, 3_333, 5_000, 9_500, 25_000])
async def test_large_messages_leave_room_for_a_small_request(harness, monkeypatch, size_bytes):
    monkeypatch.setattr(service, "BACKLOG_BYTES_MAX", 20_000)
    await harness.begin()
    await harness.kill()
    for number in range(12):
        await harness.request(f"large-{number}", reason={"message": "x" * size_bytes}, type="Hard")
    await harness.request("small")
    await harness.start()

    assert harness.request_result("small") == ("False", "AwaitingEviction")


async def test_unknown_field_is_rejected_on_the_topic_of_the_command_line(harness):
    await harness.begin()
    await harness.request(requester="evictd.io/cli", simulate=True)

    assert harness.request_result(requester="evictd.io/cli") == REJECTED
